"""A client of the region's API (docs/reference/region-api.md). It needs no pytest."""

import http.client
import json
import ssl
import time
import urllib.parse
import uuid
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from breakwater.waiting import TIMEOUT_S, wait_for

# The region responds within a few seconds. A longer silence means that a fault has frozen the node behind the connection.
ATTEMPT_TIMEOUT_S = 10.0
RETRY_DELAY_S = 0.25


class BreakwaterError(Exception):
    """The region couldn't be started or reached, or it refused a request."""


class ApiError(BreakwaterError):
    """An error response. `code` is, for example, `ValidationException`."""

    def __init__(self, operation: str, status: int, code: str, message: str) -> None:
        super().__init__(operation, status, code, message)
        self.operation = operation
        self.status = status
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.operation} failed with {self.code}: {self.message}"


@dataclass(frozen=True)
class AccessKey:
    id: str
    secret: str = field(repr=False)
    session_token: str | None = field(default=None, repr=False)


@dataclass(frozen=True)
class Fault:
    id: str
    action: str
    target: str
    hosts: list[str]
    state: str
    source: str
    start_time: float
    account: str | None = None
    end_time: float | None = None
    reason: str | None = None

    @staticmethod
    def parse(fault: dict[str, Any]) -> "Fault":
        return Fault(
            id=fault["Id"],
            action=fault["Action"],
            target=fault["Target"],
            hosts=fault.get("Hosts", []),
            state=fault["State"],
            source=fault["Source"],
            start_time=fault["StartTime"],
            account=fault.get("Account"),
            end_time=fault.get("EndTime"),
            reason=fault.get("Reason"),
        )

    @property
    def is_over(self) -> bool:
        return self.state in ("ended", "failed")


@dataclass(frozen=True)
class Host:
    name: str
    kind: str
    zone: str | None
    ready: bool
    faults: list[str]


@dataclass(frozen=True)
class Event:
    time: float
    kind: str
    text: str
    hosts: list[str]
    source: str | None


class Client:
    """Retries for `timeout` seconds while the region is unavailable, and waits as long for each result. Threads may share it."""

    def __init__(
        self, endpoint: str, key: AccessKey, region: str = "us-east-1", *, timeout: float = TIMEOUT_S, ca_file: str | None = None
    ) -> None:
        self._url = urllib.parse.urlsplit(endpoint)
        if self._url.scheme not in ("http", "https") or not self._url.hostname:
            raise BreakwaterError(f"The endpoint must be a URL such as http://127.0.0.1:4566, not {endpoint!r}.")
        self.endpoint = endpoint.rstrip("/")
        self.key = key
        self.region = region
        self.timeout = timeout
        self.ca_file = ca_file

    def __repr__(self) -> str:
        return f"Client({self.endpoint!r})"

    def with_timeout(self, timeout: float) -> "Client":
        return Client(self.endpoint, self.key, self.region, timeout=timeout, ca_file=self.ca_file)

    def call(self, operation: str, **members: Any) -> dict[str, Any]:
        """Calls an operation with the members of its request. Those that are None are left out."""
        __tracebackhide__ = True
        body = json.dumps({name: value for name, value in members.items() if value is not None}).encode()
        deadline = time.monotonic() + self.timeout
        while True:
            try:
                status, content = self._send(operation, body)
            except ssl.SSLCertVerificationError as error:
                raise BreakwaterError(f"The certificate of {self.endpoint} isn't trusted: {error.verify_message}") from None
            except (OSError, http.client.HTTPException) as error:
                failure = BreakwaterError(f"{operation} got no response from {self.endpoint}: {error}")
            else:
                response = _parse(content)
                if status == 200 and response is not None:
                    return response
                failure = _api_error(operation, status, response)
                if status < 500 and status != 429 and "Throttl" not in failure.code:
                    raise failure
            if time.monotonic() >= deadline:
                raise failure
            time.sleep(RETRY_DELAY_S)

    def _send(self, operation: str, body: bytes) -> tuple[int, bytes]:
        # botocore takes long to import, and pytest loads this package for every test suite.
        from botocore.auth import SigV4Auth
        from botocore.awsrequest import AWSRequest
        from botocore.credentials import Credentials

        headers = {
            "Host": self._url.netloc,
            "Content-Type": "application/x-amz-json-1.1",
            "X-Amz-Target": f"Breakwater.{operation}",
        }
        request = AWSRequest("POST", f"{self._url.scheme}://{self._url.netloc}/", headers, body)
        SigV4Auth(Credentials(self.key.id, self.key.secret, self.key.session_token), "breakwater", self.region).add_auth(request)
        # Each attempt opens a connection, which the edge forwards to a node that is still alive.
        connection: http.client.HTTPConnection
        timeout = min(ATTEMPT_TIMEOUT_S, self.timeout)
        if self._url.scheme == "https":
            context = ssl.create_default_context(cafile=self.ca_file)
            connection = http.client.HTTPSConnection(self._url.netloc, timeout=timeout, context=context)
        else:
            connection = http.client.HTTPConnection(self._url.netloc, timeout=timeout)
        try:
            connection.request("POST", "/", body, dict(request.headers))
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def inject_fault(self, action: str, target: str, *, wait: bool = True, **members: Any) -> Fault:
        """Returns the fault once it is in effect. `members` are InjectFault's, such as `DurationSeconds=60`."""
        __tracebackhide__ = True
        members.setdefault("ClientToken", str(uuid.uuid4()))
        fault = Fault.parse(self.call("InjectFault", Action=action, Target=target, **members)["Fault"])
        return self.wait_for_fault(fault, ("active", "ending", "ended")) if wait else fault

    def get_fault(self, fault_id: str) -> Fault:
        return Fault.parse(self.call("GetFault", Id=fault_id)["Fault"])

    def wait_for_fault(self, fault: Fault, states: Sequence[str] = ("ended",)) -> Fault:
        """Returns the fault once it has one of the states. Raises if it fails instead."""
        __tracebackhide__ = True
        fault_id, name = fault.id, f"the fault `{fault.action} {fault.target}`"
        if fault.state not in (*states, "failed"):
            fault = wait_for(
                lambda: self.get_fault(fault_id),
                lambda current: current.state in (*states, "failed"),
                what=f"{name} to be {states[0]}",
                timeout=self.timeout,
                ignore=(),
            )
        if fault.state == "failed":
            raise BreakwaterError(f"The region couldn't apply {name}: {fault.reason}")
        return fault

    def end_fault(self, fault_id: str) -> Fault | None:
        """Returns the fault once it has ended, or None if the region doesn't know it."""
        response = self.call("EndFault", Id=fault_id)
        if "Fault" not in response:
            return None
        fault = Fault.parse(response["Fault"])
        return fault if fault.is_over else self.wait_for_fault(fault)

    def list_faults(self, account: str | None = None) -> list[Fault]:
        return [Fault.parse(fault) for fault in self.call("ListFaults", Account=account)["Faults"]]

    def clear_faults(self, account: str | None = None) -> None:
        self.call("ClearFaults", Account=account)
        wait_for(
            lambda: [fault for fault in self.list_faults(account) if fault.state == "ending"],
            lambda ending: not ending,
            what="the faults to end",
            timeout=self.timeout,
            ignore=(),
        )

    def restore_hosts(self, target: str, action: str | None = None, account: str | None = None) -> None:
        self.call("RestoreHosts", Target=target, Action=action, Account=account)

    def describe_hosts(self) -> list[Host]:
        hosts = self.call("DescribeHosts")["Hosts"]
        return [Host(host["Name"], host["Kind"], host.get("Zone"), host["Ready"], host.get("Faults", [])) for host in hosts]

    def get_timeline(self, start: float | None = None, end: float | None = None, account: str | None = None) -> list[Event]:
        events = self.call("GetTimeline", StartTime=start, EndTime=end, Account=account)["Events"]
        return [Event(one["Time"], one["Kind"], one["Text"], one.get("Hosts", []), one.get("Source")) for one in events]

    def create_account(self, account: str | None = None) -> tuple[str, AccessKey]:
        """Returns the account's id and its administrator's key."""
        response = self.call("CreateAccount", Account=account)
        return response["Account"], AccessKey(response["AccessKeyId"], response["SecretAccessKey"])

    def list_accounts(self) -> dict[str, str]:
        """Returns the state of each account, by its id."""
        return {account["Account"]: account["State"] for account in self.call("ListAccounts")["Accounts"]}

    def reset_account(self, account: str | None = None) -> None:
        """Returns once the account is empty. The default is the caller's."""
        if self.call("ResetAccount", Account=account)["State"] != "active":
            self._wait_for_account(account, "resetting")

    def delete_account(self, account: str, *, wait: bool = True) -> None:
        """Returns once the account is gone. One that doesn't exist counts as deleted, because a retry finds none."""
        try:
            state = self.call("DeleteAccount", Account=account)["State"]
        except ApiError as error:
            if error.code != "ResourceNotFoundException":
                raise
        else:
            if wait and state != "deleted":
                self._wait_for_account(account, "deleting")

    def _wait_for_account(self, account: str | None, state: str) -> None:
        wait_for(
            lambda: [name for name, current in self.list_accounts().items() if current == state and account in (None, name)],
            lambda pending: not pending,
            what=f"the region to finish {state} the account",
            timeout=self.timeout,
            ignore=(),
        )


def _parse(content: bytes) -> dict[str, Any] | None:
    try:
        response = json.loads(content)
    except ValueError:
        return None
    return response if isinstance(response, dict) else None


def _api_error(operation: str, status: int, response: dict[str, Any] | None) -> ApiError:
    if not response or "__type" not in response:
        return ApiError(operation, status, f"HTTP {status}", "The endpoint doesn't serve the API of a Breakwater region.")
    code = str(response["__type"]).rpartition("#")[2]
    return ApiError(operation, status, code, response.get("message") or response.get("Message") or "")
