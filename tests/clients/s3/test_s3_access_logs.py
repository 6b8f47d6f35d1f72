"""Server access logs, and the bucket policies with which logs are delivered."""

import re

import pytest
import requests
from calls import outcome
from derived.account import Account, Transport
from identities import allow, name, policy
from own_region import wait_for

FIELD = re.compile(r'\[[^\]]*\]|"[^"]*"|\S+')
FIELDS = """owner bucket time address requester request_id operation key uri status error sent size total_ms turn_around_ms
    referer agent version host_id signature cipher authentication host tls access_point acl_required""".split()
FILE = r"\d{4}(-\d\d){5}-[0-9A-F]{16}"
LOGGING = {"Service": "logging.s3.amazonaws.com"}


@pytest.fixture(scope="module")
def own(sts):
    created = Account(sts.meta.endpoint_url)
    yield created
    created.delete()


@pytest.fixture(scope="module")
def s3(own):
    return own.client("s3")


def new_bucket(s3, **members):
    bucket = name("logs")
    s3.create_bucket(Bucket=bucket, **members)
    return bucket


def enable(s3, bucket, target, **members):
    enabled = {"TargetBucket": target, "TargetPrefix": "access/", **members}
    s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": enabled})
    assert s3.get_bucket_logging(Bucket=bucket)["LoggingEnabled"] == enabled


def keys(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def records(s3, target, *request_ids):
    """Waits for the records of these requests."""

    def delivered():
        text = "".join(s3.get_object(Bucket=target, Key=key)["Body"].read().decode() for key in keys(s3, target))
        parsed = [dict(zip(FIELDS, FIELD.findall(line), strict=True)) for line in text.splitlines()]
        by_id = {record["request_id"]: record for record in parsed}
        return set(request_ids) <= by_id.keys() and [by_id[one] for one in request_ids]

    return wait_for("the records", delivered)


def request_id(response):
    return response["ResponseMetadata"]["RequestId"]


def test_requests_are_logged_in_the_format_of_aws(own, s3):
    source, unlisted, target = new_bucket(s3), new_bucket(s3), new_bucket(s3)
    condition = {"ArnLike": {"aws:SourceArn": f"arn:aws:s3:::{source}"}, "StringEquals": {"aws:SourceAccount": own.id}}
    s3.put_bucket_policy(
        Bucket=target, Policy=policy(allow("s3:PutObject", f"arn:aws:s3:::{target}/*", Principal=LOGGING, Condition=condition)))
    stranger = own.create_user(allow("iam:ListAccountAliases", "*"))
    stranger.wait_until_allowed()
    enable(s3, unlisted, target, TargetPrefix="unlisted/")
    enable(s3, source, target)

    put = s3.put_object(Bucket=source, Key="a b", Body=b"12345")
    get = own.administrator.client("s3", Transport(is_https=True)).get_object(Bucket=source, Key="a b", Range="bytes=0-1")
    with pytest.raises(stranger.client("s3").exceptions.ClientError) as denied:
        stranger.client("s3").delete_object(Bucket=source, Key="a b")
    url = s3.generate_presigned_url("get_object", {"Bucket": source, "Key": "missing"})
    presigned = requests.get(url, headers={"User-Agent": 'a "quoted" agent'}, timeout=60)
    put, get, denied, presigned = records(
        s3, target, *map(request_id, (put, get, denied.value.response)), presigned.headers["x-amz-request-id"])

    def fields(record, names):
        return " ".join(record[one] for one in names.split())

    assert fields(put, "owner bucket") == f"{s3.list_buckets()['Owner']['ID']} {source}"
    assert re.fullmatch(r"\[\d\d/\w{3}/\d{4}(:\d\d){3} \+0000\]", put["time"])
    assert fields(put, "operation key uri status error size") == f'REST.PUT.OBJECT a%20b "PUT /{source}/a%20b HTTP/1.1" 200 - 5'
    assert fields(get, "operation status sent size signature authentication") == "REST.GET.OBJECT 206 2 5 SigV4 AuthHeader"
    assert get["tls"].startswith("TLSv1.") and get["cipher"] != "-" and put["tls"] == "-"
    assert fields(denied, "operation status error") == "REST.DELETE.OBJECT 403 AccessDenied"
    assert denied["requester"].endswith(f":user/{stranger.name}")
    assert fields(presigned, "status error authentication agent") == '404 NoSuchKey QueryString "a %22quoted%22 agent"'
    assert "Signature=XXXX" in presigned["uri"]
    # The policy doesn't list the other bucket, whose first request was logged earlier.
    assert all(re.fullmatch(f"access/{FILE}", key) for key in keys(s3, target))

    s3.put_bucket_logging(Bucket=source, BucketLoggingStatus={})
    assert "LoggingEnabled" not in s3.get_bucket_logging(Bucket=source)


def test_an_acl_allows_delivery_under_partitioned_keys(own, s3):
    source, target = new_bucket(s3), new_bucket(s3, ObjectOwnership="ObjectWriter", ACL="log-delivery-write")
    grant = {"Grantee": {"Type": "CanonicalUser", "ID": "a" * 64}, "Permission": "READ"}
    enable(s3, source, target, TargetGrants=[grant],
           TargetObjectKeyFormat={"PartitionedPrefix": {"PartitionDateSource": "EventTime"}})
    [listing] = records(s3, target, request_id(s3.list_objects_v2(Bucket=source)))
    assert (listing["operation"], listing["key"]) == ("REST.GET.BUCKET", "-")
    key = keys(s3, target)[0]
    assert re.fullmatch(rf"access/{own.id}/us-east-1/{source}/\d{{4}}/\d\d/\d\d/{FILE}", key) and "-00-00-00-" in key
    assert grant in s3.get_object_acl(Bucket=target, Key=key)["Grants"]


def test_the_target_must_be_a_bucket_of_the_same_account(s3, session):
    source, foreign = new_bucket(s3), new_bucket(session.client("s3"))
    for target in name("missing"), foreign:
        status = {"LoggingEnabled": {"TargetBucket": target, "TargetPrefix": ""}}
        assert outcome(s3.put_bucket_logging, Bucket=source, BucketLoggingStatus=status) == "InvalidTargetBucketForLogging"
    session.client("s3").delete_bucket(Bucket=foreign)


def test_the_usual_policies_of_log_buckets_are_accepted(s3):
    bucket = new_bucket(s3)
    objects = f"arn:aws:s3:::{bucket}/*"
    services = ["delivery.logs.amazonaws.com", "logdelivery.elasticloadbalancing.amazonaws.com"]
    document = policy(
        allow("s3:PutObject", objects, Principal={"AWS": "arn:aws:iam::127311923021:root"}),
        allow("s3:PutObject", objects, Principal={"Service": services},
              Condition={"StringEquals": {"s3:x-amz-acl": "bucket-owner-full-control"}}),
        *(allow("s3:GetObject", objects, Principal="*", Condition={"StringEquals": {key: value}})
          for key, value in [("aws:SourceVpce", "vpce-1a2b3c4d"), ("aws:SourceVpc", "vpc-1a2b3c4d")]))
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    assert not s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]


def test_acceleration_and_requester_pays_can_only_be_disabled(s3):
    bucket = new_bucket(s3)
    for payer, status, code in ("Requester", "Enabled", "NotImplemented"), ("BucketOwner", "Suspended", "OK"):
        assert outcome(s3.put_bucket_request_payment, Bucket=bucket, RequestPaymentConfiguration={"Payer": payer}) == code
        assert outcome(s3.put_bucket_accelerate_configuration, Bucket=bucket, AccelerateConfiguration={"Status": status}) == code
    assert s3.get_bucket_accelerate_configuration(Bucket=bucket)["Status"] == "Suspended"
