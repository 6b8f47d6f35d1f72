"""Policies and users for the tests of KMS, Secrets Manager and Parameter Store."""

from collections.abc import Iterable
from typing import Any

from identities import Person, allow, policy, settles

DENIED = "AccessDeniedException"
LIVE = [{"Key": "stage", "Value": "live"}]


def deny(action: str | list[str], condition: dict) -> dict:
    return {"Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition}


def key_policy(account: str, *statements: dict) -> str:
    return policy(allow("kms:*", "*", Principal={"AWS": f"arn:aws:iam::{account}:root"}), *statements)


def wait_for_policy(iam: Any, user: Person, statements: Iterable[dict]) -> None:
    """Returns when the user's calls are evaluated with these statements."""
    iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=policy(allow("iam:GetUser", "*"), *statements))
    settles(lambda: user.client("iam").get_user(), "OK")


def recreate(iam: Any, user: Person) -> None:
    """Replaces the user by a new one of the same name."""
    user.remove()
    iam.create_user(UserName=user.name)
    user.key = iam.create_access_key(UserName=user.name)["AccessKey"]
    wait_for_policy(iam, user, [])
