"""IAM's propagation, EC2's reads, API throttling and the lifetimes of credentials in rehearsal mode.

Scale 10 makes a delay outlast the test, and switching the mode off ends it. Scale 0.1 lets it end by itself.
"""

import collections
import datetime
import json
import shutil
import subprocess
import time

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from ec2_lab import BASE_IMAGE, Lab, poll
from rehearsal_lab import new_account
from terraform_providers import VERSIONS, use_provider

pytestmark = pytest.mark.uses("dynamodb", "ec2", "ec2-autoscaling", "sns", "ssm")

NO_RETRIES = Config(retries={"total_max_attempts": 1})
LAUNCH = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "MinCount": 1, "MaxCount": 1}
EC2 = {"Service": "ec2.amazonaws.com"}


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def trust(principal):
    return policy(Principal=principal, Action="sts:AssumeRole")


def result(call, **request):
    """Returns `OK`, or the error's code and message."""
    try:
        call(**request)
    except ClientError as error:
        return f"{error.response['Error']['Code']}: {error.response['Error']['Message']}"
    return "OK"


def code(call, **request):
    return result(call, **request).split(":")[0]


def client_with(account, service, key):
    session = boto3.Session(key["AccessKeyId"], key["SecretAccessKey"], key.get("SessionToken"), account.session.region_name)
    endpoint = account.client(service).meta.endpoint_url
    return session.client(service, endpoint_url=endpoint, verify=account.region.client.ca_file, config=NO_RETRIES)


def create_profile(iam, name):
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust(EC2))
    arn = iam.create_instance_profile(InstanceProfileName=name)["InstanceProfile"]["Arn"]
    iam.add_role_to_instance_profile(InstanceProfileName=name, RoleName=name)
    return arn


def create_user(iam, name, *actions):
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(Action=actions, Resource="*"))
    return iam.create_access_key(UserName=name)["AccessKey"]


def test_grants_are_delayed_on_all_front_doors_and_revocations_are_not(rehearsal_account):
    account, iam = rehearsal_account, rehearsal_account.client("iam")
    ann = create_user(iam, "ann", "sns:ListTopics", "dynamodb:ListTables")
    topics, tables = client_with(account, "sns", ann), client_with(account, "dynamodb", ann)
    poll("Ann's key", lambda: code(topics.list_topics) == code(tables.list_tables) == "OK")
    role = {"RoleArn": f"arn:aws:iam::{account.id}:role/auditor", "RoleSessionName": "test"}
    with account.rehearsal("iam-propagation", scale=10):
        changed = policy(Action=["dynamodb:ListTables", "dynamodb:DescribeLimits"], Resource="*")
        iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=changed)
        iam.create_role(RoleName="auditor", AssumeRolePolicyDocument=trust({"AWS": account.id}))
        second_key = iam.create_access_key(UserName="ann")["AccessKey"]
        assert iam.get_role(RoleName="auditor")["Role"]["Arn"] == role["RoleArn"]
        poll("the revocation", lambda: code(topics.list_topics) != "OK")
        assert [code(tables.list_tables), code(tables.describe_limits)] == ["OK", "AccessDeniedException"]
        assert result(account.client("sts").assume_role, **role) == (
            f"AccessDenied: User: arn:aws:iam::{account.id}:user/administrator is not authorized to perform: "
            f"sts:AssumeRole on resource: {role['RoleArn']}"
        )
        assert code(client_with(account, "sts", second_key).get_caller_identity) == "InvalidClientTokenId"
        assert code(client_with(account, "dynamodb", second_key).list_tables) == "UnrecognizedClientException"
        with new_account(account.region) as other:
            bob = client_with(other, "sns", create_user(other.client("iam"), "bob", "sns:ListTopics"))
            poll("another account's user", lambda: code(bob.list_topics) == "OK")
        assert code(tables.describe_limits) == "AccessDeniedException"
    assert code(tables.describe_limits) == code(client_with(account, "dynamodb", second_key).list_tables) == "OK"
    assert code(account.client("sts").assume_role, **role) == "OK"


def test_a_new_profile_is_refused_with_the_errors_that_terraform_retries(rehearsal_account):
    account = rehearsal_account
    ec2, scaling = account.client("ec2"), account.client("autoscaling")
    with account.rehearsal("iam-propagation", scale=10):
        arn = create_profile(account.client("iam"), "web")
        for member, value, noun in ("Name", "web", "name"), ("Arn", arn, "ARN"):
            assert result(ec2.run_instances, **LAUNCH, IamInstanceProfile={member: value}) == (
                f"InvalidParameterValue: Value ({value}) for parameter iamInstanceProfile.{member.lower()} is invalid. "
                f"Invalid IAM Instance Profile {noun}"
            )
        data = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano"}
        configuration = {"LaunchConfigurationName": "web", "IamInstanceProfile": "web", **data}
        assert result(scaling.create_launch_configuration, **configuration) == "ValidationError: Invalid IamInstanceProfile: web"
        ec2.create_launch_template(LaunchTemplateName="web", LaunchTemplateData={**data, "IamInstanceProfile": {"Name": "web"}})
        group = {
            "AutoScalingGroupName": "web",
            "LaunchTemplate": {"LaunchTemplateName": "web"},
            "MinSize": 0,
            "MaxSize": 0,
            "AvailabilityZones": [f"{account.session.region_name}a"],
        }
        refusal = result(scaling.create_auto_scaling_group, **group)
        assert refusal.startswith("ValidationError: ") and refusal.endswith("Invalid IAM Instance Profile name")
    assert result(scaling.create_auto_scaling_group, **group) == "OK"


def test_a_delay_ends_by_itself_and_repeats_with_the_seed(rehearsal_account):
    account, iam, delays = rehearsal_account, rehearsal_account.client("iam"), []
    for _ in range(2):
        with account.rehearsal("iam-propagation", scale=0.1, seed=7) as mode:
            arn = iam.create_role(RoleName="job", AssumeRolePolicyDocument=trust({"AWS": account.id}))["Role"]["Arn"]
            assume = account.client("sts").assume_role
            poll("the role", lambda assume=assume, arn=arn: code(assume, RoleArn=arn, RoleSessionName="test") == "OK")
            usable = time.time()
            [delay] = poll("the timeline", mode.delays)
            assert delay.resource == "role/job" and 0.5 <= delay.seconds <= 1 and delay.end_time <= usable + 0.01
            delays.append(delay.seconds)
        iam.delete_role(RoleName="job")
    assert delays[0] == delays[1]


@pytest.mark.long
def test_a_reset_restores_the_administrator_at_once(rehearsal_account):
    account, iam = rehearsal_account, rehearsal_account.client("iam")
    denial = policy(Effect="Deny", Action="sns:*", Resource="*")
    iam.put_user_policy(UserName="administrator", PolicyName="denial", PolicyDocument=denial)
    topics = account.client("sns")
    poll("the denial", lambda: code(topics.list_topics) != "OK")
    with account.rehearsal("iam-propagation", scale=10):
        iam.delete_user_policy(UserName="administrator", PolicyName="denial")
        assert code(topics.list_topics) != "OK"
        account.reset()
        assert code(topics.list_topics) == "OK"


def test_a_stack_is_not_delayed_and_its_profile_works_at_once(rehearsal_account):
    profile = {"Type": "AWS::IAM::InstanceProfile", "Properties": {"Roles": [{"Ref": "Role"}]}}
    server = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "IamInstanceProfile": {"Ref": "Profile"}}
    template = {
        "Resources": {
            "Role": {"Type": "AWS::IAM::Role", "Properties": {"AssumeRolePolicyDocument": json.loads(trust(EC2))}},
            "Profile": profile,
            "Server": {"Type": "AWS::EC2::Instance", "Properties": server},
        },
        "Outputs": {"Profile": {"Value": {"Ref": "Profile"}}, "Server": {"Value": {"Ref": "Server"}}},
    }
    ec2 = rehearsal_account.client("ec2")
    with rehearsal_account.rehearsal("iam-propagation", "ec2-reads", "api-throttling", "credentials", scale=10) as mode:
        outputs = rehearsal_account.deploy(template)
        assert code(ec2.describe_instances, InstanceIds=[outputs["Server"]]) == "OK"
        launch = {**LAUNCH, "IamInstanceProfile": {"Name": outputs["Profile"]}}
        assert code(ec2.run_instances, **launch, DryRun=True) == "DryRunOperation"
        assert mode.delays() == []


def test_a_new_id_is_not_found_until_its_delay_ends(rehearsal_account):
    ec2 = rehearsal_account.client("ec2")
    with rehearsal_account.rehearsal("ec2-reads", seed=7) as mode:
        vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
        calls = {
            "describe": lambda: code(ec2.describe_vpcs, VpcIds=[vpc]),
            "tag": lambda: code(ec2.create_tags, Resources=[vpc], Tags=[{"Key": "team", "Value": "shop"}]),
            "list": lambda: len(ec2.describe_vpcs(Filters=[{"Name": "vpc-id", "Values": [vpc]}])["Vpcs"]),
        }
        early = {name: (call(), time.time()) for name, call in calls.items()}
        [delay] = poll("the timeline", mode.delays)
        assert delay.resource == "vpc" and 2 <= delay.seconds <= 5
        hidden = {"describe": "InvalidVpcID.NotFound", "tag": "InvalidVpcID.NotFound", "list": 0}
        # A busy machine may respond after the delay.
        assert all(seen == hidden[name] or at >= delay.end_time for name, (seen, at) in early.items()), early
        poll("the VPC", lambda: calls["describe"]() == "OK")
        assert time.time() >= delay.end_time - 0.01
        assert [call() for call in calls.values()] == ["OK", "OK", 1]


@pytest.mark.long
def test_a_new_instance_comes_and_goes_until_it_is_running(rehearsal_account):
    ec2 = rehearsal_account.client("ec2")
    with rehearsal_account.rehearsal("ec2-reads", scale=10, seed=7):
        instance = ec2.run_instances(**LAUNCH)["Instances"][0]["InstanceId"]
        states = []

        def is_running():
            found = ec2.describe_instances(Filters=[{"Name": "instance-id", "Values": [instance]}])["Reservations"]
            states.append(found[0]["Instances"][0]["State"]["Name"] if found else "absent")
            return states[-1] == "running"

        poll("the instance to run", is_running)
        assert "absent" in states[states.index("pending") :], states
        assert all(is_running() for _ in range(20))


def test_a_burst_is_throttled_after_awss_bucket_and_only_in_its_account(rehearsal_account):
    def burst(account):
        ec2 = account.client("ec2", config=NO_RETRIES)
        # AWS allows one such call a second.
        return [result(ec2.create_default_vpc) for _ in range(12)]

    throttled = "RequestLimitExceeded: Request limit exceeded."
    with rehearsal_account.rehearsal("api-throttling"), new_account(rehearsal_account.region) as other:
        assert burst(rehearsal_account)[0] != throttled
        poll("EC2 to throttle", lambda: throttled in burst(rehearsal_account))
        assert throttled not in burst(other)
        ssm, results = rehearsal_account.client("ssm", config=NO_RETRIES), collections.Counter()

        def is_throttled():
            results.update(result(ssm.describe_parameters) for _ in range(10))
            return "ThrottlingException: Rate exceeded" in results

        poll("Parameter Store to throttle", is_throttled)
        assert results["OK"] >= 15
        poll("the bucket to refill", lambda: code(ssm.describe_parameters) == "OK")
    assert throttled not in burst(rehearsal_account)


def test_only_the_default_duration_of_a_session_is_shortened(rehearsal_account):
    account, sts = rehearsal_account, rehearsal_account.client("sts")
    role = account.client("iam").create_role(RoleName="job", AssumeRolePolicyDocument=trust({"AWS": account.id}))["Role"]["Arn"]

    def lasts(seconds, **request):
        before = time.time()
        expires = sts.assume_role(RoleArn=role, RoleSessionName="test", **request)["Credentials"]["Expiration"].timestamp()
        return before - 1 <= expires - seconds <= time.time()

    with account.rehearsal("credentials"):
        assert lasts(900) and lasts(3600, DurationSeconds=3600)
    with account.rehearsal("credentials", scale=0.01):
        assert lasts(603)
    assert lasts(3600)


READ_CREDENTIALS = """
metadata=http://169.254.169.254/latest
token=$(curl -sf -XPUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $metadata/api/token)
curl -sf -H "X-aws-ec2-metadata-token: $token" $metadata/meta-data/iam/security-credentials/web
"""


@pytest.mark.long
def test_an_instances_credentials_rotate_and_always_have_ten_minutes_left(rehearsal_account):
    create_profile(rehearsal_account.client("iam"), "web")
    with Lab(rehearsal_account.client("ec2")) as lab:
        instance = lab.launch(IamInstanceProfile={"Name": "web"})

        def read():
            asked = time.time()
            document = json.loads(instance.run(READ_CREDENTIALS))
            updated, expires = (datetime.datetime.fromisoformat(document[name]) for name in ["LastUpdated", "Expiration"])
            assert expires.timestamp() - asked >= 600
            return document["AccessKeyId"], (expires - updated).total_seconds()

        assert read()[1] == 6 * 3600
        with rehearsal_account.rehearsal("credentials", scale=0.1):
            poll("short credentials", lambda: read()[1] == 615)
            first = read()
            poll("a rotation", lambda: read()[0] != first[0])
        poll("long credentials", lambda: read()[1] == 6 * 3600)


TERRAFORM = """
provider "aws" {}
resource "aws_vpc" "main" {
  cidr_block           = "10.9.0.0/16"
  enable_dns_hostnames = true
}
resource "aws_subnet" "web" {
  vpc_id                  = aws_vpc.main.id
  cidr_block              = "10.9.1.0/24"
  map_public_ip_on_launch = true
}
resource "aws_internet_gateway" "main" { vpc_id = aws_vpc.main.id }
resource "aws_eip" "nat" {}
resource "aws_nat_gateway" "main" {
  allocation_id = aws_eip.nat.id
  subnet_id     = aws_subnet.web.id
  depends_on    = [aws_internet_gateway.main]
}
resource "aws_route_table" "web" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.main.id
  }
}
resource "aws_route_table_association" "web" {
  subnet_id      = aws_subnet.web.id
  route_table_id = aws_route_table.web.id
}
resource "aws_security_group" "web" {
  vpc_id = aws_vpc.main.id
  ingress {
    protocol    = "tcp"
    from_port   = 80
    to_port     = 80
    cidr_blocks = ["0.0.0.0/0"]
  }
}
resource "aws_iam_role" "web" {
  assume_role_policy = %(trust)s
  depends_on         = [aws_security_group.web, aws_subnet.web]
}
resource "aws_iam_instance_profile" "web" { role = aws_iam_role.web.name }
resource "aws_instance" "web" {
  ami                    = "%(image)s"
  instance_type          = "t3.nano"
  subnet_id              = aws_subnet.web.id
  vpc_security_group_ids = [aws_security_group.web.id]
  iam_instance_profile   = aws_iam_instance_profile.web.name
}
resource "aws_launch_template" "web" {
  image_id      = "%(image)s"
  instance_type = "t3.nano"
  iam_instance_profile { arn = aws_iam_instance_profile.web.arn }
}
resource "aws_autoscaling_group" "web" {
  min_size            = 0
  max_size            = 0
  vpc_zone_identifier = [aws_subnet.web.id]
  launch_template { id = aws_launch_template.web.id }
}
"""


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine")
@pytest.mark.parametrize("version", VERSIONS)
def test_terraform_retries_every_delayed_resource(rehearsal_account, tmp_path, version):
    (tmp_path / "main.tf").write_text(TERRAFORM % {"trust": json.dumps(trust(EC2)), "image": BASE_IMAGE})
    environment = rehearsal_account.environment() | use_provider(tmp_path, version)
    with rehearsal_account.rehearsal("iam-propagation", "ec2-reads", "api-throttling", "credentials") as mode:
        for words in ["init"], ["apply", "-auto-approve"]:
            command = ["terraform", *words, "-no-color"]
            run = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
            assert run.returncode == 0, run.stdout[-2000:] + run.stderr[-2000:]
        kinds = {"elastic-ip", "instance", "internet-gateway", "natgateway", "route-table", "security-group", "subnet", "vpc"}
        assert {delay.resource for delay in mode.delays("ec2-reads")} == kinds
