"""Hosts that join with tokens, on loopback addresses. tests/machines runs them under systemd and Kubernetes."""

import time

import joined_refusals
import pytest
from joined_region import LoopbackRegion, stop
from own_region import wait_for
from region_workload import MySql, Postgres, Redis, losses, quorum_stores, refusal, wait_for_writes, writing

pytestmark = pytest.mark.no_retry


@pytest.fixture(scope="module")
def region():
    with LoopbackRegion() as region:
        region.found(["sql", "cache"])
        yield region


@pytest.fixture(scope="module")
def stores(region):
    servers = [Postgres(region, MultiAZ=True), MySql(region, MultiAZ=True), Redis(region, NumCacheClusters=2)]
    return quorum_stores(region) + servers


def test_hosts_come_back_after_all_addresses_have_changed(region, stores):
    before = {host["host"]: host["address"] for host in region.listed()}
    with writing(stores):
        stop(*region.hosts.values())
        region.first_block += 3
        for host in region.hosts.values():
            host.start()
        wait_for_writes(stores)
        region.run("region", "connect", region.control_hosts())
        region.wait_settled(len(before), generation=0)
        region.wait_whole()
    assert all(host["address"] != before[host["host"]] for host in region.listed())
    assert losses(stores) == {}


@pytest.mark.smoke("breakwater region")
def test_only_a_valid_token_admits_a_host(region, tmp_path):
    count, file = len(region.listed()), tmp_path / "token"
    host = region.add("blob", "c9", file)
    for reason, token in joined_refusals.invalid_tokens(region, "blob").items():
        file.write_text(token, encoding="utf-16", newline="\r\n")
        host.wait_for_log(reason)
        assert token.strip()[-64:] not in host.log.read_text()
    stop(region.hosts.pop(("blob", "c9")))
    assert len(region.listed()) == count and not region.listed("waiting")


def test_an_agent_stops_at_any_moment_of_its_start(region):
    host = region.hosts["blob", "c1"]
    for delay_ms in range(30):
        stop(host)
        host.start()
        time.sleep(delay_ms / 1000)
    region.wait_settled(len(region.listed()))


def test_forged_headers_and_commands_without_a_certificate_are_refused(region):
    joined_refusals.check_forged_headers(region)
    identity = region.hosts["kms", "b1"].directory / "identity/member.json"
    joined_refusals.check_operator_certificates(region, identity.read_text())
    joined_refusals.check_arguments(region)
    assert not (region.folder / "founding.json").exists()


def test_faults_need_permission_and_end_by_themselves(region):
    assert "faults are off" in refusal(region, "chaos", "kill", "dynamo-node-b1")
    region.run("region", "faults", "allow", "--seconds-max", "6")
    before = region.status()
    region.chaos("kill", "az-b")
    region.chaos("stop", "kms-node-a1")
    wait_for("a host is down", lambda: any("fault" in host["health"] for host in region.listed()))
    region.wait_whole()
    restarted = {name for name, host in region.status().items() if host["pid"] != before[name]["pid"]}
    assert restarted == {"kms-node-a1", *(name for name in before if name.endswith("b1"))}
    region.run("region", "faults", "deny")
    assert "faults are off" in refusal(region, "chaos", "pause", "az-a")


def test_work_leaves_the_hosts_that_are_removed(region, stores):
    kinds = ("dynamo", "blob", "sql", "cache")
    assert "start another one first" in refusal(region, "node", "drain", "blob-node-a1")
    with writing(stores):
        for kind in kinds:
            region.add(kind, "a2")
        region.wait_settled(len(kinds), slot="a2")
        for kind in kinds:
            region.run("node", "drain", f"{kind}-node-a1")
            region.run("node", "remove", f"{kind}-node-a1")
            region.hosts[kind, "a1"].wait_for_log("was removed or replaced")
        wait_for_writes(stores)
        region.wait_whole()
    assert losses(stores) == {}
