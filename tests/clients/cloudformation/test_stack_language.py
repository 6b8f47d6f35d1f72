"""Transforms, rules, AWS's parameter types, and what is checked before a stack is created."""

import json
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError
from calls import error_of
from derived.account import Account
from identities import allow, name
from nested_stacks import parameter
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("ec2", "s3", "ssm")

EXPAND = ["CAPABILITY_AUTO_EXPAND"]
LOOPS = """
Transform: AWS::LanguageExtensions
Parameters:
  Names: {Type: CommaDelimitedList, Default: 'a-1,b-2'}
  Policy: {Type: String, Default: Delete}
Mappings: {Sizes: {a-1: {Size: large}}}
Resources:
  Fn::ForEach::Settings:
  - Name
  - !Ref Names
  - Setting&{Name}:
      Type: AWS::SSM::Parameter
      DeletionPolicy: !Ref Policy
      Properties:
        Type: String
        Value:
          Fn::ToJsonString:
            size: !FindInMap [Sizes, !Ref Name, Size, {DefaultValue: small}]
            of: {'Fn::Length': !Ref Names}
Outputs:
  Fn::ForEach::Values: [Name, !Ref Names, {'Value&{Name}': {Value: !GetAtt [!Sub 'Setting&{Name}', Value]}}]
  Subnets: {Value: !Join [' ', !Cidr [10.0.0.0/16, 2, 8]]}
"""


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def given(**values):
    return [{"ParameterKey": key, "ParameterValue": value} for key, value in values.items()]


@pytest.fixture(scope="module")
def account(session):
    account = Account(session.client("sts").meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def network(account):
    ec2 = account.client("ec2")
    vpc, other = (ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"] for _ in range(2))
    ec2.create_tags(Resources=[vpc], Tags=[{"Key": "stage", "Value": "live"}])
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24")["Subnet"]["SubnetId"]
    group = ec2.describe_security_groups(Filters=[{"Name": "vpc-id", "Values": [vpc]}])["SecurityGroups"][0]["GroupId"]
    return SimpleNamespace(vpc=vpc, other=other, subnet=subnet, group=group)


def stack_of(principal):
    return Stack(SimpleNamespace(client=lambda service, **_: principal.client(service)))


def refusal(stack, template, **more):
    with pytest.raises(ClientError) as info:
        stack.client.create_stack(**stack.request(template, **more))
    return error_of(info)[1]


def outputs(stack):
    return {one["OutputKey"]: one["OutputValue"] for one in stack.describe()["Outputs"]}


def with_parameters(**types):
    return {"Parameters": {key: {"Type": kind} for key, kind in types.items()}, "Resources": {"A": parameter("x")}}


def test_language_extensions(stack):
    valid = stack.client.validate_template(TemplateBody=LOOPS)
    assert (valid["Capabilities"], valid["DeclaredTransforms"]) == (EXPAND, ["AWS::LanguageExtensions"])
    assert refusal(stack, LOOPS) == "Requires capabilities : [CAPABILITY_AUTO_EXPAND]"
    assert stack.create(LOOPS, Capabilities=EXPAND) == "CREATE_COMPLETE", stack.reasons()
    assert outputs(stack) == {
        "Valuea1": '{"size":"large","of":2}',
        "Valueb2": '{"size":"small","of":2}',
        "Subnets": "10.0.0.0/24 10.0.1.0/24",
    }
    processed = stack.client.get_template(StackName=stack.name)["TemplateBody"]
    assert processed["Resources"]["Settingb2"]["DeletionPolicy"] == "Delete"

    # A change set needs no capability for transforms.
    arn = stack.client.create_change_set(**stack.request(LOOPS, Parameters=given(Names="a-1,c")), ChangeSetName="next")["Id"]
    stack.client.execute_change_set(ChangeSetName=arn)
    assert (stack.wait(), set(stack.ids())) == ("UPDATE_COMPLETE", {"Settinga1", "Settingc"})
    previous = [{"ParameterKey": "Names", "UsePreviousValue": True}]
    tags = [{"Key": "k", "Value": "v"}]
    stack.client.update_stack(StackName=stack.name, UsePreviousTemplate=True, Parameters=previous, Tags=tags)
    assert (stack.wait(), set(stack.ids())) == ("UPDATE_COMPLETE", {"Settinga1", "Settingc"})
    assert stack.client.get_template(StackName=stack.name, TemplateStage="Original")["TemplateBody"] == LOOPS


def test_a_snippet_is_included(account):
    stack, s3, bucket = stack_of(account), account.client("s3"), name("snippets")
    s3.create_bucket(Bucket=bucket)
    include = {"Fn::Transform": {"Name": "AWS::Include", "Parameters": {"Location": f"s3://{bucket}/more.json"}}}
    template = {"Resources": {"A": parameter("x"), **include}}
    assert refusal(stack, template, Capabilities=EXPAND).startswith("S3 error")
    s3.put_object(Bucket=bucket, Key="more.json", Body=json.dumps({"B": parameter({"Ref": "A"})}))
    assert (stack.create(template, Capabilities=EXPAND), set(stack.ids())) == ("CREATE_COMPLETE", {"A", "B"})


def test_what_the_region_lacks_is_refused_unless_its_condition_is_false(stack):
    template = {
        "Parameters": {"On": {"Type": "String"}},
        "Conditions": {"On": {"Fn::Equals": [{"Ref": "On"}, "yes"]}},
        "Resources": {"A": parameter("x"), "B": resource("Glue::Job") | {"Condition": "On", "DeletionPolicy": "Snapshot"}},
    }
    off = given(On="no")
    assert refusal(stack, template, Parameters=given(On="yes")).endswith("Unrecognized resource types: [AWS::Glue::Job]")
    with_macro = template | {"Transform": "Upper"}
    assert refusal(stack, with_macro, Parameters=off) == "No transform named Upper found."
    misspelt = template | {"Outputs": {"O": {"Value": {"Fn::GetAtt": ["A", "Valeu"]}}}}
    assert "resource A does not support attribute type Valeu" in refusal(stack, misspelt, Parameters=off)
    assert (stack.create(template, Parameters=off), set(stack.ids())) == ("CREATE_COMPLETE", {"A"})


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("AWS::EC2::AvailabilityZone::Name", "us-east-1z"),
        ("AWS::EC2::Image::Id", "no-image"),
        ("AWS::EC2::Instance::Id", "i-1"),
        ("AWS::EC2::KeyPair::KeyName", ""),
        ("AWS::EC2::SecurityGroup::GroupName", "d*"),
        ("AWS::EC2::Volume::Id", "vol-1"),
        ("AWS::SSM::Parameter::Name", "absent"),
        ("List<AWS::EC2::Subnet::Id>", "subnet-1"),
    ],
)
def test_a_value_that_names_nothing_fails_the_creation(account, kind, value):
    stack = stack_of(account)
    assert (stack.create(with_parameters(P=kind), Parameters=given(P=value)), stack.ids()) == ("ROLLBACK_COMPLETE", {})
    assert f"Parameter validation failed: parameter value {value} for parameter name P does not exist." in stack.reasons()


def test_an_update_checks_only_changed_values(account):
    stack, ec2, key = stack_of(account), account.client("ec2"), name("key")
    ec2.create_key_pair(KeyName=key, KeyType="ed25519")
    template = with_parameters(
        Key="AWS::EC2::KeyPair::KeyName",
        Zones="List<AWS::EC2::AvailabilityZone::Name>",
        Image="AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>",
    )
    more = {"Zones": "us-east-1a,az-b", "Image": "/aws/service/ami-amazon-linux-latest/amzn2-ami-hvm-x86_64-gp2"}
    assert stack.create(template, Parameters=given(Key=key, **more)) == "CREATE_COMPLETE", stack.reasons()
    ec2.delete_key_pair(KeyName=key)
    template["Resources"]["A"] = parameter({"Ref": "Key"})
    assert stack.update(template, Parameters=given(Key=key, **more)) == "UPDATE_COMPLETE"
    assert stack.update(template, Parameters=given(Key="other", **more)) == "UPDATE_ROLLBACK_COMPLETE"


def test_rules_look_up_the_account(account, network):
    def rule(description, function, *arguments):
        return {"Assertions": [{"Assert": {function: list(arguments)}, "AssertDescription": description}]}

    template = with_parameters(Vpc="AWS::EC2::VPC::Id", Subnets="List<AWS::EC2::Subnet::Id>") | {
        "Rules": {
            "Subnets": rule(
                "Subnets must be in the VPC", "Fn::EachMemberEquals", {"Fn::ValueOf": ["Subnets", "VpcId"]}, {"Ref": "Vpc"}
            ),
            "Tag": rule("tag", "Fn::Equals", {"Fn::ValueOf": ["Vpc", "Tags.stage"]}, "live"),
            "Group": rule("group", "Fn::Equals", {"Fn::ValueOf": ["Vpc", "DefaultSecurityGroup"]}, network.group),
            "Acl": rule("acl", "Fn::Not", {"Fn::Equals": [{"Fn::ValueOf": ["Vpc", "DefaultNetworkAcl"]}, ""]}),
            "All": rule("all", "Fn::Contains", {"Fn::RefAll": "AWS::EC2::VPC::Id"}, network.other),
        }
    }
    stack = stack_of(account)
    assert stack.create(template, Parameters=given(Vpc=network.vpc, Subnets=network.subnet)) == "CREATE_COMPLETE", stack.reasons()
    template["Resources"]["A"] = parameter("y")
    assert stack.update(template, Parameters=given(Vpc=network.other, Subnets=network.subnet)) == "UPDATE_ROLLBACK_COMPLETE"
    assert "Parameter validation failed: assertion error: Subnets must be in the VPC." in stack.reasons()

    # What a caller may not describe isn't checked.
    user = account.create_user(allow(["cloudformation:*", "ssm:*", "iam:ListAccountAliases"], "*"))
    user.wait_until_allowed()
    assert stack_of(user).create(template, Parameters=given(Vpc="vpc-1", Subnets="subnet-1")) == "CREATE_COMPLETE"


def test_ssm_values_are_resolved_when_a_change_set_is_created(stack, ssm, new_parameter):
    source = name("source")
    template = with_parameters(P="AWS::SSM::Parameter::Value<List<String>>")
    template["Resources"]["A"] = parameter({"Fn::Select": [1, {"Ref": "P"}]})
    assert refusal(stack, template, Parameters=given(P=source)).startswith(f"Unable to fetch parameters [{source}]")
    new_parameter(source, Value="a,b", Type="StringList")
    assert stack.create(template, Parameters=given(P=source)) == "CREATE_COMPLETE"
    ssm.put_parameter(Name=source, Value="a,c", Overwrite=True)
    arn = stack.client.create_change_set(**stack.request(template, Parameters=given(P=source)), ChangeSetName="next")["Id"]
    assert stack.describe()["Parameters"] == [{"ParameterKey": "P", "ParameterValue": source, "ResolvedValue": "a,b"}]
    assert stack.client.describe_change_set(ChangeSetName=arn)["Parameters"][0]["ResolvedValue"] == "a,c"
    ssm.put_parameter(Name=source, Value="a,d", Overwrite=True)
    stack.client.execute_change_set(ChangeSetName=arn)
    assert stack.wait() == "UPDATE_COMPLETE"
    assert ssm.get_parameter(Name=stack.ids()["A"])["Parameter"]["Value"] == "c"
