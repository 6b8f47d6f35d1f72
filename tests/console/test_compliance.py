"""Rules of AWS Config in the console."""

import json

import pytest
from calls import outcome, until
from config_recorder import compliance, put_rule
from conftest import ONCE
from identities import allow, name, policy
from people import PASSWORD
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("config", "s3")

TIMEOUT_S = 60
BUCKET = "AWS::S3::Bucket"
MARKUP = "<b id=injected>bold</b>"


def test_a_rule_is_followed(at, session, person, account):
    config, rule = session.client("config", config=ONCE), name("rule")
    source = {"Owner": "AWS", "SourceIdentifier": "RDS_MULTI_AZ_SUPPORT"}
    config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": source})
    at.sign_in(account, person, page="compliance")
    assert "INSUFFICIENT_DATA" in at.text("#rules")
    at.follow(rule)
    assert "not evaluated any resources yet" in at.text("main")
    config.delete_config_rule(ConfigRuleName=rule)


def sign_in(at, recorded, *actions):
    iam, user = recorded.client("iam"), name("auditor")
    iam.create_user(UserName=user)
    iam.create_login_profile(UserName=user, Password=PASSWORD)
    iam.put_user_policy(UserName=user, PolicyName="test", PolicyDocument=policy(allow(list(actions), "*")))
    recorded.administrator.wait_until_allowed()
    at.sign_in(recorded.id, user, page="compliance")


def wait_for_items(recorded, kind, resource_id, is_complete=len):
    config = recorded.client("config")

    def items():
        try:
            return config.get_resource_config_history(resourceType=kind, resourceId=resource_id, limit=100)["configurationItems"]
        except config.exceptions.ResourceNotDiscoveredException:
            return []

    return until(items, is_complete, TIMEOUT_S)


def row_of(at, table, first_cell):
    [row] = [row for row in at.rows(table) if row[0] == first_cell]
    return row


def headings(at):
    return [heading.text for heading in at.driver.find_elements(By.CSS_SELECTOR, "#timeline h2")]


@pytest.fixture(scope="module")
def repaired(recorded):
    """A bucket that violated a rule until its versioning was enabled, and that rule."""
    s3, bucket = recorded.client("s3"), name("bucket")
    s3.create_bucket(Bucket=bucket)
    scope = {"ComplianceResourceTypes": [BUCKET], "ComplianceResourceId": bucket}
    rule = put_rule(recorded, "S3_BUCKET_VERSIONING_ENABLED", Scope=scope, Description=MARKUP)
    until(lambda: compliance(recorded, rule), "NON_COMPLIANT".__eq__, TIMEOUT_S)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    wait_for_items(recorded, "AWS::Config::ResourceCompliance", f"{BUCKET}/{bucket}", lambda items: len(items) >= 2)
    return bucket, rule


def test_a_timeline_shows_what_changed_and_who_changed_it(at, recorded, repaired):
    bucket, rule = repaired
    sign_in(at, recorded, "config:*", "cloudtrail:LookupEvents")
    assert row_of(at, "#rules", rule)[1:] == ["COMPLIANT", "–", "no", "–", "–"] and not at.notice
    at.follow(rule)
    assert MARKUP in at.text("#rule") and not at.driver.find_elements(By.ID, "injected")
    at.follow("By resource")
    assert row_of(at, "#resources", bucket)[1:3] == [BUCKET, "COMPLIANT"]
    at.follow(bucket)
    assert headings(at) == ["Compliance changed", "Configuration changed", "Compliance changed", "Discovered"]
    assert at.rows(".compliance") == [[rule, "NON_COMPLIANT", "COMPLIANT"], [rule, "–", "NON_COMPLIANT"]]
    [(path, _, after)] = at.rows(".changes")
    assert (path, after) == ("supplementaryConfiguration.BucketVersioningConfiguration.status", '"Enabled"')
    assert at.text(".causes").startswith(f"PutBucketVersioning by arn:aws:iam::{recorded.id}:user/administrator at ")
    at.follow("PutBucketVersioning")
    assert json.loads(at.text("#record"))["eventName"] == "PutBucketVersioning"


@pytest.mark.slow
def test_a_page_names_the_permissions_that_its_missing_parts_need(at, recorded, repaired):
    bucket, rule = repaired
    sign_in(at, recorded, "config:DescribeComplianceByConfigRule", "config:GetResourceConfigHistory")
    assert row_of(at, "#rules", rule)[1:] == ["COMPLIANT", "–", "unknown", "unknown", "unknown"]
    assert "your policies don't allow config:DescribeConfigRules" in at.notice
    at.follow("By resource")
    assert "config:DescribeComplianceByResource" in at.notice
    at.open(f"resource?type={BUCKET}&id={bucket}")
    assert "doesn't show who made the changes, because your policies don't allow cloudtrail:LookupEvents" in at.notice
    assert at.text(".causes").startswith("Event ") and len(at.rows(".changes")) == 1


@pytest.mark.long
def test_relationships_are_links_and_values_are_text(at, recorded):
    iam, user, group = recorded.client("iam"), name("user"), name("group")
    user_id = iam.create_user(UserName=user)["User"]["UserId"]
    wait_for_items(recorded, "AWS::IAM::Group", iam.create_group(GroupName=group)["Group"]["GroupId"])
    wait_for_items(recorded, "AWS::IAM::User", user_id)
    iam.update_user(UserName=user, NewPath="/<i>/")
    iam.add_user_to_group(UserName=user, GroupName=group)
    wait_for_items(recorded, "AWS::IAM::User", user_id, lambda items: items[0]["relationships"])
    sign_in(at, recorded, "config:*", "cloudtrail:LookupEvents")
    for link in ("Recorded resources", "AWS::IAM::User", user_id):
        at.follow(link)
    assert ["configuration.path", '"/"', '"/<i>/"'] in at.rows(".changes") and not at.driver.find_elements(By.TAG_NAME, "i")
    assert "relationships[0]" in [row[0] for row in at.rows(".changes")]
    at.follow(at.text(".relationships a"))
    assert f":group/{group}" in at.text("main dl")


PACK = """
Resources:
  Versioning:
    Type: AWS::Config::ConfigRule
    Properties:
      ConfigRuleName: in-pack
      Source: {Owner: AWS, SourceIdentifier: RDS_MULTI_AZ_SUPPORT}
"""


@pytest.mark.long
def test_rules_show_their_enforcement_pack_and_remediation(at, recorded):
    config, bucket = recorded.client("config"), name("unversioned")
    modes = [{"Mode": "DETECTIVE"}, {"Mode": "PROACTIVE"}]
    enforced = put_rule(recorded, "RDS_STORAGE_ENCRYPTED", {"breakwater:enforce": "true"}, EvaluationModes=modes)
    config.put_conformance_pack(ConformancePackName="baseline", TemplateBody=PACK)
    recorded.client("s3").create_bucket(Bucket=bucket)
    scope = {"ComplianceResourceTypes": [BUCKET], "ComplianceResourceId": bucket}
    rule, document = put_rule(recorded, "S3_BUCKET_VERSIONING_ENABLED", Scope=scope), "AWS-ConfigureS3BucketVersioning"
    # The role has no permissions, so the remediation fails and the bucket stays noncompliant.
    parameters = {
        "BucketName": {"ResourceValue": {"Value": "RESOURCE_ID"}},
        "AutomationAssumeRole": {"StaticValue": {"Values": [recorded.create_service_role("ssm")]}},
    }
    remediation = {"ConfigRuleName": rule, "TargetType": "SSM_DOCUMENT", "TargetId": document, "Parameters": parameters}
    assert not config.put_remediation_configurations(RemediationConfigurations=[remediation])["FailedBatches"]
    until(lambda: compliance(recorded, rule), "NON_COMPLIANT".__eq__, TIMEOUT_S)
    config.start_remediation_execution(ConfigRuleName=rule, ResourceKeys=[{"resourceType": BUCKET, "resourceId": bucket}])
    until(
        lambda: config.describe_remediation_execution_status(ConfigRuleName=rule)["RemediationExecutionStatuses"],
        lambda statuses: [status["State"] for status in statuses] == ["FAILED"], TIMEOUT_S)

    sign_in(at, recorded, "config:*")
    assert row_of(at, "#rules", enforced)[3] == "enforced"
    assert {row[4] for row in at.rows("#rules") if row[0].startswith("in-pack")} == {"baseline"}
    assert row_of(at, "#rules", rule)[1:] == ["NON_COMPLIANT", "1", "no", "–", f"{document} (manual)"]
    at.follow(rule)
    [result] = config.get_compliance_details_by_config_rule(ConfigRuleName=rule)["EvaluationResults"]
    [row] = at.rows("#results")
    assert row[:4] == [bucket, BUCKET, "NON_COMPLIANT", result["Annotation"]] and row[5].startswith("FAILED")


@pytest.mark.long
def test_long_lists_have_pages(at, recorded):
    s3, config, bucket = recorded.client("s3"), recorded.client("config"), name("tagged")
    s3.create_bucket(Bucket=bucket)
    wait_for_items(recorded, BUCKET, bucket)
    for version in map(str, range(12)):
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "version", "Value": version}]})
        wait_for_items(recorded, BUCKET, bucket, lambda items, version=version: items[0]["tags"] == {"version": version})
    rules = {put_rule(recorded, "RDS_MULTI_AZ_SUPPORT") for _ in range(26)}
    try:
        sign_in(at, recorded, "config:*", "cloudtrail:LookupEvents")
        listed = at.rows("#rules")
        at.follow("Next page")
        assert rules <= {row[0] for row in listed + at.rows("#rules")}
        at.open(f"resource?type={BUCKET}&id={bucket}")
        changes = at.rows(".changes")
        at.follow("Older changes")
        changes += at.rows(".changes")
        assert [row[2] for row in changes if row[0] == "tags.version"] == [f'"{version}"' for version in reversed(range(12))]
    finally:
        for rule in rules:
            outcome(config.delete_config_rule, ConfigRuleName=rule)
