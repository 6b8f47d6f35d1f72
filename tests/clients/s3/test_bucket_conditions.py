"""A Deny on one of S3's condition keys stops the requests that have the key, and no others."""

import urllib.error
import urllib.request

import pytest
from botocore.config import Config
from buckets import statement, temporary_bucket
from calls import outcome
from identities import ONCE, Person, allow, name, policy, settles

DENIED = "AccessDenied"
LIVE = {"TagSet": [{"Key": "stage", "Value": "live"}]}


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as bucket:
        s3.put_object(Bucket=bucket, Key="a")
        yield bucket


@pytest.fixture(scope="module")
def user(iam, session):
    """The client of a user who may do everything in S3, except what involves the tag stage=live."""
    person = Person(iam, session)
    keys = ["s3:ExistingObjectTag", "s3:RequestObjectTag", "aws:ResourceTag", "aws:RequestTag"]
    denies = [{**allow("s3:*", "*", Condition={"StringEquals": {f"{key}/stage": "live"}}), "Effect": "Deny"} for key in keys]
    iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=policy(allow("s3:*", "*"), *denies))
    client = person.client("s3")
    settles(client.list_buckets, "OK")
    yield client
    person.remove()


def deny(s3, bucket, condition):
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("Deny", bucket, "s3:*", Condition=condition)))


def test_a_deny_by_an_objects_tag_stops_reads_tagging_and_copies(s3, user, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old = s3.put_object(Bucket=bucket, Key="was-live", Tagging="stage=live")["VersionId"]
    s3.put_object(Bucket=bucket, Key="was-live", Tagging="stage=test")
    s3.put_object(Bucket=bucket, Key="live", Tagging="stage=live")
    target = {"Bucket": bucket, "Key": "copy"}
    part = target | {"UploadId": s3.create_multipart_upload(**target)["UploadId"], "PartNumber": 1}
    for source, expected in [({"Key": "live"}, DENIED), ({"Key": "was-live", "VersionId": old}, DENIED),
                             ({"Key": "was-live"}, "OK")]:
        source["Bucket"] = bucket
        assert outcome(user.head_object, **source) == {DENIED: "403", "OK": "OK"}[expected], source
        outcomes = [
            outcome(user.get_object, **source), outcome(user.get_object_acl, **source),
            outcome(user.get_object_attributes, **source, ObjectAttributes=["ETag"]),
            outcome(user.copy_object, **target, CopySource=source), outcome(user.upload_part_copy, **part, CopySource=source),
            outcome(user.get_object_tagging, **source), outcome(user.put_object_tagging, **source, Tagging={"TagSet": []}),
            outcome(user.delete_object_tagging, **source)]
        assert outcomes == [expected] * 8, source


def test_a_deny_by_a_requests_tag_stops_every_way_to_set_it(user, bucket):
    target, source = {"Bucket": bucket, "Key": "b"}, {"Bucket": bucket, "Key": "a"}
    for stage, expected in [("live", DENIED), ("test", "OK")]:
        header, tags = f"stage={stage}", [{"Key": "stage", "Value": stage}]
        outcomes = [
            outcome(user.put_object, **target, Tagging=header), outcome(user.create_multipart_upload, **target, Tagging=header),
            outcome(user.copy_object, **target, CopySource=source, Tagging=header, TaggingDirective="REPLACE"),
            outcome(user.put_object_tagging, **source, Tagging={"TagSet": tags}),
            outcome(user.create_bucket, Bucket=(other := name("b")), CreateBucketConfiguration={"Tags": tags})]
        assert outcomes == [expected] * 5, stage
    user.delete_bucket(Bucket=other)


def test_a_buckets_tags_count_while_abac_is_enabled(s3, user, bucket):
    def outcomes():
        return [outcome(user.list_objects_v2, Bucket=bucket), outcome(user.get_bucket_tagging, Bucket=bucket),
                outcome(user.put_object, Bucket=bucket, Key="b"), outcome(user.delete_object, Bucket=bucket, Key="b")]

    s3.put_bucket_tagging(Bucket=bucket, Tagging=LIVE)
    assert outcomes() == ["OK"] * 4
    s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Enabled"})
    assert s3.get_bucket_abac(Bucket=bucket)["AbacStatus"] == {"Status": "Enabled"}
    assert outcomes() == [DENIED] * 4
    assert outcome(user.put_bucket_abac, Bucket=bucket, AbacStatus={"Status": "Disabled"}) == DENIED
    assert outcome(s3.delete_bucket_tagging, Bucket=bucket) == "BadRequest"
    deny(s3, bucket, {"StringEquals": {"s3:BucketTag/stage": "live"}})
    assert outcome(s3.get_object, Bucket=bucket, Key="a") == DENIED
    s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Disabled"})
    assert s3.get_bucket_abac(Bucket=bucket)["AbacStatus"] == {"Status": "Disabled"}
    assert outcomes() == ["OK"] * 4


def status(url, **headers):
    try:
        return urllib.request.urlopen(urllib.request.Request(url, headers=headers)).status
    except urllib.error.HTTPError as error:
        return error.code


def presigned(session, bucket, version):
    client = session.client("s3", config=ONCE.merge(Config(signature_version=version)))
    return client.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "a"})


def test_a_deny_by_referer(session, s3, bucket):
    deny(s3, bucket, {"StringLike": {"aws:Referer": "https://other.example/*"}})
    url = presigned(session, bucket, "s3v4")
    assert [status(url, Referer="https://other.example/page"), status(url, Referer="https://shop.example/"),
            status(url)] == [403, 200, 200]


def test_a_deny_by_how_a_request_is_signed(session, s3, bucket, account):
    urls = [presigned(session, bucket, version) for version in ("s3v4", "s3")]
    # Whether a signed header, a version 4 URL and a version 2 URL are denied.
    for condition, expected in [
        ({"StringEquals": {"s3:authType": "REST-QUERY-STRING"}}, [False, True, True]),
        ({"StringEquals": {"s3:signatureversion": "AWS"}}, [False, False, True]),
        ({"NumericGreaterThanEquals": {"s3:signatureAge": "0"}}, [False, True, False]),
        ({"NumericGreaterThan": {"s3:signatureAge": "3600000"}}, [False, False, False]),
        ({"StringNotEquals": {"s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD"}}, [True, False, False]),
        ({"StringEquals": {"s3:ResourceAccount": account}}, [True, True, True]),
    ]:
        deny(s3, bucket, condition)
        denied = [outcome(s3.get_object, Bucket=bucket, Key="a") == DENIED, *(status(url) == 403 for url in urls)]
        assert denied == expected, condition


def test_a_policy_can_require_conditional_writes(s3, bucket):
    deny(s3, bucket, {"Null": {"s3:if-none-match": "true"}, "Bool": {"s3:ObjectCreationOperation": "true"}})
    target = {"Bucket": bucket, "Key": "b"}
    assert outcome(s3.put_object, **target) == DENIED
    assert outcome(s3.create_multipart_upload, **target) == "OK"
    assert outcome(s3.put_object, **target, IfNoneMatch="*") == "OK"


def test_a_deny_by_version_covers_batches_and_the_source_of_a_copy(s3, bucket):
    deny(s3, bucket, {"StringEquals": {"s3:VersionId": "null"}})
    version = {"Key": "a", "VersionId": "null"}
    assert outcome(s3.copy_object, Bucket=bucket, Key="b", CopySource={"Bucket": bucket, **version}) == DENIED
    response = s3.delete_objects(Bucket=bucket, Delete={"Objects": [version, {"Key": "b"}]})
    assert [(error["Key"], error["Code"]) for error in response["Errors"]] == [("a", DENIED)]
