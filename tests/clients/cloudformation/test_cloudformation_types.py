"""For each resource type: an update that only adds defaults, quotes values or changes a description changes nothing else."""

import contextlib
import json
import re

import config_schemas
import psycopg
import pytest
import redis
from calls import until
from ec2_volumes import temporary_account
from identities import ONCE
from own_region import HERE
from stack_buckets import BUCKET_DESCRIPTION_CALLS
from stack_drift import assert_in_sync
from stack_events import EVENT_DESCRIPTION_CALLS
from stack_functions import FUNCTION_DESCRIPTION_CALLS, need_runtime
from stack_groups import SCALING_DESCRIPTION_CALLS
from stack_services import SERVICE_DESCRIPTION_CALLS
from stack_templates import TIMEOUT_S, Stack
from stack_types import RESOURCES, merged
from subscribers import Subscriber

pytestmark = pytest.mark.uses("all")

SCHEMA_FILES = (HERE / "cluster/services").rglob("schemas.json")
SCHEMAS = {name: schema for path in SCHEMA_FILES for name, schema in json.loads(path.read_text()).items()}
PASSWORD = "changed-later"
ITEM = {"id": {"S": "1"}}


# The one call that changes each description.
DESCRIPTION_CALLS = {
    "Alarm": "PutMetricAlarm", "ConfigRole": "UpdateRole", "DaxRole": "UpdateRole", "Rule": "PutConfigRule",
    "Key": "UpdateKeyDescription", "Secret": "UpdateSecret", "Parameter": "PutParameter", "Topic": "SetTopicAttributes",
    "DbSubnets": "ModifyDBSubnetGroup", "CacheSubnets": "ModifyCacheSubnetGroup", "Redis": "ModifyReplicationGroup",
    "DaxSubnets": "UpdateSubnetGroup", "Dax": "UpdateCluster", "CacheParameters": None,
    "Ingress": "UpdateSecurityGroupRuleDescriptionsIngress", "Egress": "UpdateSecurityGroupRuleDescriptionsEgress",
    **EVENT_DESCRIPTION_CALLS, **FUNCTION_DESCRIPTION_CALLS, **BUCKET_DESCRIPTION_CALLS,
    "Interface": "ModifyNetworkInterfaceAttribute", **SERVICE_DESCRIPTION_CALLS, **SCALING_DESCRIPTION_CALLS,
}


def quoted(value):
    if isinstance(value, dict):
        return {name: quoted(member) for name, member in reversed(value.items())}
    if isinstance(value, list):
        return [quoted(one) for one in value]
    return value if isinstance(value, str) else json.dumps(value)


def description_of(kind):
    """The property that describes a resource, unless AWS replaces the resource for it."""
    schema = SCHEMAS[kind]
    names = [name for name in schema["properties"] if name.endswith(("Description", "DisplayName"))]
    return next((name for name in names if name not in schema["createOnly"] + schema["readOnly"]), None)


def test_every_type_has_a_case():
    reference = (HERE / "docs/reference/resource-types.md").read_text()
    kinds = set(re.findall(r"^\| `(AWS::[\w:]+)` \| yes", reference, re.MULTILINE))
    # This one makes no calls, and has its case in test_stack_cdk.py.
    recorded = {"AWS::ECR::Repository"}
    # These need an object in S3, and have their cases in test_lambda_stacks.py.
    layers = {"AWS::Lambda::LayerVersion", "AWS::Lambda::LayerVersionPermission"}
    # These have handlers in place of calls, and test files of their own.
    handled = {f"AWS::CloudFormation::{name}" for name in ("CustomResource", "Stack", "WaitCondition", "WaitConditionHandle")}
    # This one deploys an application, and has its case in test_stack_groups.py.
    slow = {"AWS::ElasticBeanstalk::Environment"}
    assert kinds == set(SCHEMAS) == {one["Type"] for one, _ in RESOURCES.values()} | recorded | layers | handled | slow
    assert set(DESCRIPTION_CALLS) == {logical for logical, (one, _) in RESOURCES.items() if description_of(one["Type"])}


class Account:
    """Clients of a new account: it has only one recorder, and here CloudTrail sees no other stack."""

    def __init__(self, session):
        self.session, self.clients, self.marks = session, {}, 0

    def client(self, service, **_):
        if service not in self.clients:
            self.clients[service] = self.session.client(service, config=ONCE)
        return self.clients[service]

    def changes(self):
        """The changes that CloudFormation has requested so far. They are recorded in the order in which they happen."""
        self.marks += 1
        mark = f"mark-{self.marks}"
        self.client("sns").create_topic(Name=mark)

        def records():
            pages = self.client("cloudtrail").get_paginator("lookup_events").paginate(
                LookupAttributes=[{"AttributeKey": "ReadOnly", "AttributeValue": "false"}])
            return [json.loads(event["CloudTrailEvent"]) for page in pages for event in page["Events"]]

        found = until(records, lambda found: mark in json.dumps(found), TIMEOUT_S)
        return {one["eventID"]: one["eventName"] for one in found if one["userAgent"] == "cloudformation.amazonaws.com"}


@pytest.fixture(scope="module")
def own_account():
    with temporary_account() as session:
        need_runtime(session)
        yield Account(session)


@pytest.fixture(scope="module")
def parameters():
    return {"Subscriber": {"Type": "String", "Default": Subscriber().url("/orders")}}


@pytest.fixture(scope="module")
def stack(own_account, parameters):
    stack = Stack(own_account)
    resources = {logical: one for logical, (one, _) in RESOURCES.items()}
    assert stack.create({"Parameters": parameters, "Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    return stack


@pytest.mark.no_retry
def test_defaults_quotes_and_descriptions_change_nothing_else(own_account, stack, parameters):
    client = own_account.client
    ids = stack.ids()
    assert_in_sync(stack)

    def query(statement):
        endpoint = client("rds").describe_db_instances(DBInstanceIdentifier=ids["Database"])["DBInstances"][0]["Endpoint"]
        try:
            with psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], dbname="shop", user="shop",
                                 password=PASSWORD) as connection:
                return connection.execute(statement).statusmessage
        except psycopg.OperationalError:
            return None

    [group] = client("elasticache").describe_replication_groups(ReplicationGroupId=ids["Redis"])["ReplicationGroups"]
    endpoint = group["NodeGroups"][0]["PrimaryEndpoint"]
    cache = redis.Redis(endpoint["Address"], endpoint["Port"])
    cache.set("cart", "full")
    client("dynamodb").put_item(TableName=ids["Table"], Item=ITEM)
    client("s3").put_object(Bucket=ids["Bucket"], Key="file", Body=b"data")
    client("secretsmanager").put_secret_value(SecretId=ids["Secret"], SecretString="rotated")
    client("ssm").put_parameter(Name=ids["Parameter"], Value="8", Overwrite=True)
    client("rds").modify_db_instance(DBInstanceIdentifier=ids["Database"], MasterUserPassword=PASSWORD)
    until(lambda: query("CREATE TABLE orders AS SELECT 1"), bool, TIMEOUT_S)
    encrypted = client("kms").encrypt(KeyId="alias/shop", Plaintext=b"data")["CiphertextBlob"]
    before = own_account.changes()
    assert {"CreateKey", "CreateDBInstance", "PutBucketPolicy"} <= set(before.values())

    def calls_of_update():
        assert stack.update({"Parameters": parameters, "Resources": resources}) == "UPDATE_COMPLETE", stack.reasons()
        assert stack.ids() == ids
        new = {event: call for event, call in own_account.changes().items() if event not in before}
        before.update(new)
        return sorted(new.values())

    resources = {logical: merged(one, {"Properties": defaults}) for logical, (one, defaults) in RESOURCES.items()}
    assert calls_of_update() == []
    resources = quoted(resources)
    assert calls_of_update() == []
    for logical in DESCRIPTION_CALLS:
        resources[logical]["Properties"][description_of(resources[logical]["Type"])] = "second"
    assert calls_of_update() == sorted(filter(None, DESCRIPTION_CALLS.values()))

    assert cache.get("cart") == b"full"
    assert client("dynamodb").get_item(TableName=ids["Table"], Key=ITEM, ConsistentRead=True)["Item"] == ITEM
    assert client("s3").get_object(Bucket=ids["Bucket"], Key="file")["Body"].read() == b"data"
    assert client("secretsmanager").get_secret_value(SecretId=ids["Secret"])["SecretString"] == "rotated"
    assert client("ssm").get_parameter(Name=ids["Parameter"])["Parameter"]["Value"] == "8"
    assert query("SELECT * FROM orders") == "SELECT 1"
    assert client("kms").decrypt(KeyId="alias/shop", CiphertextBlob=encrypted)["Plaintext"] == b"data"
    [rule] = client("config").describe_config_rules(ConfigRuleNames=[ids["Rule"]])["ConfigRules"]
    assert rule["Description"] == "second"
    assert stack.reasons() == "The following properties have no effect in this region: [Description]"


def test_every_recorded_item_has_awss_schema(own_account, stack):
    """It is the last test, because it changes the stack's recorder."""
    config = own_account.client("config")
    own_account.client("iam").attach_role_policy(
        RoleName=stack.ids()["ConfigRole"], PolicyArn="arn:aws:iam::aws:policy/service-role/AWS_ConfigRole")
    own_account.client("inspector2").enable(resourceTypes=["EC2"])
    [recorder] = config.describe_configuration_recorders()["ConfigurationRecorders"]
    group = {"allSupported": True, "includeGlobalResourceTypes": True}
    config.put_configuration_recorder(
        ConfigurationRecorder={"name": recorder["name"], "roleARN": recorder["roleARN"], "recordingGroup": group})
    # These need a running instance, and have their cases in test_config_catalog.py and test_config_scaling.py.
    slow = config_schemas.OF_MANAGED_NODES | {"AWS::ElasticBeanstalk::Environment"}
    kinds = config_schemas.recorded_types() - slow
    with contextlib.suppress(AssertionError):
        until(lambda: config_schemas.problems(config, kinds), lambda problems: not problems, TIMEOUT_S)
    problems = config_schemas.problems(config, kinds)
    assert not problems, "\n".join(problems)
