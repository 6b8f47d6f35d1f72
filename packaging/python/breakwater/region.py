"""A region, as tests use it."""

import configparser
import contextlib
import json
import os
import pathlib
import shutil
import time
from collections.abc import Iterator

from breakwater.account import Account
from breakwater.client import AccessKey, BreakwaterError, Client, Event, Host
from breakwater.faults import HostLock
from breakwater.launcher import API_PORT, temporary_region
from breakwater.rehearsal import Rehearsal
from breakwater.waiting import wait_for

DYNAMODB_PORT = 8000
CONNECT_TIMEOUT_S = 20


class Region:
    """`client` has the key of the first account's administrator. `folder` is known for a region of this machine."""

    def __init__(self, client: Client, *, dynamodb_endpoint: str | None = None, folder: pathlib.Path | None = None) -> None:
        self.client = client
        self.endpoint = client.endpoint
        self.dynamodb_endpoint = dynamodb_endpoint or client.endpoint
        self.folder = folder
        self.host_lock = HostLock(client.endpoint)
        self.is_removed = False
        # The last one is the account that the environment selects.
        self.active_accounts: list[Account] = []

    def __repr__(self) -> str:
        return f"Region({self.endpoint!r})"

    @staticmethod
    @contextlib.contextmanager
    def start(*options: str, directory: str | os.PathLike[str] | None = None) -> Iterator["Region"]:
        """Runs a temporary region with these options of `breakwater up`. Their paths are relative to `directory`."""
        with temporary_region(options, directory) as folder:
            region = Region._in_folder(folder)
            try:
                yield region
            finally:
                region.is_removed = True

    @staticmethod
    def named(name: str = "breakwater") -> "Region":
        """A region that `breakwater up --name NAME` has started on this machine."""
        data = pathlib.Path(os.environ.get("XDG_DATA_HOME") or pathlib.Path.home() / ".local/share")
        root = pathlib.Path(os.environ.get("BREAKWATER_ROOT") or data / "breakwater").absolute()
        if not (root / name / "region.json").exists():
            raise BreakwaterError(f"There is no region {name!r} in {root}. Start it, or set BREAKWATER_ROOT to its parent.")
        return Region._in_folder(root / name)._checked()

    @staticmethod
    def at(endpoint: str, key: AccessKey, region: str = "us-east-1", *, ca_file: str | None = None) -> "Region":
        """A region that runs anywhere, such as in a container."""
        return Region(Client(endpoint, key, region, ca_file=ca_file))._checked()

    @staticmethod
    def _in_folder(folder: pathlib.Path) -> "Region":
        settings = json.loads((folder / "region.json").read_text())
        credentials = configparser.RawConfigParser()
        credentials.read_string((folder / "operator/credentials").read_text())
        profile = credentials[credentials.sections()[0]]
        key = AccessKey(profile["aws_access_key_id"], profile["aws_secret_access_key"])
        address = "127.0.0.1" if settings.get("listen", "0.0.0.0") == "0.0.0.0" else settings["listen"]
        endpoint, dynamodb = (f"http://{address}:{port + settings['port_offset']}" for port in (API_PORT, DYNAMODB_PORT))
        client = Client(endpoint, key, settings["region"], ca_file=str(folder / "operator/ca.pem"))
        return Region(client, dynamodb_endpoint=dynamodb, folder=folder)

    def _checked(self) -> "Region":
        """A wrong endpoint or key should fail once, and not in every test after a long wait."""
        self.client.with_timeout(CONNECT_TIMEOUT_S).list_accounts()
        return self

    @contextlib.contextmanager
    def new_account(self) -> Iterator[Account]:
        """Creates an account, and points the environment at it. Afterwards it ends the account's faults and deletes it."""
        account = Account(self, *self.client.create_account())
        try:
            with account.activate():
                yield account
        finally:
            # This waits, because the next test may want the same names for its buckets, which all accounts share.
            self.client.delete_account(account.id)

    def first_account(self) -> Account:
        """The account in which init hooks have run."""
        identity = Account(self, "", self.client.key).client("sts").get_caller_identity()
        return Account(self, identity["Account"], self.client.key)

    def rehearsal(self, *behaviours: str, scale: float | None = None, seed: int | None = None) -> Rehearsal:
        """As an account's `rehearsal`, for all accounts. Its end switches the mode off in all of them."""
        __tracebackhide__ = True
        return Rehearsal(self.client, "*", behaviours, scale, seed)

    def hosts(self) -> list[Host]:
        return self.client.describe_hosts()

    def wait_until_ready(self) -> None:
        """Waits until every host without a fault is ready."""

        def pending() -> list[str]:
            hosts = self.hosts()
            control_nodes = [host for host in hosts if host.kind == "control-node"]
            # Without a quorum, the others can't become ready.
            if 2 * sum(bool(host.faults) for host in control_nodes) > len(control_nodes):
                return []
            return [host.name for host in hosts if not host.ready and not host.faults]

        wait_for(pending, lambda names: not names, what="these hosts to be ready", timeout=self.client.timeout, ignore=())

    def timeline(self, start: float | None = None, end: float | None = None) -> list[Event]:
        return self.client.get_timeline(start, end)

    def describe_timeline(self, start: float) -> str:
        """The events since a Unix time, as text. It doesn't wait long for a region that is broken."""
        try:
            events = self.client.with_timeout(CONNECT_TIMEOUT_S).get_timeline(start)
        except BreakwaterError as error:
            return f"The timeline isn't available: {error}"
        lines = [f"{time.strftime('%X', time.localtime(one.time))} {one.time - start:+7.1f} s  {one.text}" for one in events]
        return "\n".join(lines) or "No events."

    def save_logs(self, destination: pathlib.Path) -> None:
        if not self.folder:
            raise BreakwaterError("Only a region of this machine has logs to save.")
        for logs in self.folder.glob("hosts/*/log"):
            # A log may be rotated during the copy.
            with contextlib.suppress(shutil.Error):
                shutil.copytree(logs, destination / logs.parent.name, dirs_exist_ok=True)
