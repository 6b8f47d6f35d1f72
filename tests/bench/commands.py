"""Measures Systems Manager and Inspector: a command on one instance and on many beside the same command by ssh, the time
from a package's installation to its finding, and an idle agent's memory. Prints the figures and writes them to a file."""

import argparse
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from ec2_lab import TIMEOUT_S, Instance
from own_region import BREAKWATER
from ssm_lab import FINAL_STATUSES, Fleet, Repository

COMMAND = "echo hello"
POLL_INTERVAL_S = 0.02
IDLE_S = 10
MB = 1e6


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(POLL_INTERVAL_S)


def seconds(work: Callable[[], object]) -> float:
    started = time.monotonic()
    work()
    return time.monotonic() - started


def summary(times_s: list[float]) -> dict[str, float]:
    return {"median_s": round(statistics.median(times_s), 3), "max_s": round(max(times_s), 3)}


def by_run_command(fleet: Fleet, instances: list[Instance]) -> None:
    def has_ended() -> bool:
        status = fleet.ssm.list_commands(CommandId=command_id)["Commands"][0]["Status"]
        assert status == "Success" or status not in FINAL_STATUSES, status
        return status == "Success"

    command_id = fleet.send(instances[0], COMMAND, InstanceIds=[instance.id for instance in instances])
    wait_until(has_ended)


def by_ssh(instances: list[Instance]) -> None:
    with ThreadPoolExecutor(len(instances)) as pool:
        list(pool.map(lambda instance: instance.run(COMMAND), instances))


def command_times(fleet: Fleet, instances: list[Instance], rounds: int) -> dict[str, Any]:
    """The two take turns. The first round warms up, and doesn't count."""
    ways = (partial(by_run_command, fleet, instances), partial(by_ssh, instances))
    times = [[seconds(way) for way in ways] for _ in range(rounds + 1)][1:]
    run_command, ssh = (summary(list(column)) for column in zip(*times, strict=True))
    ratio = round(run_command["median_s"] / ssh["median_s"], 2)
    return {"instances": len(instances), "run_command": run_command, "ssh": ssh, "ratio": ratio}


def agent_memory(instances: list[Instance]) -> dict[str, float]:
    """Medians over the agents. They share their program's pages, which PSS divides among them and RSS doesn't."""

    def read(instance: Instance) -> dict[str, int]:
        rollup = instance.sudo("cat /proc/$(systemctl show --value -p MainPID amazon-ssm-agent)/smaps_rollup")
        return {words[0].rstrip(":"): int(words[1]) for words in map(str.split, rollup.splitlines()[1:])}

    time.sleep(IDLE_S)
    agents_kib = [read(instance) for instance in instances]
    fields = {"pss_mb": "Pss", "rss_mb": "Rss", "anonymous_mb": "Anonymous"}
    return {name: round(statistics.median(kib[field] for kib in agents_kib) * 1024 / MB, 2) for name, field in fields.items()}


def import_feed(vulnerabilities: dict[str, str]) -> None:
    """Takes an id for each package. Version 2 fixes it."""
    issue = {"releases": {"bookworm": {"status": "resolved", "fixed_version": "2", "urgency": "high"}}}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as feed:
        json.dump({package: {vulnerability: issue} for package, vulnerability in vulnerabilities.items()}, feed)
        feed.flush()
        subprocess.run([BREAKWATER, "vulnerabilities", "import", feed.name], check=True, stdout=subprocess.DEVNULL)


def finding_times(fleet: Fleet, instance: Instance, rounds: int) -> dict[str, Any]:
    """The time to the finding starts when dpkg has returned."""

    def has_finding(vulnerability: str) -> bool:
        criteria = {"vulnerabilityId": [{"comparison": "EQUALS", "value": vulnerability}]}
        return bool(inspector.list_findings(filterCriteria=criteria)["findings"])

    inspector, repository = fleet.session.client("inspector2"), Repository(instance)
    vulnerabilities = {f"vulnerable-{number}": f"CVE-2099-{1000 + number}" for number in range(rounds)}
    import_feed(vulnerabilities)
    inspector.enable(resourceTypes=["EC2"])
    fleet.lab.defer(inspector.disable, resourceTypes=["EC2"])
    installations, findings = [], []
    for package, vulnerability in vulnerabilities.items():
        repository.publish(package, "1")
        installations.append(seconds(partial(instance.sudo, f"dpkg -i /srv/repository/pool/bookworm/{package}_*.deb")))
        findings.append(seconds(partial(wait_until, partial(has_finding, vulnerability))))
    return {"installation_by_ssh": summary(installations), "finding_after_installation": summary(findings)}


def measure(fleet: Fleet, count: int, rounds: int) -> dict[str, Any]:
    first = fleet.launch(InstanceType="t3.nano").wait_for_ssh()
    figures = {"one": command_times(fleet, [first], rounds)}
    instances = [first, *(instance.wait_for_ssh() for instance in fleet.launch_many(count - 1, InstanceType="t3.nano"))]
    figures["many"] = command_times(fleet, instances, rounds)
    figures["idle_agent"] = agent_memory(instances)
    figures["inspector"] = finding_times(fleet, first, rounds)
    return figures


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=pathlib.Path)
    parser.add_argument("--instances", type=int, default=30, choices=range(2, 51), metavar="2..50")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    with Fleet(boto3.Session(profile_name=os.environ["AWS_PROFILE"])) as own_fleet:
        text = json.dumps(measure(own_fleet, options.instances, options.rounds), indent=1)
    print(text)
    options.file.write_text(text + "\n")
