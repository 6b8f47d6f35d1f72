"""Pages that buckets serve: they upload to other buckets, and can't reach the console's session."""

from urllib.parse import urlsplit

import pytest
from botocore.config import Config
from browsers import allow_origin, make_public
from buckets import statement, temporary_bucket
from conftest import ONCE
from people import Browser
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("s3")]

# Each function resolves to a response's status and text, or to "blocked" if the browser withholds it.
PAGE = """<!doctype html><title>no scripts</title><h1>Uploads</h1><script>
document.title = "scripts run";
const send = (url, options) => fetch(url, options).then(async r => `${r.status} ${await r.text()}`, () => "blocked");
const put = (url, size) => send(url, {method: "PUT", body: new Uint8Array(size)});
function post(form, size) {
  const body = new FormData();
  for (const [name, value] of Object.entries(form.fields)) body.append(name, value);
  body.append("file", new Blob([new Uint8Array(size)]), "photo.bin");
  return send(form.url, {method: "POST", body});
}
function submit(action, fields) {
  const form = Object.assign(document.createElement("form"), {method: "POST", action});
  for (const [name, value] of Object.entries(fields)) form.append(Object.assign(document.createElement("input"), {name, value}));
  document.body.append(form);
  form.submit();
}
</script>"""


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture(scope="module")
def port(endpoint):
    return urlsplit(endpoint).port


@pytest.fixture(scope="module")
def signer(session, port):
    """Signs URLs with the bucket in their host name."""
    config = Config(signature_version="s3v4", s3={"addressing_style": "virtual"})
    return session.client("s3", endpoint_url=f"http://localhost:{port}", config=config)


@pytest.fixture(scope="module")
def site(s3):
    with temporary_bucket(s3) as bucket:
        for key in "index.html", "private.html":
            s3.put_object(Bucket=bucket, Key=key, Body=PAGE.encode(), ContentType="text/html")
        make_public(s3, bucket, statement("Allow", bucket) | {"Resource": f"arn:aws:s3:::{bucket}/index.html"})
        s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        yield bucket


@pytest.fixture
def uploads(s3):
    with temporary_bucket(s3) as bucket:
        yield bucket


@pytest.fixture
def origin(driver, site, port):
    """Opens the website."""
    origin = f"http://{site}.s3-website.localhost:{port}"
    driver.get(origin)
    return origin


@pytest.fixture
def console(driver, port):
    """The console on the parent domain of the buckets' hosts."""
    return Browser(driver, f"http://localhost:{port}")


def call(driver, function, *arguments):
    return driver.execute_script(f"return {function}(...arguments)", *arguments)


def sizes(s3, bucket):
    return {one["Key"]: one["Size"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def sign_form(signer, bucket, seconds=600):
    return signer.generate_presigned_post(bucket, "${filename}", None, [["content-length-range", 1, 1 << 20]], seconds)


def sign_put(signer, bucket, seconds=600):
    return signer.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "put.bin"}, seconds)


def test_a_page_uploads_to_another_bucket(driver, s3, signer, origin, uploads):
    allow_origin(s3, uploads, origin, "POST", "PUT")
    assert call(driver, "post", sign_form(signer, uploads), 1 << 20) == "204 "
    assert call(driver, "put", sign_put(signer, uploads), 3 << 20) == "200 "
    assert sizes(s3, uploads) == {"photo.bin": 1 << 20, "put.bin": 3 << 20}


@pytest.mark.slow
def test_without_a_cors_rule_the_browser_blocks_the_page(driver, s3, signer, origin, uploads):
    assert call(driver, "put", sign_put(signer, uploads), 10) == "blocked"
    allow_origin(s3, uploads, "http://other.localhost", "POST", "PUT")
    assert call(driver, "put", sign_put(signer, uploads), 10) == "blocked"
    # A browser sends a plain form without a preflight, and withholds only the response. Progress events need one.
    with_progress = """((form) => new Promise(done => {
      const request = new XMLHttpRequest(), body = new FormData();
      for (const [name, value] of Object.entries({...form.fields, file: new Blob(["a"])})) body.append(name, value);
      request.upload.onprogress = () => {};
      request.onloadend = () => done(request.status);
      request.open("POST", form.url);
      request.send(body);
    }))"""
    assert call(driver, with_progress, sign_form(signer, uploads)) == 0
    assert sizes(s3, uploads) == {}
    assert call(driver, "post", sign_form(signer, uploads), 10) == "blocked"


@pytest.mark.slow
def test_oversized_and_expired_uploads_are_denied(driver, s3, signer, origin, uploads):
    allow_origin(s3, uploads, origin, "POST", "PUT")
    for size in (1 << 20) + 1, 30 << 20:
        assert "<Code>EntityTooLarge</Code>" in call(driver, "post", sign_form(signer, uploads), size)
    form, url = sign_form(signer, uploads, 1), sign_put(signer, uploads, 1)
    probe = signer.generate_presigned_url("get_object", {"Bucket": uploads, "Key": "probe"}, 1)
    allow_origin(s3, uploads, origin, "GET", "POST", "PUT")
    WebDriverWait(driver, 30).until(lambda _: "Request has expired" in call(driver, "send", probe))
    assert "Policy expired" in call(driver, "post", form, 10)
    assert "Request has expired" in call(driver, "put", url, 10)
    assert sizes(s3, uploads) == {}


def test_what_isnt_public_is_denied_without_a_signature(driver, s3, signer, site, origin, uploads, port):
    s3.put_object(Bucket=uploads, Key="a", Body=b"secret")
    for bucket in site, uploads:
        allow_origin(s3, bucket, "*", "GET")
    for url in [f"{origin}/private.html", f"http://{site}.localhost:{port}/", f"http://{site}.localhost:{port}/private.html",
                f"http://{uploads}.localhost:{port}/a", f"http://localhost:{port}/{uploads}/a", f"http://localhost:{port}/{uploads}"]:
        assert call(driver, "send", url).startswith("403 "), url
    assert call(driver, "send", signer.generate_presigned_url("get_object", {"Bucket": uploads, "Key": "a"})) == "200 secret"


def test_scripts_run_only_on_a_buckets_own_host(driver, site, port):
    for host in f"{site}.localhost", f"{site}.s3.localhost", f"{site}.s3-website.localhost":
        driver.get(f"http://{host}:{port}/index.html")
        assert driver.title == "scripts run", host
    for host in "localhost", "127.0.0.1", "s3.localhost":
        driver.get(f"http://{host}:{port}/{site}/index.html")
        assert (driver.title, driver.execute_script("return window.origin")) == ("no scripts", "null"), host


def test_a_page_can_neither_read_nor_drive_a_session(driver, console, site, port, account, person):
    console.sign_in(account, person, page="users")
    token = driver.find_element(By.CSS_SELECTOR, "input[name=token]").get_attribute("value")
    driver.get(f"http://{site}.localhost:{port}/index.html")
    assert driver.execute_script("return document.cookie") == ""
    assert call(driver, "send", f"{console.console}/users", {"credentials": "include"}) == "blocked"
    assert "<Code>AccessDenied</Code>" in call(driver, "send", "/_console/users")
    # Even a page that knew the session's token couldn't use it.
    console._leave(lambda: call(driver, "submit", f"{console.console}/sign-out", {"token": token}))
    console.open("users")
    assert person in console.text("header")


def test_a_page_cannot_fix_a_session(driver, console, site, port, account, person):
    console.sign_in(account, person, page="users")
    cookie = console.session_cookie()
    driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
    driver.get(f"http://{site}.s3.localhost:{port}/index.html")
    for domain in "localhost", ".localhost", "s3.localhost":
        driver.execute_script(
            "document.cookie = arguments[0]", f"{cookie['name']}={cookie['value']}; Domain={domain}; Path=/_console")
    console.open("users")
    assert console.title == "Sign in"
    driver.get(f"http://s3.localhost:{port}/_console/users")
    assert "NoSuchBucket" in driver.page_source
