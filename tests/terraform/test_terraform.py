"""Terraform's AWS provider, unmodified, on a running region: applied, without a difference on the second plan, changed in
place, destroyed, and nothing left."""

import json
import os
import pathlib
import shutil
import subprocess
import uuid

import boto3
import pytest
from botocore.exceptions import ClientError
from terraform_providers import use_provider

ACCOUNT = pathlib.Path(__file__).parent / "account"
NO_DIFFERENCE, DIFFERENCE = 0, 2

pytestmark = [
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses(
        "autoscaling", "cloudformation", "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "elasticache",
        "inspector2", "rds", "s3", "secretsmanager", "sns", "ssm",
    ),
]


@pytest.fixture(scope="module")
def session():
    return boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))


def has(call, **arguments):
    """Whether the region knows an operation."""
    try:
        call(**arguments)
    except ClientError as e:
        return e.response["Error"]["Code"] not in ("InvalidAction", "UnknownOperationException")
    return True


class Terraform:
    def __init__(self, directory, session, sources=ACCOUNT):
        self.directory = directory
        iam, trail = session.client("iam"), session.client("cloudtrail")
        self.name = "tf-" + uuid.uuid4().hex[:8]
        self.variables = {
            "endpoint": iam.meta.endpoint_url,
            "region": session.region_name,
            "name": self.name,
            "passwords": has(iam.get_account_password_policy),
            "identity_providers": has(iam.list_open_id_connect_providers),
            "trails": has(trail.describe_trails),
            "keys": has(session.client("ssm").describe_parameters),
            # Terraform waits for more than a minute for each instance, coming and going.
            "databases": "BREAKWATER_LONG" in os.environ and has(session.client("rds").describe_db_snapshots),
            "caches": "BREAKWATER_LONG" in os.environ and has(session.client("elasticache").describe_replication_groups),
            "notifications": has(session.client("sns").list_topics),
            "objects": has(session.client("s3").list_buckets),
            "compliance": has(session.client("config").describe_config_rules),
            "stacks": has(session.client("cloudformation").list_stacks),
            "monitoring": has(session.client("cloudwatch").list_metrics),
            "force_destroy": all(has(listed) for listed in (
                iam.list_ssh_public_keys, iam.list_signing_certificates, iam.list_service_specific_credentials)),
        }
        for source in sources.glob("*.tf"):
            shutil.copy(source, directory)
        self.environment = {
            **os.environ,
            **use_provider(directory, os.environ["BREAKWATER_TERRAFORM_PROVIDER"]),
            "AWS_PROFILE": session.profile_name,
        }
        begun = self.run("init", "-no-color", check=False)
        if begun.returncode:
            pytest.skip(f"no provider hashicorp/aws is to be had: {begun.stderr[-300:]}")

    def run(self, *words, check=True):
        done = subprocess.run(
            ["terraform", *words], cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=600)
        assert not check or done.returncode == 0, f"terraform {words[0]}:\n{done.stdout[-4000:]}\n{done.stderr[-6000:]}"
        return done

    def call(self, command, *words, changed=False, check=True):
        variables = [f"-var={name}={json.dumps(value).strip(chr(34))}" for name, value in self.variables.items()]
        variables.append(f"-var=changed={json.dumps(changed)}")
        return self.run(command, "-no-color", "-input=false", *variables, *words, check=check)

    def assert_no_difference(self, changed):
        planned = self.call("plan", "-detailed-exitcode", changed=changed, check=False)
        assert planned.returncode == NO_DIFFERENCE, planned.stdout[-6000:] + planned.stderr[-3000:]

    def actions(self, changed):
        """What a plan would do, by resource."""
        planned = self.call("plan", "-detailed-exitcode", "-out=plan", changed=changed, check=False)
        assert planned.returncode == DIFFERENCE, planned.stdout[-6000:] + planned.stderr[-3000:]
        changes = json.loads(self.run("show", "-json", "plan").stdout)["resource_changes"]
        return {change["address"]: change["change"]["actions"] for change in changes if change["mode"] == "managed"}


@pytest.fixture
def terraform(tmp_path, session):
    terraform = Terraform(tmp_path, session)
    yield terraform
    # Also after a failure: what one run leaves, as the account's alias, is in the next one's way.
    state = tmp_path / "terraform.tfstate"
    if state.exists() and json.loads(state.read_text()).get("resources"):
        terraform.call("destroy", "-auto-approve", check=False)


def left(session, name):
    """Everything in the account whose name begins so."""
    iam, trail = session.client("iam"), session.client("cloudtrail")
    listed = {
        "list_users": ("Users", "UserName"),
        "list_groups": ("Groups", "GroupName"),
        "list_roles": ("Roles", "RoleName"),
        "list_instance_profiles": ("InstanceProfiles", "InstanceProfileName"),
        "list_policies": ("Policies", "PolicyName"),
        "list_virtual_mfa_devices": ("VirtualMFADevices", "SerialNumber"),
        "list_account_aliases": ("AccountAliases", None),
    }
    found = []
    for method, (members, field) in listed.items():
        for one in iam.get_paginator(method).paginate().search(members):
            if name in (one[field] if field else one):
                found.append((method, one))
    if has(iam.list_open_id_connect_providers):
        found += [p for p in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] if name in p["Arn"]]
    if has(trail.describe_trails):
        found += [t for t in trail.describe_trails()["trailList"] if name in t["Name"]]
    if has(session.client("ssm").describe_parameters):
        found += [a for a in session.client("kms").list_aliases()["Aliases"] if name in a["AliasName"]]
        found += [s for s in session.client("secretsmanager").list_secrets()["SecretList"] if name in s["Name"]]
        found += [p for p in session.client("ssm").describe_parameters()["Parameters"] if name in p["Name"]]
    if has(session.client("rds").describe_db_snapshots):
        rds = session.client("rds")
        found += [i for i in rds.describe_db_instances()["DBInstances"] if name in i["DBInstanceIdentifier"]]
        found += [s for s in rds.describe_db_snapshots(SnapshotType="manual")["DBSnapshots"] if name in s["DBSnapshotIdentifier"]]
        found += [g for g in rds.describe_db_parameter_groups()["DBParameterGroups"] if name in g["DBParameterGroupName"]]
        found += [g for g in rds.describe_db_subnet_groups()["DBSubnetGroups"] if name in g["DBSubnetGroupName"]]
    if has(session.client("elasticache").describe_replication_groups):
        caches, dax = session.client("elasticache"), session.client("dax")
        found += [g for g in caches.describe_replication_groups()["ReplicationGroups"] if name in g["ReplicationGroupId"]]
        found += [c for c in caches.describe_cache_clusters()["CacheClusters"] if name in c["CacheClusterId"]]
        groups = caches.describe_cache_parameter_groups()["CacheParameterGroups"]
        found += [g for g in groups if name in g["CacheParameterGroupName"]]
        found += [g for g in caches.describe_cache_subnet_groups()["CacheSubnetGroups"] if name in g["CacheSubnetGroupName"]]
        found += [c for c in dax.describe_clusters()["Clusters"] if name[:12] in c["ClusterName"]]
    if has(session.client("sns").list_topics):
        found += [t for t in session.client("sns").list_topics()["Topics"] if name in t["TopicArn"]]
    if has(session.client("cloudwatch").list_metrics):
        cloudwatch = session.client("cloudwatch")
        alarms = cloudwatch.describe_alarms(AlarmNamePrefix=name, AlarmTypes=["MetricAlarm", "CompositeAlarm"])
        found += alarms["MetricAlarms"] + alarms["CompositeAlarms"]
        found += cloudwatch.list_dashboards(DashboardNamePrefix=name)["DashboardEntries"]
    found += [table for table in session.client("dynamodb").list_tables()["TableNames"] if name in table]
    return found


def test_an_account_is_applied_changed_in_place_and_destroyed(session, terraform):
    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)

    actions = terraform.actions(changed=True)
    changes = {address: what for address, what in actions.items() if what != ["no-op"]}
    assert set(map(tuple, changes.values())) == {("update",)}, changes
    terraform.call("apply", "-auto-approve", changed=True)
    terraform.assert_no_difference(changed=True)

    assert left(session, terraform.name)
    terraform.call("destroy", "-auto-approve", changed=True)
    assert left(session, terraform.name) == []


def test_what_was_changed_behind_terraforms_back_is_put_right(session, terraform):
    # Only IAM's resources are changed here, and Terraform would wait minutes for these.
    terraform.variables.update(databases=False, caches=False)
    terraform.call("apply", "-auto-approve")
    iam, name = session.client("iam"), terraform.name
    iam.tag_user(UserName=f"{name}-ann", Tags=[{"Key": "stray", "Value": "1"}])
    iam.detach_role_policy(RoleName=f"{name}-host", PolicyArn=f"arn:aws:iam::{account(session)}:policy/tests/{name}-read")
    iam.delete_user_policy(UserName=f"{name}-ann", PolicyName="own")
    actions = {address: what for address, what in terraform.actions(changed=False).items() if what != ["no-op"]}
    assert actions == {
        "aws_iam_user.ann": ["update"],
        "aws_iam_role_policy_attachment.host": ["create"],
        "aws_iam_user_policy.ann": ["create"],
    }
    terraform.call("apply", "-auto-approve")
    terraform.assert_no_difference(changed=False)


def account(session):
    return session.client("sts").get_caller_identity()["Account"]
