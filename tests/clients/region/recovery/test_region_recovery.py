"""Lost hosts are replaced, a lost majority is recovered, and the CA is rotated."""

import datetime
import json
import shutil
import socket
import ssl
import time
import tomllib

import databases
import pytest
from ec2_lab import Lab
from own_region import OwnRegion, retried, wait_for
from region_workload import (
    Bucket,
    Log,
    MySql,
    Postgres,
    Queue,
    Redis,
    Table,
    folder,
    losses,
    quorum_stores,
    refusal,
    wait_for_writes,
    writing,
)

pytestmark = pytest.mark.uses("ec2", "rds")

RPC_PORT = 7400
ALL_ZONES = {"NumCacheClusters": 3, "PreferredCacheClusterAZs": ["az-a", "az-b", "az-c"], "AutomaticFailoverEnabled": True}


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def home(region, host):
    return folder(region) / "hosts" / host


def take_away(region, host):
    """Returns where the folder of the killed host is now."""
    return home(region, host).rename(region.directory / host)


def is_admitted(region, identity, host):
    """Whether a host keeps a connection that presents the certificate in this folder."""
    context = ssl.create_default_context(cafile=folder(region) / "operator/ca.pem")
    context.check_hostname = False
    context.load_cert_chain(identity / "node.pem", identity / "node.key")
    context.set_alpn_protocols(["h2"])
    address = tomllib.loads((home(region, host) / "node.toml").read_text())["address"]
    with context.wrap_socket(socket.create_connection((address, RPC_PORT), timeout=30)) as connection:
        try:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            return bool(connection.recv(1))
        except (ssl.SSLError, ConnectionError):
            return False


@pytest.mark.no_retry
def test_each_kind_of_host_is_replaced_under_load_and_another_zone_can_then_be_lost(region):
    database = Postgres(region, MultiAZ=True)
    zone, next_zone = (name[-1] for name in databases.has_standby(database.client, database.name))
    stores = [*quorum_stores(region), database, Redis(region, **ALL_ZONES)]
    hosts = [host for host in region.status() if host.endswith(f"-{zone}1") or host.startswith("edge")]
    assert {host.split("-")[0] for host in hosts} == {host.split("-")[0] for host in region.status()}
    witness = f"control-node-{next_zone}1"
    with writing(stores):
        for host in hosts:
            region.chaos("kill", host)
            old = take_away(region, host) / "identity"
            # The edge has no certificate, and a control node has its key only in memory.
            has_certificate = not host.startswith(("edge", "control"))
            assert not has_certificate or is_admitted(region, old, witness)
            region.run("node", "replace", host)
            if has_certificate:
                wait_for(f"the old {host} is refused", lambda old=old: not is_admitted(region, old, witness))
                assert is_admitted(region, home(region, host) / "identity", witness)
        region.wait_whole()
        region.chaos("kill", f"az-{next_zone}")
        wait_for_writes(stores)
        assert "no majority" in refusal(region, "node", "replace", f"control-node-{zone}1")
    assert losses(stores) == {}


@pytest.mark.long
def test_the_only_copy_of_data_is_given_up_only_on_request(region):
    database = Postgres(region, MultiAZ=True)
    zone = databases.has_standby(database.client, database.name)[0][-1]
    database.stop()
    assert database.name in refusal(region, "node", "replace", f"sql-node-{zone}1")
    with Lab(region.client("ec2")) as lab:
        instance = lab.launch()
        assert "--accept-loss" in refusal(region, "node", "replace", instance.host)
        region.run("node", "replace", instance.host, "--accept-loss")
        wait_for("a failed check", lambda: "impaired" in str(lab.ec2.describe_instance_status()["InstanceStatuses"]))
        instance.stop()
        assert [volume["State"] for volume in lab.ec2.describe_volumes()["Volumes"]] == ["error"]
        assert lab.launch(instance.zone).run("id -un") == "admin"


def saved_watermark(region, zone):
    """The time up to which all replicas of a zone would vouch for their data after a restart."""
    try:
        saved = [json.loads(path.read_text()) for path in folder(region).glob(f"hosts/*-{zone}1/data/watermarks.json")]
        return min(min(unix_ms for _, unix_ms in host) for host in saved) / 1_000 if len(saved) == 2 else 0
    except ValueError:
        return 0


class IndexedTable(Table):
    def create(self):
        def key(name):
            return [{"AttributeName": name, "KeyType": "HASH"}]

        self.client.create_table(
            TableName="numbers", KeySchema=key("pk"), BillingMode="PAY_PER_REQUEST",
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "n")],
            GlobalSecondaryIndexes=[{"IndexName": "by-n", "KeySchema": key("n"), "Projection": {"ProjectionType": "ALL"}}],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
        self.client.get_waiter("table_exists").wait(TableName="numbers", WaiterConfig=databases.SOON)

    def describe(self):
        return retried(lambda: self.client.describe_table(TableName="numbers"))["Table"]

    def index_agrees(self):
        if [index["IndexStatus"] for index in self.describe()["GlobalSecondaryIndexes"]] != ["ACTIVE"]:
            return False
        items = retried(lambda: self.client.scan(TableName="numbers", IndexName="by-n"))["Items"]
        return {int(item["pk"]["S"]) for item in items} == self.read()


@pytest.mark.no_retry
def test_two_lost_zones_are_recovered_within_the_plan_and_a_returning_host_is_kept_out(region):
    table, database = IndexedTable(region), Postgres(region, MultiAZ=True)
    stream = table.describe()["LatestStreamArn"]
    survivor = databases.has_standby(database.client, database.name)[1][-1]
    lost_zones = sorted(set("abc") - {survivor})
    lost = [host for host in region.status() if host[-2] in lost_zones and not host.startswith("edge")]
    stores = [table, Bucket(region), Queue(region), Log(region), database, Redis(region, **ALL_ZONES)]
    assert "plan" in refusal(region, "recover", "apply", "--accept-loss")
    assert json.loads(region.run("recover", "plan", "--json")) == {"lost_hosts": [], "losses": []}
    with writing(stores):
        written = time.time()
        wait_for("the survivors know that they have some writes", lambda: saved_watermark(region, survivor) > written)
        region.chaos("kill", f"az-{survivor}")
        wait_for_writes(stores)
    for zone in lost_zones:
        region.chaos("kill", f"az-{zone}")
    old = {host: take_away(region, host) for host in lost}
    region.run("chaos", "start", f"az-{survivor}")

    def plan_with_all_survivors():
        plan = json.loads(region.run("recover", "plan", "--json", check=False) or "null")
        return plan and sorted(plan["lost_hosts"]) == sorted(lost) and plan

    plan = wait_for("a plan", plan_with_all_survivors)
    assert "--accept-loss" in refusal(region, "recover", "apply")
    region.run("recover", "apply", "--accept-loss")

    region.wait_whole()
    assert all([member["voter"] for member in group["members"]] == [True] * 3 for group in region.groups().values())
    for store in stores:
        [loss] = [loss for loss in plan["losses"] if loss["what"].startswith(store.description)]
        assert store.lost(), "the survivor was behind"
        # A cache that was killed has nothing.
        store.forget(after=0 if isinstance(store, Redis) else datetime.datetime.fromisoformat(loss["safe_until"]).timestamp())
        assert isinstance(store, Redis) or not store.lost()

    returning = [f"{kind}-node-{lost_zones[0]}1" for kind in ("control", "dynamo", "kms")]
    with writing(stores):
        for host in returning:
            region.chaos("kill", host)
            shutil.rmtree(home(region, host))
            old[host].rename(home(region, host))
            region.chaos("start", host)
        wait_for_writes([table], 50)
        witness = f"control-node-{survivor}1"
        assert not any(is_admitted(region, home(region, host) / "identity", witness) for host in returning[1:])
        assert not region.status()[returning[0]]["ready"]
        log = home(region, returning[0]) / "log/control-node.log"
        wait_for("the control node is refused", lambda: "CertificateRevoked" in log.read_text())
        wait_for_writes(stores)
    assert losses(stores) == {}
    wait_for("the index agrees with the table", table.index_agrees)
    assert table.describe()["LatestStreamArn"] != stream


def test_hosts_of_the_original_region_are_refused_by_the_restored_one(region):
    target, host, witness = region.directory / "backups", "dynamo-node-a1", "control-node-a1"
    region.run("backup", target)
    key = shutil.copy(folder(region) / "operator/backup.key", region.directory)
    region.down()
    old = take_away(region, host)
    region.run("down", "--wipe")
    region.run("restore", target, "--key", key)
    assert is_admitted(region, home(region, host) / "identity", witness) and not is_admitted(region, old / "identity", witness)


def test_the_ca_is_rotated_under_load(region):
    stores = [*quorum_stores(region), Postgres(region, MultiAZ=True), MySql(region), Redis(region, **ALL_ZONES)]
    bundle, witness = folder(region) / "operator/ca.pem", "control-node-b1"
    old_ca, old = bundle.read_text(), shutil.copytree(home(region, "dynamo-node-a1") / "identity", region.directory / "old")
    pids = {name: host["pid"] for name, host in region.status().items()}
    with writing(stores):
        region.run("ca", "rotate", "--prepare")
        assert bundle.read_text().count("BEGIN") == 2 and is_admitted(region, old, witness)
        region.run("ca", "rotate")
        wait_for_writes(stores)
        assert bundle.read_text().count("BEGIN") == 1 and bundle.read_text() != old_ca
        assert not is_admitted(region, old, witness)
        assert {name: host["pid"] for name, host in region.status().items()} == pids
    region.down()
    region.up()
    region.wait_whole()
    assert losses(stores) == {}
