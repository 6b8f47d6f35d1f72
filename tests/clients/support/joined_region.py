"""Regions whose hosts join with tokens, as their operator sees them."""

import json
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from own_region import BREAKWATER, FIRST_OFFSET, FRONT, OwnRegion, wait_for

KINDS = ("control", "kms", "dynamo", "blob", "sql", "cache", "dax", "compute", "edge")
SETTLE_TIMEOUT_S = 240
# Each poll starts a process, which competes with the hosts.
POLL_INTERVAL_S = 0.5
Word = str | pathlib.Path


class JoinedRegion(OwnRegion):
    """`prefix` is the first two bytes of its endpoint range."""

    def __init__(self, prefix: str, *options: Word) -> None:
        super().__init__()
        self.prefix, self.folder = prefix, self.root / self.name
        self.address = f"{prefix}.0.1"
        self.url = f"http://{self.address}:{FRONT}"
        self.run("region", "create", "--endpoint-range", f"{prefix}.0.0/16", *options)

    def process(self, *words: Word, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        command = ["timeout", "--verbose", str(2 * SETTLE_TIMEOUT_S), BREAKWATER, *words]
        return subprocess.run(command, input=stdin, env=self.variables(), capture_output=True, text=True)

    def client(self, service: str, endpoint: str | None = None) -> Any:
        return super().client(service, endpoint or self.url)

    def init(self, control_hosts: str) -> None:
        self.run("region", "init", control_hosts, "--timeout", str(SETTLE_TIMEOUT_S))

    def listed(self, section: str = "hosts") -> list[dict[str, Any]]:
        """Empty while no control host responds."""
        return json.loads(self.run("node", "list", "--json", check=False) or "{}").get(section, [])

    def wait_settled(self, count: int, **expected: Any) -> None:
        """Waits until so many hosts have the expected fields, and all hosts have settled."""

        def is_settled() -> bool:
            time.sleep(POLL_INTERVAL_S)
            hosts = self.listed()
            has_all = sum(expected.items() <= host.items() for host in hosts) == count
            return has_all and all(host["health"] == "settled" for host in hosts)

        try:
            wait_for(f"{count} settled hosts with {expected}", is_settled, SETTLE_TIMEOUT_S)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.run('node', 'list')}") from None

    def approve(self, kind: str, slot: str) -> None:
        def find() -> list[str]:
            return [one["id"] for one in self.listed("waiting") if (one["kind"], one["slot"]) == (kind, slot)]

        self.run("node", "approve", *wait_for(f"the {kind} host of {slot} applies", find, SETTLE_TIMEOUT_S))


class LoopbackHost:
    """A slot is a zone's letter and a number, such as a1, and stands for a machine."""

    def __init__(self, region: "LoopbackRegion", kind: str, slot: str, token: pathlib.Path | None = None) -> None:
        self.region, self.kind, self.slot = region, kind, slot
        self.token = token or region.folder / "tokens" / kind
        self.directory = region.directory / f"{kind}-{slot}"
        self.log = self.directory.with_suffix(".log")
        self.start()

    def start(self) -> None:
        self.address = self.region.address_of(self.slot)
        settings = {"kind": self.kind, "zone": f"az-{self.slot[0]}", "slot": self.slot, "address": self.address,
                    "dir": self.directory, "token-file": self.token, "control-hosts": self.region.control_hosts()}
        command = [str(pathlib.Path(BREAKWATER).with_name("host-agent")), "join"]
        command += [word for key, value in settings.items() for word in (f"--{key}", str(value))]
        with self.log.open("a") as log:
            self.agent = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, **self.region.node_environment})

    def wait_for_log(self, text: str) -> None:
        wait_for(f"{text!r} in {self.log}", lambda: text in self.log.read_text())


def stop(*hosts: LoopbackHost) -> None:
    for host in hosts:
        host.agent.terminate()
    for host in hosts:
        host.agent.wait(90)


class LoopbackRegion(JoinedRegion):
    """Its hosts are processes. It has one edge, because edges listen at the same addresses."""

    def __init__(self, *options: Word, number: int = 0) -> None:
        # The regions of `up` begin at 127.77.
        super().__init__(f"127.{2 + FIRST_OFFSET // 820 % 24 * 3 + number}", *options)
        self.directory.chmod(0o711)
        self.hosts: dict[tuple[str, str], LoopbackHost] = {}
        self.node_environment: dict[str, str] = {}
        self.first_block = 1

    def __enter__(self) -> "LoopbackRegion":
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if (self.folder / "faults").exists():
            self.process("region", "faults", "deny")
        stop(*self.hosts.values())
        # On a machine, systemd or Kubernetes removes them.
        for cgroup in [line for file in self.directory.glob("*/run/cgroups") for line in file.read_text().splitlines()]:
            subprocess.run(["find", cgroup, "-depth", "-type", "d", "-delete"], capture_output=True)
        if failure is None:
            shutil.rmtree(self.directory)

    def address_of(self, slot: str) -> str:
        return f"{self.prefix}.{self.first_block + 'abc'.index(slot[0])}.{slot[1:]}"

    def control_hosts(self) -> str:
        return ",".join(self.address_of(f"{zone}1") for zone in "abc")

    def add(self, kind: str, slot: str, token: pathlib.Path | None = None) -> LoopbackHost:
        self.hosts[kind, slot] = LoopbackHost(self, kind, slot, token)
        return self.hosts[kind, slot]

    def add_first_hosts(self, optional_kinds: Sequence[str] = ()) -> None:
        for kind in (*KINDS[:4], *optional_kinds):
            for zone in "abc":
                self.add(kind, f"{zone}1")
        self.add("edge", "a1")

    def found(self, optional_kinds: Sequence[str] = ()) -> None:
        self.add_first_hosts(optional_kinds)
        self.init(self.control_hosts())
        self.wait_settled(len(self.hosts))
