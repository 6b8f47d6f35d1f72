"""CloudFormation: stacks are created, updated and deleted, also if the leading control node is killed."""

import json
import pathlib
import subprocess
import sys

import psycopg
import pytest
import redis
from botocore.exceptions import ClientError
from calls import error_of, outcome, until
from identities import ONCE, Person, allow, name, policy
from own_region import OwnRegion, wait_for

pytestmark = pytest.mark.uses(
    "autoscaling", "cloudwatch", "dax", "dynamodb", "elasticache", "rds", "s3", "secretsmanager", "sns", "ssm",
)

AWS = pathlib.Path(sys.executable).with_name("aws")
PATIENCE_S = 60

SHOP = """
AWSTemplateFormatVersion: 2010-09-09
Description: A shop's data
Parameters:
  Stage: {Type: String, AllowedValues: [test, production], Default: test}
  Days: {Type: Number, Default: 7}
Mappings:
  Modes: {test: {Billing: PAY_PER_REQUEST}, production: {Billing: PAY_PER_REQUEST}}
Conditions:
  IsLive: !Equals [!Ref Stage, production]
Resources:
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: !FindInMap [Modes, !Ref Stage, Billing]
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
      TimeToLiveSpecification: {AttributeName: ends, Enabled: true}
  Sold:
    Type: AWS::SNS::Topic
    Properties: {DisplayName: !Sub '${Stage} orders'}
  Password:
    Type: AWS::SecretsManager::Secret
    Properties:
      GenerateSecretString: {SecretStringTemplate: '{"username": "shop"}', GenerateStringKey: password, PasswordLength: 20}
  Settings:
    Type: AWS::SSM::Parameter
    Properties:
      Type: String
      Value: !Join ['|', [!Ref Orders, !GetAtt Sold.TopicName, !Ref Days]]
  Reader:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: 2012-10-17
        Statement: [{Effect: Allow, Action: 'sts:AssumeRole', Principal: {AWS: !Ref 'AWS::AccountId'}}]
      Policies:
        - PolicyName: read
          PolicyDocument:
            Version: 2012-10-17
            Statement: [{Effect: Allow, Action: 'dynamodb:GetItem', Resource: !GetAtt Orders.Arn}]
  Busy:
    Type: AWS::CloudWatch::Alarm
    Condition: IsLive
    Properties:
      Namespace: AWS/DynamoDB
      MetricName: ConsumedWriteCapacityUnits
      Dimensions: [{Name: TableName, Value: !Ref Orders}]
      Statistic: Sum
      Period: 60
      EvaluationPeriods: 1
      Threshold: 1000
      ComparisonOperator: GreaterThanThreshold
Outputs:
  Table: {Value: !Ref Orders, Export: {Name: !Sub '${AWS::StackName}-table'}}
  Role: {Value: !GetAtt Reader.Arn}
"""


@pytest.fixture(scope="module")
def stacks(session):
    return session.client("cloudformation", config=ONCE)


@pytest.fixture
def stack(stacks):
    """The name of a stack that is deleted after the test."""
    stack = name("stack")
    yield stack
    remove(stacks, stack)


def ended(stacks, stack):
    """The status at the end of the current operation."""
    def state():
        return stacks.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"]
    return until(state, lambda state: not state.endswith("_IN_PROGRESS"), seconds=PATIENCE_S)


def make(stacks, stack, template):
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template))
    return ended(stacks, stack)


def remove(stacks, stack):
    if outcome(stacks.describe_stacks, StackName=stack) == "OK":
        arn = stacks.describe_stacks(StackName=stack)["Stacks"][0]["StackId"]
        stacks.delete_stack(StackName=stack)
        assert ended(stacks, arn) == "DELETE_COMPLETE"


def resources(stacks, stack):
    found = stacks.describe_stack_resources(StackName=stack)["StackResources"]
    return {one["LogicalResourceId"]: one.get("PhysicalResourceId") for one in found}


def events(stacks, stack):
    """Logical ids and statuses, oldest first."""
    pages = stacks.get_paginator("describe_stack_events").paginate(StackName=stack)
    return [(one["LogicalResourceId"], one["ResourceStatus"]) for page in pages for one in page["StackEvents"]][::-1]


def parameter(key, value):
    return {"ParameterKey": key, "ParameterValue": value}


def topic(**properties):
    return {"Type": "AWS::SNS::Topic", "Properties": properties}


@pytest.mark.smoke("cloudformation")
def test_create_update_and_delete(session, stacks, dynamodb, tmp_path):
    stack, template = name("shop"), tmp_path / "shop.yaml"
    template.write_text(SHOP)
    deploy = [AWS, "--profile", session.profile_name, "cloudformation", "deploy", "--template-file", template]
    deploy += ["--stack-name", stack]
    refused = subprocess.run(deploy, capture_output=True, text=True)
    assert "Requires capabilities : [CAPABILITY_IAM]" in refused.stderr
    deploy += ["--capabilities", "CAPABILITY_IAM", "--no-fail-on-empty-changeset"]
    stacks.delete_stack(StackName=stack)

    subprocess.run(deploy, check=True, capture_output=True)
    [told] = stacks.describe_stacks(StackName=stack)["Stacks"]
    assert (told["StackStatus"], told["Description"]) == ("CREATE_COMPLETE", "A shop's data")
    made, outputs = resources(stacks, stack), {one["OutputKey"]: one["OutputValue"] for one in told["Outputs"]}
    assert set(made) == {"Orders", "Sold", "Password", "Settings", "Reader"}
    table = outputs["Table"]
    assert table == made["Orders"] and table.startswith(f"{stack}-Orders-")
    assert dynamodb.describe_time_to_live(TableName=table)["TimeToLiveDescription"]["AttributeName"] == "ends"
    ssm, secrets, iam, sns = (session.client(service) for service in ("ssm", "secretsmanager", "iam", "sns"))
    assert ssm.get_parameter(Name=made["Settings"])["Parameter"]["Value"] == f"{table}|{made['Sold'].split(':')[-1]}|7"
    secret = json.loads(secrets.get_secret_value(SecretId=made["Password"])["SecretString"])
    assert secret["username"] == "shop" and len(secret["password"]) == 20
    assert iam.get_role_policy(RoleName=made["Reader"], PolicyName="read")["PolicyDocument"]["Statement"][0]["Resource"] \
        == dynamodb.describe_table(TableName=table)["Table"]["TableArn"]
    assert {"Name": f"{stack}-table", "Value": table, "ExportingStackId": told["StackId"]} in stacks.list_exports()["Exports"]

    # The table keeps its items; the parameter and the topic are updated, and an alarm is added.
    dynamodb.put_item(TableName=table, Item={"id": {"S": "1"}})
    again = subprocess.run(deploy, check=True, capture_output=True, text=True)
    assert "No changes to deploy" in again.stdout
    subprocess.run([*deploy, "--parameter-overrides", "Stage=production", "Days=30"], check=True, capture_output=True)
    changed = resources(stacks, stack)
    alarm = changed.pop("Busy")
    assert changed == made
    assert session.client("cloudwatch").describe_alarms(AlarmNames=[alarm])["MetricAlarms"][0]["Threshold"] == 1000
    assert ssm.get_parameter(Name=made["Settings"])["Parameter"]["Value"].endswith("|30")
    assert sns.get_topic_attributes(TopicArn=made["Sold"])["Attributes"]["DisplayName"] == "production orders"
    assert dynamodb.get_item(TableName=table, Key={"id": {"S": "1"}})["Item"]

    remove(stacks, stack)
    assert outcome(stacks.describe_stacks, StackName=stack) == "ValidationError"
    assert stacks.describe_stacks(StackName=told["StackId"])["Stacks"][0]["StackStatus"] == "DELETE_COMPLETE"
    assert outcome(dynamodb.describe_table, TableName=table) == "ResourceNotFoundException"
    assert outcome(iam.get_role, RoleName=made["Reader"]) == "NoSuchEntity"
    assert outcome(ssm.get_parameter, Name=made["Settings"]) == "ParameterNotFound"


@pytest.mark.smoke
def test_failed_operations_are_rolled_back(session, stacks, stack):
    sns = session.client("sns")
    wrong = {"Type": "AWS::SSM::Parameter", "DependsOn": "A", "Properties": {"Type": "Nonsense", "Value": "1"}}
    assert make(stacks, stack, {"Resources": {"A": topic(), "B": wrong}}) == "ROLLBACK_COMPLETE"
    told = events(stacks, stack)
    assert [status for logical, status in told if logical == "A"] == [
        "CREATE_IN_PROGRESS", "CREATE_IN_PROGRESS", "CREATE_COMPLETE", "DELETE_IN_PROGRESS", "DELETE_COMPLETE"]
    assert ("B", "CREATE_FAILED") in told and told[-1] == (stack, "ROLLBACK_COMPLETE")
    [failed] = [one for one in stacks.describe_stack_events(StackName=stack)["StackEvents"]
                if one["ResourceStatus"] == "CREATE_FAILED"]
    assert "Service: ssm" in failed["ResourceStatusReason"]
    with pytest.raises(ClientError) as info:
        stacks.update_stack(StackName=stack, TemplateBody=json.dumps({"Resources": {"A": topic()}}))
    assert "is in ROLLBACK_COMPLETE state and can not be updated" in error_of(info)[1]
    remove(stacks, stack)

    # After a failed update the replaced topic is current again.
    before = {"Resources": {"A": topic(DisplayName="one", TopicName=f"{stack}-one")}}
    assert make(stacks, stack, before) == "CREATE_COMPLETE"
    made = resources(stacks, stack)
    after = {"Resources": {"A": topic(DisplayName="two", TopicName=f"{stack}-two"), "B": wrong}}
    stacks.update_stack(StackName=stack, TemplateBody=json.dumps(after))
    assert ended(stacks, stack) == "UPDATE_ROLLBACK_COMPLETE"
    assert resources(stacks, stack) == made
    assert sns.get_topic_attributes(TopicArn=made["A"])["Attributes"]["DisplayName"] == "one"
    assert outcome(sns.get_topic_attributes, TopicArn=made["A"].replace("-one", "-two")) == "NotFound"


def test_descriptions_and_change_sets(stacks, stack):
    template = {"Resources": {"A": topic(), "B": topic()}, "Outputs": {"A": {"Value": {"Ref": "A"}}}}
    arn = stacks.create_stack(
        StackName=stack, TemplateBody=json.dumps(template), Tags=[{"Key": "k", "Value": "v"}], EnableTerminationProtection=True,
        ClientRequestToken="once")["StackId"]
    assert stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template), ClientRequestToken="once")["StackId"] == arn
    assert outcome(stacks.create_stack, StackName=stack, TemplateBody=json.dumps(template)) == "AlreadyExistsException"
    assert ended(stacks, arn) == "CREATE_COMPLETE"
    made = resources(stacks, stack)
    listed = stacks.list_stack_resources(StackName=arn)["StackResourceSummaries"]
    assert {one["LogicalResourceId"]: one["PhysicalResourceId"] for one in listed} == made
    detail = stacks.describe_stack_resource(StackName=stack, LogicalResourceId="B")["StackResourceDetail"]
    assert (detail["PhysicalResourceId"], detail["StackId"]) == (made["B"], arn)
    assert stacks.describe_stack_resources(PhysicalResourceId=made["A"])["StackResources"][0]["StackName"] == stack
    assert stacks.get_template(StackName=stack)["TemplateBody"] == template
    assert arn in [one["StackId"] for one in stacks.list_stacks(StackStatusFilter=["CREATE_COMPLETE"])["StackSummaries"]]
    with pytest.raises(ClientError) as info:
        stacks.delete_stack(StackName=stack)
    assert "TerminationProtection is enabled" in error_of(info)[1]
    stacks.update_termination_protection(StackName=stack, EnableTerminationProtection=False)

    template["Resources"]["B"]["Properties"] = {"DisplayName": "b", "FifoTopic": "false"}
    del template["Resources"]["A"], template["Outputs"]
    template["Resources"]["C"] = topic()
    stacks.create_change_set(StackName=stack, ChangeSetName="next", TemplateBody=json.dumps(template))
    changes = stacks.describe_change_set(StackName=stack, ChangeSetName="next")["Changes"]
    assert {one["ResourceChange"]["LogicalResourceId"]: one["ResourceChange"]["Action"] for one in changes} \
        == {"A": "Remove", "B": "Modify", "C": "Add"}
    assert [one["ChangeSetName"] for one in stacks.list_change_sets(StackName=stack)["Summaries"]] == ["next"]
    stacks.delete_change_set(StackName=stack, ChangeSetName="next")
    assert outcome(stacks.execute_change_set, StackName=stack, ChangeSetName="next") == "ChangeSetNotFound"
    assert resources(stacks, stack) == made


def test_events_do_not_contain_noecho_values(stacks, stack):
    template = {"Parameters": {"Word": {"Type": "String", "NoEcho": True}}, "Resources": {
        "A": {"Type": "AWS::SSM::Parameter", "Properties": {"Type": {"Ref": "Word"}, "Value": "1"}}}}
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template), Parameters=[parameter("Word", "open-sesame")])
    assert ended(stacks, stack) == "ROLLBACK_COMPLETE"
    told = json.dumps([stacks.describe_stack_events(StackName=stack), stacks.describe_stacks(StackName=stack)], default=str)
    assert "CREATE_FAILED" in told and "****" in told and "open-sesame" not in told


def test_existing_resources_are_not_adopted(session, stacks, stack):
    ssm, sns, taken = session.client("ssm"), session.client("sns"), name("taken")
    ssm.put_parameter(Name=taken, Type="String", Value="mine")
    arn = sns.create_topic(Name=taken)["TopicArn"]
    settings = {"Type": "AWS::SSM::Parameter", "Properties": {"Name": taken, "Type": "String", "Value": "theirs"}}
    for one in settings, topic(TopicName=taken):
        assert make(stacks, stack, {"Resources": {"A": one}}) == "ROLLBACK_COMPLETE"
        remove(stacks, stack)
    assert ssm.get_parameter(Name=taken)["Parameter"]["Value"] == "mine"
    assert sns.get_topic_attributes(TopicArn=arn)["Attributes"]
    ssm.delete_parameter(Name=taken)
    sns.delete_topic(TopicArn=arn)


def test_updates_keep_what_is_still_in_the_template(session, stacks, stack):
    iam, ssm = session.client("iam"), session.client("ssm")
    readable = {"Version": "2012-10-17", "Statement": [allow("sns:ListTopics", "*")]}
    trusted = {"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}}]}
    role = {"Type": "AWS::IAM::Role", "Properties": {"AssumeRolePolicyDocument": trusted}}
    read = {"Type": "AWS::IAM::Policy", "Properties": {
        "PolicyName": "read", "Roles": [{"Ref": "Role"}], "PolicyDocument": readable}}
    kept = {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": "1"}}
    template = {"Resources": {"Role": role, "Read": read, "Kept": kept}}

    def change(wanted="UPDATE_COMPLETE"):
        stacks.update_stack(StackName=stack, TemplateBody=json.dumps(template), Capabilities=["CAPABILITY_IAM"])
        assert ended(stacks, stack) == wanted

    stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template), Capabilities=["CAPABILITY_IAM"])
    assert ended(stacks, stack) == "CREATE_COMPLETE"
    made = resources(stacks, stack)
    # The same policy with another logical id.
    template["Resources"]["Renamed"] = template["Resources"].pop("Read")
    change()
    assert iam.list_role_policies(RoleName=made["Role"])["PolicyNames"] == ["read"]
    # The first of two is attached before the second is refused.
    good, bad = "arn:aws:iam::aws:policy/ReadOnlyAccess", "arn:aws:iam::aws:policy/ReadNothing"
    role["Properties"]["ManagedPolicyArns"] = [good, bad]
    change("UPDATE_ROLLBACK_COMPLETE")
    assert iam.list_attached_role_policies(RoleName=made["Role"])["AttachedPolicies"] == []
    del role["Properties"]["ManagedPolicyArns"]
    # Updates of outputs and of a deletion policy only.
    template["Outputs"] = {"Kept": {"Value": {"Ref": "Kept"}}}
    change()
    assert stacks.describe_stacks(StackName=stack)["Stacks"][0]["Outputs"][0]["OutputValue"] == made["Kept"]
    kept["DeletionPolicy"] = "Retain"
    change()
    remove(stacks, stack)
    assert ssm.get_parameter(Name=made["Kept"])["Parameter"]["Value"] == "1"
    assert outcome(iam.get_role, RoleName=made["Role"]) == "NoSuchEntity"
    ssm.delete_parameter(Name=made["Kept"])


def test_resources_are_created_with_the_permissions_of_the_caller(session, stacks, stack):
    iam = session.client("iam", config=ONCE)
    person = Person(iam, session)
    try:
        iam.put_user_policy(UserName=person.name, PolicyName="stacks", PolicyDocument=policy(allow("cloudformation:*", "*")))
        limited = person.client("cloudformation")
        wait_for("the policy", lambda: outcome(limited.list_stacks) == "OK")
        assert make(limited, stack, {"Resources": {"A": topic()}}) == "ROLLBACK_COMPLETE"
        [failed] = [one for one in stacks.describe_stack_events(StackName=stack)["StackEvents"]
                    if one["ResourceStatus"] == "CREATE_FAILED"]
        assert f"{person.arn} is not authorized to perform: sns:" in failed["ResourceStatusReason"]
    finally:
        person.remove()


def test_exports(session, stacks, stack):
    exported = {"Resources": {"A": topic()}, "Outputs": {"A": {"Value": {"Ref": "A"}, "Export": {"Name": f"{stack}-topic"}}}}
    assert make(stacks, stack, exported) == "CREATE_COMPLETE"
    other = f"{stack}-other"
    settings = {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": {"Fn::ImportValue": f"{stack}-topic"}}}
    try:
        assert make(stacks, other, {"Resources": {"B": settings}}) == "CREATE_COMPLETE"
        imported = session.client("ssm").get_parameter(Name=resources(stacks, other)["B"])["Parameter"]["Value"]
        assert imported == resources(stacks, stack)["A"]
        remove(stacks, other)
        assert make(stacks, other, exported) == "ROLLBACK_COMPLETE"
        told = stacks.describe_stack_events(StackName=other)["StackEvents"]
        assert f"is already exported by stack {stack}" in json.dumps(told, default=str)
    finally:
        remove(stacks, other)


SCALED = """
Resources:
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      ProvisionedThroughput: {ReadCapacityUnits: 1, WriteCapacityUnits: 1}
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
  Writes:
    Type: AWS::ApplicationAutoScaling::ScalableTarget
    Properties: {ServiceNamespace: dynamodb, ResourceId: !Sub 'table/${Orders}', MinCapacity: 1, MaxCapacity: 9,
      ScalableDimension: 'dynamodb:table:WriteCapacityUnits'}
  Busy:
    Type: AWS::ApplicationAutoScaling::ScalingPolicy
    Properties:
      PolicyName: busy
      PolicyType: TargetTrackingScaling
      ScalingTargetId: !Ref Writes
      TargetTrackingScalingPolicyConfiguration:
        TargetValue: 70
        PredefinedMetricSpecification: {PredefinedMetricType: DynamoDBWriteCapacityUtilization}
  Board:
    Type: AWS::CloudWatch::Dashboard
    Properties: {DashboardBody: '{"widgets": [{"type": "text", "properties": {"markdown": "Orders"}}]}'}
  Reader:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: {Version: 2012-10-17, Statement: [{Effect: Allow, Action: 'sts:AssumeRole',
        Principal: {Service: dax.amazonaws.com}}]}
  Fast:
    Type: AWS::DAX::Cluster
    Properties: {NodeType: dax.r5.large, ReplicationFactor: 1, IAMRoleARN: !GetAtt Reader.Arn}
Outputs:
  Fast: {Value: !GetAtt Fast.ClusterDiscoveryEndpointURL}
"""


def test_scaling_dashboards_and_dax(session, stacks, stack):
    scaling, dax = session.client("application-autoscaling"), session.client("dax")
    stacks.create_stack(StackName=stack, TemplateBody=SCALED, Capabilities=["CAPABILITY_IAM"])
    assert ended(stacks, stack) == "CREATE_COMPLETE"
    made = resources(stacks, stack)

    def targets():
        found = scaling.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=[f"table/{made['Orders']}"])
        return [one["MaxCapacity"] for one in found["ScalableTargets"]]
    assert targets() == [9]
    policies = scaling.describe_scaling_policies(ServiceNamespace="dynamodb")["ScalingPolicies"]
    assert made["Busy"] in [one["PolicyARN"] for one in policies]
    [output] = stacks.describe_stacks(StackName=stack)["Stacks"][0]["Outputs"]
    [cluster] = dax.describe_clusters(ClusterNames=[made["Fast"]])["Clusters"]
    assert output["OutputValue"] == cluster["ClusterDiscoveryEndpoint"]["URL"]
    smaller = SCALED.replace("MaxCapacity: 9", "MaxCapacity: 8")
    stacks.update_stack(StackName=stack, TemplateBody=smaller, Capabilities=["CAPABILITY_IAM"])
    assert (ended(stacks, stack), targets()) == ("UPDATE_COMPLETE", [8])
    remove(stacks, stack)
    assert targets() == [] and outcome(dax.describe_clusters, ClusterNames=[made["Fast"]]) == "ClusterNotFoundFault"


def test_template_validation(stacks):
    def message(call, **arguments):
        with pytest.raises(ClientError) as info:
            call(**arguments)
        assert error_of(info)[0] == "ValidationError"
        return error_of(info)[1]

    valid = stacks.validate_template(TemplateBody=SHOP)
    assert valid["Capabilities"] == ["CAPABILITY_IAM"]
    assert [one["ParameterKey"] for one in valid["Parameters"]] == ["Stage", "Days"]
    summary = stacks.get_template_summary(TemplateBody=SHOP)
    assert "AWS::DynamoDB::Table" in summary["ResourceTypes"]
    assert message(stacks.validate_template, TemplateBody="a: [").startswith("Template format error: YAML not well-formed.")
    missing = json.dumps({"Resources": {"A": topic(DisplayName={"Ref": "B"})}})
    assert message(stacks.create_stack, StackName="s", TemplateBody=missing) \
        == "Template format error: Unresolved resource dependencies [B] in the Resources block of the template"
    unknown = json.dumps({"Resources": {"A": {"Type": "AWS::Glue::Job"}}})
    told = message(stacks.create_stack, StackName="s", TemplateBody=unknown)
    assert "Unrecognized resource types: [AWS::Glue::Job]" in told
    assert message(stacks.describe_stacks, StackName="nobody") == "Stack with id nobody does not exist"


def test_creation_continues_after_the_leader_is_killed():
    region = OwnRegion()
    region.up()
    try:
        stacks, ssm = region.client("cloudformation"), region.client("ssm")
        count = 40
        chain = {}
        for n in range(count):
            needs = {"DependsOn": f"P{n - 1}"} if n else {}
            chain[f"P{n}"] = {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": str(n)}, **needs}
        stacks.create_stack(StackName="chain", TemplateBody=json.dumps({"Resources": chain}))

        def done():
            found = stacks.describe_stack_resources(StackName="chain")["StackResources"]
            return sum(one["ResourceStatus"] == "CREATE_COMPLETE" for one in found)

        def leads():
            return region.groups().get("meta", {}).get("leader")

        for part in (5, 15):
            wait_for("some resources", lambda part=part: done() >= part)
            leader = region.meta_leader()
            region.chaos("kill", leader)
            wait_for("another leader", lambda leader=leader: leads() not in (None, leader))
            region.chaos("start", leader)
            region.wait_healthy("control-node", 1)
        wait_for("the stack", lambda: stacks.describe_stacks(StackName="chain")["Stacks"][0]["StackStatus"] == "CREATE_COMPLETE")
        made = resources(stacks, "chain")
        pages = ssm.get_paginator("describe_parameters").paginate()
        there = [one["Name"] for page in pages for one in page["Parameters"]]
        assert sorted(there) == sorted(made.values()) and len(made) == count
        stacks.delete_stack(StackName="chain")
        wait_for("its end", lambda: outcome(stacks.describe_stacks, StackName="chain") == "ValidationError")
        assert ssm.describe_parameters()["Parameters"] == []
    finally:
        region.remove()


SERVERS = """
Resources:
  Key: {Type: AWS::KMS::Key, Properties: {Description: of the shop, PendingWindowInDays: 7}}
  Alias: {Type: AWS::KMS::Alias, Properties: {AliasName: !Sub 'alias/${AWS::StackName}', TargetKeyId: !Ref Key}}
  Login:
    Type: AWS::SecretsManager::Secret
    Properties:
      KmsKeyId: !GetAtt Key.Arn
      GenerateSecretString:
        {SecretStringTemplate: '{"username": "shop"}', GenerateStringKey: password, ExcludePunctuation: true}
  Memory:
    Type: AWS::RDS::DBParameterGroup
    Properties: {Family: postgres15, Description: more memory, Parameters: {work_mem: 8192}}
  Orders:
    Type: AWS::RDS::DBInstance
    DeletionPolicy: Delete
    Properties:
      Engine: postgres
      DBInstanceClass: db.t3.micro
      AllocatedStorage: '20'
      DBName: shop
      BackupRetentionPeriod: 0
      DBParameterGroupName: !Ref Memory
      MasterUsername: !Sub '{{resolve:secretsmanager:${Login}:SecretString:username}}'
      MasterUserPassword: !Sub '{{resolve:secretsmanager:${Login}:SecretString:password}}'
  Carts:
    Type: AWS::ElastiCache::ReplicationGroup
    Properties: {ReplicationGroupDescription: carts, CacheNodeType: cache.t3.micro, Engine: redis, NumCacheClusters: 2,
      AutomaticFailoverEnabled: true}
Outputs:
  Database: {Value: !Sub '${Orders.Endpoint.Address} ${Orders.Endpoint.Port}'}
  Cache: {Value: !Join [' ', [!GetAtt Carts.PrimaryEndPoint.Address, !GetAtt Carts.PrimaryEndPoint.Port]]}
"""


def test_databases_and_caches(session, stacks, stack):
    stacks.create_stack(StackName=stack, TemplateBody=SERVERS)
    assert ended(stacks, stack) == "CREATE_COMPLETE"
    outputs = {one["OutputKey"]: one["OutputValue"].split() for one in
               stacks.describe_stacks(StackName=stack)["Stacks"][0]["Outputs"]}
    made = resources(stacks, stack)
    login = json.loads(session.client("secretsmanager").get_secret_value(SecretId=made["Login"])["SecretString"])
    host, port = outputs["Database"]
    with psycopg.connect(host=host, port=port, dbname="shop", user="shop", password=login["password"]) as database:
        assert database.execute("SHOW work_mem").fetchone() == ("8MB",)
    # Events contain the reference, not the password.
    told = json.dumps(stacks.describe_stack_events(StackName=stack)["StackEvents"], default=str)
    assert "{{resolve:secretsmanager:" in told and login["password"] not in told
    host, port = outputs["Cache"]
    assert redis.Redis(host, int(port)).set("cart", "full")
    remove(stacks, stack)
    assert outcome(session.client("rds").describe_db_instances, DBInstanceIdentifier=made["Orders"]) == "DBInstanceNotFound"
    assert session.client("kms").describe_key(KeyId=made["Key"])["KeyMetadata"]["KeyState"] == "PendingDeletion"


def test_a_large_template_comes_from_a_bucket(session, stacks, stack, tmp_path):
    s3, uploads, template = session.client("s3", config=ONCE), name("uploads"), tmp_path / "large.json"
    s3.create_bucket(Bucket=uploads)
    policy_of_files = {"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": {"AWS": {"Ref": "AWS::AccountId"}}, "Action": "s3:GetObject",
        "Resource": {"Fn::Sub": "${Files.Arn}/*"}}]}
    rule = {"Id": "old", "Status": "Enabled", "Prefix": "old/", "ExpirationInDays": 3, "TagFilters": [{"Key": "a", "Value": "b"}],
            "Transitions": [{"StorageClass": "STANDARD_IA", "TransitionInDays": 1}]}
    properties = {"VersioningConfiguration": {"Status": "Enabled"}, "LifecycleConfiguration": {"Rules": [rule]}}
    template.write_text(json.dumps({"Metadata": {"Notes": "n" * 60_000}, "Resources": {
        "Files": {"Type": "AWS::S3::Bucket", "Properties": properties},
        "Rights": {
            "Type": "AWS::S3::BucketPolicy", "Properties": {"Bucket": {"Ref": "Files"}, "PolicyDocument": policy_of_files}}}}))
    deploy = [AWS, "--profile", session.profile_name, "cloudformation", "deploy", "--template-file", template]
    subprocess.run([*deploy, "--stack-name", stack, "--s3-bucket", uploads], check=True, capture_output=True)
    files = resources(stacks, stack)["Files"]
    assert s3.get_bucket_versioning(Bucket=files)["Status"] == "Enabled"
    [told] = s3.get_bucket_lifecycle_configuration(Bucket=files)["Rules"]
    assert told["Filter"]["And"] == {"Prefix": "old/", "Tags": [{"Key": "a", "Value": "b"}]}
    assert told["Expiration"] == {"Days": 3} and told["Transitions"] == [{"Days": 1, "StorageClass": "STANDARD_IA"}]
    assert json.loads(s3.get_bucket_policy(Bucket=files)["Policy"])["Statement"][0]["Resource"] == f"arn:aws:s3:::{files}/*"
    remove(stacks, stack)
    assert outcome(s3.head_bucket, Bucket=files) == "404"
    for one in s3.list_objects_v2(Bucket=uploads)["Contents"]:
        s3.delete_object(Bucket=uploads, Key=one["Key"])
    s3.delete_bucket(Bucket=uploads)
