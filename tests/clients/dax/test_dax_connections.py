"""Connections to dax-nodes, with and without io_uring and TLS: large replies, slow readers, bad input, cuts."""

import contextlib
import json
import pathlib
import socket
import ssl
import time

import pytest
from amazondax import AmazonDaxClient
from amazondax.DaxError import DaxClientError
from identities import allow, policy
from own_region import OwnRegion, create, wait_for
from test_dax import TRUST, described

TABLE, KEY = "large", {"pk": {"S": "a"}}
ITEM = {**KEY, "text": {"S": "0123456789" * 39_000}}


@pytest.fixture(scope="module", params=["true", "false"], ids=["io_uring", "epoll"])
def region(request):
    region = OwnRegion()
    region.environment = {"BREAKWATER_IO_URING": request.param}
    try:
        region.up()
        if "io_uring is unavailable" in region.run("logs", "dax-node-a1"):
            pytest.skip("io_uring is unavailable")
        create(region.dynamodb(), TABLE)
        iam, dax = region.client("iam"), region.client("dax")
        role = iam.create_role(RoleName="dax", AssumeRolePolicyDocument=json.dumps(TRUST))["Role"]["Arn"]
        iam.put_role_policy(RoleName="dax", PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
        for encryption in ("NONE", "TLS"):
            dax.create_cluster(ClusterName=encryption, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role,
                               ClusterEndpointEncryptionType=encryption)
        yield region
    finally:
        region.remove()


@pytest.fixture(params=["none", "tls"])
def cluster(request):
    return request.param


def client_of(region, cluster):
    """Waits until the node serves: after its start or a cut, it first has to reach control and data nodes."""
    url = described(region.client("dax"), cluster)["ClusterDiscoveryEndpoint"]["URL"]

    def connect():
        with contextlib.suppress(DaxClientError), contextlib.ExitStack() as on_failure:
            client = on_failure.enter_context(AmazonDaxClient(region.session(), region_name="us-east-1", endpoint_url=url))
            client.put_item(TableName=TABLE, Item=ITEM)
            on_failure.pop_all()
            return client

    return wait_for("a write through DAX", connect)


@pytest.fixture
def recorded(region, cluster, monkeypatch):
    """An authorised connection of the official client, and the bytes of its GetItem."""
    dax, sent = region.client("dax"), []
    wait_for("its node", lambda: described(dax, cluster)["ActiveNodes"] == 1)
    monkeypatch.setenv("SSL_CERT_FILE", str(region.root / region.name / "operator/ca.pem"))
    kind = ssl.SSLSocket if cluster == "tls" else socket.socket
    sendall = kind.sendall

    def record(connection, data):
        if TABLE.encode() in bytes(data):
            sent.append((connection, bytes(data)))
        sendall(connection, data)

    with client_of(region, cluster) as client:
        with monkeypatch.context() as patch:
            patch.setattr(kind, "sendall", record)
            assert client.get_item(TableName=TABLE, Key=KEY)["Item"] == ITEM
        pooled, get = sent[-1]
        pooled.settimeout(30)
        yield pooled, get


def until_closed(connection):
    return b"".join(iter(lambda: connection.recv(1 << 20), b""))


def test_the_setting_chooses_io_uring(region):
    mappings = pathlib.Path(f"/proc/{region.status()['dax-node-a1']['pid']}/maps").read_text()
    assert ("[io_uring]" in mappings) == (region.environment["BREAKWATER_IO_URING"] == "true")


def test_a_slow_reader_gets_every_reply_in_full(recorded):
    connection, get = recorded
    count, text, received = 40, ITEM["text"]["S"].encode(), bytearray()
    connection.sendall(get * count)
    while len(received) < count * len(text) or received.count(text) < count:
        part = connection.recv(1 << 14)
        assert part
        received += part
        time.sleep(0.0002)


def test_a_malformed_message_ends_the_connection_after_all_replies(recorded):
    connection, get = recorded
    connection.sendall(get * 3 + b"\xff")
    *replies, last = until_closed(connection).split(ITEM["text"]["S"].encode())
    assert len(replies) == 3 and b"Exception" in last


def test_a_cut_closes_open_connections_until_it_heals(region, cluster, recorded):
    connection, _ = recorded
    address = f"//{connection.getpeername()[0]}:"
    host = next(name for name in region.status() if name.startswith("dax") and address in region.front_of(name))
    region.chaos("cut", host)
    try:
        assert until_closed(connection) == b""
    finally:
        region.chaos("heal", host)
    with client_of(region, cluster) as client:
        assert client.get_item(TableName=TABLE, Key=KEY)["Item"] == ITEM
