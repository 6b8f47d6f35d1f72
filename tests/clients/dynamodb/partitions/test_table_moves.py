"""Replicas move between the data nodes of a zone: on request, off draining and removed nodes, and off lost ones."""

import contextlib
import http.client
import json
import socket

import pytest
from calls import make_table
from ec2_lab import poll
from own_region import OwnRegion, retried
from table_load import item, steady_load

ZONES = "abc"
SETTINGS = "control-node: node_lost_s = 3; dynamo-node: move_bytes_per_s = 2000000"
FOUR_PARTITIONS = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 3500}}


class Refused(Exception):
    pass


class Region(OwnRegion):
    def admin(self, action, /, **request):
        connection = http.client.HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.connect(str(self.root / self.name / "hosts/control-node-a1/run/control-node.sock"))
            connection.request("POST", f"/dynamodb/{action}", json.dumps(request))
            response = connection.getresponse()
            body = response.read().decode()
        if response.status != 200:
            raise Refused(body)
        return json.loads(body)

    def node(self, name, action="list"):
        return {node["node"]: node for node in self.admin("nodes", action=action, node=name)["nodes"]}.get(name)

    def partitions(self, table):
        return self.admin("partitions", table=table)["tables"][0]["partitions"]

    def copies(self, group):
        """Returns the group's voters, with their Raft ids, as each node that runs a replica of it sees them."""
        return {
            name: {member["node"]: member["member_id"] for member in copy["members"] if member["voter"]}
            for name, host in self.status().items()
            for copy in host["groups"]
            if copy["group"] == group
        }

    def has_equal_replicas(self, table):
        copies = [copy for host in self.status().values() for copy in host["groups"]]
        applied = [[copy["applied"] for copy in copies if copy["group"] == one["group"]] for one in self.partitions(table)]
        return all(len(indexes) == 3 and len(set(indexes)) == 1 for indexes in applied)

    def settled(self, table, without=None):
        """Waits until each partition runs on exactly its three recorded nodes, one in each zone, and returns them."""

        def is_settled(partition):
            nodes = set(partition["replicas"])
            if partition["move"] or partition["split"] or without in nodes:
                return False
            copies = self.copies(partition["group"])
            return set(copies) == nodes and all(set(voters) == nodes for voters in copies.values())

        found = poll("settled partitions", lambda: all(map(is_settled, found := self.partitions(table))) and found)
        assert all(sorted(node[-2] for node in partition["replicas"]) == list(ZONES) for partition in found)
        return found

    def move(self, table, source):
        """Moves the replica of a table's first partition off a node, and returns its new node."""
        target = self.admin("move", table=table, partition=0, **{"from": source})["to"]
        poll("the end of the move", lambda: not self.partitions(table)[0]["move"])
        assert target in self.partitions(table)[0]["replicas"]
        return target


@contextlib.contextmanager
def started(settings):
    region = Region()
    region.settings = settings
    try:
        region.up("--dynamo-nodes", "2", "--split-by-load", "off")
        yield region
    finally:
        region.remove()


@pytest.fixture(scope="module")
def region():
    with started(SETTINGS) as region:
        yield region


@contextlib.contextmanager
def busy_table(region, **options):
    """Yields a table under load from a client without retries. No request may fail, be lost or be applied twice."""
    client = region.dynamodb()
    # The control store of a region that has just started may still be busy.
    table = retried(lambda: make_table(client, **options))
    client.put_item(TableName=table, Item=item("first", 1))
    # Until then an eventually consistent read may miss the item.
    poll("every replica to apply the write", lambda: region.has_equal_replicas(table))

    def call(number):
        key = {"pk": {"S": f"key-{number}"}}
        client.update_item(TableName=table, Key=key, UpdateExpression="ADD n :n", ExpressionAttributeValues={":n": {"N": "1"}})
        assert "Item" in client.get_item(TableName=table, Key=key, ConsistentRead=True)
        assert "Item" in client.get_item(TableName=table, Key={"pk": {"S": "first"}})

    with steady_load(call, per_second=40) as outcomes:
        poll("the first writes", lambda: len(outcomes.succeeded) > 10 or outcomes.errors)
        yield table
        before = len(outcomes.succeeded)
        poll("further writes", lambda: len(outcomes.succeeded) > before + 10 or outcomes.errors)
    assert not outcomes.errors
    pages = client.get_paginator("scan").paginate(TableName=table, ConsistentRead=True, FilterExpression="attribute_exists(n)")
    counts = {found["pk"]["S"]: found["n"]["N"] for page in pages for found in page["Items"]}
    assert counts == {f"key-{number}": "1" for number in outcomes.succeeded}
    client.delete_table(TableName=table)


def restart(region, node):
    region.chaos("start", node)
    poll(f"{node} to be active", lambda: region.node(node)["state"] == "active" and region.status()[node]["ready"])


def test_a_leader_moves_away_and_comes_back_as_a_new_member(region):
    with busy_table(region) as table:
        (partition,) = region.settled(table)
        home = partition["leader"]
        before = region.copies(partition["group"])[home]
        assert region.move(table, region.move(table, home)) == home
        region.settled(table)
        after = region.copies(partition["group"])[home]
        assert [node for node in before if before[node] != after[node]] == [home]


def test_a_drained_node_is_emptied_and_gets_no_new_tables(region):
    drained, other = "dynamo-node-b1", "dynamo-node-b2"
    with busy_table(region, **FOUR_PARTITIONS) as table:
        assert region.node(drained)["replicas"] >= 2
        assert region.node(drained, "drain")["state"] == "draining"
        for action in ("drain", "remove"):
            with pytest.raises(Refused, match="last active data node"):
                region.node(other, action)
        region.settled(table, without=drained)
        new = make_table(region.dynamodb(), **FOUR_PARTITIONS)
        assert all(other in partition["replicas"] for partition in region.partitions(new))
    # The new table has never moved, so it is spread without delay.
    assert region.node(drained, "add")["state"] == "active"
    poll("a spread table", lambda: sum(drained in partition["replicas"] for partition in region.partitions(new)) == 2)
    region.dynamodb().delete_table(TableName=new)


def test_the_replicas_of_a_killed_node_are_replaced_without_a_command(region):
    killed = "dynamo-node-c1"
    with busy_table(region, **FOUR_PARTITIONS) as table:
        assert any(killed in partition["replicas"] for partition in region.partitions(table))
        region.chaos("kill", killed)
        new = make_table(region.dynamodb(), **FOUR_PARTITIONS)
        assert all(killed not in partition["replicas"] for partition in region.partitions(new))
        region.dynamodb().delete_table(TableName=new)
        region.settled(table, without=killed)
        assert region.node(killed)["state"] == "lost"
        # It returns with copies that their groups have replaced, and erases them.
        restart(region, killed)
        region.settled(table)


@pytest.mark.long
def test_a_removed_node_stops_and_stays_out_until_it_is_added(region):
    removed = "dynamo-node-a2"
    with busy_table(region, **FOUR_PARTITIONS) as table:
        assert region.node(removed, "remove")["state"] == "removed"
        region.settled(table, without=removed)
        poll("the node to wait", lambda: "removed from the region" in (region.status()[removed]["reason"] or ""))
        region.node(removed, "add")
        poll("the node to serve", lambda: region.status()[removed]["ready"])
    assert region.node(removed)["state"] == "active"


def test_bad_requests_are_refused(region):
    table = make_table(region.dynamodb())
    for action, request, error in [
        ("move", {"table": "missing"}, "doesn't exist"),
        ("move", {"table": table, "partition": 1}, "no such partition"),
        ("move", {"table": table, "index": "missing"}, "no global index"),
        ("nodes", {"action": "drain"}, "names no node"),
        ("nodes", {"action": "remove", "node": "control-node-a1"}, "no data node"),
    ]:
        with pytest.raises(Refused, match=error):
            region.admin(action, **request)
    region.dynamodb().delete_table(TableName=table)


@pytest.mark.long
def test_a_removal_that_would_cost_a_quorum_is_refused(region):
    with busy_table(region) as table:
        down, needed, _ = region.partitions(table)[0]["replicas"]
        # While its whole zone is down, the replica isn't replaced.
        zone = [down[:-1] + number for number in "12"]
        for node in zone:
            region.chaos("kill", node)
        with pytest.raises(Refused, match="no quorum"):
            region.node(needed, "remove")
        for node in zone:
            restart(region, node)


@pytest.mark.long
def test_a_table_is_served_after_all_its_replicas_have_moved_and_one_was_wiped(region):
    with busy_table(region) as table:
        moved = [region.move(table, node) for node in region.partitions(table)[0]["replicas"]]
        group = region.partitions(table)[0]["group"]
        before = region.copies(group)[moved[0]][moved[0]]
        region.chaos("wipe", moved[0])
        restart(region, moved[0])
        poll("a new member", lambda: all(before not in voters.values() for voters in region.copies(group).values()))
        region.settled(table)


@pytest.mark.long
def test_a_move_is_cancelled_when_its_target_dies_during_the_snapshot(region):
    with busy_table(region) as table:
        # Overwrites make the log much larger than the items, so it is purged and the target needs a snapshot.
        client = region.dynamodb()
        for number in range(320):
            client.put_item(TableName=table, Item=item(f"large-{number % 40}", 300))
        (partition,) = region.settled(table)
        source = partition["replicas"][1]
        target = region.admin("move", table=table, **{"from": source})["to"]
        poll("the target's replica", lambda: target in region.copies(partition["group"]))
        region.chaos("kill", target)
        assert region.settled(table)[0]["replicas"] == partition["replicas"]
        restart(region, target)
        assert region.move(table, source) == target
        local = region.dynamodb(endpoint=region.front_of(target))
        assert local.get_item(TableName=table, Key={"pk": {"S": "large-39"}})["Item"] == item("large-39", 300)


@pytest.mark.long
def test_the_children_of_a_split_move(region):
    with busy_table(region) as table:
        region.admin("split", table=table)
        poll("the split", lambda: len(region.partitions(table)) == 2)
        children = region.settled(table)
        assert len({node for child in children for node in child["replicas"]}) == 6
        for node in children[0]["replicas"]:
            region.move(table, node)


@pytest.mark.long
@pytest.mark.parametrize("point", ["move.before_transfer", "move.before_settle", "move.before_record"])
def test_a_move_survives_a_crash_of_its_leader(point):
    with started(f'dynamo-node: faults = "{point}=crash#1"') as region, busy_table(region) as table:
        (partition,) = region.settled(table)
        region.admin("move", table=table, **{"from": partition["leader"]})
        poll("a crash", lambda: any(host["restarts"] for host in region.status().values()))
        # Each new leader crashes in turn, until the nodes run without the plan.
        region.settings = ""
        for node in [name for name in region.status() if name.startswith("dynamo-node")]:
            region.chaos("restart", node)
            poll(f"{node} to be ready", lambda node=node: region.status()[node]["ready"])
        region.settled(table)
