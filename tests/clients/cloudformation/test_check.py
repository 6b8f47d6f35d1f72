"""`breakwater check` reads templates, assemblies and plans, and agrees with what the region then does."""

import json
import os
import subprocess

import pytest
from botocore.exceptions import ClientError, WaiterError
from stack_templates import resource

pytestmark = pytest.mark.uses("autoscaling", "ec2", "elasticloadbalancing", "lambda", "rds", "sqs")

QUEUE = resource("SQS::Queue")
CLUSTER = resource("ECS::Cluster")
TRUST = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}]}


def run(path, *options):
    command = [os.environ["BREAKWATER_BIN"], "check", str(path), *options]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)


def findings(path, *options):
    """Returns the level and the message for each resource."""
    result = run(path, "--json", *options)
    assert result.returncode in (0, 1), result.stderr
    report = json.loads(result.stdout)
    assert report["blocked"] == bool(result.returncode)
    return {name: (one["level"], one["message"]) for one in report["findings"] for name in one["resources"]}


def save(path, document):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(document))
    return path


@pytest.mark.parametrize("one, level, words", [
    (QUEUE, None, ""),
    (resource("ECR::Repository"), "no-effect", "Recorded only"),
    (CLUSTER, "missing", "AWS::ECS::Cluster"),
    (resource("SQS::Queue", Delay=1), "invalid", "Delay of AWS::SQS::Queue"),
    (resource("RDS::DBInstance", Engine="oracle-ee", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
              MasterUsername="admin", ManageMasterUserPassword=True), "missing", "oracle-ee"),
    (resource("IAM::Role", AssumeRolePolicyDocument=TRUST,
              ManagedPolicyArns=[{"Fn::Sub": "arn:${AWS::Partition}:iam::aws:policy/NoSuchAccess"}]), "missing", "NoSuchAccess"),
    (resource("ApplicationAutoScaling::ScalableTarget", ServiceNamespace="ecs", ResourceId="service/a/b", MinCapacity=1,
              MaxCapacity=2, ScalableDimension="ecs:service:DesiredCount"), "missing", "scaling of ecs"),
    (resource("ElasticLoadBalancingV2::LoadBalancer", Type="network",
              SubnetMappings=[{"SubnetId": "subnet-1", "AllocationId": "eipalloc-1"}]), "missing", "Elastic"),
], ids=["plain", "recorded", "type", "property", "engine", "policy", "scaling", "address"])
def test_it_agrees_with_the_region(session, tmp_path, request, one, level, words):
    template = {"Resources": {"A": one}}
    found = findings(save(tmp_path / "t.json", template)).get("A", (None, ""))
    assert found[0] == level and words in found[1]

    stacks, name = session.client("cloudformation"), f"checked-{request.node.callspec.id}"
    waiting = {"StackName": name, "WaiterConfig": {"Delay": 1, "MaxAttempts": 300}}
    try:
        stacks.create_stack(StackName=name, TemplateBody=json.dumps(template), Capabilities=["CAPABILITY_IAM"])
        stacks.get_waiter("stack_create_complete").wait(**waiting)
        is_deployed = True
    except (ClientError, WaiterError):
        is_deployed = False
    finally:
        stacks.delete_stack(StackName=name)
    assert is_deployed == (level not in ("missing", "invalid"))


def test_conditions_and_values_that_only_the_deployment_has(tmp_path):
    path = save(tmp_path / "t.json", {
        "Parameters": {"Stage": {"Type": "String", "MaxLength": 5}, "Subnets": {"Type": "List<AWS::EC2::Subnet::Id>"}},
        "Conditions": {"Large": {"Fn::Equals": [{"Ref": "Stage"}, "large"]}},
        "Resources": {
            "Cluster": CLUSTER | {"Condition": "Large"},
            "Group": resource("RDS::DBSubnetGroup", DBSubnetGroupDescription={"Fn::ImportValue": "x"},
                              SubnetIds={"Ref": "Subnets"}),
        }})
    assert {name: level for name, (level, _) in findings(path).items()} == {"the template": "unknown"}
    assert findings(path, "--parameter", "Stage=small") == {"the template": ("unknown", "Another stack must export x.")}
    assert list(findings(path, "--parameter", "Stage=large")) == ["Cluster", "the template"]
    assert "at most 5" in run(path, "--parameter", "Stage=production").stdout
    assert "no parameter Stgae" in run(path, "--parameter", "Stgae=large").stderr


def test_a_sam_template_needs_no_packaging(tmp_path):
    def level(runtime):
        function = resource("Serverless::Function", CodeUri="src/", Handler="app.handler", Runtime=runtime)
        template = {"Transform": "AWS::Serverless-2016-10-31", "Resources": {"F": function}}
        return [level for level, _ in findings(save(tmp_path / "t.json", template)).values()]

    assert (level("python3.13"), level("java21")) == ([], ["missing"])


def test_an_assembly_with_a_stage_a_nested_stack_and_an_image(tmp_path):
    out = tmp_path / "cdk.out"
    nested = resource("CloudFormation::Stack", TemplateURL="https://s3.amazonaws.com/b/k")
    save(out / "manifest.json", {"artifacts": {
        "stage": {"type": "cdk:cloud-assembly", "properties": {"directoryName": "stage"}}}})
    save(out / "stage/manifest.json", {"artifacts": {
        "Shop": {"type": "aws:cloudformation:stack", "properties": {"templateFile": "shop.json"}},
        "Shop.assets": {"type": "cdk:asset-manifest", "properties": {"file": "assets.json"}}}})
    save(out / "stage/assets.json", {"dockerImages": {"1a": {}}})
    save(out / "stage/shop.json", {"Resources": {"Q": QUEUE, "Inner": nested | {"Metadata": {"aws:asset:path": "inner.json"}}}})
    save(out / "stage/inner.json", {"Resources": {"Workers": CLUSTER}})
    assert set(findings(tmp_path)) == set(findings(out)) == {"Shop.assets", "Shop/Inner/Workers"}


@pytest.mark.smoke("breakwater check")
def test_a_terraform_plan(tmp_path):
    changes = {
        "aws_sqs_queue.fine": {"name": "q"},
        "random_id.other": {},
        "aws_eks_cluster.deleted": None,
        "aws_ecs_cluster.service": {},
        "aws_rds_cluster.operation": {},
        "aws_db_instance.engine": {"engine": "sqlserver-ex"},
        "aws_lambda_function.member": {"runtime": "python3.13", "code_signing_config_arn": "arn:aws:lambda:::x"},
        "aws_iam_role_policy_attachment.policy": {"policy_arn": "arn:aws:iam::aws:policy/NoSuchAccess"},
    }
    plan = {"format_version": "1.2", "planned_values": {}, "resource_changes": [
        {"address": address, "mode": "managed", "type": address.split(".")[0], "change": {"after": after}}
        for address, after in changes.items()]}
    found = findings(save(tmp_path / "plan.json", plan))
    assert {name.split(".")[1]: level for name, (level, _) in found.items()} == dict.fromkeys(
        ["service", "operation", "engine", "member", "policy"], "missing")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_as_windows_saves_them(tmp_path, encoding):
    plan = {"format_version": "1.2", "planned_values": {}, "resource_changes": [
        {"address": "A", "mode": "managed", "type": "aws_ecs_cluster", "change": {"after": {}}}]}
    for text in "Resources:\n  A:\n    Type: AWS::ECS::Cluster\n", json.dumps(plan, indent=1):
        (tmp_path / "file").write_text(text, encoding=encoding, newline="\r\n")
        assert findings(tmp_path / "file")["A"][0] == "missing"


@pytest.mark.parametrize("name, content, cause", [
    ("plan", b"PK\x03\x04", "terraform show -json"),
    ("main.tf", b'resource "aws_vpc" "a" {}', "terraform plan"),
    ("state.json", b'{"format_version": "1.0", "values": {}}', "Terraform's state"),
    ("empty.yaml", b"", "Template format error"),
    ("self.yaml", b"Resources: {A: {Type: 'AWS::CloudFormation::Stack', Properties: {TemplateURL: self.yaml}}}", "nested"),
])
def test_other_input_is_refused_with_its_cause(tmp_path, name, content, cause):
    (tmp_path / name).write_bytes(content)
    result = run(tmp_path / name)
    assert result.returncode == 2 and cause in result.stderr, result.stderr


def test_a_resource_with_too_many_values_is_refused_before_it_is_parsed(tmp_path):
    plan = {"format_version": "1.2", "planned_values": {}, "resource_changes": [[0] * 1_000_001]}
    result = run(save(tmp_path / "plan.json", plan))
    assert result.returncode == 2 and "more than 1000000 values" in result.stderr, result.stderr
