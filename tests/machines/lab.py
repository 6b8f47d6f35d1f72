"""The test machines, and what a site sets up on them under either engine."""

import os
import pathlib
import subprocess

from own_region import HERE, wait_for

LAB = pathlib.Path(os.environ["LAB"])
ENDPOINT_PREFIX = "10.213"
ROUTED_ADDRESS = "10.210.0.100"
IMAGE_CACHE = "/var/lib/breakwater/images-and-runtimes"


def run(*command: str | pathlib.Path, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=900)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout.strip()


def on(machine: str, script: str, stdin: str = "") -> str:
    return run("machines", "exec", machine, "bash", "-ec", script, stdin=stdin)


def write(machine: str, path: str, text: str) -> None:
    on(machine, f"install -D -m 600 /dev/stdin {path}", text)


def address(machine: str) -> str:
    return run("machines", "address", machine)


def set_up(machine: str) -> None:
    write(machine, "/etc/keepalived/keepalived.conf", (HERE / "packaging/debian/keepalived.conf").read_text())
    on(machine, f"systemctl enable --now keepalived; mkdir {IMAGE_CACHE}")
    source = pathlib.Path(os.environ["BREAKWATER_CACHE_DIR"])
    target = LAB / machine / IMAGE_CACHE.removeprefix("/var/lib/")
    run("cp", "-al" if source.stat().st_dev == target.stat().st_dev else "-a", source / "images", source / "runtimes", target)


def active_edge(machines: str) -> str:
    def find() -> str | None:
        active = [machine for machine in machines if f"{ROUTED_ADDRESS}/" in on(machine, "ip address show eth0")]
        return active[0] if len(active) == 1 else None

    return wait_for("exactly one machine has the routed address", find)
