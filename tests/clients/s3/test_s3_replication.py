"""Replication between buckets of the region."""

import datetime
import os

import pytest
from bucket_events import BucketEvents
from calls import outcome
from derived.account import Account
from identities import allow, name, policy
from own_region import OwnRegion, retried, wait_for

TRUST = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "s3.amazonaws.com"}}
READ = ["s3:GetReplicationConfiguration", "s3:GetObjectVersionForReplication", "s3:GetObjectVersionTagging",
        "s3:GetObjectRetention", "s3:GetObjectLegalHold"]
WRITE = ["s3:ReplicateObject", "s3:ReplicateDelete"]


@pytest.fixture(scope="module")
def accounts(sts):
    created = [Account(sts.meta.endpoint_url) for _ in range(2)]
    yield created
    for account in created:
        account.delete()


@pytest.fixture(scope="module")
def s3(accounts):
    return accounts[0].client("s3")


def new_role(iam, *statements):
    role = iam.create_role(RoleName=name("replication"), AssumeRolePolicyDocument=policy(TRUST))["Role"]
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="test", PolicyDocument=policy(*statements))
    return role["Arn"]


@pytest.fixture(scope="module")
def role(accounts):
    arn = new_role(accounts[0].client("iam"), allow(READ + WRITE, "*"))
    accounts[0].create_user(allow("iam:ListAccountAliases", "*")).wait_until_allowed()
    return arn


def versioned(s3, **members):
    bucket = name("replicated")
    s3.create_bucket(Bucket=bucket, **members)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def rule(bucket, priority=1, markers="Enabled", destination=None, **members):
    return {"ID": f"rule-{priority}", "Priority": priority, "Status": "Enabled", "Filter": {},
            "DeleteMarkerReplication": {"Status": markers},
            "Destination": {"Bucket": f"arn:aws:s3:::{bucket}", **(destination or {})}, **members}


def configure(s3, bucket, role, *rules):
    return outcome(s3.put_bucket_replication, Bucket=bucket, ReplicationConfiguration={"Role": role, "Rules": list(rules)})


def final_status(s3, bucket, key, **members):
    def status():
        current = retried(lambda: s3.head_object(Bucket=bucket, Key=key, **members))["ReplicationStatus"]
        return current != "PENDING" and current

    return wait_for(f"the replication of {key}", status)


def history(s3, bucket, prefix=""):
    listed = s3.list_object_versions(Bucket=bucket, Prefix=prefix)
    members = ("Key", "VersionId", "IsLatest", "LastModified", "ETag")
    return [[one.get(member) for member in members] for one in listed.get("Versions", []) + listed.get("DeleteMarkers", [])]


def test_versions_markers_and_tags_follow_the_rules(s3, role):
    source, main, tagged = versioned(s3), versioned(s3), versioned(s3)
    s3.put_object(Bucket=source, Key="docs/earlier")
    rules = [rule(main, Filter={"Prefix": "docs/"}, destination={"StorageClass": "STANDARD_IA"}),
             rule(tagged, 2, "Disabled", Filter={"Tag": {"Key": "copy", "Value": "yes"}})]
    assert configure(s3, source, role, *rules) == "OK"
    assert s3.get_bucket_replication(Bucket=source)["ReplicationConfiguration"] == {"Role": role, "Rules": rules}
    # Replicas aren't replicated again.
    assert configure(s3, main, role, rule(tagged)) == "OK"

    versions = [s3.put_object(Bucket=source, Key="docs/a", Body=b"%d" % n, Metadata={"n": str(n)})["VersionId"] for n in range(6)]
    s3.delete_object(Bucket=source, Key="docs/a")
    s3.put_object(Bucket=source, Key="docs/b", Tagging="copy=yes")
    s3.put_object(Bucket=source, Key="other")
    assert {final_status(s3, source, "docs/a", VersionId=version) for version in versions} == {"COMPLETED"}
    assert final_status(s3, source, "docs/b") == "COMPLETED"
    wait_for("the same history", lambda: history(s3, main, "docs/a") == history(s3, source, "docs/a"))
    replica = s3.get_object(Bucket=main, Key="docs/a", VersionId=versions[2])
    assert (replica["Body"].read(), replica["Metadata"]) == (b"2", {"n": "2"})
    assert (replica["ReplicationStatus"], replica["StorageClass"]) == ("REPLICA", "STANDARD_IA")
    assert [one[0] for one in history(s3, tagged)] == ["docs/b"]
    for key in "docs/earlier", "other":
        assert "ReplicationStatus" not in s3.head_object(Bucket=source, Key=key) and not history(s3, main, key)

    s3.delete_object(Bucket=source, Key="docs/a", VersionId=versions[0])
    tags = [{"Key": "copy", "Value": "yes"}, {"Key": "stage", "Value": "final"}]
    s3.put_object_tagging(Bucket=source, Key="docs/b", Tagging={"TagSet": tags})
    assert final_status(s3, source, "docs/b") == "COMPLETED"
    assert [s3.get_object_tagging(Bucket=bucket, Key="docs/b")["TagSet"] for bucket in (main, tagged)] == [tags, tags]
    assert outcome(s3.head_object, Bucket=main, Key="docs/a", VersionId=versions[0]) == "OK"


def test_another_account_must_allow_the_role(accounts, s3, role):
    other = accounts[1].client("s3")
    source, target = versioned(s3), versioned(other)
    events = BucketEvents(accounts[0], source, "s3:Replication:*")
    assert configure(s3, source, role, rule(target, destination={"Metrics": {"Status": "Enabled"}})) == "OK"
    s3.put_object(Bucket=source, Key="a", Body=b"data")
    assert final_status(s3, source, "a") == "FAILED"
    failure = events.first("Replication:OperationFailedReplication")["replicationEventData"]
    assert (failure["failureReason"], failure["replicationRuleId"]) == ("DstPutObjectNotPermitted", "rule-1")

    other.put_bucket_policy(Bucket=target, Policy=policy(allow(WRITE, f"arn:aws:s3:::{target}/*", Principal={"AWS": role})))
    # A change of its tags replicates a failed version again.
    s3.put_object_tagging(Bucket=source, Key="a", Tagging={"TagSet": [{"Key": "retry", "Value": "1"}]})
    assert final_status(s3, source, "a") == "COMPLETED"
    assert other.get_object(Bucket=target, Key="a")["Body"].read() == b"data"


def test_encrypted_parts_are_replicated_under_the_key_of_the_destination(accounts, s3, role):
    kms = accounts[0].client("kms")
    source_key, replica_key = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    with_keys = new_role(
        accounts[0].client("iam"), allow(READ + WRITE, "*"), allow("kms:Decrypt", source_key), allow("kms:Encrypt", replica_key))
    source, target = versioned(s3), versioned(s3)
    encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": source_key}
    assert configure(s3, source, role, rule(target)) == "OK"
    s3.put_object(Bucket=source, Key="unselected", **encryption)
    assert "ReplicationStatus" not in s3.head_object(Bucket=source, Key="unselected")
    selecting = rule(target, SourceSelectionCriteria={"SseKmsEncryptedObjects": {"Status": "Enabled"}},
                     destination={"EncryptionConfiguration": {"ReplicaKmsKeyID": replica_key}})
    assert configure(s3, source, role, selecting) == "OK"
    s3.put_object(Bucket=source, Key="denied", Body=b"secret", **encryption)
    assert final_status(s3, source, "denied") == "FAILED"

    assert configure(s3, source, with_keys, selecting) == "OK"
    where, bodies = {"Bucket": source, "Key": "large"}, [os.urandom(5 << 20), b"end"]
    where["UploadId"] = s3.create_multipart_upload(**where, **encryption, ChecksumAlgorithm="SHA256")["UploadId"]
    parts = []
    for number, body in enumerate(bodies, 1):
        part = s3.upload_part(**where, PartNumber=number, Body=body, ChecksumAlgorithm="SHA256")
        parts.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumSHA256": part["ChecksumSHA256"]})
    completed = s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
    assert final_status(s3, source, "large") == "COMPLETED"
    s3.delete_object(Bucket=source, Key="large", VersionId=completed["VersionId"])
    kms.disable_key(KeyId=source_key)
    replica = s3.get_object(Bucket=target, Key="large")
    assert (replica["SSEKMSKeyId"], replica["ETag"]) == (replica_key, completed["ETag"])
    assert replica["Body"].read() == b"".join(bodies)
    last = s3.get_object(Bucket=target, Key="large", PartNumber=2, ChecksumMode="ENABLED")
    assert (last["Body"].read(), last["ChecksumSHA256"]) == (b"end", parts[1]["ChecksumSHA256"])


def test_locks_are_replicated_and_changes_of_replicas_flow_back(s3, role):
    first, second = (versioned(s3, ObjectLockEnabledForBucket=True) for _ in range(2))
    for source, target in (first, second), (second, first):
        criteria = {"ReplicaModifications": {"Status": "Enabled"}}
        assert configure(s3, source, role, rule(target, SourceSelectionCriteria=criteria)) == "OK"
    until = datetime.datetime(2099, 1, 1, tzinfo=datetime.UTC)
    s3.put_object(Bucket=first, Key="a", Body=b"data", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=until)
    assert final_status(s3, first, "a") == "COMPLETED"
    assert s3.head_object(Bucket=second, Key="a")["ObjectLockRetainUntilDate"] == until
    s3.put_object_legal_hold(Bucket=second, Key="a", LegalHold={"Status": "ON"})
    wait_for("the legal hold", lambda: s3.head_object(Bucket=first, Key="a").get("ObjectLockLegalHoldStatus") == "ON")
    assert len(history(s3, first)) == len(history(s3, second)) == 1


def test_a_replica_without_acls_leaves_the_grants_of_its_original(accounts, s3):
    role = new_role(accounts[0].client("iam"), allow([*READ, *WRITE, "s3:GetObjectVersionAcl"], "*"))
    accounts[0].create_user(allow("iam:ListAccountAliases", "*")).wait_until_allowed()
    first, second = versioned(s3, ObjectOwnership="ObjectWriter"), versioned(s3)
    for source, target in (first, second), (second, first):
        criteria = {"ReplicaModifications": {"Status": "Enabled"}}
        assert configure(s3, source, role, rule(target, SourceSelectionCriteria=criteria)) == "OK"
    reader = accounts[1].client("s3").list_buckets()["Owner"]["ID"]
    s3.put_object(Bucket=first, Key="a", GrantRead=f"id={reader}")
    assert final_status(s3, first, "a") == "COMPLETED"
    s3.put_object_tagging(Bucket=second, Key="a", Tagging={"TagSet": [{"Key": "read", "Value": "yes"}]})
    wait_for("the tag", lambda: s3.get_object_tagging(Bucket=first, Key="a")["TagSet"])
    assert reader in [grant["Grantee"]["ID"] for grant in s3.get_object_acl(Bucket=first, Key="a")["Grants"]]


def test_a_configuration_needs_versioned_buckets_and_the_permission_to_pass_its_role(accounts, s3, role):
    source, target, plain = versioned(s3), versioned(s3), name("plain")
    s3.create_bucket(Bucket=plain)
    for bucket, destination in (plain, target), (source, plain), (source, source), (source, name("missing")):
        assert configure(s3, bucket, role, rule(destination)) == "InvalidRequest"
    user = accounts[0].create_user(allow(["s3:*", "iam:ListAccountAliases"], "*"))
    user.wait_until_allowed()
    assert configure(user.client("s3"), source, role, rule(target)) == "AccessDenied"

    assert configure(s3, source, f"{role}-missing", rule(target)) == "OK"
    s3.put_object(Bucket=source, Key="a")
    assert final_status(s3, source, "a") == "FAILED"
    suspend = {"Bucket": source, "VersioningConfiguration": {"Status": "Suspended"}}
    assert outcome(s3.put_bucket_versioning, **suspend) == "InvalidBucketState"
    s3.delete_bucket_replication(Bucket=source)
    assert outcome(s3.get_bucket_replication, Bucket=source) == "ReplicationConfigurationNotFoundError"
    assert outcome(s3.put_bucket_versioning, **suspend) == "OK"


@pytest.mark.long
def test_the_backlog_survives_the_loss_of_the_leader(request):
    region = OwnRegion()
    request.addfinalizer(region.remove)
    region.up()
    s3 = region.client("s3")
    source, target = versioned(s3), versioned(s3)
    assert configure(s3, source, new_role(region.client("iam"), allow(READ + WRITE, "*")), rule(target)) == "OK"
    leader, bodies = region.meta_leader(), {}

    def write_until_pending():
        for _ in range(10):
            key = str(len(bodies))
            bodies[key] = os.urandom(300_000)
            s3.put_object(Bucket=source, Key=key, Body=bodies[key])
        return len(bodies) >= 50 and s3.head_object(Bucket=source, Key=key)["ReplicationStatus"] == "PENDING"

    wait_for("a backlog", write_until_pending)
    region.chaos("kill", f"az-{leader[-2]}")
    for key, body in bodies.items():
        assert final_status(s3, source, key) == "COMPLETED"
        assert retried(lambda key=key: s3.get_object(Bucket=target, Key=key)["Body"].read()) == body
    assert history(s3, target) == history(s3, source)
