"""Uploads and downloads of objects in the console."""

import gzip
import http.client
import json
import os
import random
import urllib.parse

import boto3
import pytest
from calls import outcome
from conftest import ONCE
from identities import allow, name, policy
from own_region import FRONT, OwnRegion, wait_for
from people import ADMINISTRATOR, PASSWORD, Browser
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("s3")

LONG = "BREAKWATER_LONG" in os.environ
LARGE_BYTES = (200 if LONG else 12) << 20


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(s3):
    bucket = name("b")
    s3.create_bucket(Bucket=bucket)
    yield bucket
    for key in keys(s3, bucket):
        s3.delete_object(Bucket=bucket, Key=key)
    s3.delete_bucket(Bucket=bucket)


@pytest.fixture
def downloads(driver, tmp_path):
    folder = tmp_path / "downloads"
    folder.mkdir()
    driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})
    yield folder
    driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "default"})


def keys(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def choose(at, folder, files):
    for file, contents in files.items():
        (folder / file).write_bytes(contents)
    at.field("Files").clear()
    at.field("Files").send_keys("\n".join(str(folder / file) for file in files))


def refusal(at):
    at.driver.find_element(By.CSS_SELECTOR, "#upload button").click()
    return wait_for("a refusal", lambda: at.driver.find_elements(By.CSS_SELECTOR, "#upload .refused"))[0].text


def send(at, method, page, body=None, **headers):
    """A request with the browser's session, and with headers that a script can't set."""
    cookie, address = at.session_cookie(), urllib.parse.urlsplit(at.console)
    connection = http.client.HTTPConnection(address.netloc, timeout=60)
    headers = {field.replace("_", "-"): value for field, value in headers.items()}
    connection.request(method, f"{address.path}/{page}", body, {"Cookie": f"{cookie['name']}={cookie['value']}", **headers})
    return connection


def token(at):
    return at.driver.find_element(By.NAME, "token").get_property("value")


def test_files_are_uploaded_to_a_folder_and_downloaded(at, s3, bucket, person, account, tmp_path, downloads):
    files = {"<b>Köln & 50%+.txt": b"text", "empty": b"", "large.bin": random.Random(1).randbytes(LARGE_BYTES)}
    at.sign_in(account, person, page=f"bucket?name={bucket}")
    choose(at, tmp_path, files)
    at.fill(Folder="a b/<i>")
    at.driver.find_element(By.CSS_SELECTOR, "#upload button").click()
    wait_for("the folder's page", lambda: "prefix=" in at.driver.current_url and at.driver.find_elements(By.ID, "objects"))
    assert at.text("#folder") == "Bucket root / a b / <i>"
    assert [row[:2] for row in at.rows("#objects")] == [
        ["<b>Köln & 50%+.txt", "4 B"], ["empty", "0 B"], ["large.bin", f"{LARGE_BYTES >> 20}.0 MiB"]]
    for file, contents in files.items():
        assert s3.get_object(Bucket=bucket, Key=f"a b/<i>/{file}")["Body"].read() == contents
    assert s3.head_object(Bucket=bucket, Key="a b/<i>/<b>Köln & 50%+.txt")["ContentType"] == "text/plain"
    at.driver.find_element(By.LINK_TEXT, "large.bin").click()
    wait_for("the download", (downloads / "large.bin").exists)
    assert (downloads / "large.bin").read_bytes() == files["large.bin"]


@pytest.mark.slow
def test_an_object_is_replaced_only_on_request(at, s3, bucket, person, account, tmp_path):
    s3.put_object(Bucket=bucket, Key="a", Body=b"old")
    at.sign_in(account, person, page=f"bucket?name={bucket}")
    choose(at, tmp_path, {"a": b"new"})
    assert refusal(at) == "An object with this name exists."
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"old"
    at.field("Replace").click()
    at.press("Upload")
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"new"


def test_a_downloaded_page_does_not_run(at, s3, bucket, person, account, downloads):
    page = b"<script>localStorage.ran = 'yes'</script>"
    s3.put_object(Bucket=bucket, Key="page.html", Body=page, ContentType="text/html", ContentDisposition="inline")
    at.sign_in(account, person, page=f"bucket?name={bucket}")
    at.driver.find_element(By.LINK_TEXT, "page.html").click()
    wait_for("the download", (downloads / "page.html").exists)
    assert at.title == bucket and at.driver.execute_script("return localStorage.ran") is None
    response = send(at, "GET", f"bucket/download?name={bucket}&key=page.html").getresponse()
    assert response.read() == page and response.headers["Content-Type"] == "application/octet-stream"
    assert response.headers["X-Content-Type-Options"] == "nosniff" and "sandbox" in response.headers["Content-Security-Policy"]
    linked = send(at, "GET", f"bucket/download?name={bucket}&key=page.html", Sec_Fetch_Site="cross-site").getresponse()
    assert (linked.status, linked.read()) == (303, b"")


@pytest.mark.no_retry
def test_transfers_are_denied_without_the_permission(at, iam, s3, bucket, person, account, tmp_path):
    s3.put_object(Bucket=bucket, Key="private", Body=b"secret")
    iam.detach_user_policy(UserName=person, PolicyArn=ADMINISTRATOR)
    only_one_folder = policy(allow("s3:PutObject", f"arn:aws:s3:::{bucket}/in/*"))
    iam.put_user_policy(UserName=person, PolicyName="own", PolicyDocument=only_one_folder)
    try:
        at.sign_in(account, person, page=f"bucket?name={bucket}")
        assert "AccessDenied" in at.notice
        choose(at, tmp_path, {"large": bytes(LARGE_BYTES)})
        assert "AccessDenied" in refusal(at)
        choose(at, tmp_path, {"small": b"1"})
        at.fill(Folder="in")
        at.press("Upload")
        assert keys(s3, bucket) == ["in/small", "private"]
        at.open(f"bucket/download?name={bucket}&key=private")
        assert "AccessDenied" in at.notice
    finally:
        iam.delete_user_policy(UserName=person, PolicyName="own")


@pytest.mark.no_retry
def test_forged_and_malformed_uploads_store_nothing(at, s3, bucket, person, account):
    at.sign_in(account, person, page=f"bucket?name={bucket}")
    page, own = f"bucket/upload?name={bucket}&key=a", {"x-console-token": token(at)}
    for expected, address, headers in [
        (403, page, {}),
        (403, page, {"x-console-token": "f" * 32}),
        (403, page, {**own, "Origin": "http://photos.localhost"}),
        (403, page, {**own, "Sec-Fetch-Site": "same-site"}),
        (400, f"{page}&type=a%0D%0Ab", own),
        (400, f"{page}{'a' * 1_024}", own),
        (400, f"bucket/upload?name={bucket}&key=", own),
        (400, page, {**own, "Content-Length": str((5 << 30) + 1)}),
    ]:
        assert send(at, "POST", address, b"a=b", **headers).getresponse().status == expected, (address[:80], headers)
    send(at, "POST", page, b"the first bytes", **own, Content_Length="1000").close()
    assert send(at, "POST", f"{page}-complete", b"all", **own).getresponse().status == 200
    assert keys(s3, bucket) == ["a-complete"] and outcome(s3.get_object, Bucket=bucket, Key="a") == "NoSuchKey"


@pytest.fixture
def trail_region():
    region = OwnRegion()
    region.environment = {"BREAKWATER_TRAIL_FILES_EVERY_MS": "500", "BREAKWATER_TRAIL_STRAGGLERS_MS": "3000"}
    region.up()
    yield region
    region.remove()


@pytest.mark.long("starts a region whose trails deliver at once")
def test_transfers_are_data_events_of_the_visitor(driver, trail_region):
    endpoint = f"http://127.0.0.1:{FRONT + trail_region.offset}"
    lines = (trail_region.root / trail_region.name / "operator/credentials").read_text().splitlines()
    session = boto3.Session(**dict(line.split(" = ") for line in lines if " = " in line), region_name="us-east-1")
    iam, s3, trails = (session.client(service, endpoint_url=endpoint) for service in ("iam", "s3", "cloudtrail"))
    iam.create_login_profile(UserName="administrator", Password=PASSWORD)
    s3.create_bucket(Bucket="photos")
    trails.create_trail(Name="objects", S3BucketName="logs")
    trails.put_event_selectors(TrailName="objects", EventSelectors=[{
        "IncludeManagementEvents": False, "DataResources": [{"Type": "AWS::S3::Object", "Values": ["arn:aws:s3:::photos/"]}]}])
    trails.start_logging(Name="objects")
    at = Browser(driver, endpoint)
    at.sign_in("111122223333", "administrator", page="buckets")

    def recorded():
        """Nodes learn of the selectors a moment later."""
        upload = send(at, "POST", "bucket/upload?name=photos&key=a&replace=yes", b"1", x_console_token=token(at))
        assert upload.getresponse().status == 200
        assert send(at, "GET", "bucket/download?name=photos&key=a").getresponse().read() == b"1"
        folder = trail_region.directory / name("copy")
        trail_region.run("trail-files", "copy", "logs/", str(folder), check=False)
        files = folder.rglob("*_CloudTrail_*.json.gz")
        events = {one["eventName"]: one for file in files for one in json.loads(gzip.decompress(file.read_bytes()))["Records"]}
        return {"PutObject", "GetObject"} <= set(events) and events

    for event in wait_for("both events", recorded).values():
        assert event["userIdentity"]["userName"] == "administrator" and event["sessionCredentialFromConsole"] == "true"
        assert "arn:aws:s3:::photos/a" in [resource["ARN"] for resource in event["resources"]]
