"""AWS Config repairs noncompliant resources with Automation runbooks, by hand and automatically."""

import datetime
import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from identities import allow
from own_region import OwnRegion, retried, wait_for
from remediation_lab import BUCKET, RESOURCE_ID, RemediationLab, static
from ssm_runbooks import Runbooks, api, step

pytestmark = pytest.mark.uses("ec2", "s3", "ssm")

INVALID = "InvalidParameterValueException"
ENABLE = {"Bucket": "{{ BucketName }}", "VersioningConfiguration": {"Status": "Enabled"}}
PARAMETERS = {"BucketName": "String", "AutomationAssumeRole": "String"}


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(own_account):
    return RemediationLab(own_account.client)


@pytest.fixture(scope="module")
def cases(lab):
    """Noncompliant buckets are created together, so that the tests wait for the recorder once."""
    return [lab.create_case() for _ in range(8)]


@pytest.fixture
def case(lab, cases):
    case = cases.pop() if cases else lab.create_case()
    case.wait_for_compliance("NON_COMPLIANT")
    return case


def runbook(lab, *steps):
    return Runbooks(lab.ssm).create(*steps, parameters=PARAMETERS, assumeRole="{{ AutomationAssumeRole }}")


def user_client(own_account, *statements):
    user = own_account.create_user(allow(["config:*", "iam:ListAccountAliases"], "*"), *statements)
    user.wait_until_allowed()
    return user.client("config")


def test_a_bucket_without_versioning_is_repaired_by_itself(lab, case):
    case.configure(lab.role, Automatic=True)
    [change] = case.wait_for_run("SUCCEEDED")["StepDetails"]
    assert (change["Name"], change["State"], lab.is_versioned(case.bucket)) == ("PutBucketVersioning", "SUCCEEDED", True)
    case.wait_for_compliance("COMPLIANT")

    lab.s3.put_bucket_versioning(Bucket=case.bucket, VersioningConfiguration={"Status": "Suspended"})
    poll("the second repair", lambda: lab.is_versioned(case.bucket))
    case.wait_for_run("SUCCEEDED")
    starters = [execution["ExecutedBy"].split("/")[1] for execution in case.executions()]
    assert starters == ["AWSServiceRoleForConfigRemediation"] * 2


def test_a_configuration_is_validated_described_and_deleted_before_its_rule(lab, case):
    config, valid = lab.config, case.configuration(lab.role, ResourceType=BUCKET, TargetVersion="1", MaximumAutomaticAttempts=3)
    for members in [
        {"ConfigRuleName": "missing"},
        {"TargetId": "missing"},
        {"TargetId": "AWS-RunShellScript"},
        {"TargetVersion": "2"},
        {"Parameters": {}},
        {"Parameters": {"BucketName": RESOURCE_ID, "Colour": static("red")}},
        {"Parameters": {"BucketName": RESOURCE_ID, "VersioningState": static("Sometimes")}},
        {"Parameters": {"BucketName": RESOURCE_ID}, "Automatic": True},
    ]:
        assert outcome(config.put_remediation_configurations, RemediationConfigurations=[valid | members]) == INVALID, members
    assert outcome(config.start_remediation_execution, **case.run_keys) == "NoSuchRemediationConfigurationException"

    config.put_remediation_configurations(RemediationConfigurations=[valid])
    [stored] = config.describe_remediation_configurations(ConfigRuleNames=[case.rule, "missing"])["RemediationConfigurations"]
    assert f":remediation-configuration/{case.rule}/" in stored.pop("Arn")
    assert stored == valid | {"Automatic": False}
    assert outcome(config.delete_config_rule, ConfigRuleName=case.rule) == "ResourceInUseException"
    config.delete_remediation_configuration(ConfigRuleName=case.rule, ResourceType=BUCKET)
    assert outcome(config.delete_remediation_configuration, ConfigRuleName=case.rule) == "NoSuchRemediationConfigurationException"
    config.delete_config_rule(ConfigRuleName=case.rule)


def test_a_manual_run_shows_its_steps_and_is_not_started_twice(lab, case):
    config = lab.config
    case.configure(lab.role, TargetId=runbook(lab, step("wait", "pause"), api("enable", "s3:PutBucketVersioning", ENABLE)))
    unknown = {"resourceType": BUCKET, "resourceId": "unknown"}
    response = config.start_remediation_execution(
        ConfigRuleName=case.rule, ResourceKeys=[unknown, *case.run_keys["ResourceKeys"]]
    )
    assert response["FailedItems"] == [unknown]

    def states():
        return [(one["Name"], one["State"]) for one in case.runs()[0]["StepDetails"]]

    poll("the pause", lambda: states() == [("wait", "IN_PROGRESS"), ("enable", "PENDING")])
    assert config.start_remediation_execution(**case.run_keys)["FailedItems"] == case.run_keys["ResourceKeys"]
    assert outcome(config.delete_remediation_configuration, ConfigRuleName=case.rule) == "RemediationInProgressException"
    [execution] = case.executions()
    lab.ssm.send_automation_signal(
        AutomationExecutionId=execution["AutomationExecutionId"], SignalType="Resume", Payload={"StepName": ["wait"]}
    )
    case.wait_for_run("SUCCEEDED")
    assert lab.is_versioned(case.bucket)


def test_an_exception_blocks_automatic_remediation_until_it_expires(lab, case):
    config, now = lab.config, datetime.datetime.now(datetime.UTC)
    assert outcome(config.delete_remediation_exceptions, **case.exception_keys) == "NoSuchRemediationExceptionException"
    assert (
        outcome(config.put_remediation_exceptions, **case.exception_keys, ExpirationTime=now - datetime.timedelta(1)) == INVALID
    )
    keys = [*case.exception_keys["ResourceKeys"], {"ResourceType": BUCKET, "ResourceId": "unknown"}]
    [failed] = config.put_remediation_exceptions(ConfigRuleName=case.rule, ResourceKeys=keys, Message="scratch")["FailedBatches"]
    assert [item["ResourceId"] for item in failed["FailedItems"]] == ["unknown"]
    assert [(one["ResourceId"], one["Message"]) for one in case.exceptions()] == [(case.bucket, "scratch")]
    case.configure(lab.role, Automatic=True)

    def expire_soon():
        expiration = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(seconds=2)
        return outcome(config.put_remediation_exceptions, **case.exception_keys, ExpirationTime=expiration) == "OK" and expiration

    expiration = poll("an expiration in the future", expire_soon)
    assert case.wait_for_run("SUCCEEDED")["InvocationTime"] >= expiration
    assert case.exceptions() == []


def test_failures_are_retried_and_end_in_an_exception(lab, case):
    role = lab.create_role("ssm", "s3:GetBucketVersioning")
    case.configure(role, Automatic=True, MaximumAutomaticAttempts=2, RetryAttemptSeconds=2)
    [exception] = poll("an exception", case.exceptions)
    assert "after 2 attempts" in exception["Message"]
    assert "AccessDenied" in case.wait_for_run("FAILED")["StepDetails"][0]["ErrorMessage"]
    assert len(case.executions()) == 2

    lab.iam.attach_role_policy(RoleName=role.split("/")[-1], PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")
    assert lab.config.delete_remediation_exceptions(**case.exception_keys)["FailedBatches"] == []
    case.wait_for_run("SUCCEEDED")


@pytest.mark.no_retry
def test_a_role_must_be_passable_to_be_configured_or_run(own_account, lab, case):
    configurations = [case.configuration(lab.role)]
    assert outcome(user_client(own_account).put_remediation_configurations, RemediationConfigurations=configurations) == (
        "InsufficientPermissionsException"
    )
    other = lab.create_role("ssm", "s3:PutBucketVersioning")
    to_ssm = {"StringEquals": {"iam:PassedToService": "ssm.amazonaws.com"}}
    config = user_client(own_account, allow("ssm:*", "*"), allow("iam:PassRole", other, Condition=to_ssm))
    with pytest.raises(ClientError, match="AccessDenied.*iam:PassRole"):
        config.put_remediation_configurations(RemediationConfigurations=configurations)
    case.configure(lab.role)
    with pytest.raises(ClientError, match="AccessDenied.*iam:PassRole"):
        config.start_remediation_execution(**case.run_keys)

    config.put_remediation_configurations(RemediationConfigurations=[case.configuration(other)])
    config.start_remediation_execution(**case.run_keys)
    case.wait_for_run("SUCCEEDED")


@pytest.mark.no_retry
def test_a_manual_run_without_a_role_acts_as_its_caller(own_account, lab, case):
    case.configure()
    user_client(own_account, allow("ssm:StartAutomationExecution", "*")).start_remediation_execution(**case.run_keys)
    assert "user/caller" in case.wait_for_run("FAILED")["StepDetails"][0]["ErrorMessage"]
    assert not lab.is_versioned(case.bucket)
    lab.config.start_remediation_execution(**case.run_keys)
    case.wait_for_run("SUCCEEDED")


@pytest.mark.no_retry
def test_an_edited_runbook_gets_no_other_role_than_the_configured_one(lab, case):
    document = runbook(lab, api("enable", "s3:PutBucketVersioning", ENABLE))
    lab.config.put_remediation_exceptions(**case.exception_keys)
    case.configure(lab.create_role("ssm", "s3:GetBucketVersioning"), TargetId=document, TargetVersion="$LATEST", Automatic=True)
    content = json.loads(lab.ssm.get_document(Name=document)["Content"]) | {"assumeRole": lab.role}
    lab.ssm.update_document(Name=document, DocumentVersion="$LATEST", Content=json.dumps(content))
    lab.config.delete_remediation_exceptions(**case.exception_keys)
    assert "iam:PassRole" in case.wait_for_run("FAILED")["StepDetails"][0]["ErrorMessage"]
    assert (case.executions(), lab.is_versioned(case.bucket)) == ([], False)


@pytest.mark.long
def test_each_resource_gets_one_execution_while_the_leader_is_killed():
    region = OwnRegion()
    try:
        region.up()
        lab = RemediationLab(region.client)
        document = runbook(lab, step("rest", "sleep", {"Duration": "PT1S"}))
        case = lab.create_case()
        buckets = len([lab.create_bucket() for _ in range(18)]) + 2
        [rule] = lab.config.describe_config_rules()["ConfigRules"]
        lab.config.put_config_rule(ConfigRule={"ConfigRuleName": case.rule, "Source": rule["Source"]})
        case.configure(lab.role, TargetId=document, Automatic=True)

        def successes():
            return sum(run["State"] == "SUCCEEDED" for run in case.runs())

        for progress in (2, 10):
            poll("more runs", lambda progress=progress: successes() >= progress)
            leader = region.meta_leader()
            region.chaos("kill", leader)
            wait_for("another leader", lambda leader=leader: region.groups().get("meta", {}).get("leader") not in (None, leader))
            region.chaos("start", leader)
            region.wait_healthy("control-node", 1)
        poll("all runs", lambda: successes() == buckets)
        assert len(retried(lab.ssm.describe_automation_executions)["AutomationExecutionMetadataList"]) == buckets
    finally:
        region.remove()
