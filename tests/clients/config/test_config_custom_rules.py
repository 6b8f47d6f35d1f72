"""AWS Config: rules in Guard, and proactive evaluation."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome, until
from derived.account import Account
from identities import name, policy

pytestmark = pytest.mark.uses("cloudformation", "dynamodb", "ec2", "elasticache", "rds", "s3", "secretsmanager", "sns")

TIMEOUT_S = 60
TRIGGER = {
    "EventSource": "aws.config",
    "MessageType": "ConfigurationItemChangeNotification",
}
PROACTIVE = [{"Mode": "PROACTIVE"}]
VERSIONED = """
rule versioned when resourceType == "AWS::S3::Bucket" tags.stage == CONFIG_RULE_PARAMETERS.stage {
    supplementaryConfiguration.BucketVersioningConfiguration.status == "Enabled" <<Enable versioning.>>
}
"""


@pytest.fixture(scope="module")
def own(session):
    account = Account(session.client("sts").meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture
def config(own):
    client = own.client("config")
    yield client
    for rule in client.describe_config_rules()["ConfigRules"]:
        client.delete_config_rule(ConfigRuleName=rule["ConfigRuleName"])


def guard(text, triggers=(TRIGGER,), **details):
    details = {"PolicyRuntime": "guard-2.x.x", "PolicyText": text} | details
    return {
        "Owner": "CUSTOM_POLICY",
        "SourceDetails": list(triggers),
        "CustomPolicyDetails": details,
    }


def managed(identifier):
    return {"Owner": "AWS", "SourceIdentifier": identifier}


def test_a_policy_is_returned_only_by_its_own_operation(config):
    config.put_config_rule(
        ConfigRule={"ConfigRuleName": "custom", "Source": guard(VERSIONED)}
    )
    [rule] = config.describe_config_rules()["ConfigRules"]
    assert rule["Source"]["CustomPolicyDetails"] == {
        "PolicyRuntime": "guard-2.x.x",
        "EnableDebugLogDelivery": False,
    }
    assert rule["Source"]["SourceDetails"] == [TRIGGER]
    assert (
        config.get_custom_rule_policy(ConfigRuleName="custom")["PolicyText"]
        == VERSIONED
    )
    config.put_config_rule(
        ConfigRule={"ConfigRuleName": "managed", "Source": managed("ENCRYPTED_VOLUMES")}
    )
    for other in ["managed", "absent"]:
        assert (
            outcome(config.get_custom_rule_policy, ConfigRuleName=other)
            == "NoSuchConfigRuleException"
        )


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"Source": guard("rule a {\n  size == \n}")}, r"line \d, column \d"),
        (
            {"Source": guard("a exists", EnableDebugLogDelivery=True)},
            "EnableDebugLogDelivery",
        ),
        (
            {
                "Source": guard(
                    "a exists", [TRIGGER | {"MessageType": "ScheduledNotification"}]
                )
            },
            "MessageType",
        ),
        (
            {"Source": guard("a exists"), "MaximumExecutionFrequency": "One_Hour"},
            "MaximumExecutionFrequency",
        ),
        ({"Source": guard("a exists"), "Scope": {"TagValue": "live"}}, "TagKey"),
        ({"Source": guard("a exists"), "InputParameters": "[]"}, "InputParameters"),
        ({"Source": {"Owner": "CUSTOM_POLICY"}}, "CustomPolicyDetails"),
        (
            {"Source": {"Owner": "CUSTOM_LAMBDA", "SourceIdentifier": "function"}},
            "Lambda",
        ),
        (
            {
                "Source": managed("ROOT_ACCOUNT_MFA_ENABLED"),
                "EvaluationModes": PROACTIVE,
            },
            "PROACTIVE",
        ),
    ],
)
def test_invalid_rules_are_refused(config, members, message):
    with pytest.raises(config.exceptions.InvalidParameterValueException, match=message):
        config.put_config_rule(ConfigRule={"ConfigRuleName": "invalid"} | members)


def test_a_policy_evaluates_recorded_items(own, config):
    s3, iam, (live, other) = (
        own.client("s3"),
        own.client("iam"),
        (name("live"), name("other")),
    )
    for bucket in (live, other):
        s3.create_bucket(Bucket=bucket)
    s3.put_bucket_tagging(
        Bucket=live, Tagging={"TagSet": [{"Key": "stage", "Value": "live"}]}
    )
    role = own.create_service_role("config")
    iam.put_role_policy(
        RoleName=role.split("/")[-1],
        PolicyName="s3",
        PolicyDocument=policy({"Effect": "Allow", "Action": "s3:*", "Resource": "*"}),
    )
    group = {"allSupported": False, "resourceTypes": ["AWS::S3::Bucket"]}
    config.put_configuration_recorder(
        ConfigurationRecorder={
            "name": "default",
            "roleARN": role,
            "recordingGroup": group,
        }
    )
    until(
        lambda: outcome(
            config.put_delivery_channel,
            DeliveryChannel={"name": "default", "s3BucketName": other},
        ),
        "OK".__eq__,
    )
    config.start_configuration_recorder(ConfigurationRecorderName="default")
    config.put_config_rule(
        ConfigRule={
            "ConfigRuleName": "versioned",
            "Source": guard(VERSIONED),
            "InputParameters": '{"stage": "live"}',
        }
    )
    config.put_config_rule(
        ConfigRule={
            "ConfigRuleName": "endless",
            "Source": guard("rule endless { endless }"),
        }
    )

    def results(rule):
        found = config.get_compliance_details_by_config_rule(ConfigRuleName=rule)[
            "EvaluationResults"
        ]
        return {
            one["EvaluationResultIdentifier"]["EvaluationResultQualifier"][
                "ResourceId"
            ]: (one["ComplianceType"], one.get("Annotation"))
            for one in found
        }

    until(
        lambda: results("versioned"),
        {live: ("NON_COMPLIANT", "Enable versioning.")}.__eq__,
        TIMEOUT_S,
    )
    s3.put_bucket_versioning(Bucket=live, VersioningConfiguration={"Status": "Enabled"})
    until(lambda: results("versioned"), {live: ("COMPLIANT", None)}.__eq__, TIMEOUT_S)
    found = until(lambda: results("endless"), lambda found: len(found) == 2, TIMEOUT_S)
    assert {compliance for compliance, _ in found.values()} == {"NON_COMPLIANT"}
    endless, versioned = config.describe_config_rule_evaluation_status()[
        "ConfigRulesEvaluationStatus"
    ]
    assert "refer to themselves" in endless["LastErrorMessage"]
    assert "LastErrorCode" not in versioned


def details(kind, properties):
    return {
        "ResourceId": "proposed",
        "ResourceType": f"AWS::{kind}",
        "ResourceConfiguration": json.dumps(properties),
        "ResourceConfigurationSchemaType": "CFN_RESOURCE_SCHEMA",
    }


def start(config, kind, properties, **members):
    response = config.start_resource_evaluation(
        ResourceDetails=details(kind, properties), EvaluationMode="PROACTIVE", **members
    )
    return response["ResourceEvaluationId"]


SSH = {"IpProtocol": "tcp", "FromPort": "22", "ToPort": "22"}
KMS_DEFAULT = {
    "ServerSideEncryptionConfiguration": [
        {
            "ServerSideEncryptionByDefault": {
                "SSEAlgorithm": "aws:kms",
                "KMSMasterKeyID": "1234",
            }
        }
    ]
}


@pytest.mark.parametrize(
    ("source", "kind", "bad", "good"),
    [
        (
            managed("RDS_STORAGE_ENCRYPTED"),
            "RDS::DBInstance",
            {},
            {"StorageEncrypted": "true"},
        ),
        (
            managed("RDS_INSTANCE_PUBLIC_ACCESS_CHECK"),
            "RDS::DBInstance",
            {"PubliclyAccessible": True},
            {},
        ),
        (
            managed("RDS_ENHANCED_MONITORING_ENABLED"),
            "RDS::DBInstance",
            {},
            {"MonitoringInterval": "60", "MonitoringRoleArn": "arn:role"},
        ),
        (managed("ENCRYPTED_VOLUMES"), "EC2::Volume", {"Size": 1}, {"Encrypted": True}),
        (
            managed("EC2_INSTANCE_DETAILED_MONITORING_ENABLED"),
            "EC2::Instance",
            {},
            {"Monitoring": True},
        ),
        (
            managed("EC2_INSTANCE_MULTIPLE_ENI_CHECK"),
            "EC2::Instance",
            {"NetworkInterfaces": [{}, {}]},
            {},
        ),
        (managed("EIP_ATTACHED"), "EC2::EIP", {}, {"InstanceId": "i-1"}),
        (
            managed("SUBNET_AUTO_ASSIGN_PUBLIC_IP_DISABLED"),
            "EC2::Subnet",
            {"MapPublicIpOnLaunch": True},
            {},
        ),
        (
            managed("INCOMING_SSH_DISABLED"),
            "EC2::SecurityGroup",
            {"SecurityGroupIngress": [SSH | {"CidrIp": "0.0.0.0/0"}]},
            {"SecurityGroupIngress": [SSH | {"CidrIp": "10.0.0.0/8"}]},
        ),
        (
            managed("S3_BUCKET_VERSIONING_ENABLED"),
            "S3::Bucket",
            {},
            {"VersioningConfiguration": {"Status": "Enabled"}},
        ),
        (
            managed("S3_DEFAULT_ENCRYPTION_KMS"),
            "S3::Bucket",
            {},
            {"BucketEncryption": KMS_DEFAULT},
        ),
        (
            managed("S3_BUCKET_LEVEL_PUBLIC_ACCESS_PROHIBITED"),
            "S3::Bucket",
            {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
            {},
        ),
        (
            managed("SNS_ENCRYPTED_KMS"),
            "SNS::Topic",
            {},
            {"KmsMasterKeyId": "alias/aws/sns"},
        ),
        (
            managed("DYNAMODB_PITR_ENABLED"),
            "DynamoDB::Table",
            {},
            {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}},
        ),
        (
            managed("DYNAMODB_TABLE_ENCRYPTED_KMS"),
            "DynamoDB::Table",
            {},
            {"SSESpecification": {"SSEEnabled": True}},
        ),
        (
            managed("ELASTICACHE_REPL_GRP_ENCRYPTED_IN_TRANSIT"),
            "ElastiCache::ReplicationGroup",
            {},
            {"TransitEncryptionEnabled": True},
        ),
        (
            managed("SECRETSMANAGER_USING_CMK"),
            "SecretsManager::Secret",
            {},
            {"KmsKeyId": "1234"},
        ),
        (
            managed("CMK_BACKING_KEY_ROTATION_ENABLED"),
            "KMS::Key",
            {},
            {"EnableKeyRotation": True},
        ),
        (
            guard('configuration.VersioningConfiguration.Status == "Enabled"'),
            "S3::Bucket",
            {},
            {"VersioningConfiguration": {"Status": "Enabled"}},
        ),
        (
            guard("configuration.storageEncrypted == true\ntags.team exists"),
            "RDS::DBInstance",
            {"StorageEncrypted": True},
            {"StorageEncrypted": True, "Tags": [{"Key": "team", "Value": "a"}]},
        ),
    ],
)
def test_proactive_rules_evaluate_properties(config, source, kind, bad, good):
    config.put_config_rule(
        ConfigRule={
            "ConfigRuleName": "proactive",
            "Source": source,
            "EvaluationModes": PROACTIVE,
        }
    )
    summaries = [
        config.get_resource_evaluation_summary(
            ResourceEvaluationId=start(config, kind, one)
        )
        for one in (bad, good)
    ]
    assert [summary["Compliance"] for summary in summaries] == [
        "NON_COMPLIANT",
        "COMPLIANT",
    ]


def test_evaluations_are_idempotent_listed_and_detailed(config):
    config.put_config_rule(
        ConfigRule={
            "ConfigRuleName": "encrypted",
            "Source": managed("ENCRYPTED_VOLUMES"),
            "EvaluationModes": PROACTIVE,
        }
    )
    config.put_config_rule(
        ConfigRule={
            "ConfigRuleName": "detective",
            "Source": guard("configuration.size == 5"),
        }
    )
    context, token = {"EvaluationContextIdentifier": name("stack")}, "t" * 64
    first = start(
        config, "EC2::Volume", {}, EvaluationContext=context, ClientToken=token
    )
    assert (
        start(config, "EC2::Volume", {}, EvaluationContext=context, ClientToken=token)
        == first
    )
    with pytest.raises(ClientError, match="IdempotentParameterMismatch"):
        start(
            config,
            "EC2::Volume",
            {"Size": 2},
            EvaluationContext=context,
            ClientToken=token,
        )
    second = start(config, "SNS::Topic", {}, EvaluationContext=context)

    summary = config.get_resource_evaluation_summary(ResourceEvaluationId=first)
    assert (summary["EvaluationStatus"], summary["EvaluationContext"]) == (
        {"Status": "SUCCEEDED"},
        context,
    )
    assert summary["ResourceDetails"] == details("EC2::Volume", {})
    assert (
        config.get_resource_evaluation_summary(ResourceEvaluationId=second)[
            "Compliance"
        ]
        == "NOT_APPLICABLE"
    )
    assert (
        outcome(config.get_resource_evaluation_summary, ResourceEvaluationId="absent")
        == "ResourceNotFoundException"
    )
    [result] = config.get_compliance_details_by_resource(ResourceEvaluationId=first)[
        "EvaluationResults"
    ]
    assert result["EvaluationResultIdentifier"]["EvaluationResultQualifier"] == {
        "ConfigRuleName": "encrypted",
        "ResourceType": "AWS::EC2::Volume",
        "ResourceId": "proposed",
        "EvaluationMode": "PROACTIVE",
    }
    assert (
        config.get_compliance_details_by_resource(
            ResourceEvaluationId=first, ComplianceTypes=["COMPLIANT"]
        )["EvaluationResults"]
        == []
    )

    pages = config.get_paginator("list_resource_evaluations").paginate(
        Filters=context, PaginationConfig={"PageSize": 1}
    )
    assert sorted(
        one["ResourceEvaluationId"]
        for page in pages
        for one in page["ResourceEvaluations"]
    ) == sorted([first, second])
    assert (
        config.list_resource_evaluations(Filters={"TimeWindow": {"EndTime": 1}})[
            "ResourceEvaluations"
        ]
        == []
    )
    assert (
        outcome(
            config.list_resource_evaluations,
            Filters={"TimeWindow": {"StartTime": 2, "EndTime": 1}},
        )
        == "InvalidTimeRangeException"
    )


@pytest.mark.parametrize(
    ("kind", "properties"),
    [
        ("Kinesis::Stream", {}),
        ("EC2::Volume", []),
        ("RDS::DBInstance", {"PubliclyAccessible": {"Ref": "IsPublic"}}),
    ],
)
def test_invalid_properties_are_refused(config, kind, properties):
    with pytest.raises(config.exceptions.InvalidParameterValueException):
        start(config, kind, properties)


def test_a_stack_creates_a_proactive_custom_rule(own, config):
    stacks, stack = own.client("cloudformation"), name("rule")
    properties = {
        "ConfigRuleName": "stacked",
        "Source": guard(VERSIONED, EnableDebugLogDelivery="false"),
        "EvaluationModes": PROACTIVE,
        "InputParameters": {"stage": "live"},
    }
    template = {
        "Resources": {
            "Rule": {"Type": "AWS::Config::ConfigRule", "Properties": properties}
        }
    }
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template))
    status = until(
        lambda: stacks.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"],
        lambda status: status.endswith("_COMPLETE"),
        TIMEOUT_S,
    )
    assert status == "CREATE_COMPLETE"
    assert (
        config.get_custom_rule_policy(ConfigRuleName="stacked")["PolicyText"]
        == VERSIONED
    )
    evaluation = start(
        config, "S3::Bucket", {"Tags": [{"Key": "stage", "Value": "live"}]}
    )
    assert (
        config.get_resource_evaluation_summary(ResourceEvaluationId=evaluation)[
            "Compliance"
        ]
        == "NON_COMPLIANT"
    )
