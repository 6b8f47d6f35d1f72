"""What a failover of a replication group costs, what the endpoint does to Redis, and what DAX saves.

Twenty times the host of the primary is killed: measured from the SIGKILL to the end of the first write through the endpoint. Then
redis-benchmark, through the endpoint and straight to a Redis of its own, in turns. Then the same GetItem, of DynamoDB and
of DAX that has the item, each as bytes that the official client has sent, over and over on 32 connections: as fast as answers
come, and DAX also at the rate that DynamoDB has just reached, and at three times that.

As fast as answers come, 32 requests wait for each other in the load generator as well as in the server, so the median includes
the generator's own cost. Both servers are measured with the generator on io_uring, and on epoll, which fixed rates use too.
"""

import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any, ClassVar

import boto3
import redis
from amazondax import AmazonDaxClient
from botocore.client import BaseClient
from redis.backoff import NoBackoff
from redis.retry import Retry
from region import ROOT, breakwater, hosts, make_table

KILLS, REQUESTS, CLIENTS = 20, 100_000, 32
# A host's speed varies from one minute to the next: servers take turns, and what is compared are neighbours.
TURNS = 11
TEXT = "x" * 1_000
NAME, PLAIN_PORT = "bench", 26_399
REPLAY = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "release/breakwater-bench-replay")
TRUST = {"Version": "2012-10-17", "Statement": {
    "Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}
ALL = {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}}


def described(elasticache: BaseClient) -> dict:
    return elasticache.describe_replication_groups(ReplicationGroupId=NAME)["ReplicationGroups"][0]["NodeGroups"][0]


def connect(endpoint: dict) -> redis.Redis:
    return redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=1, retry=Retry(NoBackoff(), 0))


def failovers(elasticache: BaseClient) -> dict:
    endpoint, took = described(elasticache)["PrimaryEndpoint"], []
    for kill in range(1, KILLS + 1):
        while True:
            try:
                if connect(endpoint).info("replication")["connected_slaves"] == 2 and all(host["ready"] for host in hosts()):
                    break
            except redis.RedisError:
                pass
            time.sleep(0.1)
        time.sleep(1)
        zone = described(elasticache)["NodeGroupMembers"][0]["PreferredAvailabilityZone"][-1]
        begun = time.monotonic()
        breakwater("chaos", "kill", f"cache-node-{zone}1")
        while True:
            try:
                connect(endpoint).set("n", kill)
                break
            except redis.RedisError:
                time.sleep(0.01)
        took.append(time.monotonic() - begun)
        print(f"| {kill} | az-{zone} | {took[-1]:.2f} |", flush=True)
        breakwater("up")
    print(f"median {statistics.median(took):.2f} s, worst {max(took):.2f} s")
    return {"median_s": statistics.median(took), "worst_s": max(took)}


def redis_benchmark(host: str, port: int) -> dict[str, float]:
    words = ["redis-benchmark", "-h", host, "-p", str(port), "-t", "set,get", "-n", "60000", "-c", str(CLIENTS), "--csv"]
    done = subprocess.run(words, check=True, capture_output=True, text=True)
    rows = [line.replace('"', "").split(",") for line in done.stdout.splitlines()[1:]]
    return {row[0]: float(row[1]) for row in rows}


def endpoint(elasticache: BaseClient) -> dict:
    # A group without replicas does no more work than the server beside it.
    elasticache.create_cache_cluster(CacheClusterId="single", Engine="redis", CacheNodeType="cache.t3.micro")
    while True:
        cluster = elasticache.describe_cache_clusters(CacheClusterId="single", ShowCacheNodeInfo=True)["CacheClusters"][0]
        if cluster["CacheClusterStatus"] == "available":
            break
        time.sleep(0.2)
    at = cluster["CacheNodes"][0]["Endpoint"]
    with tempfile.TemporaryDirectory() as folder:
        words = ["redis-server", "--port", str(PLAIN_PORT), "--bind", "127.0.0.1", "--save", "", "--dir", folder]
        plain = subprocess.Popen(words, stdout=subprocess.DEVNULL)
        try:
            time.sleep(0.5)
            rates: dict[str, dict[str, list[float]]] = {way: {"SET": [], "GET": []} for way in ("endpoint", "straight")}
            for _ in range(TURNS):
                for way, where in (("endpoint", (at["Address"], at["Port"])), ("straight", ("127.0.0.1", PLAIN_PORT))):
                    for what, rate in redis_benchmark(*where).items():
                        rates[way][what].append(rate)
        finally:
            plain.terminate()
            plain.wait()
    ratios = {}
    for what in ("SET", "GET"):
        through, direct = (statistics.median(rates[way][what]) for way in ("endpoint", "straight"))
        pairs = zip(rates["endpoint"][what], rates["straight"][what], strict=True)
        ratios[what] = statistics.median(one / other for one, other in pairs)
        print(f"| {what} | {through:.0f} | {direct:.0f} | {ratios[what]:.2f} |", flush=True)
    return ratios


class Recorded(socket.socket):
    """Remembers what is sent."""

    sent: ClassVar[dict[tuple, list[bytes]]] = {}

    def sendall(self, data: Any, *more: int) -> None:
        self.sent.setdefault(self.getpeername(), []).append(bytes(data))
        super().sendall(data, *more)


def replay(address: tuple, first: bytes, request: bytes, *options: str) -> tuple[float, float]:
    """Requests a second and the median's milliseconds, on all connections. `options` are the load generator's."""
    with tempfile.TemporaryDirectory() as folder:
        files = {"--first": first, "--request": request}
        words = [str(REPLAY), "--server", f"{address[0]}:{address[1]}", "--holds", TEXT]
        words += ["--connections", str(CLIENTS), "--requests", str(REQUESTS), *options]
        for name, content in files.items():
            path = pathlib.Path(folder, name.strip("-"))
            path.write_bytes(content)
            words += [name, str(path)]
        done = json.loads(subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout)
    return done["rate"], done["p50_ms"]


def items(session: boto3.Session) -> dict:
    dynamodb, iam, dax = session.client("dynamodb"), session.client("iam"), session.client("dax")
    make_table(dynamodb, NAME)
    key = {"pk": {"S": "a"}}
    dynamodb.put_item(TableName=NAME, Item={**key, "text": {"S": TEXT}})
    role = iam.create_role(RoleName=NAME, AssumeRolePolicyDocument=json.dumps(TRUST))["Role"]["Arn"]
    iam.put_role_policy(RoleName=NAME, PolicyName="tables", PolicyDocument=json.dumps(ALL))
    dax.create_cluster(ClusterName=NAME, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role)
    while (cluster := dax.describe_clusters(ClusterNames=[NAME])["Clusters"][0])["Status"] != "available":
        time.sleep(0.2)

    requests = []
    dynamodb.meta.events.register("before-send", lambda request, **_: requests.append(request))
    dynamodb.get_item(TableName=NAME, Key=key)
    http = requests[-1]
    host, port = http.url.split("//")[1].split("/")[0].split(":")
    body = http.body if isinstance(http.body, bytes) else http.body.encode()
    text = {name: value.decode() if isinstance(value, bytes) else value for name, value in http.headers.items()}
    head = "".join(f"{name}: {value}\r\n" for name, value in {"Host": f"{host}:{port}", **text}.items())
    plain = ((host, int(port)), b"", f"POST / HTTP/1.1\r\n{head}\r\n".encode() + body)

    socket.socket = Recorded  # type: ignore[misc]
    url = cluster["ClusterDiscoveryEndpoint"]["URL"]
    with AmazonDaxClient(session, region_name=session.region_name, endpoint_url=url) as client:
        for _ in range(3):
            client.get_item(TableName=NAME, Key=key)
    address = next(at for at, sent in Recorded.sent.items() if len(sent) > 3 and sent[-1] == sent[-2])
    sent = Recorded.sent[address]
    first = b"".join(sent[:sent.index(sent[-1])])
    hit = (address, first, sent[-1])
    ways: dict[str, tuple] = {
        "DynamoDB": (*plain, "--io-uring"), "DAX": (*hit, "--io-uring"),
        "DynamoDB, generator on epoll": plain, "DAX, generator on epoll": hit}
    paced = {"DAX at DynamoDB's rate": 1, "DAX at three times DynamoDB's rate": 3}
    measured: dict[str, list[tuple[float, float]]] = {way: [] for way in (*ways, *paced)}
    for _ in range(TURNS):
        for way, place in ways.items():
            measured[way].append(replay(*place))
        reached, _ = measured["DynamoDB"][-1]
        for way, times in paced.items():
            measured[way].append(replay(*hit, "--rate", str(times * reached)))
    figures: dict[str, Any] = {}
    for way, rounds in measured.items():
        figures[way] = {"rate": statistics.median(r for r, _ in rounds), "p50_ms": statistics.median(ms for _, ms in rounds)}
        spread = f"{min(ms for _, ms in rounds):.2f} to {max(ms for _, ms in rounds):.2f}"
        print(f"| {way} | {figures[way]['rate']:.0f} | {figures[way]['p50_ms']:.3f} ({spread}) |", flush=True)
    ratios = [dax / plain for (dax, _), (plain, _) in zip(measured["DAX"], measured["DynamoDB"], strict=True)]
    figures["ratio"] = statistics.median(ratios)
    print(f"DAX: {figures['ratio']:.2f} times the rate ({min(ratios):.1f} to {max(ratios):.1f})")
    return figures


def main(out: str) -> None:
    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    elasticache = session.client("elasticache")
    print("| server | GetItem/s | p50 ms |\n| --- | --- | --- |")
    figures = {"items": items(session)}
    elasticache.create_replication_group(
        ReplicationGroupId=NAME, ReplicationGroupDescription="failovers", CacheNodeType="cache.t3.micro", NumCacheClusters=3,
        AutomaticFailoverEnabled=True)
    print("\n| redis-benchmark | through the endpoint | straight | ratio |\n| --- | --- | --- | --- |")
    figures["endpoint"] = endpoint(elasticache)
    print("\n| kill | primary | s to the first write |\n| --- | --- | --- |")
    figures["failover"] = failovers(elasticache)
    pathlib.Path(out).write_text(json.dumps(figures, indent=1) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
