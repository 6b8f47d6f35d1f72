"""Members of requests to KMS and Secrets Manager that work or are refused, harmless repeats, and the order of secrets."""

import pytest
from calls import outcome
from identities import name

pytestmark = pytest.mark.uses("secretsmanager")


def test_a_request_for_an_enclave_never_gets_the_plaintext(kms, new_key):
    key = new_key()
    blob = kms.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]
    recipient = {"Recipient": {"KeyEncryptionAlgorithm": "RSAES_OAEP_SHA_256", "AttestationDocument": b"document"}}
    assert {
        outcome(kms.decrypt, CiphertextBlob=blob, **recipient),
        outcome(kms.generate_data_key, KeyId=key, KeySpec="AES_256", **recipient),
        outcome(kms.generate_data_key_pair, KeyId=key, KeyPairSpec="ECC_NIST_P256", **recipient),
        outcome(kms.generate_random, NumberOfBytes=1, **recipient),
    } == {"ValidationException"}


def test_a_dry_run_can_leave_out_the_ciphertext(kms, new_key):
    dry_run = {"DryRun": True, "DryRunModifiers": ["IGNORE_CIPHERTEXT"]}
    key = new_key()
    assert outcome(kms.decrypt, KeyId=key, **dry_run) == "DryRunOperationException"
    assert outcome(kms.re_encrypt, SourceKeyId=key, DestinationKeyId=key, **dry_run) == "DryRunOperationException"
    assert outcome(kms.decrypt, KeyId=key) == "ValidationException"


def test_deleting_a_secret_again_succeeds(secrets, new_secret):
    secret = new_secret()
    first = secrets.delete_secret(SecretId=secret, RecoveryWindowInDays=7)
    assert secrets.delete_secret(SecretId=secret, RecoveryWindowInDays=7)["DeletionDate"] == first["DeletionDate"]
    for secret_id in (secret, secret, first["Name"]):
        assert secrets.delete_secret(SecretId=secret_id, ForceDeleteWithoutRecovery=True)["Name"] == first["Name"]
    assert outcome(secrets.delete_secret, SecretId=secret) == "ResourceNotFoundException"


def test_the_type_of_a_secret_is_returned(secrets, new_secret):
    secret = new_secret(Type="ExampleToken")
    secrets.update_secret(SecretId=secret, Description="changed")
    assert secrets.describe_secret(SecretId=secret).get("Type") == "ExampleToken"


def test_secrets_are_listed_in_the_requested_order_and_deleting_skips_none(secrets, new_secret):
    prefix = name("list")
    for letter in "bca":
        new_secret(Name=f"{prefix}/{letter}")

    def listed(**order):
        pages = secrets.get_paginator("list_secrets").paginate(
            Filters=[{"Key": "name", "Values": [prefix]}], PaginationConfig={"PageSize": 1}, **order)
        return (one["Name"] for page in pages for one in page["SecretList"])

    def letters(**order):
        return "".join(secret[-1] for secret in listed(**order))

    assert (letters(SortBy="name", SortOrder="asc"), letters(SortBy="name", SortOrder="desc")) == ("abc", "cba")
    assert (letters(SortOrder="asc"), letters()) == ("bca", "acb")
    for secret in listed():
        secrets.delete_secret(SecretId=secret, ForceDeleteWithoutRecovery=True)
    assert letters() == ""
