"""The archive classes and RestoreObject."""

import datetime
import email.utils

import pytest
from botocore.exceptions import ClientError
from bucket_events import BucketEvents
from calls import outcome
from derived.account import Account
from identities import name
from own_region import wait_for


@pytest.fixture(scope="module")
def own(sts):
    created = Account(sts.meta.endpoint_url)
    yield created
    created.delete()


@pytest.fixture
def bucket(own):
    created = name("archive")
    own.client("s3").create_bucket(Bucket=created)
    return created


def status(response):
    return response["ResponseMetadata"]["HTTPStatusCode"]


def test_an_archived_object_is_read_only_after_its_restore(own, bucket):
    s3, where = own.client("s3"), {"Bucket": bucket, "Key": "old"}
    events = BucketEvents(own, bucket, "s3:ObjectRestore:*")
    s3.put_object(**where, Body=b"data", StorageClass="GLACIER")
    with pytest.raises(ClientError) as refused:
        s3.get_object(**where)
    response = refused.value.response
    assert (status(response), response["Error"]["Code"], response["StorageClass"]) == (403, "InvalidObjectState", "GLACIER")
    assert outcome(s3.copy_object, Bucket=bucket, Key="copy", CopySource=where) == "InvalidObjectState"
    head = s3.head_object(**where)
    assert (head["StorageClass"], head.get("Restore")) == ("GLACIER", None)

    assert status(s3.restore_object(**where, RestoreRequest={"Days": 2, "GlacierJobParameters": {"Tier": "Bulk"}})) == 202
    assert events.first("ObjectRestore:Post")["s3"]["object"]["key"] == "old"
    completed = events.first("ObjectRestore:Completed")
    restored = s3.get_object(**where)
    assert (restored["Body"].read(), restored["StorageClass"]) == (b"data", "GLACIER")
    assert restored["Restore"].startswith('ongoing-request="false", expiry-date="')
    expiry = email.utils.parsedate_to_datetime(restored["Restore"].split('"')[3])
    assert 2 <= (expiry - datetime.datetime.fromisoformat(completed["eventTime"])).days <= 3
    assert completed["glacierEventData"]["restoreEventData"] == {
        "lifecycleRestorationExpiryTime": f"{expiry:%Y-%m-%d}T00:00:00.000Z", "lifecycleRestoreStorageClass": "GLACIER"}

    assert status(s3.restore_object(**where, RestoreRequest={"Days": 10})) == 200
    [listed] = s3.list_objects_v2(Bucket=bucket, OptionalObjectAttributes=["RestoreStatus"])["Contents"]
    assert not listed["RestoreStatus"]["IsRestoreInProgress"] and listed["RestoreStatus"]["RestoreExpiryDate"] > expiry
    assert "RestoreStatus" not in s3.list_objects_v2(Bucket=bucket)["Contents"][0]
    s3.copy_object(**where, CopySource=where, StorageClass="STANDARD")
    assert not {"Restore", "StorageClass"} & s3.head_object(**where).keys()


def test_invalid_restores_are_refused(own, bucket):
    s3 = own.client("s3")
    s3.put_object(Bucket=bucket, Key="warm", StorageClass="GLACIER_IR")
    s3.put_object(Bucket=bucket, Key="deep", StorageClass="DEEP_ARCHIVE")
    for key, request, code in [
        ("warm", {"Days": 1}, "InvalidObjectState"),
        ("missing", {"Days": 1}, "NoSuchKey"),
        ("deep", {}, "MalformedXML"),
        ("deep", {"Days": 0}, "InvalidArgument"),
        ("deep", {"Days": 1, "GlacierJobParameters": {"Tier": "Expedited"}}, "InvalidArgument"),
        ("deep", {"Type": "SELECT"}, "NotImplemented"),
    ]:
        assert outcome(s3.restore_object, Bucket=bucket, Key=key, RestoreRequest=request) == code, request


def test_lifecycle_rules_move_objects_only_to_colder_classes(own, bucket):
    s3 = own.client("s3")
    s3.put_object(Bucket=bucket, Key="deep", Body=b"small", StorageClass="DEEP_ARCHIVE")
    s3.put_object(Bucket=bucket, Key="new", Body=b"small")
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Date": "2020-01-01", "StorageClass": "GLACIER"}]}
    s3.put_bucket_lifecycle_configuration(
        Bucket=bucket, LifecycleConfiguration={"Rules": [rule]}, TransitionDefaultMinimumObjectSize="varies_by_storage_class")
    wait_for("the transition", lambda: outcome(s3.get_object, Bucket=bucket, Key="new") == "InvalidObjectState")
    assert [one["StorageClass"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["DEEP_ARCHIVE", "GLACIER"]
