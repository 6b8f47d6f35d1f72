"""AWS Config: a proactive rule with the tag breakwater:enforce refuses the calls that would break it."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import make_table, outcome, until
from derived.account import Account, Transport
from enforced_rules import ENFORCE, MODES, definition, enforced
from identities import name, policy

pytestmark = pytest.mark.uses("cloudformation", "cloudtrail", "dynamodb", "ec2", "elasticache", "rds", "s3", "sns")

ZONE = "us-east-1a"
DATABASE = {
    "Engine": "postgres",
    "DBInstanceClass": "db.t3.micro",
    "AllocatedStorage": 20,
    "MasterUsername": "owner",
    "MasterUserPassword": "long-enough",
}
TIMEOUT_S = 90


@pytest.fixture(scope="module")
def own(session):
    """An account without a recorder."""
    account = Account(session.client("sts").meta.endpoint_url)
    yield account
    account.delete()


def test_the_tag_turns_enforcement_on_and_off_at_once(own):
    config, ec2, rule = own.client("config"), own.client("ec2"), name("rule")
    config.put_config_rule(ConfigRule=definition(rule, "ENCRYPTED_VOLUMES"))
    arn = config.describe_config_rules(ConfigRuleNames=[rule])["ConfigRules"][0][
        "ConfigRuleArn"
    ]

    def outcomes():
        # New connections reach every control node.
        found = set()
        for _ in range(4):
            ec2.close()
            found.add(
                outcome(ec2.create_volume, AvailabilityZone=ZONE, Size=1, DryRun=True)
            )
        return found

    assert outcomes() == {"DryRunOperation"}
    for value, expected in [
        ("true", "UnauthorizedOperation"),
        ("false", "DryRunOperation"),
        ("", "UnauthorizedOperation"),
    ]:
        config.tag_resource(ResourceArn=arn, Tags=[{"Key": ENFORCE, "Value": value}])
        assert outcomes() == {expected}
    detective = definition(rule, "ENCRYPTED_VOLUMES", EvaluationModes=MODES[:1])
    assert (
        outcome(config.put_config_rule, ConfigRule=detective)
        == "InvalidParameterValueException"
    )
    config.untag_resource(ResourceArn=arn, TagKeys=[ENFORCE])
    assert outcomes() == {"DryRunOperation"}
    config.put_config_rule(ConfigRule=detective)
    assert (
        outcome(config.tag_resource, ResourceArn=arn, Tags=[{"Key": ENFORCE}])
        == "InvalidParameterValueException"
    )
    config.delete_config_rule(ConfigRuleName=rule)


@pytest.mark.parametrize(
    ("source", "members"),
    [
        ("IAM_USER_MFA_ENABLED", {}),
        ("SECRETSMANAGER_USING_CMK", {}),
        (
            "tags.team exists",
            {
                "Scope": {
                    "ComplianceResourceTypes": ["AWS::S3::Bucket", "AWS::IAM::Role"]
                }
            },
        ),
    ],
)
def test_a_rule_that_cannot_be_enforced_cannot_have_the_tag(own, source, members):
    with pytest.raises(ClientError, match="can't have the tag"):
        own.client("config").put_config_rule(
            ConfigRule=definition(name("rule"), source, **members),
            Tags=[{"Key": ENFORCE}],
        )


def test_an_unencrypted_database_is_refused_to_clients_and_stacks(own):
    rds, stacks, stack = own.client("rds"), own.client("cloudformation"), name("stack")
    template = {
        "Resources": {
            "Database": {"Type": "AWS::RDS::DBInstance", "Properties": DATABASE}
        }
    }
    with enforced(own, "RDS_STORAGE_ENCRYPTED") as refused:
        response = refused(
            rds.create_db_instance, DBInstanceIdentifier="plain", **DATABASE
        )
        stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template))
        until(
            lambda: stacks.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"],
            "ROLLBACK_COMPLETE".__eq__,
            TIMEOUT_S,
        )
    assert (
        response["Error"]["Code"],
        response["ResponseMetadata"]["HTTPStatusCode"],
    ) == ("AccessDenied", 403)
    assert "encrypted" in response["Error"]["Message"]
    reasons = [
        event.get("ResourceStatusReason", "")
        for event in stacks.describe_stack_events(StackName=stack)["StackEvents"]
    ]
    assert any("AWS Config rule" in reason for reason in reasons)
    assert rds.describe_db_instances()["DBInstances"] == []

    def messages():
        attributes = [
            {"AttributeKey": "EventName", "AttributeValue": "CreateDBInstance"}
        ]
        events = own.client("cloudtrail").lookup_events(LookupAttributes=attributes)[
            "Events"
        ]
        return [
            json.loads(event["CloudTrailEvent"]).get("errorMessage") for event in events
        ]

    until(messages, lambda found: response["Error"]["Message"] in found, TIMEOUT_S)


def test_volumes_count_snapshots_images_and_the_account_default(own):
    ec2 = own.client("ec2")
    image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
    launch = {
        "ImageId": image,
        "InstanceType": "t3.micro",
        "MinCount": 1,
        "MaxCount": 1,
        "DryRun": True,
    }
    root = {"DeviceName": "/dev/sda1", "Ebs": {"Encrypted": True}}
    plain = ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"]
    with enforced(own, "ENCRYPTED_VOLUMES") as refused:
        refused(ec2.create_volume, AvailabilityZone=ZONE, Size=1)
        refused(
            ec2.attach_volume,
            VolumeId=plain,
            InstanceId="i-0123456789abcdef0",
            Device="/dev/sdf",
        )
        refused(ec2.run_instances, **launch)
        refused(
            ec2.run_instances,
            **launch,
            BlockDeviceMappings=[
                root,
                {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1}},
            ],
        )
        assert (
            outcome(ec2.run_instances, **launch, BlockDeviceMappings=[root])
            == "DryRunOperation"
        )
        ec2.create_tags(Resources=[plain], Tags=[{"Key": "state", "Value": "old"}])
        ec2.enable_ebs_encryption_by_default()
        assert outcome(ec2.run_instances, **launch) == "DryRunOperation"
        encrypted = ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"]
        ec2.disable_ebs_encryption_by_default()
        until(
            lambda: ec2.describe_volumes(VolumeIds=[encrypted])["Volumes"][0]["State"],
            "available".__eq__,
            TIMEOUT_S,
        )
        snapshot = ec2.create_snapshot(VolumeId=encrypted)["SnapshotId"]
        assert (
            outcome(
                ec2.create_volume,
                AvailabilityZone=ZONE,
                SnapshotId=snapshot,
                DryRun=True,
            )
            == "DryRunOperation"
        )
        assert (
            outcome(ec2.create_volume, AvailabilityZone=ZONE, SnapshotId="snap-0123")
            == "InvalidSnapshot.NotFound"
        )


def test_a_rule_about_a_key_accepts_its_alias(own):
    ec2, kms = own.client("ec2"), own.client("kms")
    key, alias = kms.create_key()["KeyMetadata"]["Arn"], f"alias/{name('key')}"
    kms.create_alias(AliasName=alias, TargetKeyId=key)
    volume = {"AvailabilityZone": ZONE, "Size": 1, "Encrypted": True, "DryRun": True}
    with enforced(own, "ENCRYPTED_VOLUMES", {"kmsId": key}) as refused:
        refused(ec2.create_volume, **volume)
        assert outcome(ec2.create_volume, **volume, KmsKeyId=alias) == "DryRunOperation"


def test_instances_and_subnets(own):
    ec2 = own.client("ec2")
    image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
    launch = {
        "ImageId": image,
        "InstanceType": "t3.micro",
        "MinCount": 1,
        "MaxCount": 1,
        "DryRun": True,
    }
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    with enforced(own, "SUBNET_AUTO_ASSIGN_PUBLIC_IP_DISABLED") as refused:
        subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.1.0/24")["Subnet"][
            "SubnetId"
        ]
        refused(
            ec2.modify_subnet_attribute,
            SubnetId=subnet,
            MapPublicIpOnLaunch={"Value": True},
        )
    with enforced(own, "EC2_INSTANCE_NO_PUBLIC_IP") as refused:
        refused(ec2.run_instances, **launch)
        assert (
            outcome(ec2.run_instances, **launch, SubnetId=subnet) == "DryRunOperation"
        )
    with enforced(own, "EC2_IMDSV2_CHECK") as refused:
        refused(ec2.run_instances, **launch, MetadataOptions={"HttpTokens": "optional"})
        assert outcome(ec2.run_instances, **launch) == "DryRunOperation"


def test_security_groups_cannot_open_ssh_in_any_spelling(own):
    ec2, group_name = own.client("ec2"), name("Group")
    ssh = {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22}
    with enforced(own, "INCOMING_SSH_DISABLED") as refused:
        group = ec2.create_security_group(GroupName=group_name, Description="test")[
            "GroupId"
        ]
        authorize = ec2.authorize_security_group_ingress
        refused(authorize, GroupId=group, **ssh, CidrIp="0.0.0.0/0")
        refused(
            authorize,
            GroupName=group_name.lower(),
            **ssh | {"IpProtocol": "6"},
            CidrIp="10.1.2.3/0",
        )
        refused(
            authorize,
            GroupId=group,
            IpPermissions=[{"IpProtocol": "all", "Ipv6Ranges": [{"CidrIpv6": "::/0"}]}],
        )
        rule = authorize(GroupId=group, **ssh, CidrIp="10.0.0.0/8")[
            "SecurityGroupRules"
        ][0]["SecurityGroupRuleId"]
        update = {
            "SecurityGroupRuleId": rule,
            "SecurityGroupRule": ssh | {"CidrIpv4": "0.0.0.0/0"},
        }
        refused(
            ec2.modify_security_group_rules, GroupId=group, SecurityGroupRules=[update]
        )
        ec2.revoke_security_group_ingress(GroupId=group, SecurityGroupRuleIds=[rule])


def test_a_bucket_can_be_created_and_repaired_but_not_broken(own, session):
    s3, bucket = own.client("s3"), name("bucket")

    def versioning(status):
        return {"Bucket": bucket, "VersioningConfiguration": {"Status": status}}

    with (
        enforced(own, "S3_BUCKET_VERSIONING_ENABLED") as refused,
        enforced(own, "S3_BUCKET_LEVEL_PUBLIC_ACCESS_PROHIBITED") as public,
    ):
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(**versioning("Suspended"))
        s3.put_bucket_versioning(**versioning("Enabled"))
        assert (
            refused(s3.put_bucket_versioning, **versioning("Suspended"))["Error"][
                "Code"
            ]
            == "AccessDenied"
        )
        public(s3.delete_public_access_block, Bucket=bucket)
        # The owner's rules apply to other accounts, and a denial of reads doesn't hide the bucket from them.
        other = session.client("sts").get_caller_identity()["Account"]
        resource = {"Resource": f"arn:aws:s3:::{bucket}"}
        s3.put_bucket_policy(
            Bucket=bucket,
            Policy=policy(
                {
                    "Effect": "Allow",
                    "Principal": {"AWS": other},
                    "Action": "s3:PutBucketVersioning",
                }
                | resource,
                {"Effect": "Deny", "Principal": "*", "Action": "s3:GetBucketVersioning"}
                | resource,
            ),
        )
        refused(session.client("s3").put_bucket_versioning, **versioning("Suspended"))
        s3.delete_bucket(Bucket=bucket)


@pytest.mark.parametrize("to_data_nodes", [False, True])
def test_tables_at_both_endpoints(own, to_data_nodes):
    dynamodb = own.administrator.client(
        "dynamodb", Transport(to_data_nodes=to_data_nodes)
    )

    def recovery(is_enabled):
        return {
            "TableName": table,
            "PointInTimeRecoverySpecification": {
                "PointInTimeRecoveryEnabled": is_enabled
            },
        }

    with (
        enforced(
            own, "REQUIRED_TAGS", {"tag1Key": "team", "tag1Value": "a,b"}
        ) as untagged,
        enforced(own, "DYNAMODB_PITR_ENABLED") as refused,
    ):
        assert (
            untagged(make_table, dynamodb=dynamodb)["Error"]["Code"]
            == "AccessDeniedException"
        )
        table = make_table(dynamodb, Tags=[{"Key": "team", "Value": "a"}])
        arn = own.arn("dynamodb", f"table/{table}")
        dynamodb.tag_resource(ResourceArn=arn, Tags=[{"Key": "team", "Value": "b"}])
        untagged(
            dynamodb.tag_resource, ResourceArn=arn, Tags=[{"Key": "team", "Value": "c"}]
        )
        untagged(dynamodb.untag_resource, ResourceArn=arn, TagKeys=["team"])
        dynamodb.update_continuous_backups(**recovery(True))
        refused(dynamodb.update_continuous_backups, **recovery(False))
    with enforced(own, "DYNAMODB_TABLE_ENCRYPTED_KMS") as refused:
        refused(
            dynamodb.restore_table_to_point_in_time,
            SourceTableName=table,
            TargetTableName="restored",
            UseLatestRestorableTime=True,
        )
        backup = dynamodb.create_backup(TableName=table, BackupName="plain")[
            "BackupDetails"
        ]["BackupArn"]
        refused(
            dynamodb.restore_table_from_backup,
            BackupArn=backup,
            TargetTableName="restored",
        )
        refused(
            dynamodb.import_table,
            S3BucketSource={"S3Bucket": "none"},
            InputFormat="DYNAMODB_JSON",
            TableCreationParameters={
                "TableName": "imported",
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "BillingMode": "PAY_PER_REQUEST",
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            },
        )
        dynamodb.update_table(TableName=table, TableClass="STANDARD_INFREQUENT_ACCESS")


def test_topics_within_a_scope_and_a_caller_who_cannot_read(own):
    sns, live = own.client("sns"), [{"Key": "stage", "Value": "live"}]
    user = own.create_user(
        {
            "Effect": "Allow",
            "Action": ["sns:SetTopicAttributes", "iam:ListAccountAliases"],
            "Resource": "*",
        }
    )
    user.wait_until_allowed()
    with enforced(
        own, "SNS_ENCRYPTED_KMS", Scope={"TagKey": "stage", "TagValue": "live"}
    ) as refused:
        assert (
            refused(sns.create_topic, Name=name("topic"), Tags=live)["Error"]["Code"]
            == "AuthorizationError"
        )
        topic = sns.create_topic(Name=name("topic"))["TopicArn"]
        refused(sns.tag_resource, ResourceArn=topic, Tags=live)
        change = user.client("sns").set_topic_attributes
        change(
            TopicArn=topic,
            AttributeName="KmsMasterKeyId",
            AttributeValue="alias/aws/sns",
        )
        sns.tag_resource(ResourceArn=topic, Tags=live)
        refused(
            change, TopicArn=topic, AttributeName="KmsMasterKeyId", AttributeValue=""
        )
        sns.delete_topic(TopicArn=topic)


def test_a_guard_policy_is_enforced_with_its_message(own):
    guard = """
    rule small when resourceType == "AWS::EC2::Volume" {
        configuration.size <= CONFIG_RULE_PARAMETERS.sizeMax <<The volume is too large.>>
    }
    rule named when resourceType == "AWS::S3::Bucket" { resourceName == /^team-/ }
    """
    ec2 = own.client("ec2")
    with enforced(own, guard, {"sizeMax": 2}) as refused:
        assert (
            "The volume is too large."
            in refused(ec2.create_volume, AvailabilityZone=ZONE, Size=3)["Error"][
                "Message"
            ]
        )
        volume = ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"]
        refused(ec2.modify_volume, VolumeId=volume, Size=3)
        refused(own.client("s3").create_bucket, Bucket=name("other"))
        own.client("s3").create_bucket(Bucket=f"team-{name('bucket')}")
    with enforced(own, "rule endless { endless }") as refused:
        assert (
            "can't be evaluated"
            in refused(ec2.create_volume, AvailabilityZone=ZONE, Size=1)["Error"][
                "Message"
            ]
        )


CACHE = {
    "ReplicationGroupDescription": "test",
    "Engine": "redis",
    "CacheNodeType": "cache.t3.micro",
}


def test_new_caches(own):
    caches = own.client("elasticache")
    with enforced(own, "ELASTICACHE_REPL_GRP_ENCRYPTED_AT_REST") as refused:
        refused(caches.create_replication_group, ReplicationGroupId="plain", **CACHE)
    with enforced(own, "ELASTICACHE_SUBNET_GROUP_CHECK") as refused:
        refused(caches.create_replication_group, ReplicationGroupId="plain", **CACHE)
        refused(
            caches.create_cache_cluster,
            CacheClusterId="plain",
            Engine="memcached",
            CacheNodeType="cache.t3.micro",
        )


@pytest.mark.long
def test_changes_of_a_cache(own):
    caches, group = own.client("elasticache"), {"ReplicationGroupId": "saved"}
    with enforced(
        own,
        "ELASTICACHE_REDIS_CLUSTER_AUTOMATIC_BACKUP_CHECK",
        {"snapshotRetentionPeriod": "2"},
    ) as refused:
        caches.create_replication_group(
            **group,
            **CACHE,
            SnapshotRetentionLimit=2,
            Tags=[{"Key": "team", "Value": "a"}],
        )
        refused(caches.modify_replication_group, **group, SnapshotRetentionLimit=1)
        caches.modify_replication_group(**group, SnapshotRetentionLimit=3)
    with enforced(
        own,
        "tags.team exists",
        Scope={"ComplianceResourceTypes": ["AWS::ElastiCache::ReplicationGroup"]},
    ) as refused:
        refused(
            caches.remove_tags_from_resource,
            ResourceName=own.arn("elasticache", "cluster:saved-001"),
            TagKeys=["team"],
        )
    caches.delete_replication_group(**group)


@pytest.mark.long
def test_copies_and_changes_of_a_database(own):
    rds, source = own.client("rds"), {"DBInstanceIdentifier": "old"}
    rds.create_db_instance(**source, **DATABASE)
    with enforced(own, "RDS_INSTANCE_PUBLIC_ACCESS_CHECK") as refused:
        refused(
            rds.modify_db_instance, DBInstanceIdentifier="OLD", PubliclyAccessible=True
        )
    until(
        lambda: rds.describe_db_instances(**source)["DBInstances"][0][
            "DBInstanceStatus"
        ],
        "available".__eq__,
        TIMEOUT_S,
    )
    with (
        enforced(own, "RDS_STORAGE_ENCRYPTED") as refused,
        enforced(own, "RDS_SNAPSHOT_ENCRYPTED") as plain_copy,
    ):
        rds.modify_db_instance(**source, CopyTagsToSnapshot=True)
        refused(
            rds.create_db_instance_read_replica,
            DBInstanceIdentifier="new",
            SourceDBInstanceIdentifier="old",
        )
        refused(
            rds.restore_db_instance_to_point_in_time,
            TargetDBInstanceIdentifier="new",
            SourceDBInstanceIdentifier="old",
            UseLatestRestorableTime=True,
        )
        rds.create_db_snapshot(**source, DBSnapshotIdentifier="plain")
        refused(
            rds.restore_db_instance_from_db_snapshot,
            DBInstanceIdentifier="new",
            DBSnapshotIdentifier="plain",
        )

        def wait_for(snapshot):
            until(
                lambda: rds.describe_db_snapshots(DBSnapshotIdentifier=snapshot)[
                    "DBSnapshots"
                ][0]["Status"],
                "available".__eq__,
                TIMEOUT_S,
            )

        wait_for("plain")
        copy = {
            "SourceDBSnapshotIdentifier": "plain",
            "TargetDBSnapshotIdentifier": "sealed",
        }
        plain_copy(rds.copy_db_snapshot, **copy)
        rds.copy_db_snapshot(**copy, KmsKeyId="alias/aws/rds")
        wait_for("sealed")
        rds.restore_db_instance_from_db_snapshot(
            DBInstanceIdentifier="new", DBSnapshotIdentifier="sealed"
        )
        rds.delete_db_instance(**source, SkipFinalSnapshot=True)


def test_tagging_a_bucket_by_its_arn_is_checked(own):
    control, bucket = own.client("s3control"), name("b")
    own.client("s3").create_bucket(Bucket=bucket, CreateBucketConfiguration={"Tags": [{"Key": "team", "Value": "a"}]})
    target = {"AccountId": own.id, "ResourceArn": f"arn:aws:s3:::{bucket}"}
    with enforced(own, "REQUIRED_TAGS", {"tag1Key": "team", "tag1Value": "a,b"}) as refused:
        control.tag_resource(**target, Tags=[{"Key": "team", "Value": "b"}])
        refused(control.tag_resource, **target, Tags=[{"Key": "team", "Value": "c"}])
        refused(control.untag_resource, **target, TagKeys=["team"])


def test_rules_see_the_defaults_of_the_handler_and_a_refusal_leaves_no_grant(own):
    kms, rds, caches = own.client("kms"), own.client("rds"), own.client("elasticache")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    # Only the services know the default parameter group and the members of a group.
    guard = """
    rule database when resourceType == "AWS::RDS::DBInstance" {
        configuration.dBParameterGroups[0].dBParameterGroupName != /^default/
    }
    rule cache when resourceType == "AWS::ElastiCache::ReplicationGroup" {
        configuration.nodeGroups[0].nodeGroupMembers[1] exists
    }
    """
    with enforced(own, guard) as refused:
        refused(rds.create_db_instance, DBInstanceIdentifier="keyed", StorageEncrypted=True, KmsKeyId=key, **DATABASE)
        refused(
            caches.create_replication_group,
            ReplicationGroupId="keyed",
            AtRestEncryptionEnabled=True,
            KmsKeyId=key,
            **CACHE,
        )
    assert kms.list_grants(KeyId=key)["Grants"] == []
    assert outcome(rds.describe_db_instances, DBInstanceIdentifier="keyed") == "DBInstanceNotFound"


def test_a_dry_run_that_rules_allow_stores_nothing(own):
    ec2, group = own.client("ec2"), name("group")
    volumes = len(ec2.describe_volumes()["Volumes"])
    with enforced(own, "resourceType exists"):
        create = {"GroupName": group, "Description": "test", "DryRun": True}
        assert outcome(ec2.create_security_group, **create) == "DryRunOperation"
        assert outcome(ec2.create_volume, AvailabilityZone=ZONE, Size=1, DryRun=True) == "DryRunOperation"
        assert outcome(ec2.modify_volume, VolumeId="vol-0123", Size=2, DryRun=True) == "DryRunOperation"
    assert outcome(ec2.describe_security_groups, GroupNames=[group]) == "InvalidGroup.NotFound"
    assert len(ec2.describe_volumes()["Volumes"]) == volumes


def test_a_retry_of_an_allowed_creation_succeeds_under_a_new_rule(own):
    ec2 = own.client("ec2")
    request = {"AvailabilityZone": ZONE, "Size": 1, "ClientToken": name("token")}
    volume = ec2.create_volume(**request)["VolumeId"]
    with enforced(own, "ENCRYPTED_VOLUMES") as refused:
        assert ec2.create_volume(**request)["VolumeId"] == volume
        refused(ec2.create_volume, **request | {"ClientToken": name("token")})


def test_tags_of_ec2_and_permissions_of_topics(own):
    ec2, sns = own.client("ec2"), own.client("sns")
    tags = [{"Key": "team", "Value": "a"}]
    group = {"GroupName": name("group"), "Description": "test"}
    with enforced(own, "REQUIRED_TAGS", {"tag1Key": "team"}) as refused:
        refused(ec2.create_security_group, **group)
        tagged = [{"ResourceType": "security-group", "Tags": tags}]
        created = ec2.create_security_group(**group, TagSpecifications=tagged)["GroupId"]
        refused(ec2.delete_tags, Resources=[created])
    topic = sns.create_topic(Name=name("topic"))["TopicArn"]
    scope = {"ComplianceResourceTypes": ["AWS::SNS::Topic"]}
    with enforced(own, "configuration.Policy != /999988887777/", Scope=scope) as refused:
        grant = {"TopicArn": topic, "Label": "other", "ActionName": ["Publish"]}
        refused(sns.add_permission, **grant, AWSAccountId=["999988887777"])
        sns.add_permission(**grant, AWSAccountId=["444455556666"])


def test_a_public_acl_is_refused_while_it_is_only_ignored(own):
    s3, bucket = own.client("s3"), name("bucket")
    s3.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter")
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    guard = "supplementaryConfiguration.AccessControlList.grantList[ grantee is_string ] empty"
    with enforced(own, guard, Scope={"ComplianceResourceTypes": ["AWS::S3::Bucket"]}) as refused:
        s3.put_bucket_acl(Bucket=bucket, ACL="private")
        refused(s3.put_bucket_acl, Bucket=bucket, ACL="public-read")


def test_proactive_evaluation_takes_any_properties_of_each_type(own):
    config = own.client("config")

    def evaluate(kind, properties):
        details = {"ResourceId": "proposed", "ResourceType": kind, "ResourceConfiguration": json.dumps(properties)}
        started = config.start_resource_evaluation(ResourceDetails=details, EvaluationMode="PROACTIVE")
        summary = config.get_resource_evaluation_summary(ResourceEvaluationId=started["ResourceEvaluationId"])
        return summary["Compliance"]

    with pytest.raises(ClientError, match="permitted") as info:
        evaluate("AWS::None::None", {})
    kinds = info.value.response["Error"]["Message"].split("[")[1].rstrip("]").split(", ")
    assert len(kinds) >= 17
    nested = """AccessControl BucketEncryption CorsConfiguration LifecycleConfiguration LoggingConfiguration
        MetadataOptions NetworkInterfaces NotificationConfiguration ObjectLockConfiguration Policies
        PointInTimeRecoverySpecification ProvisionedThroughput PublicAccessBlockConfiguration SSESpecification
        SecurityGroupIngress StreamSpecification VersioningConfiguration WebsiteConfiguration""".split()
    with enforced(own, "tags.team exists"):
        for kind in kinds:
            assert evaluate(kind, {}) == "NON_COMPLIANT", kind
            for value in ("text", [7], {"Rules": [7]}):
                properties = dict.fromkeys(nested, value) | {"Tags": [{"Key": "team", "Value": "a"}]}
                assert evaluate(kind, properties) == "COMPLIANT", kind


@pytest.mark.long
def test_changes_of_an_instance(own):
    ec2 = own.client("ec2")
    image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
    private = [{"DeviceIndex": 0, "AssociatePublicIpAddress": False}]
    launch = {"ImageId": image, "InstanceType": "t3.micro", "MinCount": 1, "MaxCount": 1, "NetworkInterfaces": private}
    with (
        enforced(own, "EC2_IMDSV2_CHECK") as tokens,
        enforced(own, "EC2_INSTANCE_DETAILED_MONITORING_ENABLED") as monitoring,
        enforced(own, "EC2_INSTANCE_NO_PUBLIC_IP") as public,
    ):
        monitoring(ec2.run_instances, **launch)
        [instance] = ec2.run_instances(**launch, Monitoring={"Enabled": True})["Instances"]
        ids = {"InstanceIds": [instance["InstanceId"]]}
        interface = {"NetworkInterfaceId": instance["NetworkInterfaces"][0]["NetworkInterfaceId"]}

        def wait_for(state):
            until(
                lambda: ec2.describe_instances(**ids)["Reservations"][0]["Instances"][0]["State"]["Name"], state.__eq__, TIMEOUT_S
            )

        wait_for("running")
        tokens(ec2.modify_instance_metadata_options, InstanceId=instance["InstanceId"], HttpTokens="optional")
        monitoring(ec2.unmonitor_instances, **ids)
        public(ec2.associate_address, **interface, AllocationId=ec2.allocate_address()["AllocationId"])
        ec2.stop_instances(**ids, Force=True)
        wait_for("stopped")
        public(ec2.modify_network_interface_attribute, **interface, AssociatePublicIpAddress=True)
        ec2.terminate_instances(**ids)
