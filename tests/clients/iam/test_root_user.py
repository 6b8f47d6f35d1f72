"""The root user's access keys, MFA devices and password, and the operator's reset of them."""

import csv
import io
import json
import stat

import pytest
from calls import outcome, until
from derived.account import Account
from identities import ONCE, Device, allow, policy, settles, trust
from root_users import ROOT_NAME, ConsoleSession, events, new_password, password_file, reset_root
from sessions import new_session
from ssm_runbooks import Runbooks, api

pytestmark = pytest.mark.uses("dynamodb", "sns", "ssm")

PASSWORD = "Another-root-password-1"


class Root:
    """A root user with a password, a console session and one access key."""

    def __init__(self, session, account):
        self.session, self.account, self.id = session, account, account.id
        self.endpoint = session.client("sts").meta.endpoint_url
        self.password = new_password(account.id)
        self.console = self.sign_in(self.password)
        assert self.console.is_signed_in()
        self.console.post("key/create")
        self.key = {"AccessKeyId": self.console.text("key"), "SecretAccessKey": self.console.text("secret")}
        self.iam, self.sts = self.client("iam", self.key), self.client("sts", self.key)
        # The two clients may be connected to different nodes.
        settles(self.sts.get_caller_identity, "OK")
        settles(self.iam.list_access_keys, "OK")

    def client(self, service, key):
        endpoint = self.session.client(service).meta.endpoint_url if service == "dynamodb" else self.endpoint
        own = new_session(key["AccessKeyId"], key["SecretAccessKey"], key.get("SessionToken"))
        return own.client(service, endpoint_url=endpoint, config=ONCE)

    def sign_in(self, password):
        console = ConsoleSession(self.endpoint)
        console.sign_in(self.id, password)
        return console

    def enrol(self):
        device = Device(self.iam)
        self.iam.enable_mfa_device(UserName=ROOT_NAME, **codes(device, -2))
        return device

    def summary(self, *names):
        summary = self.account.client("iam").get_account_summary()["SummaryMap"]
        return [summary[name] for name in names]


def codes(device, step):
    first, second = device.code(step), device.code(step + 1)
    return {"SerialNumber": device.serial, "AuthenticationCode1": first, "AuthenticationCode2": second}


@pytest.fixture(scope="module")
def own_account(session):
    account = Account(session.client("sts").meta.endpoint_url)
    assert account.client("iam").get_account_summary()["SummaryMap"]["AccountPasswordPresent"] == 0
    yield account
    account.delete()


@pytest.fixture
def root(session, own_account):
    yield Root(session, own_account)
    assert reset_root(own_account.id, "--mfa", "--access-keys").returncode == 0


def test_root_manages_two_access_keys(root):
    assert root.sts.get_caller_identity()["Arn"] == root.account.root
    settles(root.client("dynamodb", root.key).list_tables, "OK")
    second = root.iam.create_access_key()["AccessKey"]
    assert outcome(root.iam.create_access_key) == "LimitExceeded"
    listed = root.iam.list_access_keys()["AccessKeyMetadata"]
    assert {key["AccessKeyId"] for key in listed} == {root.key["AccessKeyId"], second["AccessKeyId"]}
    assert root.summary("AccountAccessKeysPresent", "AccountPasswordPresent") == [1, 1]
    unused = root.iam.get_access_key_last_used(AccessKeyId=second["AccessKeyId"])
    assert unused["AccessKeyLastUsed"]["ServiceName"] == "N/A"
    who = root.client("sts", second).get_caller_identity
    for status, expected in (("Inactive", "InvalidClientTokenId"), ("Active", "OK")):
        root.iam.update_access_key(AccessKeyId=second["AccessKeyId"], Status=status)
        settles(who, expected)
    root.iam.delete_access_key(AccessKeyId=second["AccessKeyId"])
    settles(who, "InvalidClientTokenId")
    # A user's key isn't one of root's.
    [of_user] = root.iam.list_access_keys(UserName="administrator")["AccessKeyMetadata"]
    assert outcome(root.iam.delete_access_key, AccessKeyId=of_user["AccessKeyId"]) == "NoSuchEntity"
    created = until(lambda: events(root.account, "CreateAccessKey"), lambda found: second["AccessKeyId"] in json.dumps(found))
    assert second["SecretAccessKey"] not in json.dumps(created)


@pytest.mark.long
def test_the_last_use_of_roots_key_is_reported(root):
    def last_used():
        return root.iam.get_access_key_last_used(AccessKeyId=root.key["AccessKeyId"])["AccessKeyLastUsed"]

    assert until(last_used, lambda used: "LastUsedDate" in used, 60)["ServiceName"] in ("iam", "sts")


def test_root_manages_eight_devices(root):
    assert root.summary("AccountMFAEnabled") == [0]
    device = root.enrol()
    assert root.summary("AccountMFAEnabled", "MFADevicesInUse") == [1, 1]
    [listed] = root.account.client("iam").list_virtual_mfa_devices(AssignmentStatus="Assigned")["VirtualMFADevices"]
    assert listed["SerialNumber"] == device.serial
    assert (listed["User"]["Arn"], listed["User"]["UserId"]) == (root.account.root, root.id)
    root.iam.resync_mfa_device(UserName=ROOT_NAME, **codes(device, 100))
    others = [root.enrol() for _ in range(7)]
    assert outcome(root.enrol) == "LimitExceeded"
    assert {one["SerialNumber"] for one in root.iam.list_mfa_devices()["MFADevices"]} == {one.serial for one in (device, *others)}
    assert outcome(root.iam.delete_virtual_mfa_device, SerialNumber=device.serial) == "DeleteConflict"
    for one in (device, *others):
        root.iam.deactivate_mfa_device(SerialNumber=one.serial)
        root.iam.delete_virtual_mfa_device(SerialNumber=one.serial)
    assert root.summary("AccountMFAEnabled") == [0] and root.sign_in(root.password).is_signed_in()


def test_the_credential_report_describes_root(root):
    root.enrol()
    root.iam.generate_credential_report()
    row = next(csv.DictReader(io.StringIO(root.iam.get_credential_report()["Content"].decode())))
    columns = ("user", "mfa_active", "access_key_1_active", "access_key_2_active")
    assert [row[column] for column in columns] == ["<root_account>", "true", "true", "false"]
    times = ("password_last_used", "password_last_changed", "access_key_1_last_rotated")
    assert all(row[column].endswith("+00:00") for column in times)


@pytest.mark.no_retry
def test_a_code_counts_once_and_guessing_locks_the_device(root):
    device = root.enrol()
    assert not root.console.is_signed_in(), "a session from before the enrolment"
    with_code = {"SerialNumber": device.serial, "TokenCode": device.code(0)}
    credentials = root.sts.get_session_token(**with_code)["Credentials"]
    assert outcome(root.client("iam", credentials).list_access_keys) == "OK"
    assert outcome(root.sts.get_session_token, **with_code) == "AccessDenied"
    console = root.sign_in(root.password)
    assert console.page == "second-factor"
    for _ in range(4):
        assert console.post("second-factor", code=device.code(0)) == "second-factor"
    assert console.post("second-factor", code=device.code(1)) == "second-factor"
    assert not console.is_signed_in()


@pytest.mark.no_retry
def test_no_user_or_role_manages_roots_credentials(root):
    device, iam, key = root.enrol(), root.account.client("iam"), root.key["AccessKeyId"]
    role = root.account.create_role(trust(root.account.root))
    iam.put_role_policy(RoleName=role.split("/")[-1], PolicyName="all", PolicyDocument=policy(allow("*", "*")))
    iam.create_user(UserName="root")
    root.account.administrator.wait_until_allowed()
    assumed = root.account.client("sts").assume_role(RoleArn=role, RoleSessionName="root")["Credentials"]
    spare, refusals = Device(iam), ("ValidationError", "NoSuchEntity")
    for caller in (iam, root.client("iam", assumed)):
        for user in (None, "root", ROOT_NAME, ROOT_NAME.lower(), root.id, root.account.root, "<root_account>"):
            named = {"UserName": user} if user else {}
            assert outcome(caller.delete_access_key, AccessKeyId=key, **named) in refusals
            assert outcome(caller.update_access_key, AccessKeyId=key, Status="Inactive", **named) in refusals
            assert outcome(caller.deactivate_mfa_device, SerialNumber=device.serial, **named) in refusals
            if user:
                assert outcome(caller.resync_mfa_device, **codes(device, 0), **named) in refusals
                assert outcome(caller.update_login_profile, Password=PASSWORD, **named) in refusals
            if user not in (None, "root"):
                assert outcome(caller.enable_mfa_device, **codes(spare, -2), **named) in refusals
                for call in (caller.create_access_key, caller.list_access_keys, caller.list_mfa_devices):
                    assert outcome(call, **named) in refusals
        assert outcome(caller.get_access_key_last_used, AccessKeyId=key) == "NoSuchEntity"
        assert outcome(caller.delete_virtual_mfa_device, SerialNumber=device.serial) == "DeleteConflict"
        assert outcome(caller.enable_mfa_device, UserName="root", **codes(device, 0)) == "EntityAlreadyExists"
    with_code = {"SerialNumber": device.serial, "TokenCode": device.code(0)}
    assert outcome(root.account.client("sts").get_session_token, **with_code) == "AccessDenied"
    # The credentials of a user called "root" are that user's.
    iam.enable_mfa_device(UserName="root", **codes(spare, -2))
    iam.create_access_key(UserName="root")
    assert [one["SerialNumber"] for one in root.iam.list_mfa_devices()["MFADevices"]] == [device.serial]
    assert [(one["AccessKeyId"], one["Status"]) for one in root.iam.list_access_keys()["AccessKeyMetadata"]] == [(key, "Active")]
    iam.deactivate_mfa_device(UserName="root", SerialNumber=spare.serial)


def test_a_runbook_of_root_creates_no_access_key(root):
    execution = Runbooks(root.client("ssm", root.key)).run(api("create", "iam:CreateAccessKey"))
    execution.wait_for("Failed")
    assert "can't be managed through" in execution.steps()["create"]["FailureMessage"]
    assert len(root.iam.list_access_keys()["AccessKeyMetadata"]) == 1


@pytest.mark.no_retry
def test_root_changes_its_password_only_in_the_console(root):
    assert outcome(root.iam.change_password, OldPassword=root.password, NewPassword=PASSWORD) == "InvalidUserType"
    root.iam.update_account_password_policy(MinimumPasswordLength=100)
    other, console = root.sign_in(root.password), root.console
    for old, new, message in (("wrong", PASSWORD, "old password was incorrect"), (root.password, "short", "minimum length of 8")):
        assert console.post("password", old=old, new=new, again=new) == "password" and message in console.html
    assert other.is_signed_in()
    assert console.post("password", old=root.password, new=PASSWORD, again=PASSWORD) == "credentials"
    assert "Your password was changed." in console.html and not other.is_signed_in()
    assert not root.sign_in(root.password).is_signed_in() and root.sign_in(PASSWORD).is_signed_in()
    updates = until(lambda: events(root.account, "PasswordUpdated"), lambda found: len(found) == 3)
    assert [event["responseElements"]["PasswordUpdated"] for event in updates] == ["Failure", "Failure", "Success"]
    assert updates[-1]["userIdentity"]["type"] == "Root" and updates[-1]["eventSource"] == "signin.amazonaws.com"
    assert PASSWORD not in json.dumps(updates + events(root.account, "ChangePassword"))
    root.iam.delete_account_password_policy()


@pytest.mark.no_retry
def test_the_operator_resets_each_credential_separately(root):
    device = root.enrol()
    assert reset_root(root.id).returncode == 2
    assert "there is no account" in reset_root("000000000001", "--password").stderr
    password = new_password(root.id)
    assert stat.S_IMODE(password_file(root.id).stat().st_mode) == 0o600
    assert root.sign_in(root.password).page == "sign-in"
    console = root.sign_in(password)
    assert console.page == "second-factor"
    # If a step ended during the enrolment, the device counts as slow, and a later code isn't valid yet.
    console.post("second-factor", code=device.code(0))
    assert console.is_signed_in()

    assert reset_root(root.id, "--mfa").returncode == 0
    assert not console.is_signed_in() and root.sign_in(password).is_signed_in()
    assert root.summary("AccountMFAEnabled", "AccountAccessKeysPresent") == [0, 1]
    assert outcome(root.iam.list_mfa_device_tags, SerialNumber=device.serial) == "NoSuchEntity"
    event = until(lambda: events(root.account, "DeactivateMFADevice"), lambda found: device.serial in json.dumps(found))[-1]
    assert event["requestParameters"] == {"userName": ROOT_NAME, "serialNumber": device.serial}
    assert event["userAgent"] == "breakwater account reset-root"

    assert reset_root(root.id, "--access-keys").returncode == 0
    assert root.summary("AccountAccessKeysPresent") == [0]
    settles(root.sts.get_caller_identity, "InvalidClientTokenId")


def test_roots_session_ends_with_its_account(session):
    account = Account(session.client("sts").meta.endpoint_url)
    root = Root(session, account)
    issued = [root.sts.get_session_token(), root.sts.get_federation_token(Name="guest", Policy=policy(allow("*", "*")))]
    clients = [root.client("sns", response["Credentials"]) for response in issued]
    for sns in clients:
        settles(sns.list_topics, "OK")
    account.delete()
    for sns in clients:
        settles(sns.list_topics, "InvalidClientTokenId")
