"""AWS Config: what resources were like, and whether they are as rules want them."""

import gzip
import json

import pytest
from calls import make_table, outcome, until
from identities import ONCE, Person, name, policy

pytestmark = pytest.mark.uses("cloudformation", "dynamodb", "s3")

PATIENCE_S = 40


@pytest.fixture(scope="module")
def config(session):
    return session.client("config", config=ONCE)


STACK = """
Resources:
  Bucket: {Type: AWS::S3::Bucket}
  Mine:
    Type: AWS::S3::BucketPolicy
    Properties:
      Bucket: !Ref Bucket
      PolicyDocument:
        Statement:
          - {Effect: Allow, Principal: {Service: config.amazonaws.com}, Action: 's3:PutObject', Resource: !Sub '${Bucket.Arn}/*'}
  Channel: {Type: AWS::Config::DeliveryChannel, DependsOn: Mine, Properties: {S3BucketName: !Ref Bucket}}
  Recorder: {Type: AWS::Config::ConfigurationRecorder, Properties: {RoleARN: !GetAtt Role.Arn}}
  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Statement: [{Effect: Allow, Action: 'sts:AssumeRole', Principal: {Service: config.amazonaws.com}}]
"""


def test_a_stacks_recorder_starts_and_ends_with_it(session, config):
    cloudformation, stack, s3 = session.client("cloudformation", config=ONCE), name("recorder"), session.client("s3", config=ONCE)
    cloudformation.create_stack(StackName=stack, TemplateBody=STACK, Capabilities=["CAPABILITY_IAM"])

    def status():
        return cloudformation.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"]

    assert until(status, lambda said: said.endswith("_COMPLETE"), PATIENCE_S) == "CREATE_COMPLETE"
    [told] = config.describe_configuration_recorder_status()["ConfigurationRecordersStatus"]
    assert told["recording"]
    bucket = cloudformation.describe_stack_resource(StackName=stack, LogicalResourceId="Bucket")
    bucket = bucket["StackResourceDetail"]["PhysicalResourceId"]
    for one in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
        s3.delete_object(Bucket=bucket, Key=one["Key"])
    cloudformation.delete_stack(StackName=stack)
    until(lambda: outcome(status), lambda code: code == "ValidationError", PATIENCE_S)
    assert config.describe_configuration_recorders()["ConfigurationRecorders"] == []


@pytest.fixture(scope="module")
def recorder(session, config, iam):
    """Records everything, and delivers to a bucket."""
    s3, bucket, role = session.client("s3", config=ONCE), name("config"), name("recorder")
    s3.create_bucket(Bucket=bucket)
    trust = {"Effect": "Allow", "Principal": {"Service": "config.amazonaws.com"}, "Action": "sts:AssumeRole"}
    arn = iam.create_role(RoleName=role, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.attach_role_policy(RoleName=role, PolicyArn="arn:aws:iam::aws:policy/service-role/AWS_ConfigRole")
    wanted = {"name": "default", "roleARN": arn, "recordingGroup": {"allSupported": True, "includeGlobalResourceTypes": True}}
    config.put_configuration_recorder(ConfigurationRecorder=wanted)
    started = outcome(config.start_configuration_recorder, ConfigurationRecorderName="default")
    assert started == "NoAvailableDeliveryChannelException"
    channel = {"name": "default", "s3BucketName": bucket, "s3KeyPrefix": "here"}
    # Neither the role nor the bucket's policy allows it yet.
    assert outcome(config.put_delivery_channel, DeliveryChannel=channel) == "InsufficientDeliveryPolicyException"
    write = {"Effect": "Allow", "Principal": {"Service": "config.amazonaws.com"}, "Action": "s3:PutObject"}
    write |= {"Resource": f"arn:aws:s3:::{bucket}/here/AWSLogs/*", "Condition": {
        "StringEquals": {"s3:x-amz-acl": "bucket-owner-full-control"}}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(write))
    config.put_delivery_channel(DeliveryChannel=channel)
    config.start_configuration_recorder(ConfigurationRecorderName="default")
    yield bucket
    config.stop_configuration_recorder(ConfigurationRecorderName="default")
    config.delete_delivery_channel(DeliveryChannelName="default")
    config.delete_configuration_recorder(ConfigurationRecorderName="default")
    for one in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
        s3.delete_object(Bucket=bucket, Key=one["Key"])
    s3.delete_bucket(Bucket=bucket)
    iam.detach_role_policy(RoleName=role, PolicyArn="arn:aws:iam::aws:policy/service-role/AWS_ConfigRole")
    iam.delete_role(RoleName=role)


def history(config, kind, resource):
    try:
        answer = config.get_resource_config_history(resourceType=kind, resourceId=resource)
        return answer["configurationItems"]
    except config.exceptions.ResourceNotDiscoveredException:
        return []


def states(config, kind, resource):
    return [item["configurationItemStatus"] for item in history(config, kind, resource)]


@pytest.fixture
def bucket(session):
    s3, made = session.client("s3", config=ONCE), name("judged")
    s3.create_bucket(Bucket=made)
    yield made
    if outcome(s3.head_bucket, Bucket=made) == "OK":
        s3.delete_bucket(Bucket=made)


def test_a_resources_configurations_are_kept(session, config, recorder, bucket):
    s3, kind = session.client("s3", config=ONCE), "AWS::S3::Bucket"
    [first] = until(lambda: history(config, kind, bucket), len, PATIENCE_S)
    assert (first["resourceName"], first["arn"]) == (bucket, f"arn:aws:s3:::{bucket}")
    assert json.loads(first["configuration"])["name"] == bucket
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": "shop"}]})
    tagged = until(lambda: history(config, kind, bucket), lambda all: all[0]["tags"] == {"team": "shop"}, PATIENCE_S)
    assert json.loads(tagged[0]["supplementaryConfiguration"]["BucketVersioningConfiguration"]) == {"status": "Enabled"}
    listed = config.list_discovered_resources(resourceType=kind, resourceIds=[bucket])["resourceIdentifiers"]
    assert [one["resourceId"] for one in listed] == [bucket]
    s3.delete_bucket(Bucket=bucket)
    until(lambda: states(config, kind, bucket), lambda all: all[0] == "ResourceDeleted", PATIENCE_S)
    assert states(config, kind, bucket)[-1] == "ResourceDiscovered"
    assert config.list_discovered_resources(resourceType=kind, resourceIds=[bucket])["resourceIdentifiers"] == []
    unprocessed = config.batch_get_resource_config(resourceKeys=[{"resourceType": kind, "resourceId": bucket}])
    assert len(unprocessed["unprocessedResourceKeys"]) == 1


@pytest.mark.smoke("config")
def test_rules_say_what_is_not_as_it_should_be(session, config, recorder, bucket):
    s3, rule = session.client("s3", config=ONCE), name("versioned")
    source = {"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"}
    config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": source, "Scope": {
        "ComplianceResourceTypes": ["AWS::S3::Bucket"], "ComplianceResourceId": bucket}})

    def compliance():
        [told] = config.describe_compliance_by_config_rule(ConfigRuleNames=[rule])["ComplianceByConfigRules"]
        return told["Compliance"]["ComplianceType"]

    until(compliance, lambda said: said == "NON_COMPLIANT", PATIENCE_S)
    [result] = config.get_compliance_details_by_config_rule(ConfigRuleName=rule)["EvaluationResults"]
    assert result["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"] == bucket
    assert result["Annotation"] == "Versioning isn't enabled for the bucket."
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    until(compliance, lambda said: said == "COMPLIANT", PATIENCE_S)
    [told] = config.describe_config_rules(ConfigRuleNames=[rule])["ConfigRules"]
    assert told["ConfigRuleState"] == "ACTIVE" and told["Source"] == source
    config.tag_resource(ResourceArn=told["ConfigRuleArn"], Tags=[{"Key": "a", "Value": "b"}])
    assert config.list_tags_for_resource(ResourceArn=told["ConfigRuleArn"])["Tags"] == [{"Key": "a", "Value": "b"}]
    config.delete_config_rule(ConfigRuleName=rule)
    assert outcome(config.describe_config_rules, ConfigRuleNames=[rule]) == "NoSuchConfigRuleException"
    unknown = {"ConfigRuleName": rule, "Source": {**source, "SourceIdentifier": "NONE"}}
    assert outcome(config.put_config_rule, ConfigRule=unknown) == "InvalidParameterValueException"
    wrong = {"ConfigRuleName": rule, "Source": source, "InputParameters": '{"unheardOf": 1}'}
    assert outcome(config.put_config_rule, ConfigRule=wrong) == "InvalidParameterValueException"


def test_policies_name_a_rules_arn_and_its_tags(session, config, iam):
    person = Person(iam, session)
    rule, source = name("kept"), {"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"}
    wanted = {"ConfigRuleName": rule, "Source": source}
    config.put_config_rule(ConfigRule=wanted, Tags=[{"Key": "kept", "Value": "yes"}])
    [told] = config.describe_config_rules(ConfigRuleNames=[rule])["ConfigRules"]
    everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    of_rule = {"Effect": "Deny", "Action": "config:DeleteConfigRule", "Resource": told["ConfigRuleArn"]}
    of_tag = {"Effect": "Deny", "Action": "config:PutConfigRule", "Resource": "*",
              "Condition": {"StringEquals": {"aws:ResourceTag/kept": "yes"}}}
    no_tags = {"Effect": "Deny", "Action": "config:TagResource", "Resource": "*"}
    iam.put_user_policy(
        UserName=person.name, PolicyName="some", PolicyDocument=policy(everything, of_rule, of_tag, no_tags))
    own = person.client("config")
    until(lambda: outcome(own.delete_config_rule, ConfigRuleName=rule), lambda code: code == "AccessDeniedException", PATIENCE_S)
    assert outcome(own.put_config_rule, ConfigRule=wanted) == "AccessDeniedException"
    by_id = {"ConfigRuleId": told["ConfigRuleId"], "Source": source}
    assert outcome(own.put_config_rule, ConfigRule=by_id) == "AccessDeniedException"
    other = {"ConfigRuleName": name("other"), "Source": source}
    assert outcome(own.put_config_rule, ConfigRule=other, Tags=[{"Key": "a", "Value": "b"}]) == "AccessDeniedException"
    assert outcome(own.put_config_rule, ConfigRule=other) == "OK"
    assert outcome(own.delete_config_rule, ConfigRuleName=other["ConfigRuleName"]) == "OK"
    config.delete_config_rule(ConfigRuleName=rule)
    person.remove()


def test_a_table_complies_while_point_in_time_recovery_is_enabled(config, recorder, dynamodb):
    table, rule, kind = make_table(dynamodb), name("recovery"), "AWS::DynamoDB::Table"
    config.put_config_rule(ConfigRule={
        "ConfigRuleName": rule, "Source": {"Owner": "AWS", "SourceIdentifier": "DYNAMODB_PITR_ENABLED"},
        "Scope": {"ComplianceResourceTypes": [kind], "ComplianceResourceId": table}})

    def compliance():
        [result] = config.describe_compliance_by_config_rule(ConfigRuleNames=[rule])["ComplianceByConfigRules"]
        return result["Compliance"]["ComplianceType"]

    def switch(is_enabled, expected):
        dynamodb.update_continuous_backups(
            TableName=table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": is_enabled})
        until(compliance, lambda result: result == expected, PATIENCE_S)
        backups = json.loads(history(config, kind, table)[0]["supplementaryConfiguration"]["ContinuousBackups"])
        return backups["pointInTimeRecoveryDescription"]

    until(compliance, lambda result: result == "NON_COMPLIANT", PATIENCE_S)
    # The restorable times advance by themselves, so they would make every scan record a change.
    assert switch(True, "COMPLIANT") == {"pointInTimeRecoveryStatus": "ENABLED", "recoveryPeriodInDays": 35}
    assert switch(False, "NON_COMPLIANT") == {"pointInTimeRecoveryStatus": "DISABLED"}
    config.delete_config_rule(ConfigRuleName=rule)
    dynamodb.delete_table(TableName=table)


def test_users_are_recorded_by_their_ids(config, recorder, iam):
    user = iam.create_user(UserName=name("recorded"), Tags=[{"Key": "a", "Value": "b"}])["User"]
    [first] = until(lambda: history(config, "AWS::IAM::User", user["UserId"]), len, PATIENCE_S)
    assert (first["resourceName"], first["arn"], first["tags"]) == (user["UserName"], user["Arn"], {"a": "b"})
    assert first["resourceCreationTime"] == user["CreateDate"]
    iam.delete_user(UserName=user["UserName"])


def test_a_snapshot_is_a_file_in_the_bucket(session, config, recorder, bucket):
    s3 = session.client("s3", config=ONCE)
    until(lambda: history(config, "AWS::S3::Bucket", bucket), len, PATIENCE_S)
    snapshot = config.deliver_config_snapshot(deliveryChannelName="default")["configSnapshotId"]
    [status] = config.describe_delivery_channel_status()["DeliveryChannelsStatus"]
    assert status["configSnapshotDeliveryInfo"]["lastStatus"] == "Success", status
    listed = s3.list_objects_v2(Bucket=recorder, Prefix="here/AWSLogs/")["Contents"]
    [key] = [one["Key"] for one in listed if snapshot in one["Key"]]
    told = json.loads(gzip.decompress(s3.get_object(Bucket=recorder, Key=key)["Body"].read()))
    assert bucket in [item["resourceId"] for item in told["configurationItems"]]


def test_what_a_recorder_needs_is_checked(config, recorder, iam):
    [told] = config.describe_configuration_recorders()["ConfigurationRecorders"]
    assert told["name"] == "default" and told["recordingGroup"]["allSupported"]
    [status] = config.describe_configuration_recorder_status()["ConfigurationRecordersStatus"]
    assert status["recording"] and status["lastStatus"] in ("Pending", "Success")
    other = {"name": "other", "roleARN": told["roleARN"]}
    assert outcome(config.put_configuration_recorder, ConfigurationRecorder=other) \
        == "MaxNumberOfConfigurationRecordersExceededException"
    stranger = name("stranger")
    trust = policy({"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"})
    arn = iam.create_role(RoleName=stranger, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    assert outcome(config.put_configuration_recorder, ConfigurationRecorder={"name": "default", "roleARN": arn}) \
        == "InvalidRoleException"
    iam.delete_role(RoleName=stranger)
    assert outcome(config.delete_delivery_channel, DeliveryChannelName="default") == "LastDeliveryChannelDeleteFailedException"
    assert outcome(config.delete_config_rule, ConfigRuleName="none") == "NoSuchConfigRuleException"
