"""Users whose policies deny by one condition, and the check that a request is denied by that condition."""

import json
import re
from collections.abc import Iterable
from typing import Any

from botocore import xform_name
from botocore.exceptions import ClientError

from derived.account import Account, Statement, Transport, User
from derived.cases import Case, concrete
from derived.fixtures import TAG_VALUE

Condition = dict[str, dict[str, str]]

ALLOW_ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}
EXPLICIT_DENIAL = re.compile(r"is not authorized to perform: (\S+) on resource: (\S+) with an explicit deny")
ANY_DENIAL = re.compile(r"403|AccessDenied")
IMPLICIT_DENIAL = re.compile(r"is not authorized to perform: .* because no ")
# These denials have no reason: STS gives none for a role, DeleteObjects none for a key, and a response to HEAD has no body.
UNEXPLAINED_DENIAL = re.compile(r"403: Forbidden|AccessDenied: Access Denied|AccessDenied: .* perform: sts:\w+ on resource: \S+")


def has_tag(key: str, value: str = TAG_VALUE) -> Condition:
    return {"StringEquals": {concrete(key): value}}


def is_set(key: str) -> Condition:
    return {"Null": {concrete(key): "false"}}


def deny(condition: Condition, action: str = "*") -> Statement:
    return {"Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition}


def outcome_of(call: Any, request: dict[str, Any]) -> str:
    """Returns `OK`, or the error's code and message. For a batch, that is the error of its first item that failed."""
    try:
        response = call(**request)
    except ClientError as error:
        errors = [error.response["Error"]]
    else:
        errors = response.get("Errors") or [item["Error"] for item in response.get("Responses", []) if "Error" in item]
    return f"{errors[0].get('Code') or errors[0].get('ErrorCode')}: {errors[0].get('Message')}" if errors else "OK"


class Callers:
    """Creates one user for each policy, so that no policy ever changes."""

    def __init__(self, account: Account) -> None:
        self._account = account
        self._users: dict[str, User] = {}

    def _user(self, *statements: Statement) -> User:
        return self._users[json.dumps(statements)]

    def prepare(self, policies: Iterable[list[Statement]]) -> None:
        """Creates the users that are missing, and waits once for all of them."""
        count = len(self._users)
        for statements in policies:
            if json.dumps(statements) not in self._users:
                self._users[json.dumps(statements)] = self._account.create_user(*statements)
        if len(self._users) > count:
            self._account.create_user(ALLOW_ALL).wait_until_allowed()

    def call(self, case: Case, transport: Transport, *statements: Statement) -> str:
        user = self._user(*statements)
        return outcome_of(getattr(user.client(case.row.client, transport), xform_name(case.row.operation)), case.request(user))

    def check_denied(self, case: Case, transport: Transport, statement: Statement, arn: str | None = None) -> str | None:
        """Calls with everything allowed and one Deny. Returns the problem, if that doesn't deny the call."""
        outcome = self.call(case, transport, ALLOW_ALL, statement)
        if denial := EXPLICIT_DENIAL.search(outcome):
            # A bucket's tags apply to the objects below its ARN.
            if denial[1] not in case.actions() or (arn and not f"{denial[2]}/".startswith(f"{arn}/")):
                return f"denied for another action or resource: {denial[0]}"
            return None
        if UNEXPLAINED_DENIAL.fullmatch(outcome):
            # These requests leave the fixtures intact, so they can run to show that the Deny was the cause.
            outcome = self.call(case, transport, ALLOW_ALL)
            return f"also denied without the Deny: {outcome}" if ANY_DENIAL.match(outcome) else None
        return f"not denied: {outcome}"

    def check_not_denied(self, case: Case, transport: Transport, statement: Statement) -> str | None:
        """Calls with one Deny and no Allow, so that the operation can't run. Returns the problem, if the Deny applies."""
        outcome = self.call(case, transport, statement)
        if UNEXPLAINED_DENIAL.fullmatch(outcome):
            outcome = self.call(case, transport, ALLOW_ALL, statement)
            return f"denied under a Deny for another value: {outcome}" if ANY_DENIAL.match(outcome) else None
        return None if IMPLICIT_DENIAL.search(outcome) else f"no implicit denial under a Deny for another value: {outcome}"

    def disconnect(self) -> None:
        for user in self._users.values():
            user.close()
