"""ElastiCache's encryption at rest: KMS keys of replication groups and snapshots, and what reaches the hosts' disks."""

import json
import uuid

import pytest
import redis
from caches import SMALL, available, delete_snapshot, described, make
from calls import outcome
from identities import ONCE, allow, name
from own_region import OwnRegion, wait_for

pytestmark = pytest.mark.uses("cloudtrail")

AT_REST = {"AtRestEncryptionEnabled": True}


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


def connect(elasticache, group):
    description = available(elasticache, group)
    if description["ClusterEnabled"]:
        endpoint = description["ConfigurationEndpoint"]
        return redis.RedisCluster(endpoint["Address"], endpoint["Port"], decode_responses=True)
    endpoint = description["NodeGroups"][0]["PrimaryEndpoint"]
    return redis.Redis(endpoint["Address"], endpoint["Port"], decode_responses=True)


def completed(elasticache, response):
    """Returns the description of a new snapshot once it is available."""
    snapshot = response["Snapshot"]["SnapshotName"]
    describe = lambda: elasticache.describe_snapshots(SnapshotName=snapshot)["Snapshots"][0]
    wait_for("a snapshot", lambda: describe()["SnapshotStatus"] != "creating")
    assert describe()["SnapshotStatus"] == "available"
    return describe()


def create_outcome(elasticache, **members):
    request = {"ReplicationGroupId": name("g"), "ReplicationGroupDescription": "refused", **SMALL, **members}
    return outcome(elasticache.create_replication_group, **request)


def test_a_group_and_its_snapshots_are_under_their_keys(session, elasticache, kms, new_key, new_user):
    key, other = new_key(), new_key()
    group = make(elasticache, **AT_REST, KmsKeyId=key.rsplit("/", 1)[1])
    description = described(elasticache, group)
    assert description["KmsKeyId"] == key
    [grant] = kms.list_grants(KeyId=key)["Grants"]
    context = {"aws:elasticache:arn": description["ARN"]}
    assert grant["Constraints"] == {"EncryptionContextSubset": context}
    connect(elasticache, group).set("greeting", "hello")
    first, second, third = name("s"), name("s"), name("s")
    assert completed(elasticache, elasticache.create_snapshot(ReplicationGroupId=group, SnapshotName=first))["KmsKeyId"] == key
    copy = {"SourceSnapshotName": first, "TargetSnapshotName": second, "KmsKeyId": other}
    without_kms = new_user(allow("elasticache:*", "*")).client("elasticache")
    assert outcome(without_kms.copy_snapshot, **copy) == create_outcome(without_kms, SnapshotName=first) == "InvalidKMSKeyFault"
    assert create_outcome(without_kms, **AT_REST, KmsKeyId=key) == "InvalidKMSKeyFault"
    assert completed(elasticache, elasticache.copy_snapshot(**copy))["KmsKeyId"] == other

    kms.disable_key(KeyId=key)
    assert connect(elasticache, group).get("greeting") == "hello"
    assert {
        outcome(elasticache.create_snapshot, ReplicationGroupId=group, SnapshotName=third),
        outcome(elasticache.copy_snapshot, SourceSnapshotName=first, TargetSnapshotName=third),
        outcome(elasticache.delete_replication_group, ReplicationGroupId=group, FinalSnapshotIdentifier=third),
        create_outcome(elasticache, SnapshotName=first),
    } == {"InvalidKMSKeyFault"}
    # The service's own key isn't described, and its snapshots need no permissions in KMS.
    restored = make(elasticache, **AT_REST, SnapshotName=second)
    assert "KmsKeyId" not in described(elasticache, restored) and connect(elasticache, restored).get("greeting") == "hello"
    assert "KmsKeyId" not in completed(elasticache, without_kms.create_snapshot(ReplicationGroupId=restored, SnapshotName=third))

    def decryptions():
        attribute = {"AttributeKey": "ResourceName", "AttributeValue": key}
        events = session.client("cloudtrail").lookup_events(LookupAttributes=[attribute])["Events"]
        records = [json.loads(event["CloudTrailEvent"]) for event in events if event["EventName"] == "Decrypt"]
        return [record for record in records if record["userIdentity"]["type"] == "AWSService"]

    event = wait_for("an audit event", decryptions)[0]
    assert event["userIdentity"]["invokedBy"] == "elasticache.amazonaws.com"
    assert event["requestParameters"]["encryptionContext"] == context
    for one in (group, restored):
        elasticache.delete_replication_group(ReplicationGroupId=one)
    wait_for("the grant's retirement", lambda: not kms.list_grants(KeyId=key)["Grants"])
    for snapshot in (first, second, third):
        delete_snapshot(elasticache, snapshot)


def test_keys_that_cannot_encrypt_a_cache_are_refused(elasticache, kms, new_key):
    key, pair = new_key(), new_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    assert create_outcome(elasticache, KmsKeyId=key) == "InvalidParameterCombination"
    kms.disable_key(KeyId=key)
    for wrong in (key, pair, "alias/missing", "alias/aws/rds", "not a key"):
        assert create_outcome(elasticache, **AT_REST, KmsKeyId=wrong) == "InvalidKMSKeyFault", wrong
    assert kms.list_grants(KeyId=key)["Grants"] == []


@pytest.fixture
def region():
    region = OwnRegion()
    # Servers run as users of their own.
    region.directory.chmod(0o755)
    try:
        region.up()
        yield region
    finally:
        region.remove()


def on_disk(region, planted):
    """Returns the names of the planted values that a file of any host contains."""
    found = set()
    for path in (region.root / region.name / "hosts").rglob("*"):
        if path.is_file() and not path.is_symlink():
            contents = path.read_bytes()
            found |= {what for what, value in planted.items() if value.encode() in contents}
    return found


@pytest.mark.long
@pytest.mark.no_retry
def test_encrypted_caches_are_saved_without_plaintext_and_wait_for_a_disabled_key(region):
    elasticache, kms = region.client("elasticache"), region.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    groups = {
        "customer": make(elasticache, **AT_REST, KmsKeyId=key, NumCacheClusters=2, AutomaticFailoverEnabled=True),
        "sharded": make(elasticache, **AT_REST, NumNodeGroups=2, ReplicasPerNodeGroup=1),
        "plain": make(elasticache),
    }
    # Redis compresses longer values in its files.
    planted = {what: uuid.uuid4().hex[:19] + "x" for what in groups}
    for what, group in groups.items():
        connect(elasticache, group).set("planted", planted[what])
    # Several pieces of a snapshot, and several chunks of a saved file.
    large = {f"large-{n}": "".join(uuid.uuid4().hex for _ in range(2_000)) for n in range(100)}
    connect(elasticache, groups["customer"]).mset(large)
    completed(elasticache, elasticache.create_snapshot(ReplicationGroupId=groups["customer"], SnapshotName="first"))
    groups["restored"] = make(elasticache, **AT_REST, SnapshotName="first", NumCacheClusters=2)
    assert on_disk(region, planted) == set()

    def check(what):
        cache = connect(elasticache, groups[what])
        assert cache.get("planted") == planted.get(what, planted["customer"]), what
        assert what in ("sharded", "plain") or cache.mget(list(large)) == list(large.values()), what

    kms.disable_key(KeyId=key)
    region.down()
    assert on_disk(region, planted) == {"plain"}
    region.up()
    for what in ("sharded", "plain", "restored"):
        check(what)
    events = lambda: elasticache.describe_events(SourceIdentifier=groups["customer"], SourceType="replication-group")["Events"]
    wait_for("an event", lambda: any("the KMS key can't be used" in event["Message"] for event in events()))
    assert described(elasticache, groups["customer"])["Status"] != "available"
    region.down()
    region.up()
    kms.enable_key(KeyId=key)
    for what in groups:
        check(what)
    assert on_disk(region, planted) == {"plain"}

    # An unencrypted snapshot gets a key when it is copied or taken.
    plain = {"ReplicationGroupId": groups["plain"]}
    assert completed(elasticache, elasticache.create_snapshot(**plain, SnapshotName="keyed", KmsKeyId=key))["KmsKeyId"] == key
    completed(elasticache, elasticache.create_snapshot(**plain, SnapshotName="plain"))
    copy = elasticache.copy_snapshot(SourceSnapshotName="plain", TargetSnapshotName="copied", KmsKeyId=key)
    elasticache.delete_snapshot(SnapshotName="plain")
    assert completed(elasticache, copy)["KmsKeyId"] == key
    for snapshot in ("keyed", "copied"):
        assert connect(elasticache, make(elasticache, SnapshotName=snapshot)).get("planted") == planted["plain"]
