"""Access logging and replication in stacks, in their drift, and in AWS Config."""

import copy
import json

import boto3
import pytest
from calls import outcome
from config_lab import Recording
from derived.account import Account
from own_region import wait_for
from stack_buckets import BUCKET_RESOURCES
from stack_drift import assert_in_sync, detect, drifts
from stack_templates import Stack
from subscribers import Subscriber

pytestmark = pytest.mark.uses("cloudformation", "config", "sns")

RESOURCES = {logical: definition for logical, (definition, _) in BUCKET_RESOURCES.items()}


@pytest.fixture(scope="module")
def own(sts):
    created = Account(sts.meta.endpoint_url)
    yield created
    created.delete()


def new_stack(own):
    stack = Stack(boto3.Session(profile_name=own.profile))
    assert stack.create({"Resources": RESOURCES}) == "CREATE_COMPLETE", stack.reasons()
    return stack


def test_a_stack_sets_both_detects_their_drift_and_removes_them(own):
    stack, s3 = new_stack(own), own.client("s3")
    bucket = stack.ids()["ReplicatedBucket"]
    assert_in_sync(stack)
    logging = {"TargetBucket": bucket, "TargetPrefix": "access/"}
    s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": logging})
    replication = s3.get_bucket_replication(Bucket=bucket)["ReplicationConfiguration"]
    assert replication["Rules"][0]["Filter"] == {"Tag": {"Key": "copy", "Value": "yes"}}
    replication["Rules"][0]["Status"] = "Disabled"
    s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=replication)
    detect(stack)
    paths = {one["PropertyPath"].split("/")[1] for one in drifts(stack)["ReplicatedBucket"]["PropertyDifferences"]}
    assert paths == {"LoggingConfiguration", "ReplicationConfiguration"}

    plain = copy.deepcopy(RESOURCES)
    plain["ReplicatedBucket"]["Properties"] = {}
    assert stack.update({"Resources": plain}) == "UPDATE_COMPLETE", stack.reasons()
    assert "LoggingEnabled" not in s3.get_bucket_logging(Bucket=bucket)
    assert outcome(s3.get_bucket_replication, Bucket=bucket) == "ReplicationConfigurationNotFoundError"
    assert stack.update({"Resources": RESOURCES}) == "UPDATE_COMPLETE", stack.reasons()
    assert_in_sync(stack)
    stack.remove()


def test_config_records_and_evaluates_both(own, request):
    ids, subscriber = new_stack(own).ids(), Subscriber()
    request.addfinalizer(subscriber.server.shutdown)
    bucket, replica = ids["ReplicatedBucket"], ids["ReplicaBucket"]
    recording = Recording(own.client, subscriber, "AWS::S3::Bucket")
    recording.start()
    entries = wait_for("the item", lambda: recording.history("AWS::S3::Bucket", bucket))[0]["supplementaryConfiguration"]
    assert json.loads(entries["BucketLoggingConfiguration"]) == {"destinationBucketName": replica, "logFilePrefix": "access/"}
    replication = json.loads(entries["BucketReplicationConfiguration"])
    assert replication["roleARN"].endswith(ids["ReplicationRole"])
    assert replication["rules"]["one"]["destinationConfig"]["bucketARN"] == f"arn:aws:s3:::{replica}"

    def compliance(rule):
        results = recording.config.get_compliance_details_by_config_rule(ConfigRuleName=rule)["EvaluationResults"]
        by_id = {one["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"]: one["ComplianceType"]
                 for one in results}
        return [by_id.get(bucket), by_id.get(replica)]

    for rule in "S3_BUCKET_LOGGING_ENABLED", "S3_BUCKET_REPLICATION_ENABLED":
        recording.put_rule(rule, rule)
        wait_for(rule, lambda rule=rule: compliance(rule) == ["COMPLIANT", "NON_COMPLIANT"])
