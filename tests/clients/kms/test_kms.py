"""KMS: keys that never leave the kms-nodes, what is done with them, and who may."""

import base64
import hashlib
import json
import subprocess
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import chaos, error_of, outcome, until
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding
from ec2_volumes import temporary_account
from identities import EVERYWHERE, ONCE, allow, policy

pytestmark = pytest.mark.smoke

CONTEXT = {"purpose": "tests", "table": "orders"}


@pytest.fixture(scope="module")
def kms(session):
    return session.client("kms", config=ONCE)


def make(kms, spec="SYMMETRIC_DEFAULT", usage="ENCRYPT_DECRYPT", **more):
    return kms.create_key(KeySpec=spec, KeyUsage=usage, Description="of a test", **more)["KeyMetadata"]


def end(kms, key):
    kms.schedule_key_deletion(KeyId=key["KeyId"], PendingWindowInDays=7)


@pytest.fixture(scope="module")
def key(kms):
    key = make(kms)
    yield key
    end(kms, key)


@pytest.mark.smoke("kms")
def test_what_was_encrypted_opens_with_its_context_alone(kms, key):
    made = kms.encrypt(KeyId=key["KeyId"], Plaintext=b"secret", EncryptionContext=CONTEXT)
    assert made["KeyId"] == key["Arn"] and b"secret" not in made["CiphertextBlob"]
    opened = kms.decrypt(CiphertextBlob=made["CiphertextBlob"], EncryptionContext=dict(reversed(CONTEXT.items())))
    assert (opened["Plaintext"], opened["KeyId"], opened["EncryptionAlgorithm"]) == (b"secret", key["Arn"], "SYMMETRIC_DEFAULT")


def test_nothing_tells_why_a_ciphertext_doesnt_open(kms, key):
    blob = kms.encrypt(KeyId=key["KeyId"], Plaintext=b"secret", EncryptionContext=CONTEXT)["CiphertextBlob"]
    bad = [
        {"CiphertextBlob": blob},
        {"CiphertextBlob": blob, "EncryptionContext": {**CONTEXT, "more": "1"}},
        {"CiphertextBlob": blob[:-1], "EncryptionContext": CONTEXT},
        {"CiphertextBlob": b"x", "EncryptionContext": CONTEXT},
        *({"CiphertextBlob": blob[:n] + bytes([blob[n] ^ 1]) + blob[n + 1:], "EncryptionContext": CONTEXT}
          for n in (0, 5, 20, 25, 40, 55, len(blob) - 1)),
    ]
    for arguments in bad:
        with pytest.raises(ClientError) as info:
            kms.decrypt(**arguments)
        assert error_of(info) == ("InvalidCiphertextException", "")


def test_4096_bytes_are_encrypted_and_not_one_more(kms, key):
    longest = bytes(4_096)
    blob = kms.encrypt(KeyId=key["KeyId"], Plaintext=longest)["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == longest
    assert outcome(kms.encrypt, KeyId=key["KeyId"], Plaintext=bytes(4_097)) == "ValidationException"


def test_data_keys_come_plain_and_wrapped(kms, key):
    for arguments, length in [({"KeySpec": "AES_256"}, 32), ({"KeySpec": "AES_128"}, 16), ({"NumberOfBytes": 64}, 64)]:
        made = kms.generate_data_key(KeyId=key["KeyId"], EncryptionContext=CONTEXT, **arguments)
        assert len(made["Plaintext"]) == length
        assert kms.decrypt(CiphertextBlob=made["CiphertextBlob"], EncryptionContext=CONTEXT)["Plaintext"] == made["Plaintext"]
    without = kms.generate_data_key_without_plaintext(KeyId=key["KeyId"], KeySpec="AES_256")
    assert "Plaintext" not in without and len(kms.decrypt(CiphertextBlob=without["CiphertextBlob"])["Plaintext"]) == 32
    assert outcome(kms.generate_data_key, KeyId=key["KeyId"]) == "ValidationException"
    assert len({kms.generate_random(NumberOfBytes=32)["Plaintext"] for _ in range(5)}) == 5


def test_a_pair_of_data_keys_belongs_together(kms, key):
    made = kms.generate_data_key_pair(KeyId=key["KeyId"], KeyPairSpec="ECC_NIST_P256")
    private = serialization.load_der_private_key(made["PrivateKeyPlaintext"], None)
    public = private.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    assert public == made["PublicKey"]
    assert kms.decrypt(CiphertextBlob=made["PrivateKeyCiphertextBlob"])["Plaintext"] == made["PrivateKeyPlaintext"]


HASHES = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}


def verify(public, algorithm, signature, message):
    """With a library that isn't the region's."""
    by = HASHES[algorithm[-3:]]
    if algorithm.startswith("ECDSA"):
        public.verify(signature, message, ec.ECDSA(by))
    elif "PSS" in algorithm:
        public.verify(signature, message, padding.PSS(padding.MGF1(by), by.digest_size), by)
    else:
        public.verify(signature, message, padding.PKCS1v15(), by)


@pytest.mark.parametrize("spec", ["RSA_2048", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521", "ECC_SECG_P256K1"])
def test_signatures_are_good_for_who_has_the_public_key(kms, spec):
    key = make(kms, spec, "SIGN_VERIFY")
    shown = kms.get_public_key(KeyId=key["KeyId"])
    public = serialization.load_der_public_key(shown["PublicKey"])
    for algorithm in shown["SigningAlgorithms"]:
        names = {"KeyId": key["KeyId"], "SigningAlgorithm": algorithm}
        signature = kms.sign(Message=b"a message", **names)["Signature"]
        verify(public, algorithm, signature, b"a message")
        digest = hashlib.new(f"sha{algorithm[-3:]}", b"a message").digest()
        assert kms.verify(Message=digest, MessageType="DIGEST", Signature=signature, **names)["SignatureValid"]
        assert outcome(kms.verify, Message=b"another", Signature=signature, **names) == "KMSInvalidSignatureException"
        assert outcome(kms.sign, Message=b"no digest", MessageType="DIGEST", **names) == "ValidationException"
    end(kms, key)


def test_openssl_verifies_a_signature(kms, tmp_path):
    key = make(kms, "RSA_2048", "SIGN_VERIFY")
    (tmp_path / "message").write_bytes(b"a message")
    (tmp_path / "public.der").write_bytes(kms.get_public_key(KeyId=key["KeyId"])["PublicKey"])
    signed = kms.sign(KeyId=key["KeyId"], Message=b"a message", SigningAlgorithm="RSASSA_PSS_SHA_256")
    (tmp_path / "signature").write_bytes(signed["Signature"])
    command = ["openssl", "dgst", "-sha256", "-verify", "public.der", "-keyform", "DER", "-sigopt", "rsa_padding_mode:pss",
               "-signature", "signature", "message"]
    assert "Verified OK" in subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    end(kms, key)


def test_rsa_keys_decrypt_what_others_encrypted(kms):
    key = make(kms, "RSA_2048")
    public = serialization.load_der_public_key(kms.get_public_key(KeyId=key["KeyId"])["PublicKey"])
    for algorithm, by in [("RSAES_OAEP_SHA_1", hashes.SHA1()), ("RSAES_OAEP_SHA_256", hashes.SHA256())]:
        blob = public.encrypt(b"secret", padding.OAEP(padding.MGF1(by), by, None))
        names = {"KeyId": key["KeyId"], "EncryptionAlgorithm": algorithm}
        assert kms.decrypt(CiphertextBlob=blob, **names)["Plaintext"] == b"secret"
        with pytest.raises(ClientError) as info:
            kms.encrypt(Plaintext=bytes(215), **names)
        assert "cannot encrypt data larger than" in error_of(info)[1]
    end(kms, key)


def test_macs(kms):
    key = make(kms, "HMAC_256", "GENERATE_VERIFY_MAC")
    names = {"KeyId": key["KeyId"], "MacAlgorithm": "HMAC_SHA_256"}
    mac = kms.generate_mac(Message=b"a message", **names)["Mac"]
    assert len(mac) == 32 and kms.verify_mac(Message=b"a message", Mac=mac, **names)["MacValid"]
    assert outcome(kms.verify_mac, Message=b"another", Mac=mac, **names) == "KMSInvalidMacException"
    wrong = {"KeyId": key["KeyId"], "MacAlgorithm": "HMAC_SHA_512"}
    assert outcome(kms.generate_mac, Message=b"a message", **wrong) == "InvalidKeyUsageException"
    end(kms, key)


def test_a_key_is_found_by_each_of_its_names(kms, key):
    alias = f"alias/tests/{uuid.uuid4().hex}"
    kms.create_alias(AliasName=alias, TargetKeyId=key["KeyId"])
    arn = key["Arn"].split(":key/")[0] + ":" + alias
    for name in (key["KeyId"], key["Arn"], alias, arn):
        assert kms.describe_key(KeyId=name)["KeyMetadata"] == key
    listed = kms.list_aliases(KeyId=key["KeyId"])["Aliases"]
    assert [(one["AliasName"], one["AliasArn"], one["TargetKeyId"]) for one in listed] == [(alias, arn, key["KeyId"])]
    assert outcome(kms.create_alias, AliasName=alias, TargetKeyId=key["KeyId"]) == "AlreadyExistsException"
    other = make(kms)
    kms.update_alias(AliasName=alias, TargetKeyId=other["KeyId"])
    assert kms.describe_key(KeyId=alias)["KeyMetadata"]["KeyId"] == other["KeyId"]
    kms.delete_alias(AliasName=alias)
    assert outcome(kms.describe_key, KeyId=alias) == "NotFoundException"
    assert key["KeyId"] in {one["KeyId"] for page in kms.get_paginator("list_keys").paginate(Limit=3) for one in page["Keys"]}
    end(kms, other)


def test_services_have_keys_of_their_own(kms):
    shown = kms.describe_key(KeyId="alias/aws/secretsmanager")["KeyMetadata"]
    assert shown["KeyManager"] == "AWS" and shown == kms.describe_key(KeyId="alias/aws/secretsmanager")["KeyMetadata"]
    assert outcome(kms.disable_key, KeyId=shown["KeyId"]) == "AccessDeniedException"
    assert outcome(kms.describe_key, KeyId="alias/aws/nosuch") == "NotFoundException"


def test_states_allow_what_they_should(kms):
    key = make(kms)
    name = {"KeyId": key["KeyId"]}
    blob = kms.encrypt(Plaintext=b"x", **name)["CiphertextBlob"]
    kms.disable_key(**name)
    until(lambda: outcome(kms.encrypt, Plaintext=b"x", **name), lambda code: code == "DisabledException")
    until(lambda: outcome(kms.decrypt, CiphertextBlob=blob), lambda code: code == "DisabledException")
    kms.enable_key(**name)
    until(lambda: outcome(kms.decrypt, CiphertextBlob=blob), lambda code: code == "OK")
    assert kms.schedule_key_deletion(PendingWindowInDays=7, **name)["KeyState"] == "PendingDeletion"
    with pytest.raises(ClientError) as info:
        kms.schedule_key_deletion(PendingWindowInDays=7, **name)
    assert error_of(info) == ("KMSInvalidStateException", f"{key['Arn']} is pending deletion.")
    kms.cancel_key_deletion(**name)
    assert kms.describe_key(**name)["KeyMetadata"]["KeyState"] == "Disabled"
    end(kms, key)


def test_what_an_earlier_material_encrypted_stays_readable(kms):
    key = make(kms)
    name = {"KeyId": key["KeyId"]}
    before = kms.encrypt(Plaintext=b"old", **name)["CiphertextBlob"]
    kms.rotate_key_on_demand(**name)
    after = kms.encrypt(Plaintext=b"new", **name)["CiphertextBlob"]
    assert [kms.decrypt(CiphertextBlob=blob)["Plaintext"] for blob in (before, after)] == [b"old", b"new"]
    assert [one["RotationType"] for one in kms.list_key_rotations(**name)["Rotations"]] == ["ON_DEMAND"]
    shown = kms.describe_key(**name)["KeyMetadata"]
    assert shown["CurrentKeyMaterialId"] != key["CurrentKeyMaterialId"]
    kms.enable_key_rotation(RotationPeriodInDays=90, **name)
    status = kms.get_key_rotation_status(**name)
    assert (status["KeyRotationEnabled"], status["RotationPeriodInDays"]) == (True, 90)
    kms.disable_key_rotation(**name)
    assert not kms.get_key_rotation_status(**name)["KeyRotationEnabled"]
    end(kms, key)


def test_a_ciphertext_moves_to_another_key_without_its_plaintext(kms, key):
    other = make(kms)
    blob = kms.encrypt(KeyId=key["KeyId"], Plaintext=b"secret", EncryptionContext=CONTEXT)["CiphertextBlob"]
    moved = kms.re_encrypt(CiphertextBlob=blob, SourceEncryptionContext=CONTEXT, DestinationKeyId=other["KeyId"])
    assert (moved["SourceKeyId"], moved["KeyId"]) == (key["Arn"], other["Arn"])
    assert kms.decrypt(CiphertextBlob=moved["CiphertextBlob"])["Plaintext"] == b"secret"
    wrong = {"CiphertextBlob": blob, "KeyId": other["KeyId"], "EncryptionContext": CONTEXT}
    assert outcome(kms.decrypt, **wrong) == "IncorrectKeyException"
    end(kms, other)


def test_tags(kms, key):
    name = {"KeyId": key["KeyId"]}
    tag = lambda key, value: {"TagKey": key, "TagValue": value}
    kms.tag_resource(Tags=[tag("a", "1"), tag("b", "2")], **name)
    kms.tag_resource(Tags=[tag("b", "3")], **name)
    kms.untag_resource(TagKeys=["a"], **name)
    assert kms.list_resource_tags(**name)["Tags"] == [tag("b", "3")]
    with pytest.raises(ClientError) as info:
        kms.tag_resource(Tags=[tag("c", "1"), tag("c", "2")], **name)
    assert error_of(info) == ("TagException", "Duplicate tag keys")


def test_names_that_lead_nowhere(kms, key):
    unknown = str(uuid.uuid4())
    arn = key["Arn"].replace(key["KeyId"], unknown)
    for name, message in [(unknown, f"Key '{arn}' does not exist"), (arn, f"Key '{arn}' does not exist"),
                          ("nonsense", "Invalid keyId 'nonsense'"),
                          (key["Arn"].replace("us-east-1", "eu-west-1"), "Invalid arn eu-west-1")]:
        with pytest.raises(ClientError) as info:
            kms.describe_key(KeyId=name)
        assert error_of(info) == ("NotFoundException", message)


def test_the_key_policy_and_iam_decide_together(kms, key, iam, person, account):
    hers, name = person.client("kms"), {"KeyId": key["KeyId"]}
    encrypt = lambda: outcome(hers.encrypt, Plaintext=b"x", **name)
    assert until(encrypt, lambda code: code != "UnrecognizedClientException", EVERYWHERE) == "AccessDeniedException"
    # The default policy leaves it to IAM.
    iam.put_user_policy(UserName=person.name, PolicyName="own", PolicyDocument=policy(allow("kms:Encrypt", key["Arn"])))
    until(encrypt, lambda code: code == "OK", EVERYWHERE)
    root = {"Sid": "root", **allow("kms:*", "*", Principal={"AWS": f"arn:aws:iam::{account}:root"})}
    deny = {"Effect": "Deny", "Principal": {"AWS": person.arn}, "Action": "kms:Encrypt", "Resource": "*"}
    kms.put_key_policy(Policy=policy(root, deny), **name)
    until(encrypt, lambda code: code == "AccessDeniedException", EVERYWHERE)
    # It names her: no other policy is needed.
    kms.put_key_policy(Policy=policy(root, allow("kms:Decrypt", "*", Principal={"AWS": person.arn})), **name)
    blob = kms.encrypt(Plaintext=b"x", **name)["CiphertextBlob"]
    until(lambda: outcome(hers.decrypt, CiphertextBlob=blob), lambda code: code == "OK", EVERYWHERE)
    assert json.loads(kms.get_key_policy(**name)["Policy"])["Statement"][0]["Sid"] == "root"
    nobody = allow("kms:Encrypt", "*", Principal={"AWS": person.arn})
    assert outcome(kms.put_key_policy, Policy=policy(nobody), **name) == "MalformedPolicyDocumentException"


def test_a_grant_allows_what_it_lists_for_its_context(kms, key, person):
    hers, name = person.client("kms"), {"KeyId": key["KeyId"]}
    grant = kms.create_grant(GranteePrincipal=person.arn, RetiringPrincipal=person.arn, Operations=["Encrypt"],
                             Constraints={"EncryptionContextSubset": {"purpose": "tests"}}, **name)
    encrypt = lambda context: outcome(hers.encrypt, Plaintext=b"x", EncryptionContext=context, **name)
    until(lambda: encrypt(CONTEXT), lambda code: code == "OK", EVERYWHERE)
    assert encrypt({"purpose": "other"}) == "AccessDeniedException"
    listed = kms.list_grants(**name)["Grants"]
    assert [(one["GrantId"], one["GranteePrincipal"]) for one in listed] == [(grant["GrantId"], person.arn)]
    hers.retire_grant(GrantToken=grant["GrantToken"])
    until(lambda: encrypt(CONTEXT), lambda code: code == "AccessDeniedException", EVERYWHERE)
    assert kms.list_grants(**name)["Grants"] == []


def test_the_loss_of_a_kms_node_costs_nobody_a_call(kms, key):
    blob = kms.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    for node in ("kms-node-a1", "kms-node-b1"):
        chaos("kill", node)
        try:
            for _ in range(20):
                assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
        finally:
            chaos("start", node)


def test_an_envelope(kms, key):
    """The example of docs/services/kms/README.md."""
    from cryptography.fernet import Fernet

    made = kms.generate_data_key(KeyId=key["KeyId"], KeySpec="AES_256")
    sealed = Fernet(base64.urlsafe_b64encode(made["Plaintext"])).encrypt(b"a long file")
    opened = kms.decrypt(CiphertextBlob=made["CiphertextBlob"])["Plaintext"]
    assert Fernet(base64.urlsafe_b64encode(opened)).decrypt(sealed) == b"a long file"


def test_aliases_of_aws_managed_keys_are_listed_before_their_first_use():
    with temporary_account() as session:
        kms = session.client("kms")

        def targets(**members):
            aliases = list(kms.get_paginator("list_aliases").paginate(Limit=3, **members).search("Aliases"))
            assert len(aliases) == len({alias["AliasArn"] for alias in aliases})
            return {alias["AliasName"]: alias.get("TargetKeyId") for alias in aliases}

        before = targets()
        assert (before["alias/aws/s3"], before["alias/aws/dynamodb"]) == (None, None)
        key = kms.describe_key(KeyId="alias/aws/s3")["KeyMetadata"]["KeyId"]
        assert targets() == before | {"alias/aws/s3": key}
        assert targets(KeyId=key) == {"alias/aws/s3": key}
