"""Secrets Manager: versions with staging labels, recovery, policies, and values that lie sealed on every disk."""

import json
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import error_of, outcome, until
from identities import EVERYWHERE, ONCE, allow, policy

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def secrets(session):
    return session.client("secretsmanager", config=ONCE)


@pytest.fixture
def secret(secrets):
    name = f"tests/{uuid.uuid4().hex}"
    made = secrets.create_secret(Name=name, SecretString="first", Description="of a test", Tags=[{"Key": "a", "Value": "1"}])
    yield made
    outcome(secrets.delete_secret, SecretId=name, ForceDeleteWithoutRecovery=True)


def value(secrets, secret, **which):
    answer = secrets.get_secret_value(SecretId=secret["ARN"], **which)
    return answer.get("SecretString", answer.get("SecretBinary"))


def test_a_secret_is_described_and_read_by_each_of_its_names(secrets, secret):
    shown = secrets.describe_secret(SecretId=secret["Name"])
    assert (shown["ARN"], shown["Description"], shown["Tags"]) == (secret["ARN"], "of a test", [{"Key": "a", "Value": "1"}])
    assert shown["VersionIdsToStages"] == {secret["VersionId"]: ["AWSCURRENT"]} and "KmsKeyId" not in shown
    for name in (secret["Name"], secret["ARN"], secret["ARN"][:-7]):
        assert secrets.get_secret_value(SecretId=name)["SecretString"] == "first"
    assert "LastAccessedDate" in secrets.describe_secret(SecretId=secret["Name"])
    assert any(one["ARN"] == secret["ARN"] for page in secrets.get_paginator("list_secrets").paginate(
        Filters=[{"Key": "name", "Values": [secret["Name"][:12]]}]) for one in page["SecretList"])


@pytest.mark.smoke("secretsmanager")
def test_labels_follow_the_versions(secrets, secret):
    second = secrets.put_secret_value(SecretId=secret["ARN"], SecretBinary=b"\x00second")
    assert second["VersionStages"] == ["AWSCURRENT"] and value(secrets, secret) == b"\x00second"
    assert value(secrets, secret, VersionStage="AWSPREVIOUS") == "first"
    third = secrets.put_secret_value(SecretId=secret["ARN"], SecretString="third", VersionStages=["AWSPENDING"])
    assert value(secrets, secret) == b"\x00second" and value(secrets, secret, VersionId=third["VersionId"]) == "third"
    move = {"SecretId": secret["ARN"], "VersionStage": "AWSCURRENT", "MoveToVersionId": third["VersionId"]}
    assert outcome(secrets.update_secret_version_stage, **move) == "InvalidParameterException"
    secrets.update_secret_version_stage(RemoveFromVersionId=second["VersionId"], **move)
    assert value(secrets, secret) == "third" and value(secrets, secret, VersionStage="AWSPREVIOUS") == b"\x00second"
    listed = secrets.list_secret_version_ids(SecretId=secret["ARN"], IncludeDeprecated=True)["Versions"]
    assert [one.get("VersionStages") for one in listed] == [None, ["AWSPREVIOUS"], ["AWSCURRENT", "AWSPENDING"]]
    assert listed[0]["KmsKeyIds"] == ["DefaultEncryptionKey"]


def test_a_repeated_request_has_no_effect(secrets, secret):
    again = {"SecretId": secret["ARN"], "SecretString": "next", "ClientRequestToken": str(uuid.uuid4())}
    first, second = secrets.put_secret_value(**again), secrets.put_secret_value(**again)
    assert first["VersionId"] == second["VersionId"] == again["ClientRequestToken"]
    assert outcome(secrets.put_secret_value, **{**again, "SecretString": "other"}) == "ResourceExistsException"


def test_deleted_secrets_come_back_until_their_window_is_over(secrets, secret):
    secrets.delete_secret(SecretId=secret["Name"], RecoveryWindowInDays=7)
    with pytest.raises(ClientError) as info:
        secrets.get_secret_value(SecretId=secret["Name"])
    assert error_of(info)[0] == "InvalidRequestException" and "because it was marked for deletion" in error_of(info)[1]
    with pytest.raises(ClientError) as info:
        secrets.create_secret(Name=secret["Name"], SecretString="x")
    assert "scheduled for deletion" in error_of(info)[1]
    assert "DeletedDate" in secrets.describe_secret(SecretId=secret["Name"])
    secrets.restore_secret(SecretId=secret["Name"])
    assert value(secrets, secret) == "first"
    secrets.delete_secret(SecretId=secret["Name"], ForceDeleteWithoutRecovery=True)
    assert outcome(secrets.describe_secret, SecretId=secret["Name"]) == "ResourceNotFoundException"


def test_values_under_a_customers_key_need_the_right_to_it(secrets, session, iam, person, secret):
    kms = session.client("kms", config=ONCE)
    key = kms.create_key()["KeyMetadata"]["Arn"]
    secrets.update_secret(SecretId=secret["ARN"], KmsKeyId=key, SecretString="sealed")
    hers = person.client("secretsmanager")
    read = lambda: outcome(hers.get_secret_value, SecretId=secret["ARN"])
    grants = lambda *statements: iam.put_user_policy(
        UserName=person.name, PolicyName="own", PolicyDocument=policy(*statements))
    grants(allow("secretsmanager:*", secret["ARN"]))
    until(lambda: outcome(hers.describe_secret, SecretId=secret["ARN"]), lambda code: code == "OK", EVERYWHERE)
    assert read() == "AccessDeniedException"
    grants(allow("secretsmanager:*", secret["ARN"]), allow("kms:Decrypt", key))
    until(read, lambda code: code == "OK", EVERYWHERE)
    batch = hers.batch_get_secret_value
    assert outcome(batch, SecretIdList=[secret["ARN"]]) == "AccessDeniedException"
    kms.disable_key(KeyId=key)
    until(lambda: outcome(secrets.get_secret_value, SecretId=secret["ARN"]), lambda code: code == "DecryptionFailure")
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)


def test_an_older_version_needs_the_right_to_its_own_key(secrets, session, iam, person, secret):
    kms = session.client("kms", config=ONCE)
    key = kms.create_key()["KeyMetadata"]["Arn"]
    secrets.update_secret(SecretId=secret["ARN"], KmsKeyId=key)
    secrets.put_secret_value(SecretId=secret["ARN"], SecretString="sealed", VersionStages=["older"])
    # The secret has the service's key again, and this version still the customer's.
    secrets.update_secret(SecretId=secret["ARN"], KmsKeyId="alias/aws/secretsmanager")
    document = policy(allow("secretsmanager:*", secret["ARN"]))
    iam.put_user_policy(UserName=person.name, PolicyName="own", PolicyDocument=document)
    hers = person.client("secretsmanager")
    until(lambda: outcome(hers.describe_secret, SecretId=secret["ARN"]), lambda code: code == "OK", EVERYWHERE)
    assert outcome(hers.get_secret_value, SecretId=secret["ARN"], VersionStage="older") == "AccessDeniedException"
    assert outcome(hers.get_secret_value, SecretId=secret["ARN"]) == "OK"
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)


def test_a_resource_policy_lets_somebody_in(secrets, person, secret):
    hers = person.client("secretsmanager")
    assert "ResourcePolicy" not in secrets.get_resource_policy(SecretId=secret["ARN"])
    document = policy(allow("secretsmanager:GetSecretValue", "*", Principal={"AWS": person.arn}))
    secrets.put_resource_policy(SecretId=secret["ARN"], ResourcePolicy=document, BlockPublicPolicy=True)
    until(lambda: outcome(hers.get_secret_value, SecretId=secret["ARN"]), lambda code: code == "OK", EVERYWHERE)
    assert json.loads(secrets.get_resource_policy(SecretId=secret["ARN"])["ResourcePolicy"]) == json.loads(document)
    public = policy(allow("secretsmanager:GetSecretValue", "*", Principal="*"))
    refused = {"SecretId": secret["ARN"], "ResourcePolicy": public, "BlockPublicPolicy": True}
    assert outcome(secrets.put_resource_policy, **refused) == "PublicPolicyException"
    assert not secrets.validate_resource_policy(ResourcePolicy=public)["PolicyValidationPassed"]
    secrets.delete_resource_policy(SecretId=secret["ARN"])
    assert outcome(hers.get_secret_value, SecretId=secret["ARN"]) == "AccessDeniedException"


def test_several_at_once(secrets, secret):
    answer = secrets.batch_get_secret_value(SecretIdList=[secret["Name"], "no-such"])
    assert [one["SecretString"] for one in answer["SecretValues"]] == ["first"]
    assert [(one["SecretId"], one["ErrorCode"]) for one in answer["Errors"]] == [("no-such", "ResourceNotFoundException")]


def test_tags_and_passwords(secrets, secret):
    secrets.tag_resource(SecretId=secret["ARN"], Tags=[{"Key": "b", "Value": "2"}])
    secrets.untag_resource(SecretId=secret["ARN"], TagKeys=["a"])
    assert secrets.describe_secret(SecretId=secret["ARN"])["Tags"] == [{"Key": "b", "Value": "2"}]
    password = secrets.get_random_password(PasswordLength=40, ExcludePunctuation=True)["RandomPassword"]
    assert len(password) == 40 and password.isalnum()


def test_the_access_key_of_a_user_rotates_by_the_function_that_is_built_in(session, iam, secrets, secret, person, account):
    own = f"arn:aws:iam::{account}:user/{person.name}"
    iam.put_user_policy(UserName=person.name, PolicyName="keys", PolicyDocument=policy(allow("iam:*AccessKey*", own)))
    first = {name: person.key[name] for name in ("AccessKeyId", "SecretAccessKey")}
    secrets.put_secret_value(SecretId=secret["ARN"], SecretString=json.dumps({**first, "note": "kept"}))
    function = f"arn:aws:lambda:us-east-1:{account}:function:breakwater-access-key"
    seen = [first]
    stages = lambda: secrets.describe_secret(SecretId=secret["ARN"])["VersionIdsToStages"]
    for _ in range(2):
        secrets.rotate_secret(SecretId=secret["ARN"], RotationLambdaARN=function)
        until(stages, lambda stages: not any("AWSPENDING" in one for one in stages.values()), 30)
        now = json.loads(value(secrets, secret))
        assert now.pop("note") == "kept" and now not in seen
        assert person.client("sts", now).get_caller_identity()["Arn"] == own
        # Who has the key of before goes on with it until the next rotation.
        listed = {key["AccessKeyId"] for key in iam.list_access_keys(UserName=person.name)["AccessKeyMetadata"]}
        assert listed == {now["AccessKeyId"], seen[-1]["AccessKeyId"]}
        seen.append(now)
    # A key that opens nothing makes no other one.
    secrets.put_secret_value(SecretId=secret["ARN"], SecretString=json.dumps({**first, "AccessKeyId": seen[-1]["AccessKeyId"]}))
    secrets.rotate_secret(SecretId=secret["ARN"], RotationLambdaARN=function)
    assert len(iam.list_access_keys(UserName=person.name)["AccessKeyMetadata"]) == 2
