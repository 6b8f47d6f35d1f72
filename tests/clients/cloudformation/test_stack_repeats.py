"""Every type is created, updated, rolled back and deleted while each of its changes is interrupted, or loses its response.

The resources are those of test_cloudformation_types.py, which fails until a new type has a case.
"""

import copy
import json
import re

import jmespath
import own_region
import pytest
from calls import until
from nested_stacks import BROKEN, CHILD, upload
from stack_drift import assert_in_sync
from stack_functions import layer_resources, need_runtime
from stack_services import allows, ref
from stack_templates import Stack, resource
from stack_types import RESOURCES
from subscribers import Subscriber
from test_cloudformation_types import DESCRIPTION_CALLS, SCHEMAS, description_of

pytestmark = [pytest.mark.slow, pytest.mark.uses("all")]

TIMEOUT_S = 1_800
INTERRUPTED, UNANSWERED = "task.stack_after_call=error@1", "task.stack_response=error@1"
# The quick run leaves out these, which start servers, and the resources that need them.
SERVERS = {"Database", "Redis", "Memcached", "Dax", "Server", "Balancer"}
WITHOUT_CALLS = {
    "AWS::CDK::Metadata",
    "AWS::CloudFormation::WaitCondition",
    "AWS::CloudFormation::WaitConditionHandle",
    "AWS::ECR::Repository",
}
# These need a provider, or an application.
UNTESTED = {"AWS::CloudFormation::CustomResource", "AWS::ElasticBeanstalk::Environment"}
# Besides descriptions and tags: changes whose calls fail or have another effect when they are made twice.
CHANGES = {
    "Profile": {"Roles": [ref("Worker")]},
    "Table": {"TimeToLiveSpecification": {"AttributeName": "expires", "Enabled": True}},
    "Managed": {"PolicyDocument": allows("s3:PutObject"), "Users": []},
    "Oidc": {"ClientIdList": ["two"]},
    "User": {"Groups": []},
    "Secret": {"GenerateSecretString": {"PasswordLength": 20}},
    "Web": {"SecurityGroupIngress": [{"IpProtocol": "tcp", "FromPort": 443, "ToPort": 443, "CidrIp": "0.0.0.0/0"}]},
    "AclEntry": {"RuleNumber": 200},
    "Child": {"Parameters": {"Version": "2"}},
}
# The resources whose ids the services assign, and that no deletion of another resource would trip over.
LISTINGS = [
    ("acm", "list_certificates", "CertificateSummaryList[].CertificateArn"),
    ("ec2", "describe_addresses", "Addresses[].PublicIp"),
    ("ec2", "describe_dhcp_options", "DhcpOptions[?length(DhcpConfigurations) > `2`].DhcpOptionsId"),
    ("ec2", "describe_internet_gateways", "InternetGateways[?!Attachments].InternetGatewayId"),
    ("ec2", "describe_key_pairs", "KeyPairs[].KeyName"),
    ("ec2", "describe_launch_templates", "LaunchTemplates[].LaunchTemplateId"),
    ("ec2", "describe_volumes", "Volumes[?State != 'deleting'].VolumeId"),
    ("ec2", "describe_vpcs", "Vpcs[?!IsDefault].VpcId"),
    ("fis", "list_experiment_templates", "experimentTemplates[].id"),
    ("iam", "list_instance_profiles", "InstanceProfiles[].InstanceProfileName"),
    ("inspector2", "list_filters", "filters[].arn"),
    ("lambda", "list_event_source_mappings", "EventSourceMappings[].UUID"),
    ("lambda", "list_layers", "Layers[].LayerName"),
    ("secretsmanager", "list_secrets", "SecretList[].Name"),
    ("sns", "list_topics", "Topics[].TopicArn"),
    ("ssm", "describe_maintenance_windows", "WindowIdentities[].WindowId"),
    ("ssm", "describe_parameters", "Parameters[].Name"),
    ("ssm", "describe_patch_baselines", "BaselineIdentities[].BaselineId"),
    ("ssm", "list_associations", "Associations[].AssociationId"),
]


class SlowStack(Stack):
    def wait(self):
        return until(lambda: self.describe()["StackStatus"], lambda status: "_IN_PROGRESS" not in status, TIMEOUT_S)


class Region(own_region.OwnRegion):
    def client(self, service, endpoint=None, config=None):
        return super().client(service, endpoint)

    def inventory(self):
        found = {call: jmespath.search(path, getattr(self.client(name), call)()) for name, call, path in LISTINGS}
        kms = self.client("kms")
        keys = [kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"] for key in kms.list_keys()["Keys"]]
        return found | {"keys": [key["KeyId"] for key in keys if key["Enabled"] and key["KeyManager"] == "CUSTOMER"]}

    def faulted_types(self):
        logs = (log.read_text(errors="replace") for log in self.root.glob("*/hosts/control-node-*/**/*.log"))
        lines = [line for log in logs for line in log.splitlines() if "injected a fault into a call" in line]
        return set(re.findall(r"AWS::\w+::\w+", "\n".join(lines)))


@pytest.fixture
def region():
    region = Region()
    yield region
    region.remove()


def without(resources, names):
    """Also removes the resources that refer to a removed one."""
    while names:
        resources = {logical: one for logical, one in resources.items() if logical not in names}
        mention = re.compile(r'("Ref": "|"Fn::GetAtt": \["|"DependsOn": "|\$\{)(' + "|".join(names) + r")\b")
        names = {logical for logical, one in resources.items() if mention.search(json.dumps(one))}
    return resources


def changed(resources):
    resources = copy.deepcopy(resources)
    for logical, one in resources.items():
        one["Properties"] |= CHANGES.get(logical, {})
        if logical in DESCRIPTION_CALLS:
            one["Properties"][description_of(one["Type"])] = "second"
    return resources


@pytest.mark.no_retry
@pytest.mark.parametrize(
    ("faults", "is_complete"),
    [
        pytest.param(f"{INTERRUPTED};{UNANSWERED}", False, id="quick"),
        pytest.param(INTERRUPTED, True, id="interrupted", marks=pytest.mark.long),
        pytest.param(UNANSWERED, True, id="unanswered", marks=pytest.mark.long),
    ],
)
def test_every_change_of_every_type_can_be_repeated(region, faults, is_complete):
    region.settings = f'control-node: faults = "{faults}"'
    region.up()
    need_runtime(region)
    s3 = region.client("s3")
    s3.create_bucket(Bucket="templates")
    url = upload(s3, "templates", "child.json", CHILD)
    resources = {logical: one for logical, (one, _) in RESOURCES.items()} | layer_resources(s3, "templates")
    # Config writes to the first bucket, which therefore can't be deleted.
    resources |= {"Bucket": resources["Bucket"] | {"DeletionPolicy": "Retain"}, "EmptyBucket": resources["Bucket"]}
    resources["Child"] = resource("CloudFormation::Stack", TemplateURL=url, Parameters={"Version": "1"})
    assert {one["Type"] for one in resources.values()} | WITHOUT_CALLS | UNTESTED == set(SCHEMAS)
    if not is_complete:
        resources = without(resources, SERVERS)
    parameters = {"Subscriber": {"Type": "String", "Default": Subscriber().url("/orders")}}
    stack, before = SlowStack(region), region.inventory()

    def template(resources):
        return {"Parameters": parameters, "Resources": resources}

    assert stack.create(template(resources)) == "CREATE_COMPLETE", stack.reasons()
    assert {one["Type"] for one in resources.values()} - region.faulted_types() <= WITHOUT_CALLS
    tags = [{"Key": "stage", "Value": "second"}]
    if is_complete:
        assert_in_sync(stack)
        failing = changed(resources) | {"Broken": BROKEN | {"DependsOn": list(resources)}}
        assert stack.update(template(failing), Tags=tags) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
        assert_in_sync(stack)
    assert stack.update(template(changed(resources)), Tags=tags) == "UPDATE_COMPLETE", stack.reasons()
    assert_in_sync(stack)
    versions = region.client("iam").list_policy_versions(PolicyArn=stack.ids()["Managed"])["Versions"]
    assert len(versions) == (4 if is_complete else 2)
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    failed = {event["LogicalResourceId"] for event in stack.events() if event["ResourceStatus"].endswith("_FAILED")}
    assert failed <= {"Broken"}, stack.reasons()
    assert region.inventory() == before
