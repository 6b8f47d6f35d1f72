"""S3: static websites."""

import json
from urllib.parse import urlsplit

import pytest
from browsers import allow_origin, make_public, send
from buckets import temporary_bucket
from calls import outcome
from identities import ONCE, name

pytestmark = pytest.mark.uses("cloudformation")

INDEX = {"IndexDocument": {"Suffix": "index.html"}}


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    with temporary_bucket(s3) as bucket:
        for key in "index.html", "a b/index.html", "error.html":
            s3.put_object(Bucket=bucket, Key=key, Body=key.encode(), ContentType="text/html")
        make_public(s3, bucket)
        s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=INDEX)
        yield bucket


@pytest.fixture
def visit(s3, bucket):
    """Returns a response's status, and its location or text."""
    def request(path, method="GET", headers=None):
        response = send(s3, method, path, f"{bucket}.s3-website", headers)
        return response.status_code, response.headers.get("Location", response.text)
    return request


def test_folders_have_index_documents(s3, bucket, visit):
    assert visit("/") == visit("/?acl") == visit("/index.html") == (200, "index.html")
    assert visit("/a%20b/") == (200, "a b/index.html")
    assert visit("/a%20b") == (302, "/a%20b/")
    assert visit("/", "HEAD") == (200, "")
    assert visit("/", headers={"Range": "bytes=0-4"}) == (206, "index")
    assert visit("/", headers={"If-None-Match": s3.head_object(Bucket=bucket, Key="index.html")["ETag"]}) == (304, "")
    assert visit("/index.html", "DELETE")[0] == 405
    allow_origin(s3, bucket, "*", "GET")
    assert send(s3, "GET", "/", f"{bucket}.s3-website", {"Origin": "http://a.test"}).headers["Access-Control-Allow-Origin"] == "*"


def test_errors_are_pages_or_the_error_document(s3, bucket, visit):
    status, page = visit("/%3Cscript%3E/")
    assert status == 404 and "<li>Key: &lt;script&gt;/index.html</li>" in page
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=INDEX | {"ErrorDocument": {"Key": "error.html"}})
    assert visit("/missing", headers={"Range": "bytes=0-1"}) == (404, "error.html")
    s3.delete_bucket_website(Bucket=bucket)
    assert outcome(s3.get_bucket_website, Bucket=bucket) == "NoSuchWebsiteConfiguration"
    status, page = visit("/")
    assert status == 404 and "NoSuchWebsiteConfiguration" in page


@pytest.mark.no_retry
def test_a_website_is_denied_what_isnt_public(s3, bucket, visit):
    s3.put_object(Bucket=bucket, Key="moved", WebsiteRedirectLocation="/secret")
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=INDEX | {"ErrorDocument": {"Key": "error.html"}})
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    for path in "/", "/a%20b", "/missing", "/moved":
        status, page = visit(path)
        assert status == 403 and "AccessDenied" in page, path


def test_objects_and_rules_redirect(s3, bucket, visit):
    s3.put_object(Bucket=bucket, Key="moved", Body=b"old", WebsiteRedirectLocation="https://example.com/new")
    configuration = INDEX | {"RoutingRules": [
        {"Condition": {"KeyPrefixEquals": "docs/"}, "Redirect": {"ReplaceKeyPrefixWith": "manual/"}},
        {"Condition": {"KeyPrefixEquals": "old"}, "Redirect": {"ReplaceKeyWith": "gone.html", "HttpRedirectCode": "307"}},
        {"Condition": {"HttpErrorCodeReturnedEquals": "404"},
         "Redirect": {"Protocol": "https", "HostName": "example.com", "ReplaceKeyPrefixWith": "#!/"}}]}
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=configuration)
    assert s3.get_bucket_website(Bucket=bucket).items() >= configuration.items()
    site = f"http://{bucket}.s3-website.localhost:{urlsplit(s3.meta.endpoint_url).port}"
    assert visit("/moved") == (301, "https://example.com/new")
    assert send(s3, "GET", "/moved", bucket).content == b"old"
    assert visit("/docs/a%0D%0Ab?page=2") == (301, f"{site}/manual/a%0D%0Ab?page=2")
    assert visit("/old/a") == (307, f"{site}/gone.html")
    assert visit("/users/7") == (301, "https://example.com/#!/users/7")
    assert visit("/") == (200, "index.html")
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "example.com"}})
    assert visit("/a?b=c") == (301, "http://example.com/a?b=c")


def test_invalid_configurations_are_refused(s3, bucket):
    def rules(count=1, **redirect):
        return INDEX | {"RoutingRules": [{"Redirect": redirect}] * count}
    for configuration, code in [
        ({}, "InvalidArgument"), ({"IndexDocument": {"Suffix": "a/b"}}, "InvalidArgument"),
        (INDEX | {"RedirectAllRequestsTo": {"HostName": "a"}}, "InvalidArgument"), (rules(0), "MalformedXML"),
        (rules(51, HostName="a"), "InvalidRequest"), (rules(HttpRedirectCode="200"), "InvalidRequest"),
        (rules(ReplaceKeyWith="a", ReplaceKeyPrefixWith="b"), "InvalidRequest"), (rules(HostName="a\nb"), "InvalidRequest"),
    ]:
        assert outcome(s3.put_bucket_website, Bucket=bucket, WebsiteConfiguration=configuration) == code, configuration


def test_a_stack_configures_a_website_and_cors(session, s3):
    stacks, stack = session.client("cloudformation"), name("site")
    waiting = {"StackName": stack, "WaiterConfig": {"Delay": 0.3, "MaxAttempts": 400}}

    def template(**properties):
        return json.dumps({"Resources": {"Site": {"Type": "AWS::S3::Bucket", "Properties": {"BucketName": stack, **properties}}}})
    rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}
    stacks.create_stack(StackName=stack, TemplateBody=template(
        CorsConfiguration={"CorsRules": [rule | {"MaxAge": 5}]},
        WebsiteConfiguration={"IndexDocument": "index.html", "RoutingRules": [{"RedirectRule": {"HostName": "a.test"}}]}))
    stacks.get_waiter("stack_create_complete").wait(**waiting)
    assert s3.get_bucket_cors(Bucket=stack)["CORSRules"] == [rule | {"MaxAgeSeconds": 5}]
    assert s3.get_bucket_website(Bucket=stack)["RoutingRules"] == [{"Redirect": {"HostName": "a.test"}}]

    def drift():
        detected = stacks.detect_stack_resource_drift(StackName=stack, LogicalResourceId="Site")
        return detected["StackResourceDrift"]["StackResourceDriftStatus"]
    assert drift() == "IN_SYNC"
    s3.delete_bucket_cors(Bucket=stack)
    assert drift() == "MODIFIED"
    stacks.update_stack(StackName=stack, TemplateBody=template())
    stacks.get_waiter("stack_update_complete").wait(**waiting)
    assert outcome(s3.get_bucket_website, Bucket=stack) == "NoSuchWebsiteConfiguration"
    stacks.delete_stack(StackName=stack)
    stacks.get_waiter("stack_delete_complete").wait(**waiting)
