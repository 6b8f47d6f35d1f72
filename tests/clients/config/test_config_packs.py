"""Conformance packs: deployment from templates, updates, compliance and deletion."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from identities import allow, name
from remediation_lab import BUCKET, RESOURCE_ID, VERSIONING, RemediationLab, static

pytestmark = pytest.mark.uses("ec2", "s3")

INVALID_TEMPLATE = "ConformancePackTemplateValidationException"
TEMPLATE = """
Parameters:
  Tag: {Type: String, Default: ""}
Conditions:
  HasTag: !Not [!Equals [!Ref Tag, ""]]
Resources:
  Versioning:
    Type: AWS::Config::ConfigRule
    Controls: ["1.1"]
    Properties:
      ConfigRuleName: versioning
      Source: {Owner: AWS, SourceIdentifier: S3_BUCKET_VERSIONING_ENABLED}
  Tagged:
    Type: AWS::Config::ConfigRule
    Condition: HasTag
    Properties:
      ConfigRuleName: tagged
      Description: !Sub Tags in ${AWS::Region}
      InputParameters: {tag1Key: !Ref Tag}
      Source: {Owner: AWS, SourceIdentifier: REQUIRED_TAGS}
  Files:
    Type: AWS::Config::ConfigRule
    Properties:
      ConfigRuleName: files
      Source: {Owner: AWS, SourceIdentifier: EFS_ENCRYPTED_CHECK}
  Training:
    Type: AWS::Config::ConfigRule
    Properties:
      ConfigRuleName: training
      Source: {Owner: AWS, SourceIdentifier: AWS_CONFIG_PROCESS_CHECK}
"""


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(own_account):
    return RemediationLab(own_account.client)


class Pack:
    def __init__(self, config):
        self.config, self.name = config, name("pack")

    def put(self, body=TEMPLATE, **parameters):
        given = [{"ParameterName": key, "ParameterValue": value} for key, value in parameters.items()]
        self.config.put_conformance_pack(ConformancePackName=self.name, TemplateBody=body, ConformancePackInputParameters=given)
        return self.status()["ConformancePackState"]

    def status(self):
        [status] = self.config.describe_conformance_pack_status(ConformancePackNames=[self.name])["ConformancePackStatusDetails"]
        return status

    def rule_name(self, short):
        return f"{short}-{self.status()['ConformancePackId']}"

    def rules(self):
        suffix, rules = self.rule_name(""), self.config.describe_config_rules()["ConfigRules"]
        return {rule["ConfigRuleName"].removesuffix(suffix): rule for rule in rules if rule["ConfigRuleName"].endswith(suffix)}

    def compliance(self):
        rules = self.config.describe_conformance_pack_compliance(ConformancePackName=self.name)
        return {
            rule["ConfigRuleName"].split("-")[0]: rule["ComplianceType"] for rule in rules["ConformancePackRuleComplianceList"]
        }


@pytest.fixture
def pack(lab):
    pack = Pack(lab.config)
    yield pack
    outcome(lab.config.delete_conformance_pack, ConformancePackName=pack.name)


def template(**resources):
    return json.dumps({"Resources": resources})


def rule(source, **properties):
    return {"Type": "AWS::Config::ConfigRule", "Properties": {"Source": source, **properties}}


def repairing(bucket, role):
    scope = {"ComplianceResourceTypes": [BUCKET], "ComplianceResourceId": bucket}
    remediation = {
        "ConfigRuleName": "versioning",
        "TargetType": "SSM_DOCUMENT",
        "TargetId": "AWS-ConfigureS3BucketVersioning",
        "Automatic": "true",
        "Parameters": {"BucketName": RESOURCE_ID, "AutomationAssumeRole": static(role)},
    }
    return template(
        Rule=rule(VERSIONING, ConfigRuleName="versioning", Scope=scope),
        Repair={"Type": "AWS::Config::RemediationConfiguration", "Properties": remediation},
    )


def test_a_pack_is_deployed_updated_in_place_and_deleted(lab, pack):
    config = lab.config
    assert pack.put(Tag="team") == "CREATE_COMPLETE"
    reason, rules = pack.status()["ConformancePackStatusReason"], pack.rules()
    assert "don't apply in this Region (1): files." in reason and "(1): training." in reason
    assert set(rules) == {"versioning", "tagged", "training"}
    tagged = rules["tagged"]
    assert (tagged["Description"], json.loads(tagged["InputParameters"])) == ("Tags in us-east-1", {"tag1Key": "team"})
    assert tagged["CreatedBy"] == "config-conforms.amazonaws.com"
    [details] = config.describe_conformance_packs(ConformancePackNames=[pack.name])["ConformancePackDetails"]
    assert details["ConformancePackInputParameters"] == [{"ParameterName": "Tag", "ParameterValue": "team"}]
    owned = {"ConfigRuleName": tagged["ConfigRuleName"]}
    assert outcome(config.delete_config_rule, **owned) == "AccessDeniedException"
    assert outcome(config.put_config_rule, ConfigRule=owned | {"Source": VERSIONING}) == "AccessDeniedException"

    pack.put(Tag="owner")
    assert (pack.rules()["tagged"]["ConfigRuleId"], "owner" in pack.rules()["tagged"]["InputParameters"]) == (
        tagged["ConfigRuleId"],
        True,
    )
    pack.put()
    assert set(pack.rules()) == {"versioning", "training"}

    config.delete_conformance_pack(ConformancePackName=pack.name)
    assert config.describe_config_rules()["ConfigRules"] == []
    assert outcome(config.describe_conformance_packs, ConformancePackNames=[pack.name]) == "NoSuchConformancePackException"
    assert config.describe_conformance_pack_status(ConformancePackNames=[pack.name])["ConformancePackStatusDetails"] == []


def test_compliance_is_reported_by_rule_by_resource_and_as_a_score(lab, pack):
    config, bucket = lab.config, lab.create_bucket()
    scope = {"ComplianceResourceTypes": [BUCKET], "ComplianceResourceId": bucket}
    guard = {
        "Owner": "CUSTOM_POLICY",
        "SourceDetails": [{"EventSource": "aws.config", "MessageType": "ConfigurationItemChangeNotification"}],
        "CustomPolicyDetails": {"PolicyRuntime": "guard-2.x.x", "PolicyText": f'rule named {{ resourceId == "{bucket}" }}'},
    }
    pack.put(
        template(
            versioning=rule(VERSIONING, Scope=scope) | {"Controls": ["1.1"]},
            guard=rule(guard, Scope=scope),
            files=rule({"Owner": "AWS", "SourceIdentifier": "EFS_ENCRYPTED_CHECK"}),
            training=rule({"Owner": "AWS", "SourceIdentifier": "AWS_CONFIG_PROCESS_CHECK"}),
        )
    )
    expected = {
        "versioning": "NON_COMPLIANT",
        "guard": "COMPLIANT",
        "files": "INSUFFICIENT_DATA",
        "training": "INSUFFICIENT_DATA",
    }
    poll("the results", lambda: pack.compliance() == expected)

    def attest(short, compliance, time):
        resource = {"ComplianceResourceType": "AWS::::Account", "ComplianceResourceId": "account"}
        evaluation = resource | {"ComplianceType": compliance, "OrderingTimestamp": time}
        return outcome(config.put_external_evaluation, ConfigRuleName=pack.rule_name(short), ExternalEvaluation=evaluation)

    assert [attest("training", "COMPLIANT", 2_000), attest("training", "NON_COMPLIANT", 1_000)] == ["OK", "OK"]
    assert attest("versioning", "COMPLIANT", 2_000) == "InvalidParameterValueException"
    assert pack.compliance() == expected | {"training": "COMPLIANT"}

    failing = {"ConformancePackName": pack.name, "Filters": {"ComplianceType": "NON_COMPLIANT"}}
    assert config.describe_conformance_pack_compliance(**failing)["ConformancePackRuleComplianceList"][0]["Controls"] == ["1.1"]
    [result] = config.get_conformance_pack_compliance_details(**failing)["ConformancePackRuleEvaluationResults"]
    assert result["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"] == bucket
    unknown = failing | {"Filters": {"ConfigRuleNames": ["other"]}}
    assert outcome(config.get_conformance_pack_compliance_details, **unknown) == "NoSuchConfigRuleInConformancePackException"
    summary = config.get_conformance_pack_compliance_summary(ConformancePackNames=[pack.name])
    assert summary["ConformancePackComplianceSummaryList"][0]["ConformancePackComplianceStatus"] == "NON_COMPLIANT"

    empty = Pack(config)
    empty.put(template(Files=rule({"Owner": "AWS", "SourceIdentifier": "EFS_ENCRYPTED_CHECK"})))
    order = {"SortBy": "SCORE", "SortOrder": "DESCENDING", "Limit": 1}
    first = config.list_conformance_pack_compliance_scores(**order)
    second = config.list_conformance_pack_compliance_scores(**order, NextToken=first["NextToken"])
    assert [page["ConformancePackComplianceScores"][0]["Score"] for page in (first, second)] == ["66.67", "INSUFFICIENT_DATA"]
    config.delete_conformance_pack(ConformancePackName=empty.name)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_template_is_read_from_s3_as_windows_saves_it(lab, pack, encoding):
    bucket, request = lab.create_bucket(), {"ConformancePackName": pack.name, "Tags": [{"Key": "team", "Value": "a"}]}
    request["TemplateS3Uri"] = f"s3://{bucket}/packs/a b.yaml"
    assert outcome(lab.config.put_conformance_pack, **request) == "InvalidParameterValueException"
    lab.s3.put_object(Bucket=bucket, Key="packs/a b.yaml", Body=TEMPLATE.replace("\n", "\r\n").encode(encoding))
    assert outcome(lab.config.put_conformance_pack, **request, TemplateBody=TEMPLATE) == "InvalidParameterValueException"
    arn = lab.config.put_conformance_pack(**request)["ConformancePackArn"]
    assert set(pack.rules()) == {"versioning", "training"}
    lab.config.tag_resource(ResourceArn=arn, Tags=[{"Key": "stage", "Value": "b"}])
    assert [tag["Key"] for tag in lab.config.list_tags_for_resource(ResourceArn=arn)["Tags"]] == ["stage", "team"]
    assert outcome(lab.config.list_tags_for_resource, ResourceArn=arn + "x") == "ResourceNotFoundException"


def test_an_invalid_template_is_refused_and_an_invalid_rule_fails_the_deployment(pack):
    for body in [
        "Resources: [",
        template(Bucket={"Type": "AWS::S3::Bucket"}),
        template(Rule=rule(VERSIONING, Colour="red")),
        template(Rule=rule(VERSIONING, ConfigRuleName="x" * 128)),
        template(**{f"Rule{number}": rule(VERSIONING) for number in range(131)}),
    ]:
        assert outcome(pack.put, body=body) == INVALID_TEMPLATE, body[:100]
    assert outcome(pack.put, Unknown="x") == INVALID_TEMPLATE

    pack.put()
    assert pack.put(TEMPLATE.replace("EFS_ENCRYPTED_CHECK", "NO_SUCH_RULE"), Tag="team") == "CREATE_FAILED"
    assert "Files: The sourceIdentifier NO_SUCH_RULE is invalid" in pack.status()["ConformancePackStatusReason"]
    assert set(pack.rules()) == {"versioning", "training"}
    assert pack.put() == "CREATE_COMPLETE"


@pytest.mark.long
def test_the_largest_pack_replaces_another_in_one_step(lab, pack):
    remediation = json.loads(repairing("none", lab.role))["Resources"]["Repair"]
    for prefix in "ab":
        resources = {}
        for number in range(130):
            short = f"{prefix}{number}"
            resources[short] = rule({"Owner": "AWS", "SourceIdentifier": "AWS_CONFIG_PROCESS_CHECK"})
            resources[f"Repair{number}"] = remediation | {"Properties": remediation["Properties"] | {"ConfigRuleName": short}}
        bucket = lab.create_bucket()
        lab.s3.put_object(Bucket=bucket, Key="pack", Body=template(**resources))
        lab.config.put_conformance_pack(ConformancePackName=pack.name, TemplateS3Uri=f"s3://{bucket}/pack")
        assert set(pack.compliance()) == {f"{prefix}{number}" for number in range(130)}


@pytest.mark.no_retry
def test_a_packs_remediation_needs_a_passable_role_and_goes_with_the_pack(own_account, lab, pack):
    config, bucket = lab.config, lab.create_bucket()
    user = own_account.create_user(allow(["config:*", "ssm:*", "iam:ListAccountAliases"], "*"))
    user.wait_until_allowed()
    with pytest.raises(ClientError, match="AccessDenied.*iam:PassRole"):
        user.client("config").put_conformance_pack(ConformancePackName=pack.name, TemplateBody=repairing(bucket, lab.role))

    assert pack.put(repairing(bucket, lab.role)) == "CREATE_COMPLETE"
    poll("the repair", lambda: lab.is_versioned(bucket))
    names = [pack.rule_name("versioning")]
    [stored] = config.describe_remediation_configurations(ConfigRuleNames=names)["RemediationConfigurations"]
    assert stored["CreatedByService"] == "config-conforms.amazonaws.com"
    assert outcome(config.delete_remediation_configuration, ConfigRuleName=names[0]) == "InvalidParameterValueException"
    pack.put()
    assert config.describe_remediation_configurations(ConfigRuleNames=names)["RemediationConfigurations"] == []


def test_a_deployment_cannot_leave_an_enforced_rule_without_effect(lab, pack):
    def volumes(mode):
        source = {"Owner": "AWS", "SourceIdentifier": "ENCRYPTED_VOLUMES"}
        return template(Volumes=rule(source, EvaluationModes=[{"Mode": mode}]))

    assert pack.put(volumes("PROACTIVE")) == "CREATE_COMPLETE"
    tags = [{"Key": "breakwater:enforce", "Value": "true"}]
    lab.config.tag_resource(ResourceArn=pack.rules()["Volumes"]["ConfigRuleArn"], Tags=tags)
    assert pack.put(volumes("DETECTIVE")) == "CREATE_FAILED"
    assert "must include PROACTIVE" in pack.status()["ConformancePackStatusReason"]
    assert pack.rules()["Volumes"]["EvaluationModes"] == [{"Mode": "PROACTIVE"}]
