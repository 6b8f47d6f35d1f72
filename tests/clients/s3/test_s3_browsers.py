"""S3: unsigned requests, Block Public Access and CORS."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest
import requests
from botocore.config import Config
from browsers import allow_origin, code_of, make_public, send
from buckets import statement, temporary_bucket
from calls import outcome, until
from derived.account import Account
from identities import ONCE, policy
from own_region import DYNAMODB, FRONT
from sessions import new_session

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("cloudtrail")]

DENIED = (403, "AccessDenied")
ORIGIN = "https://app.example.com"


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as bucket:
        s3.put_object(Bucket=bucket, Key="open/a", Body=b"open")
        s3.put_object(Bucket=bucket, Key="secret", Body=b"secret")
        yield bucket


@pytest.fixture(scope="module")
def own_account(s3):
    account = Account(s3.meta.endpoint_url)
    yield account
    account.delete()


def cors_headers(response):
    prefix = "access-control-"
    return {name.removeprefix(prefix): value for name, value in response.headers.lower_items() if name.startswith(prefix)}


def test_only_what_the_policy_makes_public_needs_no_signature(s3, bucket):
    assert code_of(send(s3, "GET", f"/{bucket}/open/a")) == DENIED
    make_public(s3, bucket, statement("Allow", bucket) | {"Resource": f"arn:aws:s3:::{bucket}/open/*"})
    assert send(s3, "GET", f"/{bucket}/open/a").content == b"open"
    assert send(s3, "GET", "/open/a", bucket, {"Range": "bytes=1-2"}).content == b"pe"
    for method, path in [("GET", "/secret"), ("GET", "/open/missing"), ("GET", "/"), ("GET", "/?policy"), ("PUT", "/"),
                         ("GET", "/open/a?tagging"), ("GET", "/open/a?versionId=null"), ("PUT", "/open/a"),
                         ("DELETE", "/open/a")]:
        assert code_of(send(s3, method, path, bucket)) == DENIED, (method, path)
    assert code_of(send(s3, "GET", "/open/a?response-content-type=text/html", bucket)) == (400, "InvalidRequest")
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    assert code_of(send(s3, "GET", f"/{bucket}/open/a")) == DENIED


def test_a_grant_to_the_owners_account_is_denied_to_anonymous_callers(s3, bucket, account):
    own = {"StringEquals": {"aws:PrincipalAccount": account}}
    make_public(s3, bucket, statement("Allow", bucket, principal={"AWS": account}), statement("Allow", bucket, Condition=own))
    assert code_of(send(s3, "GET", f"/{bucket}/secret")) == DENIED


def test_conditions_and_denials_apply_to_anonymous_callers(s3, bucket):
    referred = statement("Allow", bucket, "s3:*", Condition={"StringLike": {"aws:Referer": f"{ORIGIN}/*"}})
    make_public(s3, bucket, referred, statement("Deny", bucket, "s3:*") | {
        "Resource": f"arn:aws:s3:::{bucket}/secret", "Condition": {"StringEquals": {"aws:PrincipalType": "Anonymous"}}})
    headers = {"Referer": f"{ORIGIN}/page"}
    assert code_of(send(s3, "GET", "/open/a", bucket)) == DENIED
    assert code_of(send(s3, "GET", "/secret", bucket, headers)) == DENIED
    assert send(s3, "PUT", "/new", bucket, headers, data=b"new").status_code == 200
    assert send(s3, "GET", "/new", bucket, headers).content == b"new"
    assert code_of(send(s3, "PUT", f"/copy?x-amz-copy-source={bucket}/new", bucket, headers)) == DENIED
    assert code_of(send(s3, "POST", "/parts?uploads", bucket, headers)) == DENIED
    s3.put_object(Bucket=bucket, Key="kms", Body=b"a", ServerSideEncryption="aws:kms")
    assert code_of(send(s3, "GET", "/kms", bucket, headers)) == (400, "InvalidArgument")


def test_a_public_acl_allows_reading_until_it_is_ignored(s3, bucket):
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    s3.put_object_acl(Bucket=bucket, Key="open/a", ACL="public-read")
    s3.put_object_acl(Bucket=bucket, Key="secret", ACL="authenticated-read")
    assert [send(s3, "GET", path, bucket).status_code for path in ("/open/a", "/secret", "/")] == [200, 403, 403]
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    assert code_of(send(s3, "GET", "/open/a", bucket)) == DENIED


def control_client(s3, monkeypatch):
    resolve = socket.getaddrinfo
    # The client prefixes the host name with the account's id.
    monkeypatch.setattr(socket, "getaddrinfo", lambda _host, *rest: resolve(urlsplit(s3.meta.endpoint_url).hostname, *rest))
    key = s3._get_credentials()
    return new_session(key.access_key, key.secret_key).client(
        "s3control", endpoint_url=f"http://localhost:{urlsplit(s3.meta.endpoint_url).port}", config=ONCE)


def test_the_accounts_block_overrides_its_buckets(own_account, account, monkeypatch):
    s3 = own_account.client("s3")
    control = control_client(s3, monkeypatch)
    block = {"BlockPublicAcls": False, "IgnorePublicAcls": False, "BlockPublicPolicy": True, "RestrictPublicBuckets": True}
    assert outcome(control.get_public_access_block, AccountId=own_account.id) == "NoSuchPublicAccessBlockConfiguration"
    assert outcome(control.put_public_access_block, AccountId=account, PublicAccessBlockConfiguration=block) == "AccessDenied"
    with temporary_bucket(s3) as bucket:
        s3.put_object(Bucket=bucket, Key="a", Body=b"a")
        make_public(s3, bucket)
        control.put_public_access_block(AccountId=own_account.id, PublicAccessBlockConfiguration=block)
        assert control.get_public_access_block(AccountId=own_account.id)["PublicAccessBlockConfiguration"] == block
        assert code_of(send(s3, "GET", "/a", bucket)) == DENIED
        assert outcome(s3.put_bucket_policy, Bucket=bucket, Policy=policy(statement("Allow", bucket))) == "AccessDenied"
        control.delete_public_access_block(AccountId=own_account.id)
        assert send(s3, "GET", "/a", bucket).content == b"a"


def test_anonymous_management_calls_leave_few_events_and_dont_slow_reads(own_account):
    s3, trail = own_account.client("s3"), own_account.client("cloudtrail")
    with temporary_bucket(s3) as bucket, ThreadPoolExecutor(6) as pool:
        s3.put_object(Bucket=bucket, Key="a", Body=b"a")
        make_public(s3, bucket)
        codes = list(pool.map(lambda _: code_of(send(s3, "GET", "/?website", bucket)), range(120)))
        # Each of the three control nodes accepts 30.
        assert set(codes) == {DENIED, (503, "SlowDown")} and codes.count(DENIED) <= 90
        assert set(pool.map(lambda _: send(s3, "GET", "/a", bucket).content, range(300))) == {b"a"}
    attributes = [{"AttributeKey": "EventName", "AttributeValue": "GetBucketWebsite"}]
    events = until(lambda: trail.lookup_events(LookupAttributes=attributes)["Events"], bool, 60)
    assert json.loads(events[0]["CloudTrailEvent"])["userIdentity"]["accountId"] == "anonymous"


@pytest.mark.slow
def test_slow_anonymous_downloads_are_limited_and_signed_ones_are_not(s3, bucket):
    s3.put_object(Bucket=bucket, Key="large", Body=bytes(24 << 20))
    make_public(s3, bucket)
    with ExitStack() as stalled:
        statuses = (stalled.enter_context(send(s3, "GET", "/large", bucket, stream=True)).status_code for _ in range(100))
        assert next((status for status in statuses if status != 200), None) == 503
        assert send(s3, "GET", "/open/a", bucket).content == b"open"
        assert len(s3.get_object(Bucket=bucket, Key="large")["Body"].read()) == 24 << 20
    until(lambda: send(s3, "GET", "/large", bucket).status_code, lambda status: status == 200, 60)


def test_cors_rules_are_validated_stored_and_deleted(s3, bucket):
    rule = {"ID": "a", "AllowedOrigins": [ORIGIN], "AllowedMethods": ["GET"], "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 0}
    for rules, code in [([rule | {"AllowedMethods": ["PATCH"]}], "InvalidRequest"), ([rule] * 101, "MalformedXML"),
                        ([rule | {"AllowedOrigins": ["*.*"]}], "InvalidRequest"), ([rule], "OK")]:
        assert outcome(s3.put_bucket_cors, Bucket=bucket, CORSConfiguration={"CORSRules": rules}) == code
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [rule]
    s3.delete_bucket_cors(Bucket=bucket)
    assert outcome(s3.get_bucket_cors, Bucket=bucket) == "NoSuchCORSConfiguration"


def test_a_preflight_needs_a_rule_for_its_origin_method_and_headers(s3, bucket):
    def preflight(origin=ORIGIN, method="PUT", headers="Content-Type, x-amz-meta-a"):
        request = {"Origin": origin, "Access-Control-Request-Method": method, "Access-Control-Request-Headers": headers}
        return send(s3, "OPTIONS", f"/{bucket}/k", headers=request)
    assert code_of(preflight()) == (403, "AccessForbidden")
    allow_origin(s3, bucket, "https://*.example.com", "GET", "PUT", AllowedHeaders=["content-type", "X-Amz-*"], MaxAgeSeconds=60)
    assert cors_headers(preflight()) == {
        "allow-origin": ORIGIN, "allow-credentials": "true", "allow-methods": "GET, PUT", "max-age": "60",
        "allow-headers": "content-type, x-amz-meta-a"}
    for refused in preflight(f"{ORIGIN}.evil.test"), preflight(method="DELETE"), preflight(headers="authorization"):
        assert (code_of(refused), cors_headers(refused)) == ((403, "AccessForbidden"), {})
    assert code_of(send(s3, "OPTIONS", f"/{bucket}/k")) == (400, "BadRequest")


def test_responses_and_errors_have_cors_headers_only_by_a_rule(s3, bucket):
    urls = [s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": key}) for key in ("secret", "missing")]
    urls += [urls[0].replace("secret", "forged"), urls[0].partition("?")[0]]

    def get_all():
        responses = [requests.get(url, headers={"Origin": ORIGIN}, timeout=60) for url in urls]
        assert [response.status_code for response in responses] == [200, 404, 403, 403]
        return list(map(cors_headers, responses))
    assert get_all() == [{}] * 4
    allow_origin(s3, bucket, "*", "GET", ExposeHeaders=["ETag"])
    assert get_all() == [{"allow-origin": "*", "allow-methods": "GET", "expose-headers": "ETag"}] * 4


def test_the_data_nodes_port_keeps_the_sandbox_and_the_buckets_rules(session, s3, bucket):
    endpoint = urlsplit(s3.meta.endpoint_url)
    relayed = session.client("s3", endpoint_url=f"http://{endpoint.hostname}:{endpoint.port - FRONT + DYNAMODB}",
                             config=Config(signature_version="s3v4"))
    url = relayed.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "secret"})
    response = requests.get(url, headers={"Origin": ORIGIN}, timeout=60)
    assert (response.content, response.headers["Content-Security-Policy"], cors_headers(response)) == (b"secret", "sandbox", {})
    allow_origin(s3, bucket, ORIGIN, "GET")
    assert cors_headers(requests.get(url, headers={"Origin": ORIGIN}, timeout=60))["allow-origin"] == ORIGIN


def test_other_services_keep_their_health_page_and_allow_every_origin(s3):
    endpoint = urlsplit(s3.meta.endpoint_url)
    for port in endpoint.port, endpoint.port - FRONT + DYNAMODB:
        for host in "localhost", "dynamodb.localhost":
            url, headers = f"http://{endpoint.hostname}:{port}/", {"Host": f"{host}:{port}", "Origin": ORIGIN}
            assert requests.get(url, headers=headers, timeout=60).text.startswith("healthy")
            assert cors_headers(requests.options(url, headers=headers, timeout=60))["allow-origin"] == "*"


def test_routes_are_never_served_on_a_subdomain(s3, bucket):
    s3.put_object(Bucket=bucket, Key="_console/sign-in", Body=b"an object")
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    make_public(s3, bucket)
    assert "Sign in" in send(s3, "GET", "/_console/sign-in").text
    for subdomain in bucket, f"{bucket}.s3", f"{bucket}.s3-website":
        response = send(s3, "GET", "/_console/sign-in", subdomain)
        assert (response.content, response.headers.get("Content-Security-Policy")) == (b"an object", None)
    for subdomain in "s3", "s3-website", "no-such-bucket":
        for path in "/_console/sign-in", "/_breakwater/health":
            assert code_of(send(s3, "GET", path, subdomain)) == (404, "NoSuchBucket")
    for subdomain in "", "s3":
        assert send(s3, "GET", f"/{bucket}/open/a", subdomain).headers["Content-Security-Policy"] == "sandbox"


@pytest.mark.smoke("s3control")
def test_s3_control_changes_a_buckets_tags_even_with_abac(own_account, account):
    s3, control = own_account.client("s3"), own_account.client("s3control")
    with temporary_bucket(s3) as bucket:
        target = {"AccountId": own_account.id, "ResourceArn": f"arn:aws:s3:::{bucket}"}
        assert control.list_tags_for_resource(**target)["Tags"] == []
        s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Enabled"})
        control.tag_resource(**target, Tags=[{"Key": key, "Value": "1"} for key in ("a", "b c", "d")])
        control.tag_resource(**target, Tags=[{"Key": "a", "Value": "2"}])
        control.untag_resource(**target, TagKeys=["b c", "d", "absent"])
        tags = [{"Key": "a", "Value": "2"}]
        assert control.list_tags_for_resource(**target)["Tags"] == s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags
        for members, code in [
            ({"Tags": [{"Key": "aws:a", "Value": ""}]}, "InvalidTag"),
            ({"Tags": [{"Key": str(number), "Value": ""} for number in range(50)]}, "BadRequest"),
            ({"AccountId": account}, "AccessDenied"),
            ({"ResourceArn": f"arn:aws:s3:::{bucket}-absent"}, "NoSuchBucket"),
            ({"ResourceArn": own_account.arn("s3", "accesspoint/a")}, "NotImplemented"),
        ]:
            assert outcome(control.tag_resource, **target | {"Tags": tags} | members) == code
    assert outcome(control.list_access_points, AccountId=own_account.id) == "NotImplemented"
