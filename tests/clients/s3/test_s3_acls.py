"""Ownership controls and ACLs, as other accounts and anonymous callers experience them."""

import pytest
from botocore import UNSIGNED
from botocore.config import Config
from calls import outcome
from derived.account import Account
from identities import ONCE, allow, name, policy
from large_objects import outcome_of, start_put
from sessions import new_session

pytestmark = pytest.mark.no_retry

DENIED = "AccessDenied"
ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"


@pytest.fixture(scope="module")
def accounts(sts):
    created = [Account(sts.meta.endpoint_url) for _ in range(2)]
    yield created
    for account in created:
        account.delete()


@pytest.fixture(scope="module")
def s3(accounts):
    return accounts[0].client("s3")


@pytest.fixture(scope="module")
def other(accounts):
    return accounts[1].client("s3")


@pytest.fixture(scope="module")
def anonymous(session):
    return session.client("s3", config=ONCE.merge(Config(signature_version=UNSIGNED)))


@pytest.fixture
def bucket(s3):
    """Has ACLs enabled, no Block Public Access, and the object `k`."""
    created = name("acl")
    s3.create_bucket(Bucket=created, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket=created)
    s3.put_object(Bucket=created, Key="k", Body=b"1")
    return created


def id_of(client):
    return client.list_buckets()["Owner"]["ID"]


def reads(bucket, *clients, key="k"):
    return [outcome(client.get_object, Bucket=bucket, Key=key) for client in clients]


def set_ownership(s3, bucket, ownership):
    return outcome(s3.put_bucket_ownership_controls, Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": ownership}]})


def block(s3, bucket, *settings):
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=dict.fromkeys(settings, True))


def test_a_new_bucket_has_no_acls(s3):
    bucket = name("b")
    assert outcome(s3.create_bucket, Bucket=bucket, ACL="public-read") == "InvalidBucketAclWithObjectOwnership"
    public = outcome(s3.create_bucket, Bucket=bucket, ACL="public-read", ObjectOwnership="ObjectWriter")
    assert public == "InvalidBucketAclWithBlockPublicAccessError"
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", ACL="bucket-owner-full-control")
    assert {
        outcome(s3.put_object, Bucket=bucket, Key="k", ACL="public-read"),
        outcome(s3.put_bucket_acl, Bucket=bucket, ACL="private"),
        outcome(s3.put_object_acl, Bucket=bucket, Key="k", ACL="private"),
    } == {"AccessControlListNotSupported"}
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, ACL="log-delivery-write")
    assert [grant["Permission"] for grant in s3.get_bucket_acl(Bucket=bucket)["Grants"]] == ["FULL_CONTROL", "WRITE", "READ_ACP"]
    assert set_ownership(s3, bucket, "BucketOwnerEnforced") == "InvalidBucketAclWithObjectOwnership"


def test_an_object_is_read_by_those_whom_its_acl_names(s3, other, anonymous, bucket):
    for acl, expected in [
        ({"ACL": "public-read"}, ["OK", "OK"]),
        ({"ACL": "authenticated-read"}, ["OK", DENIED]),
        ({"GrantRead": f'id="{id_of(other)}"'}, ["OK", DENIED]),
        ({"GrantReadACP": f'uri="{ALL_USERS}"'}, [DENIED, DENIED]),
        ({"ACL": "private"}, [DENIED, DENIED]),
    ]:
        s3.put_object_acl(Bucket=bucket, Key="k", **acl)
        assert reads(bucket, other, anonymous, s3) == [*expected, "OK"], acl
        assert outcome(other.put_object_acl, Bucket=bucket, Key="k", ACL="public-read") == DENIED
        assert outcome(other.get_object_acl, Bucket=bucket, Key="k") == ("OK" if "GrantReadACP" in acl else DENIED)
    s3.put_object(Bucket=bucket, Key="public", ACL="public-read")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/public")
    assert [reads(bucket, anonymous, key=key) for key in ("public", "copy", "missing")] == [["OK"], [DENIED], [DENIED]]
    s3.put_object(Bucket=bucket, Key="public")
    assert reads(bucket, anonymous, key="public") == [DENIED]


def test_a_grant_needs_the_iam_policy_of_its_account_and_yields_to_a_deny(accounts, s3, other, bucket):
    user = accounts[1].create_user(allow("iam:ListAccountAliases", "*"))
    user.wait_until_allowed()
    s3.put_object_acl(Bucket=bucket, Key="k", GrantRead=f"id={id_of(other)}")
    assert reads(bucket, other, user.client("s3")) == ["OK", DENIED]
    deny = {
        "Effect": "Deny",
        "Principal": {"AWS": accounts[1].id},
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::{bucket}/*",
    }
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(deny, allow("s3:ListBucket", f"arn:aws:s3:::{bucket}", Principal="*")))
    assert reads(bucket, other) == [DENIED]
    # A restricted policy loses only its grants.
    block(s3, bucket, "RestrictPublicBuckets")
    assert [*reads(bucket, other), outcome(other.list_objects_v2, Bucket=bucket)] == [DENIED, DENIED]


def test_a_grant_on_a_bucket_lists_and_adds_but_reaches_no_existing_object(s3, other, anonymous, bucket):
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    for key, client in (("theirs", other), ("unsigned", anonymous)):
        assert client.list_objects_v2(Bucket=bucket)["Contents"][0]["Key"] == "k"
        client.put_object(Bucket=bucket, Key=key, Body=b"2")
        assert {
            outcome(call, Bucket=bucket, Key="k") for call in (client.get_object, client.put_object, client.delete_object)
        } == {DENIED}
        assert {outcome(call, Bucket=bucket) for call in (client.get_bucket_acl, client.get_bucket_policy)} == {DENIED}
        assert reads(bucket, client, key="missing") == ["NoSuchKey"]
    assert reads(bucket, anonymous, s3, key="unsigned") == [DENIED, "OK"]
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = other.create_multipart_upload(**upload)["UploadId"]
    assert outcome(anonymous.upload_part, **upload, PartNumber=1) == outcome(anonymous.abort_multipart_upload, **upload) == DENIED
    part = {"PartNumber": 1, "ETag": other.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]}
    other.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    deleted = other.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in ("k", "theirs", "parts")]})
    assert [error["Key"] for error in deleted["Errors"]] == ["k"]


def test_a_grant_replaces_no_object_that_its_owner_wrote_during_the_upload(s3, other, bucket):
    s3.put_bucket_acl(Bucket=bucket, GrantWrite=f'id="{id_of(other)}"')
    key = other._get_credentials()
    connection = start_put(new_session(key.access_key, key.secret_key), other, f"{bucket}/new", 1, {"Expect": "100-continue"})
    # The body is requested only after authorization.
    assert connection.recv(100).startswith(b"HTTP/1.1 100")
    s3.put_object(Bucket=bucket, Key="new", Body=b"owner")
    connection.sendall(b"x")
    assert outcome_of(connection) == "SlowDown"
    assert outcome(other.put_object, Bucket=bucket, Key="new", Body=b"x") == DENIED
    assert s3.get_object(Bucket=bucket, Key="new")["Body"].read() == b"owner"


def test_ownership_decides_who_owns_what_another_account_writes(accounts, s3, other, anonymous, bucket):
    objects = f"arn:aws:s3:::{bucket}/*"
    s3.put_bucket_policy(
        Bucket=bucket,
        Policy=policy(
            allow(["s3:PutObject", "s3:PutObjectAcl"], objects, Principal={"AWS": accounts[1].id}),
            allow("s3:GetObject", objects, Principal="*"),
        ),
    )

    def write(key, **acl):
        other.put_object(Bucket=bucket, Key=key, **acl)
        return s3.list_objects(Bucket=bucket, Prefix=key)["Contents"][0]["Owner"]["ID"]

    # The bucket's policy grants nothing on an object that its owner doesn't own.
    assert (write("private"), reads(bucket, other, s3, anonymous, key="private")) == (id_of(other), ["OK", DENIED, DENIED])
    assert outcome(s3.copy_object, Bucket=bucket, Key="copy", CopySource=f"{bucket}/private") == DENIED
    assert (write("shared", ACL="bucket-owner-full-control"), reads(bucket, s3, key="shared")) == (id_of(other), ["OK"])
    assert set_ownership(s3, bucket, "BucketOwnerPreferred") == "OK"
    assert [write("given", ACL="bucket-owner-full-control"), write("retained")] == [id_of(s3), id_of(other)]
    assert set_ownership(s3, bucket, "BucketOwnerEnforced") == "OK"
    assert (s3.get_object_acl(Bucket=bucket, Key="private")["Owner"]["ID"], reads(bucket, s3, key="private")) == (
        id_of(s3),
        ["OK"],
    )
    assert set_ownership(s3, bucket, "ObjectWriter") == "OK"
    assert reads(bucket, s3, key="private") == [DENIED]
    assert outcome(s3.delete_object, Bucket=bucket, Key="private") == "OK"


def test_block_public_access_rejects_or_ignores_public_acls(s3, other, anonymous, bucket):
    s3.put_object_acl(Bucket=bucket, Key="k", ACL="public-read")
    block(s3, bucket, "BlockPublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
    for call in (s3.put_object, s3.put_object_acl, s3.create_multipart_upload):
        assert outcome(call, Bucket=bucket, Key="k", ACL="authenticated-read") == DENIED
    assert outcome(s3.put_bucket_acl, Bucket=bucket, GrantRead=f"uri={ALL_USERS}") == DENIED
    assert reads(bucket, other, anonymous) == ["OK", "OK"]
    block(s3, bucket, "IgnorePublicAcls")
    assert reads(bucket, other, anonymous) == [DENIED, DENIED]
    assert len(s3.get_object_acl(Bucket=bucket, Key="k")["Grants"]) == 1
    s3.delete_public_access_block(Bucket=bucket)
    assert reads(bucket, anonymous) == ["OK"]
    assert set_ownership(s3, bucket, "BucketOwnerEnforced") == "OK"
    assert reads(bucket, anonymous) == [DENIED]


def test_an_acl_document_is_validated_and_needs_its_permission(accounts, s3, other, bucket):
    owner = {"ID": id_of(s3)}
    grant = {"Grantee": {"Type": "CanonicalUser", "ID": id_of(other)}, "Permission": "READ_ACP"}
    for members, code in [
        ({}, "MissingSecurityHeader"),
        ({"ACL": "private", "GrantRead": f"uri={ALL_USERS}"}, "InvalidRequest"),
        ({"ACL": "private", "AccessControlPolicy": {"Owner": owner, "Grants": []}}, "UnexpectedContent"),
        ({"AccessControlPolicy": {"Grants": [grant]}}, "MalformedACLError"),
        ({"AccessControlPolicy": {"Owner": {"ID": id_of(other)}, "Grants": [grant]}}, DENIED),
        ({"GrantRead": "id=unknown"}, "InvalidArgument"),
        ({"AccessControlPolicy": {"Owner": owner, "Grants": [grant]}}, "OK"),
    ]:
        assert outcome(s3.put_bucket_acl, Bucket=bucket, **members) == code, members
    assert other.get_bucket_acl(Bucket=bucket)["Grants"] == [grant]
    user = accounts[0].create_user(allow(["iam:ListAccountAliases", "s3:PutObject"], "*"))
    user.wait_until_allowed()
    assert [outcome(user.client("s3").put_object, Bucket=bucket, Key="k", **acl) for acl in ({}, {"ACL": "public-read"})] == [
        "OK",
        DENIED,
    ]
