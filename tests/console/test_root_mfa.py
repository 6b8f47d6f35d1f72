"""The root user enrols an MFA device in a browser, needs it from then on, and AWS Config notices."""

from base64 import b32decode

from calls import until
from config_recorder import compliance, put_rule
from identities import totp
from people import step
from root_users import ROOT_NAME, ConsoleSession, events, new_password, reset_root
from selenium.webdriver.common.by import By

TIMEOUT_S = 60


def sign_in_as_root(at, account_id, password):
    at.open("sign-in")
    at.driver.find_element(By.CSS_SELECTOR, "input[value=root]").click()
    at.fill(Account_ID=account_id, Password=password)
    at.press("Sign in")


def test_root_enrols_a_device_and_the_rule_turns_compliant(at, recorded, endpoint):
    rule, password = put_rule(recorded, "ROOT_ACCOUNT_MFA_ENABLED"), new_password(recorded.id)

    def wait_for(expected):
        until(lambda: compliance(recorded, rule), expected.__eq__, TIMEOUT_S)

    wait_for("NON_COMPLIANT")
    earlier = ConsoleSession(endpoint)
    earlier.sign_in(recorded.id, password)
    assert earlier.is_signed_in()

    sign_in_as_root(at, recorded.id, password)
    at.follow("Enrol an MFA device")
    at.press("Enrol MFA device")
    assert at.driver.find_element(By.TAG_NAME, "img").get_property("naturalWidth") > 200
    at.open_up("Show secret key")
    seed, now = b32decode(at.text("#seed")), step()
    at.fill(First_code=totp(seed, now - 1), Second_code=totp(seed, now))
    at.press("Enrol")
    serial = f"arn:aws:iam::{recorded.id}:mfa/root-account-mfa-device"
    assert at.notice.startswith("The MFA device was enrolled") and [row[0] for row in at.rows("#devices")] == [serial]
    assert not earlier.is_signed_in()
    at.sign_out()

    sign_in_as_root(at, recorded.id, password)
    assert at.title == "Multi-factor authentication" and at.session_cookie() is None
    at.fill(MFA_code=totp(seed, now))
    at.press("Submit")
    assert "was used already" in at.notice
    at.fill(MFA_code=totp(seed, max(now + 1, step())))
    at.press("Submit")
    at.follow("Who am I")
    assert at.text("#arn") == recorded.root and at.text("#factor").startswith("MFA ")

    wait_for("COMPLIANT")
    at.open(f"rule?name={rule}")
    assert [row[:3] for row in at.rows("#results")] == [[recorded.id, "AWS::::Account", "COMPLIANT"]]

    def root_logins():
        logins = [event for event in events(recorded, "ConsoleLogin") if event["userIdentity"]["type"] == "Root"]
        return [(event["responseElements"]["ConsoleLogin"], event["additionalEventData"]["MFAUsed"]) for event in logins]

    until(root_logins, lambda logins: logins[-3:] == [("Success", "No"), ("Failure", "Yes"), ("Success", "Yes")])
    enabled = events(recorded, "EnableMFADevice")[-1]
    assert enabled["requestParameters"] == {"userName": ROOT_NAME, "serialNumber": serial}

    assert reset_root(recorded.id, "--mfa").returncode == 0
    wait_for("NON_COMPLIANT")
