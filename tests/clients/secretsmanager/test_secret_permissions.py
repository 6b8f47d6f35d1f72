"""Who may use secrets and parameters: tags, staging labels, keys, and which policies are public."""

import pytest
from calls import outcome, until
from identities import allow, name, policy
from key_users import DENIED, LIVE, deny

pytestmark = pytest.mark.uses("ssm")


def all_but_live(key):
    return allow("*", "*"), deny("*", {"StringEquals": {f"{key}/stage": "live"}})


@pytest.mark.parametrize("key", ["aws:ResourceTag", "secretsmanager:ResourceTag"])
def test_a_deny_by_tag_applies_to_each_secret_of_a_batch(new_secret, new_user, key):
    live, other = new_secret(Tags=LIVE), new_secret()
    own = new_user(*all_but_live(key)).client("secretsmanager")
    batch = own.batch_get_secret_value(SecretIdList=[live, other])
    assert [one["ARN"] for one in batch["SecretValues"]] == [other]
    assert [(one["SecretId"], one["ErrorCode"]) for one in batch["Errors"]] == [(live, DENIED)]
    assert outcome(own.get_secret_value, SecretId=live) == DENIED


@pytest.mark.parametrize("key", ["aws:ResourceTag", "ssm:resourceTag"])
def test_a_deny_by_tag_stops_every_operation_on_a_parameter(new_parameter, new_user, key):
    path, plain = f"/{name('path')}", new_parameter(name("plain"), Tags=LIVE)
    live, other = new_parameter(f"{path}/live", Tags=LIVE), new_parameter(f"{path}/sub/other")
    own = new_user(*all_but_live(key)).client("ssm")
    assert own.get_parameters_by_path(Path=f"{path}/sub")["Parameters"][0]["Name"] == other
    assert {
        outcome(own.get_parameters, Names=[other, live]),
        outcome(own.get_parameters_by_path, Path=path),
        outcome(own.get_parameter_history, Name=live),
        outcome(own.put_parameter, Name=live, Value="x", Overwrite=True),
        outcome(own.label_parameter_version, Name=live, Labels=["stable"]),
        outcome(own.remove_tags_from_resource, ResourceType="Parameter", ResourceId=live, TagKeys=["stage"]),
        outcome(own.delete_parameter, Name=f"/{plain}"),
        outcome(own.delete_parameter, Name=live),
        outcome(own.delete_parameters, Names=[other, live]),
    } == {DENIED}


def test_a_policy_is_public_unless_fixed_values_restrict_it(secrets, new_secret):
    secret = new_secret()

    def put(action="secretsmanager:GetSecretValue", **more):
        document = policy(allow(action, "*", Principal="*", **more))
        return outcome(secrets.put_resource_policy, SecretId=secret, ResourcePolicy=document, BlockPublicPolicy=True)

    assert put(Condition={"IpAddress": {"aws:SourceIp": "0.0.0.0/0"}}) == "PublicPolicyException"
    assert put(Condition={"StringLike": {"aws:PrincipalAccount": "*"}}) == "PublicPolicyException"
    assert put("secretsmanager:PutSecretValue") == "PublicPolicyException"
    assert put(Condition={"StringEquals": {"aws:PrincipalAccount": "444455556666"}}) == "OK"


def test_a_syntax_error_names_its_place(secrets):
    def error_of(document):
        return secrets.validate_resource_policy(ResourcePolicy=document)["ValidationErrors"][0]["ErrorMessage"]
    statement = allow("*", "*", Principal="*")
    assert 'Syntax errors in policy. Statement 2: Unknown element "Efect"' in error_of(policy(statement, {"Efect": "Deny"}))
    assert "line 2 column 3" in error_of("{\n  ,")


def test_a_version_id_does_not_bypass_a_condition_on_the_stage(secrets, new_secret, new_user):
    secret = new_secret()
    deprecated, previous, current = (secrets.put_secret_value(SecretId=secret, SecretString=text)["VersionId"] for text in "abc")

    def reads(*statements):
        own = new_user(*statements).client("secretsmanager")
        requests = {}, {"VersionId": current}, {"VersionId": previous}, {"VersionId": deprecated}
        return [outcome(own.get_secret_value, SecretId=secret, **request) for request in requests]

    stage_is = lambda stage: {"StringEquals": {"secretsmanager:VersionStage": stage}}
    assert reads(allow("secretsmanager:GetSecretValue", "*", Condition=stage_is("AWSCURRENT"))) == ["OK", "OK", DENIED, DENIED]
    assert reads(allow("*", "*"), deny("*", stage_is("AWSPREVIOUS"))) == ["OK", "OK", DENIED, "OK"]


def test_an_empty_key_id_selects_the_default_key(secrets, new_key, new_secret):
    created, updated = new_secret(KmsKeyId=""), new_secret(KmsKeyId=new_key())
    secrets.update_secret(SecretId=updated, KmsKeyId="", SecretString="second")
    for secret in (created, updated):
        assert "KmsKeyId" not in secrets.describe_secret(SecretId=secret)
        versions = secrets.list_secret_version_ids(SecretId=secret)["Versions"]
        assert [one["KmsKeyIds"] for one in versions if "AWSCURRENT" in one["VersionStages"]] == [["DefaultEncryptionKey"]]


def test_a_new_key_encrypts_the_current_pending_and_previous_versions_again(secrets, kms, new_key, new_secret):
    old, new = new_key(), new_key()
    secret = new_secret(KmsKeyId=old)
    for stage in "AWSCURRENT", "AWSPENDING", "custom":
        secrets.put_secret_value(SecretId=secret, SecretString=stage, VersionStages=[stage])

    def versions():
        return secrets.list_secret_version_ids(SecretId=secret)["Versions"]

    before = versions()
    secrets.update_secret(SecretId=secret, KmsKeyId=new)
    assert versions() == [one | {"KmsKeyIds": [old] if one["VersionStages"] == ["custom"] else [old, new]} for one in before]
    kms.disable_key(KeyId=old)
    until(lambda: outcome(secrets.get_secret_value, SecretId=secret, VersionStage="custom"), "DecryptionFailure".__eq__)
    for stage, text in ("AWSPREVIOUS", "first"), ("AWSCURRENT", "AWSCURRENT"), ("AWSPENDING", "AWSPENDING"):
        assert secrets.get_secret_value(SecretId=secret, VersionStage=stage)["SecretString"] == text


@pytest.mark.parametrize("action", ["kms:Decrypt", "kms:Encrypt"])
def test_a_version_keeps_its_key_if_the_caller_may_not_encrypt_it_again(secrets, new_key, new_secret, new_user, action):
    old, new = new_key(), new_key()
    secret = new_secret(KmsKeyId=old)
    user = new_user(allow("*", "*"), {"Effect": "Deny", "Action": action, "Resource": "*"})
    user.client("secretsmanager").update_secret(SecretId=secret, KmsKeyId=new)
    assert secrets.describe_secret(SecretId=secret)["KmsKeyId"] == new
    assert [one["KmsKeyIds"] for one in secrets.list_secret_version_ids(SecretId=secret)["Versions"]] == [[old]]


def test_readers_can_use_the_previous_keys_or_the_new_one(secrets, kms, new_key, new_secret, new_user):
    secret, keys = new_secret(), [new_key(), new_key()]
    reads = ["secretsmanager:GetSecretValue", "secretsmanager:BatchGetSecretValue"]
    reader = new_user(allow(reads, "*")).client("secretsmanager")
    for key in keys:
        secrets.update_secret(SecretId=secret, KmsKeyId=key)
        assert reader.get_secret_value(SecretId=secret)["SecretString"] == "first"

    other = new_secret(KmsKeyId=keys[0])
    secrets.update_secret(SecretId=other, KmsKeyId=keys[1])
    batch = reader.batch_get_secret_value(SecretIdList=[other, secret])
    assert [one["ARN"] for one in batch["SecretValues"]] == [secret]
    assert [(one["SecretId"], one["ErrorCode"]) for one in batch["Errors"]] == [(other, DENIED)]
    old, new = (new_user(allow("secretsmanager:*", "*"), allow("kms:Decrypt", key)).client("secretsmanager") for key in keys)
    assert [outcome(one.get_secret_value, SecretId=other) for one in (reader, old, new)] == [DENIED, "OK", "OK"]

    # The permission on a disabled key doesn't extend to the enabled one.
    kms.disable_key(KeyId=keys[0])
    until(lambda: outcome(old.get_secret_value, SecretId=other), "DecryptionFailure".__eq__)
    assert outcome(new.get_secret_value, SecretId=other) == "OK"

    secrets.put_secret_value(SecretId=secret, SecretString="second")
    assert outcome(reader.get_secret_value, SecretId=secret) == DENIED


def test_the_largest_values_retain_their_first_key_and_the_last_four(secrets, new_key, new_secret):
    text, keys = "x" * 65_536, [new_key() for _ in range(6)]
    secret = new_secret(SecretString=text)
    for stage in "AWSCURRENT", "AWSPENDING":
        secrets.put_secret_value(SecretId=secret, SecretString=text, VersionStages=[stage])
    for key in keys:
        secrets.update_secret(SecretId=secret, KmsKeyId=key)
    versions = secrets.list_secret_version_ids(SecretId=secret)["Versions"]
    assert [one["KmsKeyIds"] for one in versions] == [["DefaultEncryptionKey", *keys[-4:]]] * 3
    assert secrets.get_secret_value(SecretId=secret)["SecretString"] == text
