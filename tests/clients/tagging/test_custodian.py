"""Cloud Custodian, unmodified, lists and filters by tag every type that it and the region have in common."""

import json
import os
import re
import subprocess
import venv

import pytest
from calls import outcome, until
from derived import coverage_table
from derived import fixtures as service_fixtures
from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, TAGS
from identities import allow, name, policy
from own_region import BREAKWATER, HERE

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("all")]

REQUIREMENT = "c7n==0.9.53"
TIMEOUT_S = 300
# Prints each of Custodian's resources with its stack type and its Config type.
READ_REGISTRY = """
import json
from c7n.provider import clouds
from c7n.resources import load_resources
load_resources(("aws.*",))
models = {name: manager.resource_type for name, manager in clouds["aws"].resources.items()}
print(json.dumps({name: [getattr(model, one, None) for one in ("cfn_type", "config_type")] for name, model in models.items()}))
"""
# Custodian names no type for these, or another one than the reference.
TYPES = {
    "ami": "AWS::EC2::Image",
    "cache-snapshot": "AWS::ElastiCache::Snapshot",
    "ebs-snapshot": "AWS::EC2::Snapshot",
    "fis-experiment": "AWS::FIS::Experiment",
    "iam-policy": "AWS::IAM::ManagedPolicy",
    "key-pair": "AWS::EC2::KeyPair",
}
NOT_LISTED = {
    "ecr": "The type only lets the CDK's bootstrap stack deploy.",
}
# Custodian reads no tags of these, at AWS either. They are only listed.
WITHOUT_TAGS = {"cache-subnet-group", "config-recorder", "elasticbeanstalk", "iam-certificate", "launch-template-version"}
# Its tag filter expects a list, and this type's schema has a map.
WITHOUT_TAGS_IN_CONFIG = {"fis-template"}
NOT_FROM_APIS = {"sqs": "Custodian ignores the configured endpoint, and calls AWS's."}
NOT_FROM_CONFIG = {"ebs": "Custodian mistakes its own MaxResults for Config's query, and fails before any call."}


def reference():
    """Returns the cells of each type in the manual's table, by the titles of the columns."""
    lines = (HERE / "docs/reference/resource-types.md").read_text().splitlines()
    header, *rows = ([cell.strip("` ") for cell in line.split("|")] for line in lines if re.match(r"\| (type|`AWS::)", line))
    return {row[1]: dict(zip(header, row, strict=True)) for row in rows}


class Custodian:
    """It has a virtual environment of its own, because it pins botocore."""

    def __init__(self, folder, profile):
        self.folder, self.profile = folder, profile
        venv.create(folder / "venv", with_pip=True)
        python = folder / "venv/bin/python"
        subprocess.run(
            [
                python,
                "-m",
                "pip",
                "install",
                "--quiet",
                "--disable-pip-version-check",
                "--no-compile",
                REQUIREMENT,
            ],
            check=True,
        )
        registry = json.loads(subprocess.run([python, "-c", READ_REGISTRY], check=True, capture_output=True).stdout)
        ours = reference()
        recorded = {kind if row["Config"] == "yes" else row["Config"] for kind, row in ours.items()}
        kinds = {resource: TYPES.get(resource) or stack or config for resource, (stack, config) in registry.items()}
        self.rows = {resource: ours[kind] for resource, kind in kinds.items() if kind in ours and resource not in NOT_LISTED}
        self.config_types = {resource: registry[resource][1] for resource in self.rows if registry[resource][1] in recorded}

    def run(self, policies):
        """Returns the resources that each policy has selected, and the errors in the log."""
        output = self.folder / name("run")
        output.with_suffix(".json").write_text(json.dumps({"policies": policies}))
        command = [
            self.folder / "venv/bin/custodian",
            "run",
            "--output-dir",
            output,
            "--cache-period",
            "0",
            output.with_suffix(".json"),
        ]
        script = 'eval "$("$0" env --profile "$1")" && shift && exec "$@"'
        # A call to one of AWS's own endpoints must not leave the machine.
        dead_proxy = {"https_proxy": "http://127.0.0.1:9", "no_proxy": "127.0.0.1,localhost"}
        environment = os.environ | {"AWS_EC2_METADATA_DISABLED": "true"} | dead_proxy
        done = subprocess.run(
            ["sh", "-c", script, BREAKWATER, self.profile, *command],
            env=environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        errors = [line for line in done.stderr.splitlines() if re.search(r":(ERROR|WARNING)|^\S*(Error|Exception)", line)]
        assert errors or done.returncode == 0, done.stderr[-3000:]
        return {file.parent.name: json.loads(file.read_text()) for file in output.glob("*/resources.json")}, errors

    def check(self, resources, without_tags, **members):
        """Lists each kind of resource, and filters it by the fixtures' tag."""
        tagged = [one for one in resources if self.rows[one]["Tagging API"] == "yes" and one not in without_tags]
        filters = {one: [{f"tag:{TAG_KEY}": TAG_VALUE}] if one in tagged else [] for one in resources}
        selected, errors = self.run([{"name": one, "resource": one, "filters": filters[one], **members} for one in resources])
        assert (errors, [one for one in resources if not selected.get(one)]) == ([], [])
        for one in tagged:
            assert all(TAGS[0] in [{"Key": tag["Key"], "Value": tag["Value"]} for tag in each["Tags"]] for each in selected[one])


@pytest.fixture(scope="module")
def own(sts):
    """An account with a tagged resource of every type."""
    account = Account(sts.meta.endpoint_url)
    try:
        for service in coverage_table.read():
            service_fixtures.create(service, account)
        account.client("cloudwatch").put_composite_alarm(AlarmName="composite", AlarmRule="TRUE", Tags=TAGS)
        account.client("iam").create_group(GroupName="group")
        count = {"metricName": "Errors", "metricNamespace": "Shop", "metricValue": "1"}
        account.client("logs").put_metric_filter(
            logGroupName="tagged", filterName="errors", filterPattern="ERROR", metricTransformations=[count])
        scaling = account.client("autoscaling")
        [group] = scaling.describe_auto_scaling_groups()["AutoScalingGroups"]
        adjustment = {"AdjustmentType": "ChangeInCapacity", "ScalingAdjustment": 1}
        scaling.put_scaling_policy(
            AutoScalingGroupName=group["AutoScalingGroupName"],
            PolicyName="up",
            **adjustment,
        )
        yield account
    finally:
        account.delete()


@pytest.fixture(scope="module")
def custodian(own, tmp_path_factory):
    return Custodian(tmp_path_factory.mktemp("custodian"), own.profile)


def test_it_lists_and_filters_each_type_from_the_apis(custodian):
    assert {
        "alarm",
        "app-elb",
        "dynamodb-table",
        "kms-key",
        "ssm-parameter",
    } <= custodian.rows.keys()
    custodian.check([one for one in custodian.rows if one not in NOT_FROM_APIS], WITHOUT_TAGS)


def test_it_lists_and_filters_each_recorded_type_from_config(own, custodian):
    config, iam, bucket = own.client("config"), own.client("iam"), name("history")
    [recorder] = config.describe_configuration_recorders()["ConfigurationRecorders"]
    role = recorder["roleARN"].split("/")[-1]
    iam.attach_role_policy(RoleName=role, PolicyArn="arn:aws:iam::aws:policy/service-role/AWS_ConfigRole")
    iam.put_role_policy(
        RoleName=role,
        PolicyName="deliver",
        PolicyDocument=policy(allow("s3:PutObject", "*")),
    )
    own.client("s3").create_bucket(Bucket=bucket)
    everything = {"allSupported": True, "includeGlobalResourceTypes": True}
    config.put_configuration_recorder(
        ConfigurationRecorder={
            "name": recorder["name"],
            "roleARN": recorder["roleARN"],
            "recordingGroup": everything,
        }
    )
    until(
        lambda: outcome(config.put_delivery_channel, DeliveryChannel={"s3BucketName": bucket}),
        "OK".__eq__,
        TIMEOUT_S,
    )
    config.start_configuration_recorder(ConfigurationRecorderName=recorder["name"])

    def unrecorded():
        pages = config.get_paginator("select_resource_config").paginate(Expression="SELECT resourceType")
        return set(custodian.config_types.values()) - {
            json.loads(row)["resourceType"] for page in pages for row in page["Results"]
        }

    until(unrecorded, set().__eq__, 90)
    assert {
        "app-elb",
        "asg",
        "dynamodb-table",
        "ec2",
        "s3",
    } <= custodian.config_types.keys()
    resources = [one for one in custodian.config_types if one not in NOT_FROM_CONFIG]
    custodian.check(resources, WITHOUT_TAGS | WITHOUT_TAGS_IN_CONFIG, source="config")


def test_it_tags_and_untags_through_the_tagging_api(custodian):
    resources = [
        "alarm",
        "dynamodb-table",
        "kms-key",
        "rds-param-group",
        "ssm-parameter",
    ]
    steps = [
        (
            "tag",
            {f"tag:{TAG_KEY}": TAG_VALUE},
            [{"type": "tag", "key": "owner", "value": "shop"}],
        ),
        ("untag", {"tag:owner": "shop"}, [{"type": "remove-tag", "tags": ["owner"]}]),
        ("left", {"tag:owner": "present"}, []),
    ]
    policies = [
        {
            "name": f"{step}-{one}",
            "resource": one,
            "filters": [condition],
            "actions": actions,
        }
        for step, condition, actions in steps
        for one in resources
    ]
    selected, errors = custodian.run(policies)
    assert errors == []
    for one in resources:
        assert len(selected[f"tag-{one}"]) == len(selected[f"untag-{one}"]) > len(selected[f"left-{one}"]) == 0, one
