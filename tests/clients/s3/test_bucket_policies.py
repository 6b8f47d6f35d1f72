"""Which bucket policies are accepted, which are public, and whom they name."""

import json

import pytest
from botocore.exceptions import ClientError
from buckets import statement, temporary_bucket
from calls import error_of, outcome
from identities import ONCE, Person, policy, settles


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as bucket:
        yield bucket


@pytest.mark.parametrize("condition, is_public", [
    ({"IpAddress": {"aws:SourceIp": "0.0.0.0/0"}}, True),
    ({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}, True),
    ({"StringNotEquals": {"aws:PrincipalAccount": "444455556666"}}, True),
    ({"StringLike": {"aws:PrincipalAccount": "*"}}, True),
    ({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}, False),
    ({"StringEquals": {"aws:PrincipalAccount": "444455556666"}}, False),
])
def test_a_policy_for_everyone_is_public_unless_fixed_values_restrict_it(s3, bucket, condition, is_public):
    request = {"Bucket": bucket, "Policy": policy(statement("Allow", bucket, Condition=condition))}
    assert outcome(s3.put_bucket_policy, **request) == ("AccessDenied" if is_public else "OK")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(**request)
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"] == is_public


def test_a_new_user_with_a_deleted_users_name_gains_nothing(session, iam, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    person = Person(iam, session)
    user_id = iam.get_user(UserName=person.name)["User"]["UserId"]
    document = policy(statement("Allow", bucket, principal={"AWS": person.arn}))
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == document
    settles(person.client("s3").get_object, "OK", Bucket=bucket, Key="a")
    person.remove()
    iam.create_user(UserName=person.name)
    try:
        key = iam.create_access_key(UserName=person.name)["AccessKey"]
        settles(person.client("sts", key).get_caller_identity, "OK")
        assert outcome(person.client("s3", key).get_object, Bucket=bucket, Key="a") == "AccessDenied"
        assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"][0]["Principal"] == {"AWS": user_id}
        s3.put_bucket_policy(Bucket=bucket, Policy=document)
        settles(person.client("s3", key).get_object, "OK", Bucket=bucket, Key="a")
    finally:
        person.remove()


def test_a_policy_cannot_name_a_user_that_does_not_exist(s3, bucket, account):
    principal = {"AWS": f"arn:aws:iam::{account}:user/no-such-user"}
    with pytest.raises(ClientError) as info:
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("Allow", bucket, principal=principal)))
    assert error_of(info) == ("MalformedPolicy", "Invalid principal in policy")


def test_statements_may_share_a_sid(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    denies = [statement("Deny", bucket, action, Sid="Same") for action in ("s3:GetObject", "s3:PutObject")]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(*denies))
    outcomes = [outcome(call, Bucket=bucket, Key="a") for call in (s3.get_object, s3.put_object, s3.get_object_tagging)]
    assert outcomes == ["AccessDenied", "AccessDenied", "OK"]


def test_a_syntax_error_is_located(s3, bucket):
    with pytest.raises(ClientError) as info:
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("Deny", bucket), statement("Deny", bucket, Efect="Deny")))
    assert error_of(info) == ("MalformedPolicy", 'Syntax errors in policy. Statement 2: Unknown element "Efect".')
