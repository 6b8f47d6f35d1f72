"""AWS Config records each type of resource with its relationships, and its managed rules evaluate real resources."""

import json
import pathlib
import re

import config_schemas
import pytest
from calls import make_table, until
from ec2_lab import Lab, tcp_rule
from ec2_volumes import ZONE, temporary_account, wait_for_volume
from identities import allow, name, policy
from recorded_accounts import ADMIN, BAD, GOOD, REQUIRED, TIMEOUT_S, Account

pytestmark = pytest.mark.uses(
    "autoscaling", "cloudformation", "cloudtrail", "cloudwatch", "dax", "dynamodb", "ec2", "inspector2", "rds", "s3",
    "secretsmanager", "sns", "ssm",
)

MANUAL = pathlib.Path(__file__).parents[3] / "docs/reference/config-rules.md"
# What a role needed for the types of the first release of the recorder.
ORIGINAL_ACTIONS = """
    cloudformation:DescribeStacks cloudtrail:DescribeTrails cloudtrail:ListTags cloudwatch:DescribeAlarms
    cloudwatch:ListTagsForResource dynamodb:DescribeContinuousBackups dynamodb:DescribeTable dynamodb:ListTables
    dynamodb:ListTagsOfResource iam:ListAttachedRolePolicies iam:ListAttachedUserPolicies iam:ListGroupsForUser
    iam:ListMFADevices iam:ListRolePolicies iam:ListRoles iam:ListRoleTags iam:ListUserPolicies iam:ListUsers
    iam:ListUserTags kms:DescribeKey kms:GetKeyRotationStatus kms:ListKeys kms:ListResourceTags rds:DescribeDBInstances
    s3:GetBucketPolicy s3:GetBucketPublicAccessBlock s3:GetBucketTagging s3:GetBucketVersioning
    s3:GetEncryptionConfiguration s3:ListAllMyBuckets secretsmanager:ListSecrets sns:GetTopicAttributes
    sns:ListTagsForResource sns:ListTopics
"""


def create_network(account):
    ec2 = account.ec2
    account.vpc = ec2.create_vpc(CidrBlock="10.7.0.0/16")["Vpc"]["VpcId"]
    account.subnet = ec2.create_subnet(VpcId=account.vpc, CidrBlock="10.7.1.0/24", AvailabilityZone=ZONE)["Subnet"]["SubnetId"]
    account.gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=account.gateway, VpcId=account.vpc)
    account.routes = ec2.create_route_table(VpcId=account.vpc)["RouteTable"]["RouteTableId"]
    ec2.create_route(RouteTableId=account.routes, DestinationCidrBlock="0.0.0.0/0", GatewayId=account.gateway)
    ec2.associate_route_table(RouteTableId=account.routes, SubnetId=account.subnet)
    account.acl = ec2.create_network_acl(VpcId=account.vpc)["NetworkAcl"]["NetworkAclId"]
    account.ssh_group, account.idle_group = (
        ec2.create_security_group(GroupName=group, Description="test", VpcId=account.vpc)["GroupId"] for group in ("ssh", "idle")
    )
    ec2.authorize_security_group_ingress(GroupId=account.ssh_group, IpPermissions=[tcp_rule(22)])
    interface = ec2.create_network_interface(SubnetId=account.subnet, Groups=[account.ssh_group])
    account.interface = interface["NetworkInterface"]["NetworkInterfaceId"]
    account.address = ec2.allocate_address()["AllocationId"]
    ec2.associate_address(AllocationId=account.address, NetworkInterfaceId=account.interface)
    tags = [{"ResourceType": "volume", "Tags": [{"Key": "team", "Value": "shop"}]}]
    account.volume = ec2.create_volume(AvailabilityZone=ZONE, Size=1, TagSpecifications=tags)["VolumeId"]
    wait_for_volume(ec2, account.volume)


def create_identities(account):
    iam = account.iam
    account.admin, account.guest = (iam.create_user(UserName=user)["User"]["UserId"] for user in ("admin", "guest"))
    account.staff, account.nobody = (iam.create_group(GroupName=group)["Group"]["GroupId"] for group in ("staff", "nobody"))
    iam.add_user_to_group(UserName="admin", GroupName="staff")
    created = iam.create_policy(PolicyName="all", PolicyDocument=ADMIN, Tags=[{"Key": "team", "Value": "shop"}])["Policy"]
    account.policy = created["PolicyId"]
    iam.attach_group_policy(GroupName="staff", PolicyArn=created["Arn"])
    iam.put_user_policy(UserName="admin", PolicyName="keys", PolicyDocument=policy(allow("kms:*", "*")))
    iam.create_access_key(UserName="admin")
    iam.create_login_profile(UserName="admin", Password=name("Secret-1"))
    profile = iam.create_instance_profile(InstanceProfileName="servers", Tags=[{"Key": "team", "Value": "shop"}])
    account.profile = profile["InstanceProfile"]["InstanceProfileId"]
    iam.add_role_to_instance_profile(InstanceProfileName="servers", RoleName="recorder")
    provider = iam.create_open_id_connect_provider(Url="https://id.example.com", ClientIDList=["app"], ThumbprintList=["a" * 40])
    account.provider = provider["OpenIDConnectProviderArn"]


def create_others(account):
    account.key = account.kms.create_key()["KeyMetadata"]["KeyId"]
    account.kms.create_alias(AliasName="alias/data", TargetKeyId=account.key)
    account.secret = account.secretsmanager.create_secret(Name="password", SecretString="first", KmsKeyId=account.key)["ARN"]
    own = {"AWS": f"arn:aws:iam::{account.id}:root"}
    shared = policy(allow("secretsmanager:GetSecretValue", "*", Principal=own))
    account.secretsmanager.put_resource_policy(SecretId=account.secret, ResourcePolicy=shared)
    account.topic = account.sns.create_topic(Name="events")["TopicArn"]
    account.rds.create_event_subscription(SubscriptionName="events", SnsTopicArn=account.topic)
    subnets = account.ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"]
    subnet_ids = [subnet["SubnetId"] for subnet in subnets]
    account.rds.create_db_subnet_group(DBSubnetGroupName="private", DBSubnetGroupDescription="test", SubnetIds=subnet_ids)
    account.cloudwatch.put_metric_alarm(
        AlarmName="reads",
        Namespace="AWS/EBS",
        MetricName="VolumeReadOps",
        Dimensions=[{"Name": "VolumeId", "Value": account.volume}],
        Statistic="Sum",
        Period=300,
        EvaluationPeriods=1,
        Threshold=1,
        ComparisonOperator="GreaterThanThreshold",
    )
    units = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
    account.table = make_table(account.dynamodb, BillingMode="PROVISIONED", ProvisionedThroughput=units)
    step = {"name": "greet", "action": "aws:runShellScript", "inputs": {"runCommand": ["true"]}}
    account.ssm.create_document(Name="greet", Content=json.dumps({"schemaVersion": "2.2", "mainSteps": [step]}))
    account.inspector2.create_filter(
        name="low", action="SUPPRESS", filterCriteria={"severity": [{"comparison": "EQUALS", "value": "LOW"}]}
    )
    objects = f"arn:aws:s3:::{account.bucket}/*"
    trails = {"Service": "cloudtrail.amazonaws.com"}
    delivery = allow(["s3:PutObject", "s3:GetBucketAcl"], [objects, objects[:-2]], Principal=trails)
    without_tls = {"Bool": {"aws:SecureTransport": "false"}}
    account.private = name("private")
    account.s3.create_bucket(Bucket=account.private)
    refusal = allow("s3:*", f"arn:aws:s3:::{account.private}/*", Effect="Deny", Principal="*", Condition=without_tls)
    account.s3.put_bucket_policy(Bucket=account.private, Policy=policy(refusal))
    expiration = {"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}
    account.s3.put_bucket_lifecycle_configuration(Bucket=account.private, LifecycleConfiguration={"Rules": [expiration]})
    account.s3.put_bucket_policy(Bucket=account.bucket, Policy=policy(delivery))
    account.cloudtrail.create_trail(Name="audit", S3BucketName=account.bucket, IsMultiRegionTrail=True)
    template = {"Resources": {"Topic": {"Type": "AWS::SNS::Topic", "Properties": {"TopicName": "stacked"}}}}
    account.stack = account.cloudformation.create_stack(StackName="one", TemplateBody=json.dumps(template))["StackId"]


@pytest.fixture(scope="module")
def account():
    """Has a resource of most types, and every managed rule."""
    with temporary_account() as session:
        account = Account(session)
        for create in (create_network, create_identities, create_others):
            create(account)
        account.rules = re.findall(r"^\| `(\w+)` \| (?:change|periodic) \| (.*) \|$", MANUAL.read_text(), re.MULTILINE)
        for identifier, parameters in account.rules:
            account.put_rule(identifier, {one: REQUIRED[one] for one in re.findall(r"\*\*(\w+)\*\*", parameters)})
        with account.recording():
            yield account


def test_each_type_is_recorded(account):
    account.wait_for_types("""
        CloudFormation::Stack CloudTrail::Trail CloudWatch::Alarm Config::ConfigurationRecorder DynamoDB::Table
        EC2::DHCPOptions EC2::EIP EC2::EIPAssociation EC2::InternetGateway EC2::NetworkAcl EC2::NetworkInterface
        EC2::RouteTable EC2::SecurityGroup EC2::Subnet EC2::SubnetNetworkAclAssociation EC2::SubnetRouteTableAssociation
        EC2::VPC EC2::VPCGatewayAttachment EC2::Volume IAM::Group IAM::InstanceProfile IAM::OIDCProvider IAM::Policy
        IAM::Role IAM::User InspectorV2::Filter KMS::Alias KMS::Key RDS::DBSubnetGroup RDS::EventSubscription S3::Bucket
        SecretsManager::ResourcePolicy SecretsManager::Secret SNS::Topic SSM::Document
    """)
    assert until(account.status, lambda status: status["lastStatus"].upper() != "PENDING", TIMEOUT_S).get("lastErrorCode") is None
    for kind, own in [("IAM::Policy", account.policy), ("KMS::Alias", "alias/data"), ("SSM::Document", "greet")]:
        listed = account.config.list_discovered_resources(resourceType=f"AWS::{kind}")["resourceIdentifiers"]
        assert [one["resourceId"] for one in listed] == [own]


def test_items_have_the_members_of_awss_schemas(account):
    def configuration(kind, resource):
        item = account.item(kind, resource)
        assert "DeniedOperations" not in item["supplementaryConfiguration"]
        return json.loads(item["configuration"])

    volume = account.item("EC2::Volume", account.volume)
    assert (volume["arn"], volume["availabilityZone"]) == (f"arn:aws:ec2:us-east-1:{account.id}:volume/{account.volume}", ZONE)
    for item in (volume, account.item("IAM::Policy", account.policy), account.item("IAM::InstanceProfile", account.profile)):
        assert item["tags"] == {"team": "shop"}
    assert configuration("EC2::Volume", account.volume)["createTime"].endswith("Z")
    [ssh] = configuration("EC2::SecurityGroup", account.ssh_group)["ipPermissions"]
    assert (ssh["fromPort"], ssh["ipRanges"], ssh["ipv4Ranges"][0]["cidrIp"]) == (22, ["0.0.0.0/0"], "0.0.0.0/0")
    user = configuration("IAM::User", account.admin)
    assert (user["groupList"], user["userPolicyList"][0]["policyName"]) == (["staff"], "keys")
    assert configuration("IAM::OIDCProvider", account.provider)["ClientIdList"] == ["app"]
    assert configuration("KMS::Alias", "alias/data")["TargetKeyId"] == account.key
    assert configuration("SecretsManager::Secret", account.secret)["Name"] == "password"
    assert configuration("DynamoDB::Table", account.table)["tableName"] == account.table
    assert configuration("CloudTrail::Trail", "audit")["s3BucketName"] == account.bucket


def test_relationships_lead_both_ways(account):
    a, related = account, account.wait_for_relationships
    related("EC2::VPC", a.vpc, ("Contains Subnet", a.subnet), ("Is attached to InternetGateway", a.gateway))
    related("EC2::InternetGateway", a.gateway, ("Is attached to Vpc", a.vpc))
    related("EC2::Subnet", a.subnet, ("Is contained in Vpc", a.vpc), ("Is contained in RouteTable", a.routes))
    related("EC2::RouteTable", a.routes, ("Contains Subnet", a.subnet))
    related("EC2::SecurityGroup", a.ssh_group, ("Is associated with NetworkInterface", a.interface))
    related("EC2::NetworkInterface", a.interface, ("Is associated with SecurityGroup", a.ssh_group))
    related("EC2::NetworkInterface", a.interface, ("Is attached to ElasticIp", a.address))
    related("EC2::EIP", a.address, ("Is attached to NetworkInterface", a.interface))
    related("IAM::User", a.admin, ("Is attached to Group", a.staff))
    related("IAM::Group", a.staff, ("Contains User", a.admin), ("Is attached to CustomerManagedPolicy", a.policy))
    related("IAM::Policy", a.policy, ("Is attached to Group", a.staff))
    related("IAM::InstanceProfile", a.profile, ("Contains Role", a.role_id))
    related("CloudFormation::Stack", a.stack, ("Contains Topic", f"arn:aws:sns:us-east-1:{a.id}:stacked"))


def test_rules_evaluate_the_resources(account):
    a = account
    assert {"ENCRYPTED_VOLUMES", "RDS_STORAGE_ENCRYPTED", "ROOT_ACCOUNT_MFA_ENABLED"} <= dict(a.rules).keys()
    a.wait_for_results(
        {
            "ACCESS_KEYS_ROTATED": {a.admin: GOOD},
            "CLOUDTRAIL_S3_BUCKET_PUBLIC_ACCESS_PROHIBITED": {"audit": GOOD},
            "CLOUDWATCH_ALARM_RESOURCE_CHECK": {a.volume: GOOD},
            "CLOUDWATCH_ALARM_SETTINGS_CHECK": {"reads": GOOD},
            "DYNAMODB_THROUGHPUT_LIMIT_CHECK": {a.id: GOOD},
            "EBS_IN_BACKUP_PLAN": {a.volume: BAD},
            "EBS_SNAPSHOT_PUBLIC_RESTORABLE_CHECK": {a.id: GOOD},
            "EC2_SECURITY_GROUP_ATTACHED_TO_ENI": {a.ssh_group: GOOD, a.idle_group: BAD},
            "EC2_VOLUME_INUSE_CHECK": {a.volume: BAD},
            "EIP_ATTACHED": {a.address: GOOD},
            "ENCRYPTED_VOLUMES": {a.volume: None},
            "IAM_CUSTOMER_POLICY_BLOCKED_KMS_ACTIONS": {a.policy: BAD},
            "IAM_GROUP_HAS_USERS_CHECK": {a.staff: GOOD, a.nobody: BAD},
            "IAM_INLINE_POLICY_BLOCKED_KMS_ACTIONS": {a.admin: BAD, a.role_id: GOOD},
            "IAM_NO_INLINE_POLICY_CHECK": {a.admin: BAD, a.role_id: BAD, a.staff: GOOD},
            "IAM_POLICY_IN_USE": {a.id: GOOD},
            "IAM_POLICY_NO_STATEMENTS_WITH_ADMIN_ACCESS": {a.policy: BAD},
            "IAM_USER_UNUSED_CREDENTIALS_CHECK": {a.admin: GOOD},
            "INCOMING_SSH_DISABLED": {a.ssh_group: BAD, a.idle_group: GOOD},
            "INSPECTOR_EC2_SCAN_ENABLED": {a.id: BAD},
            "MFA_ENABLED_FOR_IAM_CONSOLE_ACCESS": {a.admin: BAD, a.guest: None},
            "NACL_NO_UNRESTRICTED_SSH_RDP": {a.acl: GOOD},
            "NO_UNRESTRICTED_ROUTE_TO_IGW": {a.routes: BAD},
            "REQUIRED_TAGS": {a.volume: GOOD, a.vpc: BAD, "private": BAD},
            "ROOT_ACCOUNT_MFA_ENABLED": {a.id: BAD},
            "S3_BUCKET_LOGGING_ENABLED": {a.bucket: BAD},
            "S3_BUCKET_POLICY_GRANTEE_CHECK": {a.private: GOOD, a.bucket: BAD},
            "S3_BUCKET_SERVER_SIDE_ENCRYPTION_ENABLED": {a.bucket: GOOD},
            "S3_BUCKET_SSL_REQUESTS_ONLY": {a.private: GOOD, a.bucket: BAD},
            "S3_LIFECYCLE_POLICY_CHECK": {a.private: GOOD, a.bucket: BAD},
            "SECRETSMANAGER_SECRET_PERIODIC_ROTATION": {a.secret: GOOD},
            "SECRETSMANAGER_USING_CMK": {a.secret: GOOD},
            "SSM_DOCUMENT_NOT_PUBLIC": {"greet": GOOD},
            "SUBNET_AUTO_ASSIGN_PUBLIC_IP_DISABLED": {a.subnet: GOOD},
            "VPC_NETWORK_ACL_UNUSED_CHECK": {a.acl: BAD},
        }
    )


def test_rules_follow_changes_in_other_services(account):
    a = account
    rules = dict.fromkeys(
        [
            "CLOUD_TRAIL_ENABLED",
            "CLOUDTRAIL_ALL_WRITE_S3_DATA_EVENT_CHECK",
            "EC2_EBS_ENCRYPTION_BY_DEFAULT",
            "IAM_PASSWORD_POLICY",
            "MULTI_REGION_CLOUD_TRAIL_ENABLED",
        ],
        a.id,
    )
    rules |= {"DYNAMODB_AUTOSCALING_ENABLED": a.table, "S3_DEFAULT_ENCRYPTION_KMS": a.private}
    a.wait_for_results({rule: {resource: BAD} for rule, resource in rules.items()})
    objects = [{"Type": "AWS::S3::Object", "Values": ["arn:aws:s3"]}]
    a.cloudtrail.put_event_selectors(TrailName="audit", EventSelectors=[{"ReadWriteType": "WriteOnly", "DataResources": objects}])
    a.cloudtrail.start_logging(Name="audit")
    a.ec2.enable_ebs_encryption_by_default()
    required = {f"Require{kind}": True for kind in ("Symbols", "Numbers", "UppercaseCharacters", "LowercaseCharacters")}
    a.iam.update_account_password_policy(MinimumPasswordLength=14, MaxPasswordAge=90, PasswordReusePrevention=24, **required)
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": a.key}}
    a.s3.put_bucket_encryption(Bucket=a.private, ServerSideEncryptionConfiguration={"Rules": [encryption]})
    for direction in ("Read", "Write"):
        dimension = f"dynamodb:table:{direction}CapacityUnits"
        target = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{a.table}", "ScalableDimension": dimension}
        a.application_autoscaling.register_scalable_target(**target, MinCapacity=5, MaxCapacity=10)
        metric = {"PredefinedMetricType": f"DynamoDB{direction}CapacityUtilization"}
        a.application_autoscaling.put_scaling_policy(
            **target,
            PolicyName=direction,
            PolicyType="TargetTrackingScaling",
            TargetTrackingScalingPolicyConfiguration={"TargetValue": 70, "PredefinedMetricSpecification": metric},
        )
    a.wait_for_results({rule: {resource: GOOD} for rule, resource in rules.items()})
    a.cloudtrail.stop_logging(Name="audit")
    # Several scans have read these by now, and found them unchanged.
    for kind, resource in [("EC2::VPC", a.vpc), ("EC2::Volume", a.volume), ("IAM::User", a.admin), ("IAM::Policy", a.policy)]:
        assert len(account.history(kind, resource)) == 1


def test_a_role_for_the_original_types_goes_on_recording_them():
    with temporary_account() as session:
        account = Account(session, ORIGINAL_ACTIONS.split())
        user = account.iam.create_user(UserName="guest")["User"]["UserId"]
        for rule in ("IAM_USER_MFA_ENABLED", "ACCESS_KEYS_ROTATED", "ROOT_ACCOUNT_MFA_ENABLED"):
            account.put_rule(rule)
        with account.recording():
            status = until(account.status, lambda status: status["lastStatus"].upper() != "PENDING", TIMEOUT_S)
            assert status["lastStatus"].upper() == "SUCCESS", status
            account.wait_for_results({"IAM_USER_MFA_ENABLED": {user: BAD}})
            assert account.item("S3::Bucket", account.bucket)["resourceName"] == account.bucket
            assert "ListAccessKeys" in account.item("IAM::User", user)["supplementaryConfiguration"]["DeniedOperations"]
            assert account.results("ACCESS_KEYS_ROTATED") == account.results("ROOT_ACCOUNT_MFA_ENABLED") == {}


@pytest.mark.long
def test_instances_and_their_volumes(account):
    account.ec2.disable_ebs_encryption_by_default()
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}})
    account.iam.create_role(RoleName="managed", AssumeRolePolicyDocument=trust)
    account.iam.attach_role_policy(RoleName="managed", PolicyArn="arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore")
    account.iam.create_instance_profile(InstanceProfileName="managed")
    account.iam.add_role_to_instance_profile(InstanceProfileName="managed", RoleName="managed")
    with Lab(account.ec2) as lab:
        instance = lab.run_instances(1, IamInstanceProfile={"Name": "managed"})[0].wait_for_state("running")
        root = instance.describe()["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]
        encrypted = account.ec2.create_volume(AvailabilityZone=instance.zone, Size=1, Encrypted=True)["VolumeId"]
        wait_for_volume(account.ec2, encrypted)
        account.ec2.attach_volume(VolumeId=encrypted, InstanceId=instance.id, Device="/dev/sdf")
        until(lambda: account.ssm.describe_instance_information()["InstanceInformationList"], len, TIMEOUT_S)
        for kind, status in [("Patch", BAD), ("Association", GOOD)]:
            account.ssm.put_compliance_items(
                ResourceId=instance.id,
                ResourceType="ManagedInstance",
                ComplianceType=kind,
                ExecutionSummary={"ExecutionTime": 0},
                Items=[{"Id": "one", "Severity": "HIGH", "Status": status}],
            )
        node = f"AWS::SSM::ManagedInstanceInventory/{instance.id}"
        account.wait_for_results(
            {
                "EC2_IMDSV2_CHECK": {instance.id: GOOD},
                "EC2_INSTANCE_MANAGED_BY_SSM": {instance.id: GOOD},
                "EC2_INSTANCE_NO_PUBLIC_IP": {instance.id: BAD},
                "EC2_INSTANCE_PROFILE_ATTACHED": {instance.id: GOOD},
                "EC2_MANAGEDINSTANCE_ASSOCIATION_COMPLIANCE_STATUS_CHECK": {node: GOOD},
                "EC2_MANAGEDINSTANCE_PATCH_COMPLIANCE_STATUS_CHECK": {node: BAD},
                "EC2_NO_AMAZON_KEY_PAIR": {instance.id: BAD},
                "APPROVED_AMIS_BY_TAG": {instance.id: BAD},
                "ENCRYPTED_VOLUMES": {root: BAD, encrypted: GOOD},
            }
        )
        account.wait_for_relationships("EC2::Instance", instance.id, ("Is attached to Volume", root))
        account.wait_for_relationships("EC2::Volume", root, ("Is attached to Instance", instance.id))
        account.wait_for_relationships("SSM::ManagedInstanceInventory", instance.id, ("Is associated with PatchCompliance", node))
        assert config_schemas.problems(account.config, config_schemas.OF_MANAGED_NODES) == []
    until(lambda: account.item("EC2::Instance", instance.id)["configurationItemStatus"], "ResourceDeleted".__eq__, TIMEOUT_S)


def family(rds):
    return rds.describe_db_engine_versions(Engine="postgres", DefaultOnly=True)["DBEngineVersions"][0]["DBParameterGroupFamily"]


def dax_role(account):
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "dax.amazonaws.com"}})
    return account.iam.create_role(RoleName="dax", AssumeRolePolicyDocument=trust)["Role"]["Arn"]


@pytest.mark.long
def test_databases_and_caches(account):
    rds, caches = account.rds, account.elasticache
    rds.create_db_parameter_group(DBParameterGroupName="plain", DBParameterGroupFamily=family(rds), Description="test")
    setting = {"ParameterName": "rds.force_ssl", "ParameterValue": "0", "ApplyMethod": "immediate"}
    rds.modify_db_parameter_group(DBParameterGroupName="plain", Parameters=[setting])
    database = rds.create_db_instance(
        DBInstanceIdentifier="orders",
        DBInstanceClass="db.t3.micro",
        Engine="postgres",
        AllocatedStorage=20,
        MasterUsername="owner",
        MasterUserPassword=name("secret"),
        DBParameterGroupName="plain",
        DBSubnetGroupName="private",
    )["DBInstance"]["DbiResourceId"]
    caches.create_replication_group(
        ReplicationGroupId="sessions",
        ReplicationGroupDescription="test",
        Engine="redis",
        CacheNodeType="cache.t3.micro",
        AtRestEncryptionEnabled=True,
    )
    account.dax.create_cluster(
        ClusterName="fast",
        NodeType="dax.t3.small",
        ReplicationFactor=1,
        IamRoleArn=dax_role(account),
        SSESpecification={"Enabled": True},
    )
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier="orders", WaiterConfig={"Delay": 1, "MaxAttempts": 180})
    rds.create_db_snapshot(DBInstanceIdentifier="orders", DBSnapshotIdentifier="first")
    account.wait_for_results(
        {
            "DAX_ENCRYPTION_ENABLED": {"fast": GOOD},
            "DAX_TLS_ENDPOINT_ENCRYPTION": {"fast": BAD},
            "ELASTICACHE_REDIS_CLUSTER_AUTOMATIC_BACKUP_CHECK": {"sessions": BAD, "sessions-001": None},
            "ELASTICACHE_REPL_GRP_ENCRYPTED_AT_REST": {"sessions": GOOD},
            "ELASTICACHE_SUBNET_GROUP_CHECK": {"sessions-001": BAD},
            "RDS_INSTANCE_DEFAULT_ADMIN_CHECK": {database: GOOD},
            "RDS_POSTGRES_INSTANCE_ENCRYPTED_IN_TRANSIT": {database: BAD},
            "RDS_SNAPSHOT_ENCRYPTED": {"first": BAD},
            "RDS_SNAPSHOTS_PUBLIC_PROHIBITED": {"first": GOOD},
            "RDS_STORAGE_ENCRYPTED": {database: BAD},
        }
    )
    account.wait_for_relationships("RDS::DBInstance", database, ("Is associated with DBSubnetGroup", "private"))
