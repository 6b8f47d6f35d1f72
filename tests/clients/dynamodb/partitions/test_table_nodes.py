"""`breakwater node` adds, drains and removes data nodes while clients without retries use the region."""

import contextlib
import json
import shutil
import subprocess
import tomllib
import urllib.request

import pytest
from amazondax import AmazonDaxClient
from identities import allow, policy
from own_region import OwnRegion, all_keys, create, wait_for
from table_load import partitions, steady_load

pytestmark = pytest.mark.uses("dax")

TABLE = "things"


class Region(OwnRegion):
    def folder(self, host):
        return self.root / self.name / "hosts" / host

    def config(self, host):
        return tomllib.loads((self.folder(host) / "node.toml").read_text())

    def nodes(self):
        return {node["node"]: node for node in json.loads(self.run("node", "list", "--json"))["nodes"]}

    def add(self, zone):
        return self.run("node", "add", zone).split()[-1]

    def data_hosts(self):
        return {name for name in self.status() if name.startswith("dynamo-node")}

    def edge_backends(self):
        with urllib.request.urlopen(f"http://{self.config('edge')['address']}:9400/status", timeout=20) as response:
            return {b["name"] for b in json.load(response)["backends"] if b["name"].startswith("dynamo-node")}

    def refusal(self, *words):
        done = self.process(*words)
        assert done.returncode != 0, done.stdout
        return done.stderr


@pytest.fixture(scope="module")
def region():
    region = Region()
    try:
        region.up("--partitions-min", "2", "--split-by-load", "off", "--set", "split_bytes=900000000")
        create(region.dynamodb(), TABLE)
        yield region
    finally:
        region.remove()


@contextlib.contextmanager
def writes_without_errors(region, prefix):
    """Writes through the edge and the data nodes' front doors, and checks afterwards that nothing failed or is missing."""
    client = region.dynamodb(data_nodes_only=True)

    def put(number):
        key = f"{prefix}-{number}"
        client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "n": {"S": key * 20}})

    with steady_load(put, per_second=40, threads=6) as outcomes:
        wait_for("the first writes", lambda: len(outcomes.succeeded) > 10 or outcomes.errors)
        yield
    assert outcomes.errors == []
    assert {f"{prefix}-{number}" for number in outcomes.succeeded} <= all_keys(client, TABLE)


def test_bad_arguments_change_nothing(region):
    before = region.data_hosts()
    for words, reason in [
        ("node add az-d", "there is no zone"),
        ("node add dynamo-node-a99", "there is no data node"),
        ("node drain control-node-a1", "there is no data node"),
        ("node remove ../edge --now", "there is no data node"),
        ("node drain dynamo-node-c1", "no other active data node"),
        ("node remove dynamo-node-c1 --now", "no other active data node"),
        ("chaos split", "needs a table"),
        ("chaos split absent", "doesn't exist"),
        (f"chaos split {TABLE}/x", "not a partition's number"),
        (f"chaos split {TABLE} --off", "doesn't take --off"),
        (f"chaos move {TABLE} --index absent", "no global index"),
        (f"chaos throttle {TABLE}/0", "not a partition"),
        (f"chaos throttle {TABLE} --off --no-burst", "cannot be used with"),
        ("status --table absent", "doesn't exist"),
        ("up --throughput sometimes", "invalid value"),
    ]:
        assert reason in region.refusal(*words.split()), words
    assert region.data_hosts() == before


def is_admitted(region, identity, host):
    """Whether the holder of a node's certificate can open a stream to a host. The stream is empty."""
    url = f"https://{region.config(host)['address']}:7400/breakwater.transport.Peer/Exchange"
    command = ["curl", "--silent", "--include", "--http2", "--insecure", "--max-time", "60", "--data", ""]
    command += ["--cert", identity / "node.pem", "--key", identity / "node.key", "-H", "content-type: application/grpc", url]
    response = subprocess.run(command, capture_output=True, text=True).stdout
    assert "application/grpc" in response
    return "grpc-status: 7" not in response


def test_a_zone_gets_a_new_node_and_loses_its_first_under_load(region, tmp_path):
    edge = region.status()["edge"]["pid"]
    identity = shutil.copytree(region.config("dynamo-node-a1")["identity_dir"], tmp_path / "identity")
    peers = ("control-node-b1", "dynamo-node-b1", "kms-node-a1")
    assert all(is_admitted(region, identity, peer) for peer in peers)
    with writes_without_errors(region, "replace"):
        assert region.add("az-a") == "dynamo-node-a2"
        assert "dynamo-node-a2" in region.edge_backends()
        wait_for("a replica on the new node", lambda: any("dynamo-node-a2" in p["replicas"] for p in partitions(region, TABLE)))
        region.run("node", "drain", "dynamo-node-a1")
        drained = region.nodes()["dynamo-node-a1"]
        assert (drained["state"], drained["replicas"]) == ("draining", 0)
        assert "no other active data node" in region.refusal("node", "drain", "dynamo-node-a2")
        region.run("node", "remove", "dynamo-node-a1")
    remaining = {"dynamo-node-a2", "dynamo-node-b1", "dynamo-node-c1"}
    assert region.data_hosts() == set(region.nodes()) == remaining
    wait_for("the edge's list", lambda: region.edge_backends() == remaining)
    assert region.status()["edge"]["pid"] == edge
    assert not region.folder("dynamo-node-a1").exists()
    wait_for("its certificate is refused", lambda: not any(is_admitted(region, identity, peer) for peer in peers))
    assert "no target" in region.refusal("chaos", "start", "dynamo-node-a1")
    assert "removed dynamo-node-a1" in region.run("node", "remove", "dynamo-node-a1")
    region.wait_whole()
    assert "up to date" in region.run("upgrade")


def test_a_restart_keeps_the_nodes_and_takes_new_settings(region):
    hosts, keys = region.data_hosts(), all_keys(region.dynamodb(), TABLE)
    region.down()
    region.up("--split-by-load", "auto", "--throughput", "enforce")
    assert region.data_hosts() == hosts
    assert all_keys(region.dynamodb(data_nodes_only=True), TABLE) == keys
    for host in ["control-node-a1", *hosts]:
        config = region.config(host)
        assert (config["split_by_load"], config["throughput"], config["split_bytes"]) == ("auto", "enforce", 900_000_000)


def test_a_table_is_split_while_a_control_node_is_down(region):
    count = len(partitions(region, TABLE))
    region.chaos("kill", "control-node-a1")
    try:
        region.meta_leader()
        assert f"split 1 partition of {TABLE}" in region.run("chaos", "split", f"{TABLE}/0")
        assert f"{count + 1} partitions, 1 retired" in region.run("status", "--table", TABLE)
    finally:
        region.up()
    region.wait_whole()
    assert "1 retired by splits" in region.table()


@pytest.mark.long
def test_a_drain_is_undone_and_a_replica_is_moved(region):
    added = region.add("az-b")
    region.run("node", "drain", added)
    region.run("node", "add", added)
    assert region.nodes()[added]["state"] == "active"
    wait_for("a move", lambda: "moved a replica" in region.run("chaos", "move", TABLE, check=False))
    region.run("node", "remove", added)
    assert added not in region.data_hosts()


@pytest.mark.long
def test_a_node_that_a_quorum_needs_is_not_removed(region):
    added = region.add("az-c")
    wait_for("a replica on the new node", lambda: any(added in p["replicas"] for p in partitions(region, TABLE)))
    region.chaos("kill", "dynamo-node-b1")
    assert "needs the replica" in region.refusal("node", "remove", added, "--now")
    region.up()
    region.wait_whole()
    region.chaos("kill", added)
    region.run("node", "remove", added)
    wait_for("the replacement of its replicas", lambda: added not in region.nodes())
    region.wait_whole()


@pytest.mark.long
def test_the_edge_and_dax_outlive_all_first_data_nodes(region):
    iam, dax = region.client("iam"), region.client("dax")
    trust = {"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}
    role = iam.create_role(RoleName="dax", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName="dax", PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
    dax.create_cluster(ClusterName="cache", NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role)
    cluster = wait_for("the cluster", lambda: [c for c in dax.describe_clusters()["Clusters"] if c["ActiveNodes"] == 1])[0]
    session, key = region.session(), {"pk": {"S": "cached"}}
    url = cluster["ClusterDiscoveryEndpoint"]["URL"]
    with AmazonDaxClient(session, region_name=session.region_name, endpoint_url=url) as cached:
        cached.put_item(TableName=TABLE, Item={**key, "n": {"S": "before"}})
        with writes_without_errors(region, "all"):
            for old in sorted(region.data_hosts()):
                region.add(region.nodes()[old]["zone"])
                region.run("node", "remove", old)
        cached.put_item(TableName=TABLE, Item={**key, "n": {"S": "through DAX"}})
        assert cached.get_item(TableName=TABLE, Key=key)["Item"]["n"] == {"S": "through DAX"}
        region.dynamodb(data_nodes_only=True).put_item(TableName=TABLE, Item={**key, "n": {"S": "direct"}})
        wait_for("the invalidation", lambda: cached.get_item(TableName=TABLE, Key=key)["Item"]["n"] == {"S": "direct"})
