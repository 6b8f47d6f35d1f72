"""Faults that end with their `with` block, or else with the test."""

from __future__ import annotations

import contextlib
import hashlib
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Literal

from breakwater import claims
from breakwater.client import BreakwaterError, Fault
from breakwater.names import replace_addresses
from breakwater.waiting import wait_for

if TYPE_CHECKING:
    from breakwater.account import Account

# The region ends a fault after this time, in case the test run was killed.
SAFETY_NET_S = 900
HOST_LOCK_TIMEOUT_S = 3600
ACCOUNT_ACTIONS = ("errors", "delay", "stale", "throttle", "split", "move", "replace-addresses")
SCENARIOS = ("zone-power-interruption", "slow-zone", "api-outage", "name-without-addresses")
SELF_ENDING_ACTIONS = ("kill-node", "restart", "split", "move", "replace-addresses")
# No call can end these if they hit every control node.
DISABLING_ACTIONS = ("kill", "pause", "cut", "stop", "wipe")

Names = str | Sequence[str]


class HostLock:
    """Lets one process of the machine at a time break a region's hosts. Its own faults may overlap."""

    def __init__(self, endpoint: str) -> None:
        self._name = f"hosts/{hashlib.sha256(endpoint.encode()).hexdigest()[:32]}"
        self._mutex = threading.Lock()
        self._socket: socket.socket | None = None
        self.holders = 0

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        with self._mutex:
            if not self._socket:
                self._socket = claims.lock(self._name, "another test run's fault of hosts to end", HOST_LOCK_TIMEOUT_S)
            self.holders += 1
        try:
            yield
        finally:
            with self._mutex:
                self.holders -= 1
                if not self.holders:
                    self._socket.close()
                    self._socket = None


class ActiveFault:
    """A fault that is in effect. `fault` is its latest description."""

    def __init__(self, account: Account, action: str, target: str, seconds: float | None, members: dict[str, Any]) -> None:
        __tracebackhide__ = True
        self._account = account
        self._hits_hosts = action not in (*ACCOUNT_ACTIONS, *SCENARIOS) and not target.startswith("instance:")
        self._ends_by_itself = action in SELF_ENDING_ACTIONS
        has_safety_net = seconds is None and not self._ends_by_itself and action not in ("random", *SCENARIOS)
        self._client = account.region.client.with_timeout(account.region.client.timeout + (seconds or 0))
        members = {"Account": account.id, **members}
        with contextlib.ExitStack() as cleanup:
            if self._hits_hosts:
                cleanup.enter_context(account.region.host_lock.hold())
            disables_api = self._hits_hosts and action in DISABLING_ACTIONS and self._covers_control_nodes(target)
            if disables_api and not seconds:
                raise BreakwaterError(f"`{action} {target}` leaves no control node to end it, so it needs `seconds`.")
            self._expiry = time.monotonic() + SAFETY_NET_S if has_safety_net else None
            duration = SAFETY_NET_S if has_safety_net else seconds
            self.fault: Fault = self._client.inject_fault(action, target, wait=False, DurationSeconds=duration, **members)
            cleanup.callback(self._end)
            if disables_api:
                wait_for(self._is_api_down, what="the control nodes to stop responding", ignore=())
            else:
                self.fault = self._client.wait_for_fault(self.fault, ("active", "ending", "ended"))
            self._cleanup = cleanup.pop_all()

    def __repr__(self) -> str:
        return f"ActiveFault({self.fault.action} {self.fault.target})"

    @property
    def hosts(self) -> list[str]:
        return self.fault.hosts

    def __enter__(self) -> ActiveFault:
        return self

    def __exit__(self, *_: object) -> None:
        __tracebackhide__ = True
        self.end()

    def wait(self) -> None:
        """Waits until the fault has ended by itself, and the region has recovered."""
        __tracebackhide__ = True
        client = self._client
        if self.fault.action in SCENARIOS and self.fault.end_time:
            # The region has chosen the duration.
            client = client.with_timeout(client.timeout + self.fault.end_time - self.fault.start_time)
        self.fault = client.wait_for_fault(self.fault)
        self.end()

    def end(self) -> None:
        """Ends the fault, and waits until the hosts are ready and the account's databases have their standbys."""
        __tracebackhide__ = True
        self._cleanup.close()

    def _end(self) -> None:
        __tracebackhide__ = True
        has_expired = self._expiry is not None and time.monotonic() > self._expiry
        if self._ends_by_itself and self.fault.state != "failed":
            self.fault = self._client.wait_for_fault(self.fault)
        else:
            self.fault = self._client.end_fault(self.fault.id) or self.fault
        if self._hits_hosts:
            self._account.region.wait_until_ready()
            # Another fault may still keep a standby down.
            if self._account.region.host_lock.holders == 1:
                _wait_for_standbys(self._account)
        elif self.fault.action == "zone-power-interruption":
            _wait_for_power(self._account)
        if has_expired:
            raise BreakwaterError(f"{self!r} ended after {SAFETY_NET_S} s, before the test ended it. Pass `seconds`.")

    def _covers_control_nodes(self, target: str) -> bool:
        """Whether the target has every control node that still works."""
        working = [host for host in self._client.describe_hosts() if host.kind == "control-node" and host.ready]
        parts = {part.strip().replace(self._client.region, "az-") for part in target.split(",")}
        return bool(working) and all(parts & {"all", host.kind, host.name, host.zone} for host in working)

    def _is_api_down(self) -> bool:
        try:
            return self._client.with_timeout(1).get_fault(self.fault.id).state != "starting"
        except BreakwaterError:
            return True


class Faults:
    """Each method returns once its fault is in effect. The actions and targets are those of docs/guides/chaos.md.

    With `seconds`, the region ends the fault after that time, unless the test has ended it before.
    """

    def __init__(self, account: Callable[[], Account]) -> None:
        """`account` returns the account for the next fault."""
        self._account = account
        self._injected = contextlib.ExitStack()

    def inject(self, action: str, target: str, *, seconds: float | None = None, **members: Any) -> ActiveFault:
        """`members` are those of InjectFault."""
        __tracebackhide__ = True
        seconds = members.pop("DurationSeconds", seconds)
        return self._injected.enter_context(ActiveFault(self._account(), action, target, seconds, members))

    def end_all(self) -> None:
        """Ends the faults that this object has injected, the latest first."""
        self._injected.close()

    def kill(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Cuts the power of hosts, or of `instance:ID`."""
        return self.inject("kill", target, seconds=seconds)

    def pause(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Freezes hosts, or `instance:ID`."""
        return self.inject("pause", target, seconds=seconds)

    def cut(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Disconnects hosts from the network."""
        return self.inject("cut", target, seconds=seconds)

    def isolate(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Disconnects hosts from other hosts, but not from clients."""
        return self.inject("isolate", target, seconds=seconds)

    def stop(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Shuts hosts down gracefully."""
        return self.inject("stop", target, seconds=seconds)

    def kill_agent(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        return self.inject("kill-agent", target, seconds=seconds)

    def fill_disk(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        return self.inject("fill-disk", target, seconds=seconds)

    def wipe(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Kills hosts, and deletes their data."""
        return self.inject("wipe", target, seconds=seconds)

    def replace(self, target: str, *, seconds: float | None = None) -> ActiveFault:
        """Replaces data nodes with new machines."""
        return self.inject("replace", target, seconds=seconds)

    def slow(self, target: str, milliseconds: int, *, seconds: float | None = None) -> ActiveFault:
        """Delays the links between these hosts and the others."""
        return self.inject("slow", target, seconds=seconds, Milliseconds=milliseconds)

    def kill_node(self, target: str) -> ActiveFault:
        """Kills the hosts' nodes, which their agents start again."""
        return self.inject("kill-node", target)

    def restart(self, target: str) -> ActiveFault:
        return self.inject("restart", target)

    def random(self, target: str = "all", *, seed: int | None = None, count: int = 5, seconds: float = 60) -> ActiveFault:
        """Kills, pauses and cuts hosts, or a table's leaders, in one zone at a time. `wait` lets all of them happen."""
        return self.inject("random", target, seconds=seconds, Seed=seed, Count=count)

    def errors(
        self,
        services: Names,
        error: Literal["internal", "unavailable", "throttling"] = "internal",
        *,
        operations: Names | None = None,
        resources: Names | None = None,
        principals: Names | None = None,
        percent: float | None = None,
        seconds: float | None = None,
    ) -> ActiveFault:
        """Fails the account's API calls."""
        filters = _filters(operations, resources, principals)
        return self.inject("errors", ",".join(_list(services)), seconds=seconds, Error=error, Percent=percent, **filters)

    def delay(
        self,
        services: Names,
        milliseconds: int,
        *,
        operations: Names | None = None,
        resources: Names | None = None,
        principals: Names | None = None,
        percent: float | None = None,
        seconds: float | None = None,
    ) -> ActiveFault:
        """Delays the account's API calls."""
        filters = _filters(operations, resources, principals)
        target = ",".join(_list(services))
        return self.inject("delay", target, seconds=seconds, Milliseconds=milliseconds, Percent=percent, **filters)

    def stale(self, table: str, milliseconds: int, *, seconds: float | None = None) -> ActiveFault:
        """Makes a table's eventually consistent reads lag."""
        return self.inject("stale", table, seconds=seconds, Milliseconds=milliseconds)

    def throttle(self, table: str, *, burst: bool = True, seconds: float | None = None) -> ActiveFault:
        """Enforces a table's throughput."""
        return self.inject("throttle", table, seconds=seconds, Burst=burst)

    def split(self, table: str, *, index: str | None = None) -> ActiveFault:
        """Splits the partitions of `TABLE`, or `TABLE/PARTITION`. Its end waits until that is complete."""
        return self.inject("split", table, Index=index)

    def move(self, table: str, *, index: str | None = None) -> ActiveFault:
        """Moves a replica of `TABLE`, or `TABLE/PARTITION`. Its end waits until that is complete."""
        return self.inject("move", table, Index=index)

    def zone_power_interruption(
        self, zone: str, *, seconds: float | None = None, recovery_seconds: float | None = None
    ) -> ActiveFault:
        """Cuts the power of the account's instances, databases and caches in a zone. See docs/guides/scenarios.md."""
        return self.inject("zone-power-interruption", zone, seconds=seconds, RecoverySeconds=recovery_seconds)

    def slow_zone(
        self, zone: str, milliseconds: int | None = None, *, loss_percent: float | None = None, seconds: float | None = None
    ) -> ActiveFault:
        """Delays and drops the packets of the account's resources in a zone. The defaults are 200 ms and 15 %."""
        return self.inject("slow-zone", zone, seconds=seconds, Milliseconds=milliseconds, Percent=loss_percent)

    def api_outage(
        self,
        services: Names = "default",
        *,
        percent: float | None = None,
        hang_milliseconds: int | None = None,
        seconds: float | None = None,
    ) -> ActiveFault:
        """Makes the account's API calls fail or hang, and Auto Scaling's too. `default` spares DynamoDB and S3."""
        target = ",".join(_list(services))
        return self.inject("api-outage", target, seconds=seconds, Percent=percent, Milliseconds=hang_milliseconds)

    def name_without_addresses(self, services: Names, *, seconds: float | None = None) -> ActiveFault:
        """Takes the addresses from the names of services, so that new connections fail."""
        return self.inject("name-without-addresses", ",".join(_list(services)), seconds=seconds)

    def replace_addresses(self, load_balancer: str, *, wait: bool = True) -> None:
        """Gives a load balancer new addresses, and waits until the previous ones are silent. It needs `alb-addresses`."""
        __tracebackhide__ = True
        replace_addresses(self._account(), load_balancer, wait)

    def failover(self, database: str) -> None:
        """Reboots a Multi-AZ RDS instance with a forced failover, and waits until the two zones have swapped roles."""
        __tracebackhide__ = True
        account = self._account()
        # Without a standby, the call would only reboot the instance.
        _wait_for_standbys(account)
        zone = account.primary_zone(database)
        account.retrying_client("rds").reboot_db_instance(DBInstanceIdentifier=database, ForceFailover=True)
        wait_for(lambda: account.primary_zone(database), zone.__ne__, what=f"the primary of {database} to leave its zone")
        _wait_for_standbys(account)


def _list(names: Names) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def _filters(operations: Names | None, resources: Names | None, principals: Names | None) -> dict[str, Any]:
    filters = {"Operations": operations, "Resources": resources, "Principals": principals}
    return {member: _list(names) for member, names in filters.items() if names is not None}


def _has_fault(account: Account, *actions: str) -> bool:
    return any(fault.action in actions for fault in account.region.client.list_faults(account.id))


def _wait_for_power(account: Account) -> None:
    """Waits until the instances that lost their power run again, and the databases have their standbys."""
    __tracebackhide__ = True
    if _has_fault(account, "zone-power-interruption", "api-outage", "errors"):
        return
    ec2 = account.retrying_client("ec2")
    selected = "Reservations[].Instances[] | [?State.Name == 'pending' || StateReason.Code == 'Server.PowerInterruption']"
    wait_for(
        lambda: list(ec2.get_paginator("describe_instances").paginate().search(f"{selected}.InstanceId")),
        lambda ids: not ids,
        what="these instances to run again",
    )
    # Another fault may still keep a standby down.
    if not account.region.host_lock.holders:
        _wait_for_standbys(account)


def _wait_for_standbys(account: Account) -> None:
    """The next fault would otherwise find a database that can't fail over yet."""
    __tracebackhide__ = True
    from botocore.config import Config
    from botocore.exceptions import ClientError

    rds = account.client("rds", config=Config(read_timeout=10, retries={"total_max_attempts": 1}))

    def pending() -> list[str]:
        # Neither would end while this waits.
        if _has_fault(account, "zone-power-interruption", "api-outage"):
            return []
        try:
            databases = list(rds.get_paginator("describe_db_instances").paginate().search("DBInstances[?MultiAZ]"))
        except ClientError:
            # The test itself may be failing these calls.
            if _has_fault(account, "errors"):
                return []
            raise
        return [
            database["DBInstanceIdentifier"]
            for database in databases
            if database["DBInstanceStatus"] in ("rebooting", "modifying")
            or (database["DBInstanceStatus"] == "available" and "SecondaryAvailabilityZone" not in database)
        ]

    wait_for(pending, lambda names: not names, what="these databases to have a standby")
