"""CloudFormation sets a bucket's ACL, Object Lock and notifications, and Config sees them."""

import json

import pytest
from calls import outcome, until
from config_lab import Recording
from derived.account import Account
from enforced_rules import enforced
from identities import allow, name, policy
from stack_drift import assert_in_sync
from stack_templates import TIMEOUT_S, Stack, resource
from subscribers import Subscriber
from test_s3_browsers import control_client

pytestmark = pytest.mark.uses("cloudformation", "config", "sns")

BUCKET = "AWS::S3::Bucket"
UNBLOCKED = dict.fromkeys(["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"], False)


@pytest.fixture
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


def test_a_stack_sets_and_removes_an_acl_a_default_retention_and_notifications(session, request):
    stack, s3, sns = Stack(session), session.client("s3"), session.client("sns")
    topic = sns.create_topic(Name=name("uploads"))["TopicArn"]
    request.addfinalizer(lambda: sns.delete_topic(TopicArn=topic))
    request.addfinalizer(stack.remove)
    sns.set_topic_attributes(
        TopicArn=topic,
        AttributeName="Policy",
        AttributeValue=policy(allow("sns:Publish", topic, Principal={"Service": "s3.amazonaws.com"})),
    )
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    images = {
        "Topic": topic,
        "Event": "s3:ObjectCreated:*",
        "Filter": {"S3Key": {"Rules": [{"Name": "suffix", "Value": ".png"}]}},
    }

    def template(**properties):
        return {"Resources": {"B": resource("S3::Bucket", BucketName=stack.name, **properties)}}

    def settings():
        return (
            len(s3.get_bucket_acl(Bucket=stack.name)["Grants"]),
            s3.get_object_lock_configuration(Bucket=stack.name)["ObjectLockConfiguration"],
            len(s3.get_bucket_notification_configuration(Bucket=stack.name).get("TopicConfigurations", [])),
        )

    assert (
        stack.create(
            template(
                AccessControl="PublicRead",
                OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]},
                PublicAccessBlockConfiguration=UNBLOCKED,
                ObjectLockEnabled=True,
                ObjectLockConfiguration=lock,
                NotificationConfiguration={"TopicConfigurations": [images]},
            )
        )
        == "CREATE_COMPLETE"
    ), stack.reasons()
    assert settings() == (2, lock, 1)
    assert_in_sync(stack)
    assert stack.update(template(ObjectLockEnabled=True)) == "UPDATE_COMPLETE", stack.reasons()
    assert settings() == (1, {"ObjectLockEnabled": "Enabled"}, 0)
    assert outcome(s3.put_bucket_acl, Bucket=stack.name, ACL="private") == "AccessControlListNotSupported"
    assert stack.update(template()) == "UPDATE_ROLLBACK_COMPLETE"


def test_config_records_and_evaluates_public_acls_and_locks(own_account):
    recording = Recording(own_account.client, Subscriber(), BUCKET)
    s3, bucket = recording.s3, name("public")
    s3.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter", ObjectLockEnabledForBucket=True)
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    noncompliant = {
        "S3_BUCKET_ACL_PROHIBITED": bucket,
        "S3_BUCKET_PUBLIC_READ_PROHIBITED": bucket,
        "S3_BUCKET_DEFAULT_LOCK_ENABLED": recording.bucket,
    }
    for rule in noncompliant:
        recording.put_rule(rule, rule)
    recording.start()
    for rule, expected in noncompliant.items():
        results = until(
            lambda rule=rule: recording.config.get_compliance_details_by_config_rule(ConfigRuleName=rule)["EvaluationResults"],
            lambda results: len(results) == 2,
            TIMEOUT_S,
        )
        assert [
            result["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"]
            for result in results
            if result["ComplianceType"] == "NON_COMPLIANT"
        ] == [expected], rule
    acl = json.loads(recording.history(BUCKET, bucket)[0]["supplementaryConfiguration"]["AccessControlList"])
    assert acl["grantList"][1] == {"grantee": "AllUsers", "permission": "Read"}


def test_config_evaluates_the_accounts_block_public_access(own_account, monkeypatch):
    recording = Recording(own_account.client, Subscriber(), BUCKET)
    recording.put_rule("blocks", "S3_ACCOUNT_LEVEL_PUBLIC_ACCESS_BLOCKS_PERIODIC")
    recording.start()

    def compliance():
        results = recording.config.get_compliance_details_by_config_rule(ConfigRuleName="blocks")["EvaluationResults"]
        return [result["ComplianceType"] for result in results]

    until(compliance, ["NON_COMPLIANT"].__eq__, TIMEOUT_S)
    control_client(recording.s3, monkeypatch).put_public_access_block(
        AccountId=own_account.id, PublicAccessBlockConfiguration=dict.fromkeys(UNBLOCKED, True))
    until(compliance, ["COMPLIANT"].__eq__, TIMEOUT_S)


@pytest.mark.no_retry
def test_an_enforced_rule_refuses_a_public_acl_and_its_exposure(own_account):
    s3, bucket = own_account.client("s3"), name("b")
    s3.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket=bucket)
    with enforced(own_account, "S3_BUCKET_PUBLIC_READ_PROHIBITED") as refused:
        refused(s3.put_bucket_acl, Bucket=bucket, ACL="public-read")
        refused(s3.put_bucket_acl, Bucket=bucket, GrantFullControl='uri="http://acs.amazonaws.com/groups/global/AllUsers"')
        s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
        s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
        refused(s3.delete_public_access_block, Bucket=bucket)
