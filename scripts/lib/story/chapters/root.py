import base64
import time
from typing import Any

from identities import allow, policy, totp
from root_users import ROOT_NAME, ConsoleSession

from story.checks import require, wait_for
from story.context import Chapter, Story, User
from story.output import passed
from story.region import ACCOUNT

TOTP_PERIOD_S = 30
DEVELOPER_POLICY = policy(allow(["rds:CreateDBInstance", "rds:Describe*", "s3:GetObject"], "*"))


def current_step() -> int:
    return int(time.time()) // TOTP_PERIOD_S


def enrol_device(story: Story) -> ConsoleSession:
    """Returns a session that has signed in with the device."""
    console, password = ConsoleSession(story.region.endpoint), story.region.root_password()
    console.sign_in(ACCOUNT, password)
    require(console.is_signed_in(), "The root user's password doesn't sign in.")
    console.post("mfa/create", user=ROOT_NAME, device="root-account-mfa-device")
    seed, step = base64.b32decode(console.text("seed")), current_step()
    page = console.post("mfa/enable", code1=totp(seed, step - 1), code2=totp(seed, step))
    require(page == "credentials", "The console didn't accept the codes of the new MFA device.")
    passed("The root user signed in to the console, and enrolled an authenticator app.")

    console = ConsoleSession(story.region.endpoint)
    require(console.sign_in(ACCOUNT, password) == "second-factor", "The root user can still sign in without a code.")
    # Each code is accepted only once.
    console.post("second-factor", code=totp(seed, max(step + 1, current_step())))
    require(console.is_signed_in(), "The console didn't accept the MFA code.")
    passed("The password alone no longer signs in. With a code, it does.")
    return console


def new_user(story: Story, iam: Any, name: str) -> User:
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return User(story.region, key["AccessKeyId"], key["SecretAccessKey"])


def run(story: Story) -> None:
    console = enrol_device(story)
    console.post("key/create")
    root_key = console.text("key")
    iam = User(story.region, root_key, console.text("secret")).client("iam")
    iam.create_user(UserName="ann")
    iam.attach_user_policy(UserName="ann", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    story.ann = new_user(story, iam, "ann")
    iam.delete_access_key(AccessKeyId=root_key)

    iam = story.client("iam")
    wait_for(
        "an account with root MFA and without a root access key",
        lambda: iam.get_account_summary()["SummaryMap"],
        lambda summary: summary["AccountMFAEnabled"] and not summary["AccountAccessKeysPresent"],
    )
    passed("Root created the administrator Ann, and deleted the access key that it had used for that.")

    iam.create_user(UserName="bob")
    iam.put_user_policy(UserName="bob", PolicyName="developer", PolicyDocument=DEVELOPER_POLICY)
    story.bob = new_user(story, iam, "bob")
    passed("Ann created the developer Bob, who may create databases and read files.")


CHAPTER = Chapter(
    "root",
    "MFA for the root user, and an administrator",
    "The root user can do anything, so it gets a second factor and is then put away. IAM users do the daily work.",
    run,
)
