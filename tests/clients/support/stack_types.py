"""A case for each resource type of stacks."""

from typing import Any

from identities import allow
from stack_acm import ACM_RESOURCES
from stack_balancers import BALANCER_RESOURCES
from stack_buckets import BUCKET_RESOURCES
from stack_events import EVENT_RESOURCES
from stack_functions import FUNCTIONS
from stack_groups import BEANSTALK, SCALING
from stack_networks import NETWORK, SERVER
from stack_route53 import ROUTE53_RESOURCES
from stack_services import SERVICES
from stack_templates import database, resource, role, table
from stack_vpcs import VPC_RESOURCES

SUBNETS = ["subnet-0a", "subnet-0b"]


def ref(logical: str) -> dict[str, Any]:
    return {"Ref": logical}


def arn(logical: str) -> dict[str, Any]:
    return {"Fn::GetAtt": [logical, "Arn"]}


def document(*statements: dict[str, Any]) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": list(statements)}


DELIVERY = allow("s3:PutObject", {"Fn::Sub": "${Bucket.Arn}/*"}) | {"Principal": {"Service": "config.amazonaws.com"}}
PUBLIC_ACCESS = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"]
CACHE = {"CacheNodeType": "cache.t3.micro"}
# Each resource with the defaults that the update adds.
RESOURCES = {
    "Metadata": (resource("CDK::Metadata", Analytics="v2"), {"Modules": ""}),
    "Table": (
        resource("DynamoDB::Table", **{k: v for k, v in table()["Properties"].items() if k != "BillingMode"},
                 ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}),
        {"BillingMode": "PROVISIONED", "TableClass": "STANDARD", "DeletionProtectionEnabled": False, "Tags": [],
         "SSESpecification": {"SSEEnabled": False}, "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": False}}),
    "Target": (
        resource("ApplicationAutoScaling::ScalableTarget", ServiceNamespace="dynamodb", ResourceId={"Fn::Sub": "table/${Table}"},
                 ScalableDimension="dynamodb:table:WriteCapacityUnits", MinCapacity=1, MaxCapacity=9),
        {"SuspendedState": {"ScheduledScalingSuspended": False}}),
    "Scaling": (
        resource("ApplicationAutoScaling::ScalingPolicy", PolicyName="busy", PolicyType="TargetTrackingScaling",
                 ScalingTargetId=ref("Target"), TargetTrackingScalingPolicyConfiguration={
                     "TargetValue": 70,
                     "PredefinedMetricSpecification": {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}}),
        {"TargetTrackingScalingPolicyConfiguration": {"DisableScaleIn": False}}),
    "Alarm": (
        resource("CloudWatch::Alarm", Namespace="Shop", MetricName="Orders", Statistic="Sum", Period=60, EvaluationPeriods=2,
                 Threshold=5, ComparisonOperator="GreaterThanThreshold"),
        {"ActionsEnabled": True, "TreatMissingData": "missing", "DatapointsToAlarm": 2, "AlarmActions": []}),
    "Dashboard": (resource("CloudWatch::Dashboard", DashboardBody='{"widgets": []}'), {"Tags": []}),
    "Bucket": (
        resource("S3::Bucket", LifecycleConfiguration={"Rules": [{"Status": "Enabled", "ExpirationInDays": 30}]}),
        {"AccessControl": "Private", "ObjectLockEnabled": False, "VersioningConfiguration": {"Status": "Suspended"},
         "PublicAccessBlockConfiguration": dict.fromkeys(PUBLIC_ACCESS, True),
         "OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]},
         "BucketEncryption": {
             "ServerSideEncryptionConfiguration": [{"ServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}}),
    "BucketPolicy": (
        resource("S3::BucketPolicy", Bucket=ref("Bucket"), PolicyDocument=document(
            DELIVERY, DELIVERY | {"Condition": {"Bool": {"aws:SecureTransport": True}}})), {}),
    "ConfigRole": (role("config"), {"Path": "/", "MaxSessionDuration": 3600, "ManagedPolicyArns": []}),
    "DaxRole": (role("dax"), {"Policies": []}),
    "Policy": (
        resource("IAM::Policy", PolicyName="read", Roles=[ref("DaxRole")], PolicyDocument=document(
            allow("dynamodb:GetItem", "*") | {"Condition": {"Bool": {"aws:SecureTransport": True}}})), {"Users": []}),
    "Profile": (resource("IAM::InstanceProfile", Roles=[ref("DaxRole")]), {"Path": "/"}),
    "Recorder": (
        resource("Config::ConfigurationRecorder", RoleARN=arn("ConfigRole"),
                 RecordingGroup={"AllSupported": False, "ResourceTypes": ["AWS::S3::Bucket"]}),
        {"StartedOnCreate": True, "RecordingMode": {"RecordingFrequency": "CONTINUOUS"}}),
    "Channel": (
        resource("Config::DeliveryChannel", S3BucketName=ref("Bucket")) | {"DependsOn": "BucketPolicy"}, {"S3KeyPrefix": ""}),
    "Rule": (
        resource("Config::ConfigRule", Source={"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"})
        | {"DependsOn": "Channel"}, {"InputParameters": {}, "EvaluationModes": [{"Mode": "DETECTIVE"}]}),
    "Key": (
        resource("KMS::Key", MultiRegion=False, PendingWindowInDays=7),
        {"KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT", "Origin": "AWS_KMS", "Enabled": True,
         "EnableKeyRotation": False}),
    "Alias": (resource("KMS::Alias", AliasName="alias/shop", TargetKeyId=ref("Key")), {}),
    "Secret": (
        resource("SecretsManager::Secret", GenerateSecretString={"ExcludePunctuation": True}),
        {"KmsKeyId": "alias/aws/secretsmanager", "GenerateSecretString": {"PasswordLength": 32}}),
    "Parameter": (resource("SSM::Parameter", Type="String", Value=7), {"Tier": "Standard", "DataType": "text"}),
    "Topic": (resource("SNS::Topic"), {"FifoTopic": False, "TracingConfig": "PassThrough", "SignatureVersion": 1}),
    "Subscription": (
        resource("SNS::Subscription", TopicArn=ref("Topic"), Protocol="http", Endpoint=ref("Subscriber")),
        {"RawMessageDelivery": False, "FilterPolicyScope": "MessageAttributes"}),
    "DbSubnets": (resource("RDS::DBSubnetGroup", DBSubnetGroupDescription="first", SubnetIds=SUBNETS), {"Tags": []}),
    "DbParameters": (
        resource("RDS::DBParameterGroup", Family="Postgres15", Description="first", Parameters={"work_mem": 8192}), {"Tags": []}),
    "DbOptions": (
        resource("RDS::OptionGroup", EngineName="mariadb", MajorEngineVersion="10.11", OptionGroupDescription="first"),
        {"Tags": [], "OptionConfigurations": []}),
    "Database": (
        database(Engine="postgres", AllocatedStorage=20, DBName="shop", MasterUsername="shop",
                 MasterUserPassword="from-the-template", BackupRetentionPeriod=0, DBParameterGroupName=ref("DbParameters")),
        {"StorageEncrypted": False, "MultiAZ": False, "DeletionProtection": False, "AutoMinorVersionUpgrade": True, "Port": 5432,
         "DBSubnetGroupName": "default", "StorageType": "gp2"}),
    "CacheSubnets": (resource("ElastiCache::SubnetGroup", Description="first", SubnetIds=SUBNETS), {"Tags": []}),
    "CacheParameters": (
        resource("ElastiCache::ParameterGroup", CacheParameterGroupFamily="redis7", Description="first",
                 Properties={"timeout": 60}), {"Tags": []}),
    "Redis": (
        resource("ElastiCache::ReplicationGroup", ReplicationGroupDescription="first", **CACHE),
        {"Engine": "redis", "Port": 6379, "AtRestEncryptionEnabled": False, "NumNodeGroups": 1, "NetworkType": "ipv4"}),
    "Memcached": (resource("ElastiCache::CacheCluster", Engine="memcached", NumCacheNodes=1, **CACHE), {"Port": 11211}),
    "DaxSubnets": (resource("DAX::SubnetGroup", SubnetIds=SUBNETS), {"Description": ""}),
    "Dax": (
        resource("DAX::Cluster", NodeType="dax.r5.large", ReplicationFactor=1, IAMRoleARN=arn("DaxRole")),
        {"ClusterEndpointEncryptionType": "NONE", "SSESpecification": {"SSEEnabled": False}, "SubnetGroupName": "default"}),
    "Attachment": (
        resource("SecretsManager::SecretTargetAttachment", SecretId=ref("Login"), TargetId=ref("Database"),
                 TargetType="AWS::RDS::DBInstance"), {}),
    "DbSnapshot": (resource("RDS::DBSnapshot", DBInstanceIdentifier=ref("Database")), {"Tags": []}),
    "CacheSnapshot": (resource("ElastiCache::Snapshot", ReplicationGroupId=ref("Redis")), {"Tags": []}),
    **SERVICES,
    **EVENT_RESOURCES,
    **FUNCTIONS,
    **NETWORK,
    **SERVER,
    **SCALING,
    **BEANSTALK,
    **ACM_RESOURCES,
    **BALANCER_RESOURCES,
    **BUCKET_RESOURCES,
    **ROUTE53_RESOURCES,
    **VPC_RESOURCES,
}


def merged(one: Any, other: Any) -> Any:
    if isinstance(one, dict) and isinstance(other, dict):
        return one | {name: merged(one.get(name), value) for name, value in other.items()}
    return other
