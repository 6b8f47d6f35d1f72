"""The built-in runbooks for remediation have their documented effects."""

import json

import databases
import pytest
from calls import make_table, outcome
from derived.account import Account
from ec2_lab import Lab, tcp_rule
from identities import allow, name, policy
from ssm_runbooks import Runbooks

pytestmark = pytest.mark.uses("cloudtrail", "dynamodb", "ec2", "rds", "s3", "sns", "ssm")

PREFIX = "AWSConfigRemediation-"


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def client(own_account):
    return own_account.client


@pytest.fixture(scope="module")
def run(own_account, client):
    role = own_account.create_service_role("ssm")
    client("iam").put_role_policy(RoleName=role.split("/")[-1], PolicyName="all", PolicyDocument=policy(allow("*", "*")))

    def run(document, status="Success", **parameters):
        given = {key: [value if isinstance(value, str) else json.dumps(value)] for key, value in parameters.items()}
        Runbooks(client("ssm")).start(document, Parameters=given | {"AutomationAssumeRole": [role]}).wait_for(status)

    return run


@pytest.fixture(scope="module")
def key(client):
    return client("kms").create_key()["KeyMetadata"]["Arn"]


def test_buckets(client, run, key):
    s3, bucket = client("s3"), name("bucket")
    s3.create_bucket(Bucket=bucket)
    run("AWS-ConfigureS3BucketVersioning", BucketName=bucket, VersioningState="Suspended")
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Suspended"

    def encryption():
        [rule] = s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"]
        return [*rule["ApplyServerSideEncryptionByDefault"].values(), rule.get("BucketKeyEnabled", False)]

    run("AWS-EnableS3BucketEncryption", BucketName=bucket, SSEAlgorithm="aws:kms")
    assert encryption() == ["aws:kms", False]
    run("AWS-EnableS3BucketKeys", BucketName=bucket, KMSKeyId=key)
    assert encryption() == ["aws:kms", key, True]
    run("AWS-EnableS3BucketKeys", BucketName=bucket)
    assert encryption() == ["AES256", True]

    def unblocked():
        return [
            flag for flag, on in s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"].items() if not on
        ]

    run(PREFIX + "ConfigureS3BucketPublicAccessBlock", BucketName=bucket, BlockPublicPolicy=False)
    assert unblocked() == ["BlockPublicPolicy"]
    run("AWS-DisableS3BucketPublicReadWrite", S3BucketName=bucket)
    assert unblocked() == []


def test_topics_and_tables(client, run, key):
    sns, dynamodb = client("sns"), client("dynamodb")
    topic = sns.create_topic(Name=name("topic"))["TopicArn"]
    run(PREFIX + "EncryptSNSTopic", TopicArn=topic, KmsKeyArn=key)
    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"]["KmsMasterKeyId"] == key
    table = make_table(dynamodb)
    run(PREFIX + "EnablePITRForDynamoDbTable", TableName=table)
    backups = dynamodb.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
    assert backups["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"] == "ENABLED"


@pytest.mark.long
def test_a_table_gets_a_key(client, run, key):
    table = make_table(client("dynamodb"))
    run(PREFIX + "EnableEncryptionOnDynamoDbTable", TableName=table, KMSKeyId=key)
    encryption = client("dynamodb").describe_table(TableName=table)["Table"]["SSEDescription"]
    assert (encryption["Status"], encryption["KMSMasterKeyArn"]) == ("ENABLED", key)


def test_keys(client, run):
    kms = client("kms")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    run(PREFIX + "EnableKeyRotation", KeyId=key)
    assert kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"]
    kms.schedule_key_deletion(KeyId=key)
    run(PREFIX + "CancelKeyDeletion", KeyId=key)
    assert kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "Disabled"


@pytest.mark.parametrize(
    "limits", [{}, {"MaxPasswordAge": 90}, {"PasswordReusePrevention": 3}, {"MaxPasswordAge": 30, "PasswordReusePrevention": 24}]
)
def test_the_password_policy(client, run, limits):
    run(PREFIX + "SetIAMPasswordPolicy", MinimumPasswordLength=14, RequireSymbols=True, **limits)
    stored = client("iam").get_account_password_policy()["PasswordPolicy"]
    assert (stored["MinimumPasswordLength"], stored["RequireSymbols"], stored["RequireNumbers"]) == (14, True, False)
    assert {member: stored[member] for member in ("MaxPasswordAge", "PasswordReusePrevention") if member in stored} == limits


def test_trails(client, run):
    s3, cloudtrail, bucket = client("s3"), client("cloudtrail"), name("trail")
    s3.create_bucket(Bucket=bucket)
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    delivery = allow(["s3:GetBucketAcl", "s3:PutObject"], resources, Principal={"Service": "cloudtrail.amazonaws.com"})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(delivery))
    cloudtrail.create_trail(Name=bucket, S3BucketName=bucket)
    run(PREFIX + "EnableCloudTrailLogFileValidation", TrailName=bucket)
    assert cloudtrail.get_trail(Name=bucket)["Trail"]["LogFileValidationEnabled"]


@pytest.mark.long
def test_networks_and_volumes(client, run):
    ec2 = client("ec2")
    run(PREFIX + "EnableEbsEncryptionByDefault")
    assert ec2.get_ebs_encryption_by_default()["EbsEncryptionByDefault"]
    address = ec2.allocate_address()["AllocationId"]
    run("AWS-ReleaseElasticIP", AllocationId=address)
    assert outcome(ec2.describe_addresses, AllocationIds=[address]) == "InvalidAllocationID.NotFound"

    vpc = ec2.create_vpc(CidrBlock="10.7.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.7.0.0/24")["Subnet"]["SubnetId"]
    ec2.modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
    run(PREFIX + "DisableSubnetAutoAssignPublicIP", SubnetId=subnet)
    assert not ec2.describe_subnets(SubnetIds=[subnet])["Subnets"][0]["MapPublicIpOnLaunch"]

    def rules(group):
        found = ec2.describe_security_group_rules(Filters=[{"Name": "group-id", "Values": [group]}])["SecurityGroupRules"]
        return {(rule["ToPort"], rule.get("CidrIpv4")) for rule in found}

    [default] = ec2.describe_security_groups(Filters=[{"Name": "vpc-id", "Values": [vpc]}])["SecurityGroups"]
    group = ec2.create_security_group(GroupName="open", Description="open", VpcId=vpc)["GroupId"]
    permissions = [tcp_rule(22), tcp_rule(443), tcp_rule(22, "10.0.0.0/8"), tcp_rule(3389, "192.0.2.1/32")]
    ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=permissions)
    run("AWS-DisablePublicAccessForSecurityGroup", GroupId=group, IpAddressToBlock="192.0.2.1/32")
    run(PREFIX + "RemoveVPCDefaultSecurityGroupRules", "Failed", GroupId=group)
    assert rules(group) == {(443, "0.0.0.0/0"), (22, "10.0.0.0/8"), (-1, "0.0.0.0/0")}
    run(PREFIX + "RemoveVPCDefaultSecurityGroupRules", GroupId=default["GroupId"])
    assert rules(default["GroupId"]) == set()


@pytest.mark.long
def test_a_port_that_stays_open_fails_the_runbook(own_account, client):
    ec2, role = client("ec2"), own_account.create_service_role("ssm")
    client("iam").put_role_policy(
        RoleName=role.split("/")[-1], PolicyName="read", PolicyDocument=policy(allow("ec2:Describe*", "*"))
    )
    vpc = ec2.create_vpc(CidrBlock="10.8.0.0/16")["Vpc"]["VpcId"]
    group = ec2.create_security_group(GroupName="open", Description="open", VpcId=vpc)["GroupId"]
    ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[tcp_rule(22)])
    parameters = {"GroupId": [group], "AutomationAssumeRole": [role]}
    execution = Runbooks(client("ssm")).start("AWS-DisablePublicAccessForSecurityGroup", Parameters=parameters)
    assert "VerifyIpv4: The property is 1" in execution.wait_for("Failed")["FailureMessage"]


@pytest.mark.long
def test_instances(client, run):
    with Lab(client("ec2")) as lab:
        instance = lab.run_instances(MetadataOptions={"HttpTokens": "optional"})[0].wait_for_state("running")
        run(PREFIX + "EnforceEC2InstanceIMDSv2", InstanceId=instance.id)
        assert instance.describe()["MetadataOptions"]["HttpTokens"] == "required"


@pytest.mark.long
def test_databases(client, run):
    rds = client("rds")
    instance = databases.create(rds, PubliclyAccessible=True, AutoMinorVersionUpgrade=False, BackupRetentionPeriod=0)
    resource_id = databases.describe(rds, instance)["DbiResourceId"]
    window = {"BackupRetentionPeriod": 7, "PreferredBackupWindow": "01:00-01:30"}
    for document, id_parameter, parameters, expected in [
        ("DisablePublicAccessToRDSInstance", "DbInstanceResourceId", {}, {"PubliclyAccessible": False}),
        ("EnableMinorVersionUpgradeOnRDSDBInstance", "DbiResourceId", {}, {"AutoMinorVersionUpgrade": True}),
        ("EnableCopyTagsToSnapshotOnRDSDBInstance", "DbiResourceId", {}, {"CopyTagsToSnapshot": True}),
        ("EnableRDSInstanceBackup", "DbiResourceId", {"BackupRetentionPeriod": 3}, {"BackupRetentionPeriod": 3}),
        ("EnableRDSInstanceBackup", "DbiResourceId", window, window),
        ("EnableMultiAZOnRDSInstance", "DbiResourceId", {"ApplyImmediately": True}, {"MultiAZ": True}),
        ("EnableRDSInstanceDeletionProtection", "DbInstanceResourceId", {}, {"DeletionProtection": True}),
    ]:
        run(PREFIX + document, **{id_parameter: resource_id}, **parameters)
        assert expected.items() <= databases.describe(rds, instance).items(), document
    rds.modify_db_instance(DBInstanceIdentifier=instance, DeletionProtection=False)
    databases.delete(rds, instance)
