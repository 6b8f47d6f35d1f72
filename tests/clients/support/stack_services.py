"""Resources of IAM, Systems Manager and other services that need no servers, each with properties that equal defaults."""

import json
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from identity_provider import certificate, pem, private_pem
from saml_provider import SamlProvider
from stack_templates import Json, resource, role, table

PASSWORD = "Never-in-an-event-1"
ROTATION_FUNCTION = "arn:aws:lambda:us-east-1:111122223333:function:breakwater-postgres"
NODES = [{"Key": "tag:stage", "Values": ["none"]}]
PACK = """\
Resources:
  Versioned:
    Type: AWS::Config::ConfigRule
    Properties:
      ConfigRuleName: versioned
      Source: {Owner: AWS, SourceIdentifier: S3_BUCKET_VERSIONING_ENABLED}
"""
_KEY = ec.generate_private_key(ec.SECP256R1())


def ref(logical: str) -> Json:
    return {"Ref": logical}


def allows(action: str, **more: Any) -> Json:
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, "Resource": "*", **more}]}


FROM_TOPICS = allows("sqs:SendMessage", Principal={"Service": "sns.amazonaws.com"})
FROM_DELIVERY = allows("logs:PutLogEvents", Principal={"Service": "delivery.logs.amazonaws.com"})


def allows_account(action: str) -> Json:
    return allows(action, Principal={"AWS": {"Fn::Sub": "arn:aws:iam::${AWS::AccountId}:root"}})


def script(command: str) -> Json:
    step = {"action": "aws:runShellScript", "name": "run", "inputs": {"runCommand": [command]}}
    return {"schemaVersion": "2.2", "mainSteps": [step]}


def global_table(replica: Json, **properties: Any) -> Json:
    replicas = [{"Region": ref("AWS::Region"), **replica}]
    return resource("DynamoDB::GlobalTable", **(table(**properties)["Properties"] | {"Replicas": replicas}))


SERVICES: dict[str, tuple[Json, Json]] = {
    "Worker": (role("ssm"), {}),
    "Group": (resource("IAM::Group", Policies=[{"PolicyName": "own", "PolicyDocument": allows("sns:Publish")}]), {"Path": "/"}),
    "Auditors": (resource("IAM::Group"), {"Policies": []}),
    "User": (
        resource("IAM::User", Groups=[ref("Group")], LoginProfile={"Password": PASSWORD}),
        {"Path": "/", "LoginProfile": {"PasswordResetRequired": False}},
    ),
    "Addition": (resource("IAM::UserToGroupAddition", GroupName=ref("Auditors"), Users=[ref("User")]), {}),
    "AccessKey": (resource("IAM::AccessKey", UserName=ref("User")), {"Status": "Active"}),
    "Managed": (
        resource("IAM::ManagedPolicy", PolicyDocument=allows("s3:GetObject"), Roles=[ref("Worker")], Users=[ref("User")]),
        {"Path": "/", "Groups": []},
    ),
    **{
        f"{holder}Policy": (
            resource(
                f"IAM::{holder}Policy",
                PolicyName="inline",
                PolicyDocument=allows("s3:GetObject"),
                **{f"{holder}Name": ref(logical)},
            ),
            {},
        )
        for holder, logical in [("Role", "Worker"), ("User", "User"), ("Group", "Group")]
    },
    "Oidc": (
        resource("IAM::OIDCProvider", Url="https://127.0.0.1:1/stack", ClientIdList=["one"], ThumbprintList=["a" * 40]),
        {"Tags": []},
    ),
    "Saml": (resource("IAM::SAMLProvider", SamlMetadataDocument=SamlProvider().metadata()), {"Tags": []}),
    "LinkedRole": (resource("IAM::ServiceLinkedRole", AWSServiceName="autoscaling.amazonaws.com", CustomSuffix="stack"), {}),
    "Certificate": (
        resource(
            "IAM::ServerCertificate",
            CertificateBody=pem(certificate("stack", _KEY)).decode(),
            PrivateKey=private_pem(_KEY).decode(),
        ),
        {"Path": "/"},
    ),
    "Alerts": (resource("SNS::Topic"), {}),
    "News": (resource("SNS::Topic"), {}),
    "TopicPolicy": (resource("SNS::TopicPolicy", Topics=[ref("News")], PolicyDocument=allows_account("sns:Publish")), {}),
    "InlinePolicy": (
        resource(
            "SNS::TopicInlinePolicy",
            TopicArn=ref("Alerts"),
            PolicyDocument=allows("sns:Publish", Principal={"Service": "events.rds.amazonaws.com"}),
        ),
        {},
    ),
    "Events": (
        resource("RDS::EventSubscription", SnsTopicArn=ref("Alerts"), SourceType="db-instance", EventCategories=["failover"])
        | {"DependsOn": "InlinePolicy"},
        {"Enabled": True},
    ),
    "Login": (
        resource(
            "SecretsManager::Secret",
            Description="first",
            GenerateSecretString={"SecretStringTemplate": '{"username": "shop"}', "GenerateStringKey": "password"},
        ),
        {},
    ),
    "SecretPolicy": (
        resource(
            "SecretsManager::ResourcePolicy",
            SecretId=ref("Login"),
            ResourcePolicy=allows_account("secretsmanager:GetSecretValue"),
        ),
        {"BlockPublicPolicy": False},
    ),
    "Rotation": (
        resource(
            "SecretsManager::RotationSchedule",
            SecretId=ref("Login"),
            RotationLambdaARN=ROTATION_FUNCTION,
            RotateImmediatelyOnUpdate=False,
            RotationRules={"AutomaticallyAfterDays": 30},
        ),
        {},
    ),
    "DeadLetters": (resource("SQS::Queue", FifoQueue=True), {"ContentBasedDeduplication": False, "DeduplicationScope": "queue"}),
    "Jobs": (
        resource(
            "SQS::Queue",
            FifoQueue=True,
            VisibilityTimeout=60,
            RedrivePolicy={"deadLetterTargetArn": {"Fn::GetAtt": ["DeadLetters", "Arn"]}, "maxReceiveCount": 3},
        ),
        {"DelaySeconds": 0, "SqsManagedSseEnabled": True},
    ),
    "Inbox": (resource("SQS::Queue", KmsMasterKeyId="alias/aws/sqs"), {"FifoQueue": False, "SqsManagedSseEnabled": False}),
    "JobsPolicy": (resource("SQS::QueuePolicy", Queues=[ref("Jobs")], PolicyDocument=FROM_TOPICS), {}),
    "InboxPolicy": (resource("SQS::QueueInlinePolicy", Queue=ref("Inbox"), PolicyDocument=FROM_TOPICS), {}),
    "LogGroup": (
        resource("Logs::LogGroup", RetentionInDays=7, Tags=[{"Key": "tier", "Value": "web"}]),
        {"LogGroupClass": "STANDARD"},
    ),
    "LogStream": (resource("Logs::LogStream", LogGroupName=ref("LogGroup")), {}),
    "ErrorCount": (
        resource(
            "Logs::MetricFilter",
            LogGroupName=ref("LogGroup"),
            FilterPattern='{ $.level = "error" }',
            MetricTransformations=[
                {
                    "MetricNamespace": "Shop",
                    "MetricName": "Errors",
                    "MetricValue": "1",
                    "Dimensions": [{"Key": "Page", "Value": "$.page"}],
                }
            ],
        ),
        {"ApplyOnTransformedLogs": False},
    ),
    "LogPolicy": (resource("Logs::ResourcePolicy", PolicyName="delivery", PolicyDocument=json.dumps(FROM_DELIVERY)), {}),
    "Logs": (resource("S3::Bucket"), {}),
    "Trail": (
        resource("CloudTrail::Trail", S3BucketName=ref("Logs"), IsLogging=False, EventSelectors=[{"ReadWriteType": "WriteOnly"}]),
        {"IsMultiRegionTrail": False, "S3KeyPrefix": ""},
    ),
    "Document": (
        resource("SSM::Document", Content=script("true"), UpdateMethod="NewVersion", TargetType="/"),
        {"DocumentType": "Command", "DocumentFormat": "JSON"},
    ),
    "NamedVersion": (resource("SSM::Document", Content=script("true"), VersionName="first"), {}),
    "Association": (resource("SSM::Association", Name=ref("Document"), Targets=NODES), {"ApplyOnlyAtCronInterval": False}),
    "Window": (
        resource(
            "SSM::MaintenanceWindow",
            Name="night",
            Schedule="cron(0 3 1 1 ? *)",
            Duration=2,
            Cutoff=1,
            AllowUnassociatedTargets=False,
        ),
        {"Tags": []},
    ),
    "WindowTarget": (
        resource("SSM::MaintenanceWindowTarget", WindowId=ref("Window"), ResourceType="INSTANCE", Targets=NODES),
        {},
    ),
    "WindowTask": (
        resource(
            "SSM::MaintenanceWindowTask",
            WindowId=ref("Window"),
            TaskType="RUN_COMMAND",
            TaskArn=ref("Document"),
            Priority=1,
            MaxConcurrency="1",
            MaxErrors="1",
            Targets=[{"Key": "WindowTargetIds", "Values": [ref("WindowTarget")]}],
            TaskInvocationParameters={"MaintenanceWindowRunCommandParameters": {"Comment": "first"}},
        ),
        {},
    ),
    "Baseline": (
        resource("SSM::PatchBaseline", Name="servers", OperatingSystem="DEBIAN", PatchGroups=["web"], DefaultBaseline=True),
        {"RejectedPatchesAction": "ALLOW_AS_DEPENDENCY"},
    ),
    "Versioned": (
        resource("Config::ConfigRule", Source={"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"}),
        {},
    ),
    "Remediation": (
        resource(
            "Config::RemediationConfiguration",
            ConfigRuleName=ref("Versioned"),
            TargetType="SSM_DOCUMENT",
            TargetId="AWS-ConfigureS3BucketVersioning",
            Parameters={"BucketName": {"ResourceValue": {"Value": "RESOURCE_ID"}}},
        ),
        {"Automatic": False},
    ),
    "Pack": (
        resource(
            "Config::ConformancePack",
            ConformancePackName="storage",
            TemplateBody=PACK,
            DeliveryS3Bucket=ref("Logs"),
            DeliveryS3KeyPrefix="packs",
        ),
        {"Tags": []},
    ),
    "GlobalTable": (global_table({}), {"SSESpecification": {"SSEEnabled": False}}),
    "CacheUser": (
        resource(
            "ElastiCache::User",
            UserId="reader",
            UserName="reader",
            Engine="redis",
            AccessString="on ~* +@read",
            Passwords=[PASSWORD],
        ),
        {"NoPasswordRequired": False},
    ),
    "CacheUsers": (resource("ElastiCache::UserGroup", UserGroupId="readers", Engine="redis", UserIds=["default"]), {"Tags": []}),
    "DaxParameters": (resource("DAX::ParameterGroup", ParameterNameValues={"query-ttl-millis": 1000}), {}),
    "Slow": (
        resource(
            "CloudWatch::Alarm",
            Namespace="Shop",
            MetricName="Latency",
            Statistic="Maximum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=5,
            ComparisonOperator="GreaterThanThreshold",
        ),
        {},
    ),
    "Composite": (resource("CloudWatch::CompositeAlarm", AlarmRule={"Fn::Sub": 'ALARM("${Slow}")'}), {"ActionsEnabled": True}),
    "Filter": (
        resource(
            "InspectorV2::Filter",
            Name="low",
            Description="first",
            FilterAction="NONE",
            FilterCriteria={"Severity": [{"Comparison": "EQUALS", "Value": "LOW"}]},
        ),
        {"Tags": {}},
    ),
    "Experiment": (
        resource(
            "FIS::ExperimentTemplate",
            Description="first",
            RoleArn={"Fn::GetAtt": ["Worker", "Arn"]},
            StopConditions=[{"Source": "none"}],
            Targets={
                "Web": {
                    "ResourceType": "aws:ec2:instance",
                    "ResourceTags": {"Tier": "web"},
                    "Filters": [{"Path": "State.Name", "Values": ["running"]}],
                    "SelectionMode": "ALL",
                }
            },
            Actions={"Reboot": {"ActionId": "aws:ec2:reboot-instances", "Targets": {"Instances": "Web"}}},
            Tags={"Name": "reboot"},
        ),
        {"ExperimentOptions": {"AccountTargeting": "single-account", "EmptyTargetResolutionMode": "fail"}},
    ),
}

# The one call that changes each description.
SERVICE_DESCRIPTION_CALLS = {
    "Worker": "UpdateRole",
    "LinkedRole": "UpdateRole",
    "Alerts": "SetTopicAttributes",
    "News": "SetTopicAttributes",
    "Login": "UpdateSecret",
    "Window": "UpdateMaintenanceWindow",
    "WindowTarget": "UpdateMaintenanceWindowTarget",
    "WindowTask": "UpdateMaintenanceWindowTask",
    "Baseline": "UpdatePatchBaseline",
    "Versioned": "PutConfigRule",
    "Slow": "PutMetricAlarm",
    "Composite": "PutCompositeAlarm",
    "Filter": "UpdateFilter",
    "Experiment": "UpdateExperimentTemplate",
}
