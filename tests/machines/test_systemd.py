"""A region from the Debian package. Each test continues with the region that the previous one has left."""

import copy
import json
import urllib.request

import databases
import joined_refusals
import pytest
from ec2_volumes import describe_volume, root_volume_id
from joined_region import KINDS, SETTLE_TIMEOUT_S
from lab import IMAGE_CACHE, active_edge, address, on, run, set_up, write
from own_region import wait_for
from region_workload import MySql, Postgres, Redis, losses

ZONES = dict(zip("abcdef", "abcabc", strict=True))
UNITS = " ".join(f"breakwater@{kind}" for kind in KINDS)


def install(region, machine):
    run("machines", "start", machine)
    on(machine, "dpkg -i /share/breakwater.deb")
    set_up(machine)
    controls = ",".join(map(address, "abc"))
    write(machine, "/etc/breakwater/host.conf", f"BREAKWATER_ZONE=az-{ZONES[machine]}\nBREAKWATER_CONTROL_HOSTS={controls}\n")
    write(machine, "/etc/breakwater/compute.conf", f"BREAKWATER_CACHE_DIR={IMAGE_CACHE}\n")
    for kind in KINDS:
        write(machine, f"/etc/breakwater/tokens/{kind}", (region.folder / "tokens" / kind).read_text())
    on(machine, f"systemctl enable --now {UNITS}")


def wait_for_log(machine, unit, text):
    wait_for(f"{unit} on {machine} logs {text!r}", lambda: text in on(machine, f"journalctl -u {unit}"))


def status(machine, kind):
    with urllib.request.urlopen(f"http://{address(machine)}:{7403 + 10 * KINDS.index(kind)}/status", timeout=20) as page:
        return json.load(page)


def read_replica(source):
    """It expects the writes of its source."""
    replica = copy.copy(source)
    replica.name = f"{source.name}-replica"
    source.client.create_db_instance_read_replica(DBInstanceIdentifier=replica.name, SourceDBInstanceIdentifier=source.name)
    databases.available(source.client, replica.name)
    return replica


@pytest.fixture(scope="module")
def region(created):
    for machine in "abc":
        install(created, machine)
    created.init(",".join(map(address, "abc")))
    created.wait_settled(27)
    for machine in "abc":
        on(machine, "rm -r /etc/breakwater/tokens")
    return created


def test_all_endpoints_are_reachable_from_outside(endpoints):
    endpoints.check()


def test_the_machine_of_the_active_edge_is_cut_off(region, workload):
    machine = active_edge("abc")
    with workload.during("a cut"):
        run("machines", "cut", machine)
        workload.continues()
        run("machines", "heal", machine)
        region.wait_settled(27)


def test_the_machine_of_the_active_edge_is_killed(region, workload, endpoints):
    machine = active_edge("abc")
    with workload.during("a machine's death"):
        run("machines", "kill", machine)
        workload.continues()
        run("machines", "start", machine)
        region.wait_settled(27)
    endpoints.check()


def test_the_package_is_upgraded_on_one_machine_after_the_other(region, workload, endpoints):
    with workload.during("an upgrade"):
        for machine in "abc":
            on(machine, "dpkg -i /share/breakwater.deb; systemctl restart 'breakwater@*'")
            region.wait_settled(27)
    assert "is active" in region.run("upgrade", "--finalize")
    endpoints.check()


def test_a_machine_is_erased_and_replaced(region, workload, endpoints):
    lost = endpoints.lab.launch("us-east-1b")
    old_identity = on("b", "tar -C /var/lib/breakwater -c dynamo/identity | base64")
    with workload.during("a replacement"):
        run("machines", "erase", "b")
        workload.continues()
        install(region, "b")
        wait_for_log("b", "breakwater@compute", "has the only copy of the volume")
        for kind in "control", "kms", "compute":
            region.approve(kind, "machine-b")
        region.wait_settled(9, generation=1)
    endpoints.reconnect()
    wait_for("a failed check", lambda: "impaired" in str(lost.ec2.describe_instance_status(InstanceIds=[lost.id])))
    assert describe_volume(lost.ec2, root_volume_id(lost))["State"] == "error"
    lost.terminate()
    endpoints.check()

    # The revoked host returns on another machine.
    run("machines", "start", "d")
    on("d", "dpkg -i /share/breakwater.deb; base64 -d | tar -C /var/lib/breakwater -x --no-same-owner", old_identity)
    write("d", "/etc/breakwater/host.conf", on("b", "cat /etc/breakwater/host.conf"))
    on("d", "systemctl start breakwater@dynamo")
    wait_for_log("d", "breakwater@dynamo", "dynamo-node-b1 was removed or replaced")
    region.wait_settled(9, address=address("b"))
    run("machines", "erase", "d")


def test_invalid_credentials_are_refused(region):
    run("machines", "start", "d")
    on("d", "dpkg -i /share/breakwater.deb")
    write("d", "/etc/breakwater/host.conf", on("a", "cat /etc/breakwater/host.conf"))
    for reason, token in joined_refusals.invalid_tokens(region, "blob").items():
        write("d", "/etc/breakwater/tokens/blob", token)
        on("d", "systemctl restart breakwater@blob")
        wait_for_log("d", "breakwater@blob", reason)
    run("machines", "erase", "d")
    assert len(region.listed()) == 27 and not region.listed("waiting")
    joined_refusals.check_forged_headers(region)
    joined_refusals.check_operator_certificates(region, on("a", "cat /var/lib/breakwater/control/identity/member.json"))
    joined_refusals.check_arguments(region)


def test_three_more_machines_take_over(region, workload, endpoints):
    single = [Postgres(region, StorageEncrypted=True), Redis(region, NumCacheClusters=1, AutomaticFailoverEnabled=False)]
    single.append(MySql(region))
    replicas = [read_replica(single[0]), read_replica(single[2])]
    assert all(store.write_next() for store in single)
    with workload.during("growth"):
        for machine in "def":
            install(region, machine)
        region.wait_settled(27 + 21)
        wait_for("partitions spread", lambda: all(status(machine, "dynamo")["groups"] for machine in "def"), SETTLE_TIMEOUT_S)
        wait_for("objects spread", lambda: all(status(machine, "blob")["chunks"] for machine in "def"))
        Postgres(region)
        assert any(on(machine, "find /var/lib/breakwater/sql/data -maxdepth 1 -name 'db-*'") for machine in "def")
        instance = endpoints.lab.launch("us-east-1a")
        assert instance.id in json.dumps(status("d", "compute"))
        instance.terminate()

    with workload.during("removing three machines"):
        for old, new in zip("abc", "def", strict=True):
            for kind in "control", "kms":
                region.approve(kind, f"machine-{new}")
            region.run("node", "drain", f"machine-{old}")
            region.run("node", "remove", f"machine-{old}")
            wait_for_log(old, "breakwater@control", "was removed or replaced")
            run("machines", "erase", old)
        region.wait_settled(27)
    assert {host["slot"] for host in region.listed()} == {"machine-d", "machine-e", "machine-f"}
    assert all(store.write_next() for store in single) and losses(single) == {}
    wait_for("the read replicas follow", lambda: losses(replicas) == {})
    endpoints.check()
