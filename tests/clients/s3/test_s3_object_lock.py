"""Object Lock: nothing removes a locked version or shortens its retention."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from calls import outcome, until
from derived.account import Account
from identities import ONCE, allow, name, policy, settles
from root_users import ConsoleSession, new_password
from sessions import new_session

pytestmark = pytest.mark.no_retry

DENIED = "AccessDenied"
BYPASS = {"BypassGovernanceRetention": True}
TIMEOUT_S = 90


def in_days(days):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)


@pytest.fixture(scope="module")
def own_account(sts):
    """Only the deletion of its account removes a version in compliance mode."""
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def s3(own_account):
    return own_account.client("s3")


@pytest.fixture(scope="module")
def root(own_account, s3):
    console = ConsoleSession(s3.meta.endpoint_url)
    console.sign_in(own_account.id, new_password(own_account.id))
    assert console.is_signed_in()
    console.post("key/create")
    client = new_session(console.text("key"), console.text("secret")).client("s3", endpoint_url=s3.meta.endpoint_url, config=ONCE)
    settles(client.list_buckets, "OK")
    return client


@pytest.fixture
def bucket(s3):
    created = name("locked")
    s3.create_bucket(Bucket=created, ObjectLockEnabledForBucket=True)
    return created


def put(s3, bucket, key="k", mode=None, **members):
    """Returns the members that name the new version."""
    if mode:
        members = {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": in_days(2)} | members
    return {
        "Bucket": bucket,
        "Key": key,
        "VersionId": s3.put_object(Bucket=bucket, Key=key, Body=b"kept", **members)["VersionId"],
    }


def retain(client, version, mode, until_date, **members):
    return outcome(client.put_object_retention, **version, Retention={"Mode": mode, "RetainUntilDate": until_date}, **members)


def delete_in_batch(client, *versions, **members):
    objects = [{"Key": version["Key"], "VersionId": version["VersionId"]} for version in versions]
    response = client.delete_objects(Bucket=versions[0]["Bucket"], Delete={"Objects": objects}, **members)
    return {error["Key"]: error["Code"] for error in response.get("Errors", [])}


def user_of(account, *statements):
    user = account.create_user(allow("iam:ListAccountAliases", "*"), *statements)
    user.wait_until_allowed()
    return user.client("s3")


def set_default(s3, bucket, **retention):
    rule = {"Rule": {"DefaultRetention": retention}} if retention else {}
    return outcome(
        s3.put_object_lock_configuration, Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", **rule}
    )


def test_a_locked_version_survives_a_delete_a_lifecycle_rule_and_the_root_user(s3, root, bucket):
    locked, held = put(s3, bucket, "locked", "COMPLIANCE"), put(s3, bucket, "held", ObjectLockLegalHoldStatus="ON")
    for client in (s3, root):
        for version in (locked, held):
            assert outcome(client.delete_object, **version) == outcome(client.delete_object, **version, **BYPASS) == DENIED
        assert delete_in_batch(client, locked, held, put(s3, bucket, "free"), **BYPASS) == {"locked": DENIED, "held": DENIED}
        assert retain(client, locked, "COMPLIANCE", in_days(1), **BYPASS) == DENIED
        assert retain(client, locked, "GOVERNANCE", in_days(9), **BYPASS) == DENIED
        assert outcome(client.put_object_retention, **locked, Retention={}, **BYPASS) == DENIED
        suspended = outcome(client.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
        assert suspended == "InvalidBucketState"
        assert outcome(client.delete_bucket, Bucket=bucket) == "BucketNotEmpty"
    rule = {
        "Status": "Enabled",
        "Filter": {},
        "Expiration": {"Date": datetime(2020, 1, 1, tzinfo=UTC)},
        "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
    }
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    until(lambda: s3.list_objects_v2(Bucket=bucket)["KeyCount"], lambda count: count == 0, TIMEOUT_S)
    root.put_object(Bucket=bucket, Key="locked", Body=b"newer")
    assert [s3.get_object(**version)["Body"].read() for version in (locked, held)] == [b"kept"] * 2
    s3.put_object_legal_hold(**held, LegalHold={"Status": "OFF"})
    assert outcome(s3.delete_object, **held) == "OK"


def test_a_version_can_be_deleted_once_its_retention_has_ended(s3, bucket):
    end = in_days(0) + timedelta(seconds=5)
    version = put(s3, bucket, mode="COMPLIANCE", ObjectLockRetainUntilDate=end)
    until(lambda: outcome(s3.delete_object, **version), "OK".__eq__, TIMEOUT_S)
    assert datetime.now(UTC) >= end
    s3.delete_bucket(Bucket=bucket)


def test_governance_mode_yields_only_to_the_header_with_its_permission(own_account, s3, bucket):
    user = user_of(
        own_account,
        allow(["s3:Get*", "s3:Put*", "s3:Delete*"], "*"),
        allow("s3:BypassGovernanceRetention", f"arn:aws:s3:::{bucket}/mine"),
    )
    version, mine = put(s3, bucket, mode="GOVERNANCE"), put(s3, bucket, "mine", "GOVERNANCE")
    assert outcome(s3.delete_object, **version) == outcome(user.delete_object, **version, **BYPASS) == DENIED
    assert delete_in_batch(user, version, mine, **BYPASS) == {"k": DENIED}
    assert retain(user, version, "GOVERNANCE", in_days(3)) == "OK"
    assert retain(s3, version, "GOVERNANCE", in_days(1)) == retain(user, version, "GOVERNANCE", in_days(1), **BYPASS) == DENIED
    assert retain(s3, version, "GOVERNANCE", shorter := in_days(1), **BYPASS) == "OK"
    assert s3.get_object_retention(**version)["Retention"] == {"Mode": "GOVERNANCE", "RetainUntilDate": shorter}
    assert outcome(s3.delete_object, **version, **BYPASS) == "OK"


def test_a_retention_and_a_concurrent_deletion_never_both_succeed(s3, bucket):
    with ThreadPoolExecutor(2) as pool:
        for attempt in range(20):
            version = put(s3, bucket, f"k{attempt}")
            if attempt % 2:
                put(s3, bucket, version["Key"])
            locking = pool.submit(retain, s3, version, "COMPLIANCE", in_days(1))
            deleting = pool.submit(outcome, s3.delete_object, **version)
            results = (locking.result(), deleting.result(), outcome(s3.get_object, **version))
            assert results in (("OK", DENIED, "OK"), ("NoSuchVersion", "OK", "NoSuchVersion"))


def test_the_default_retention_applies_to_every_new_version(s3):
    bucket = name("b")
    s3.create_bucket(Bucket=bucket)
    assert outcome(s3.put_object, Bucket=bucket, Key="k", ObjectLockLegalHoldStatus="ON") == "InvalidRequest"
    assert set_default(s3, bucket) == "InvalidBucketState"
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    earlier = put(s3, bucket, "earlier")
    assert [
        set_default(s3, bucket, Mode="GOVERNANCE", **period) for period in ({"Days": 0}, {"Years": 101}, {}, {"Days": 3})
    ] == ["InvalidArgument", "InvalidArgument", "MalformedXML", "OK"]
    stored = s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]
    assert stored["Rule"] == {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}
    put(s3, bucket, "put")
    s3.copy_object(Bucket=bucket, Key="copied", CopySource=earlier)
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ObjectLockLegalHoldStatus="ON")["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    for key in ("put", "copied", "parts"):
        head = s3.head_object(Bucket=bucket, Key=key)
        assert (head["ObjectLockMode"], (head["ObjectLockRetainUntilDate"] - head["LastModified"]).days) == ("GOVERNANCE", 3), key
    assert s3.get_object_legal_hold(Bucket=bucket, Key="parts")["LegalHold"] == {"Status": "ON"}
    assert s3.head_object(**put(s3, bucket, "own", "COMPLIANCE"))["ObjectLockMode"] == "COMPLIANCE"
    assert outcome(s3.get_object_retention, **earlier) == "NoSuchObjectLockConfiguration"
    marker = s3.delete_object(Bucket=bucket, Key="put")["VersionId"]
    assert outcome(s3.delete_object, Bucket=bucket, Key="put", VersionId=marker) == "OK"
    for wrong in ({"ObjectLockMode": "COMPLIANCE"}, {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": in_days(-1)}):
        assert outcome(s3.put_object, Bucket=bucket, Key="k", **wrong) == "InvalidArgument"


def test_setting_and_reading_a_lock_need_their_own_permissions(own_account, s3, bucket):
    user = user_of(own_account, allow(["s3:GetObject", "s3:PutObject"], "*"))
    assert outcome(put, s3=user, bucket=bucket, mode="COMPLIANCE") == DENIED
    assert outcome(put, s3=user, bucket=bucket, ObjectLockLegalHoldStatus="ON") == DENIED
    version = put(s3, bucket, mode="GOVERNANCE", ObjectLockLegalHoldStatus="ON")
    assert not [member for member in user.head_object(Bucket=bucket, Key="k") if member.startswith("ObjectLock")]
    s3.put_bucket_policy(
        Bucket=bucket,
        Policy=policy(
            {
                "Effect": "Deny",
                "Principal": "*",
                "Action": "s3:PutObjectRetention",
                "Resource": f"arn:aws:s3:::{bucket}/*",
                "Condition": {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": 10}},
            }
        ),
    )
    assert [retain(s3, version, "GOVERNANCE", in_days(days)) for days in (10.5, 10)] == [DENIED, "OK"]
    assert outcome(put, s3=s3, bucket=bucket, mode="GOVERNANCE", ObjectLockRetainUntilDate=in_days(11)) == DENIED
