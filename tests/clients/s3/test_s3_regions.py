"""Replication to a bucket of a peer region."""

import os

import pytest
from config_lab import Recording
from identities import allow, policy
from own_region import wait_for
from peer_regions import NamedRegion, started
from subscribers import Subscriber
from test_s3_replication import READ, WRITE, configure, final_status, history, new_role, rule, versioned

pytestmark = [pytest.mark.long, pytest.mark.uses("config", "sns")]


@pytest.fixture(scope="module")
def east():
    yield from started(NamedRegion("us-east-1"))


@pytest.fixture(scope="module")
def west(east):
    yield from started(NamedRegion("us-west-2", beside=east))


def test_versions_are_replicated_to_a_peer_and_wait_while_it_is_down(east, west, request):
    s3, remote = east.client("s3"), west.client("s3")
    source, target = versioned(s3), versioned(remote, CreateBucketConfiguration={"LocationConstraint": west.aws_name})
    source_key, replica_key = east.new_key(), west.new_key()
    role = new_role(east.client("iam"), allow(READ, "*"), allow(WRITE, f"arn:aws:s3:::{target}/allowed/*"),
                    allow("kms:Decrypt", source_key), allow("kms:Encrypt", replica_key))
    selecting = rule(target, SourceSelectionCriteria={"SseKmsEncryptedObjects": {"Status": "Enabled"}},
                     destination={"EncryptionConfiguration": {"ReplicaKmsKeyID": replica_key}})
    assert configure(s3, source, role, selecting) == "InvalidRequest"
    east.run("peer", west.name)
    assert configure(s3, source, role, selecting) == "OK"
    denial = {"Effect": "Deny", "Principal": "*", "Action": WRITE, "Resource": f"arn:aws:s3:::{target}/allowed/denied"}
    remote.put_bucket_policy(Bucket=target, Policy=policy(denial))

    large = os.urandom(9 << 20)
    s3.put_object(Bucket=source, Key="allowed/large", Body=large, ServerSideEncryption="aws:kms", SSEKMSKeyId=source_key)
    for key in "allowed/small", "allowed/denied", "unlisted":
        s3.put_object(Bucket=source, Key=key, Body=b"data")
    statuses = [final_status(s3, source, key) for key in ("allowed/large", "allowed/small", "allowed/denied", "unlisted")]
    assert statuses == ["COMPLETED", "COMPLETED", "FAILED", "FAILED"]
    replica = remote.get_object(Bucket=target, Key="allowed/large", ChecksumMode="ENABLED")
    assert (replica["SSEKMSKeyId"], replica["ReplicationStatus"]) == (replica_key, "REPLICA")
    assert replica["Body"].read() == large
    tags = [{"Key": "stage", "Value": "final"}]
    s3.put_object_tagging(Bucket=source, Key="allowed/small", Tagging={"TagSet": tags})
    assert final_status(s3, source, "allowed/small") == "COMPLETED"
    assert remote.get_object_tagging(Bucket=target, Key="allowed/small")["TagSet"] == tags

    west.down()
    s3.put_object(Bucket=source, Key="allowed/small", Body=b"later")
    s3.delete_object(Bucket=source, Key="allowed/large")
    subscriber = Subscriber()
    request.addfinalizer(subscriber.server.shutdown)
    recording = Recording(east.client, subscriber, "AWS::S3::Bucket")
    recording.start()
    recording.put_rule("remote", "S3_BUCKET_CROSS_REGION_REPLICATION_ENABLED")
    details = recording.config.get_compliance_details_by_config_rule
    [result] = wait_for("Config", lambda: details(ConfigRuleName="remote", ComplianceTypes=["COMPLIANT"])["EvaluationResults"])
    assert result["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"] == source
    assert s3.head_object(Bucket=source, Key="allowed/small")["ReplicationStatus"] == "PENDING"

    west.up()
    assert final_status(s3, source, "allowed/small") == "COMPLETED"
    remote = west.client("s3")
    assert remote.get_object(Bucket=target, Key="allowed/small")["Body"].read() == b"later"
    wait_for("the delete marker", lambda: history(remote, target, "allowed/l") == history(s3, source, "allowed/l"))
