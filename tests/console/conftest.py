"""A browser before the running region's console (AWS_PROFILE, BREAKWATER_ROOT, BREAKWATER_NAME)."""

import os
import pathlib
import shutil
import sys
import tempfile

import boto3
import pytest
from botocore.config import Config
from selenium import webdriver
from selenium.webdriver.chrome.options import Options
from selenium.webdriver.chrome.service import Service

from calls import outcome
from config_recorder import start_recorder
from derived.account import Account
from people import ADMINISTRATOR, PASSWORD, Browser, name

ONCE = Config(retries={"total_max_attempts": 1}, read_timeout=20)
FLAGS = (
    "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--window-size=1200,900",
)


@pytest.fixture(scope="session")
def session():
    return boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))


@pytest.fixture(scope="session")
def iam(session):
    return session.client("iam", config=ONCE)


@pytest.fixture(scope="session")
def endpoint(iam):
    return iam.meta.endpoint_url


@pytest.fixture(scope="session")
def account(session):
    return session.client("sts").get_caller_identity()["Account"]


@pytest.fixture(scope="session")
def operator():
    return pathlib.Path(os.environ["BREAKWATER_ROOT"]) / os.environ.get("BREAKWATER_NAME", "breakwater") / "operator"


def browser(*more):
    options = Options()
    options.binary_location = "/usr/bin/chromium"
    directory = tempfile.mkdtemp(prefix="console-browser-")
    for flag in (*FLAGS, f"--user-data-dir={directory}", *more):
        options.add_argument(flag)
    driver = webdriver.Chrome(options=options, service=Service("/usr/bin/chromedriver"))
    driver.set_page_load_timeout(30)
    return driver, directory


@pytest.fixture(scope="session")
def chromium():
    """One for all tests: starting it takes more CPU time than most of them."""
    driver, directory = browser()
    yield driver
    driver.quit()
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def driver(chromium):
    """An empty page, without the cookies and log entries of earlier tests."""
    chromium.get("about:blank")
    chromium.execute_cdp_cmd("Network.clearBrowserCookies", {})
    chromium.get_log("browser")
    return chromium


@pytest.fixture
def at(driver, endpoint):
    return Browser(driver, endpoint)


@pytest.fixture(scope="session")
def recorded(endpoint):
    """A temporary account in which AWS Config records everything."""
    own = Account(endpoint)
    start_recorder(own)
    yield own
    own.delete()


@pytest.fixture
def person(iam):
    """A user with a password, who may do everything."""
    user = name()
    iam.create_user(UserName=user)
    iam.create_login_profile(UserName=user, Password=PASSWORD)
    iam.attach_user_policy(UserName=user, PolicyArn=ADMINISTRATOR)
    yield user
    for device in iam.list_mfa_devices(UserName=user)["MFADevices"]:
        iam.deactivate_mfa_device(UserName=user, SerialNumber=device["SerialNumber"])
        iam.delete_virtual_mfa_device(SerialNumber=device["SerialNumber"])
    for key in iam.list_access_keys(UserName=user)["AccessKeyMetadata"]:
        iam.delete_access_key(UserName=user, AccessKeyId=key["AccessKeyId"])
    for attached in iam.list_attached_user_policies(UserName=user)["AttachedPolicies"]:
        iam.detach_user_policy(UserName=user, PolicyArn=attached["PolicyArn"])
    if outcome(iam.get_login_profile, UserName=user) == "OK":
        assert outcome(iam.delete_user, UserName=user) == "DeleteConflict"
        iam.delete_login_profile(UserName=user)
    iam.delete_user(UserName=user)
