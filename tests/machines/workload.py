"""What the client outside the machines does, and checks."""

import contextlib
import http.client
import itertools
import pathlib
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import caches
import redis
from amazondax import AmazonDaxClient
from botocore.config import Config
from ec2_lab import Lab
from identities import allow, name, policy
from joined_region import SETTLE_TIMEOUT_S, JoinedRegion
from lambda_lab import Functions
from own_region import BREAKWATER, create, wait_for
from region_workload import MySql, Postgres, Redis, Store, losses, quorum_stores, wait_for_writes, writing
from sqs_history import History

WORKSTATION = "10.210.0.1"
# With longer ones, a pause would measure the client.
SHORT_TIMEOUTS = Config(retries={"total_max_attempts": 1}, connect_timeout=1, read_timeout=2)
WEB_SERVER = """#!/bin/sh
printf '[Service]\\nExecStart=python3 -m http.server -d /etc 8080\\n[Install]\\nWantedBy=multi-user.target\\n' \\
  >/etc/systemd/system/web.service
systemctl enable --now web
sync
"""
CALLER = """
    import boto3

    def handler(event, context):
        return boto3.client("sts").get_caller_identity()["Arn"]
"""


def longest_pause(store: Store, since: float) -> float:
    return max(b - a for a, b in itertools.pairwise(store.acknowledged.values()) if a >= since)


class Workload:
    def __init__(self, region: JoinedRegion) -> None:
        self.region = region
        self.stores = quorum_stores(region)
        self.stores += [Postgres(region, MultiAZ=True), MySql(region, MultiAZ=True)]
        self.stores.append(Redis(region, NumCacheClusters=3, AutomaticFailoverEnabled=True))

    @contextlib.contextmanager
    def register_history(self) -> Iterator[None]:
        dynamodb, table = self.region.client("dynamodb"), name("registers")
        create(dynamodb, table)
        command = [str(pathlib.Path(BREAKWATER).with_name("breakwater-histories")), "--mode=external", "--seeds=1"]
        command += [f"--region-root={self.region.folder}", f"--endpoint={self.region.address}", f"--table={table}"]
        # Some faults stop the whole region, so the share of unknown outcomes says nothing.
        command += ["--clients=4", "--keys=200", "--pause-ms=80", "--operations-min=200", "--unknown-max=100"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as checker:
            assert checker.stdout and checker.stdout.readline() == "clients are running\n"
            try:
                yield
            finally:
                report = checker.communicate(timeout=300)[0]
        assert checker.returncode == 0, report
        print(report.splitlines()[0])

    @contextlib.contextmanager
    def queue_history(self) -> Iterator[None]:
        sqs, stopping = self.region.client("sqs"), threading.Event()
        attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        history = History(sqs.create_queue(QueueName=f"{name('history')}.fifo", Attributes=attributes)["QueueUrl"])

        def consume() -> None:
            for message in history.receive(sqs, 10, visibility_s=5):
                history.delete(sqs, message)

        def exchange() -> None:
            while not stopping.wait(0.3):
                history.send(sqs, f"a.{len(history.sends)}")
                consume()

        def is_drained() -> bool:
            consume()
            counts = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
            return set(sqs.get_queue_attributes(QueueUrl=history.url, AttributeNames=counts)["Attributes"].values()) == {"0"}

        with ThreadPoolExecutor() as pool:
            client = pool.submit(exchange)
            try:
                yield
            finally:
                stopping.set()
        client.result()
        wait_for("the queue is empty", is_drained)
        assert history.deletions and history.violations() == []

    def continues(self) -> None:
        wait_for_writes(self.stores, 10)

    @contextlib.contextmanager
    def during(self, event: str) -> Iterator[None]:
        """Afterwards the region must have all its copies, every acknowledged write, and valid histories."""
        for store in self.stores:
            store.client = self.region.session().client(store.service, endpoint_url=self.region.url, config=SHORT_TIMEOUTS)
        began = time.time()
        with self.register_history(), self.queue_history(), writing(self.stores):
            yield
            self.continues()
            self.region.wait_whole()
        pauses = ", ".join(f"{type(store).__name__} {longest_pause(store, began):.1f}" for store in self.stores)
        print(f"{event} took {time.time() - began:.0f} s. Longest pauses in seconds: {pauses}")
        for store in self.stores:
            store.use(self.region)
        assert losses(self.stores) == {}


def eventually(call: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + SETTLE_TIMEOUT_S
    while True:
        try:
            return call()
        except Exception:
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


class Endpoints:
    """An instance behind a load balancer, a function, a DAX cluster and a sharded cache."""

    def __init__(self, region: JoinedRegion) -> None:
        self.region, self.lab = region, Lab(region.client("ec2"))
        group = self.lab.create_group(22, 80, 8080)
        self.instance = self.lab.launch("us-east-1a", SecurityGroupIds=[group], UserData=WEB_SERVER)
        self.instance.run("echo kept > file && sync")
        self.balancer = self.create_balancer(group)
        self.function = Functions(region.session()).create(CALLER)
        self.dax_url = self.create_dax_cluster()
        elasticache = region.client("elasticache")
        sharded = caches.make(elasticache, NumNodeGroups=2, ReplicasPerNodeGroup=1)
        self.cache = caches.described(elasticache, sharded)["ConfigurationEndpoint"]

    def create_balancer(self, security_group: str) -> str:
        elb, subnets = self.region.client("elbv2"), self.lab.ec2.describe_subnets()["Subnets"]
        [balancer] = elb.create_load_balancer(
            Name="web", Subnets=[one["SubnetId"] for one in subnets], SecurityGroups=[security_group])["LoadBalancers"]
        [group] = elb.create_target_group(Name="web", Protocol="HTTP", Port=8080, VpcId=balancer["VpcId"])["TargetGroups"]
        elb.register_targets(TargetGroupArn=group["TargetGroupArn"], Targets=[{"Id": self.instance.id}])
        forward = {"Type": "forward", "TargetGroupArn": group["TargetGroupArn"]}
        elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=80, DefaultActions=[forward])
        return balancer["DNSName"]

    def create_dax_cluster(self) -> str:
        iam, dax = self.region.client("iam"), self.region.client("dax")
        trust = policy({"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"})
        role = iam.create_role(RoleName="dax", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        iam.put_role_policy(RoleName="dax", PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
        dax.create_cluster(ClusterName="numbers", NodeType="dax.r5.large", ReplicationFactor=3, IamRoleArn=role)
        wait_for("the nodes of DAX", lambda: dax.describe_clusters()["Clusters"][0]["ActiveNodes"] == 3)
        return dax.describe_clusters()["Clusters"][0]["ClusterDiscoveryEndpoint"]["URL"]

    def check_balancer(self) -> None:
        # Connections go to the zones in turns.
        for _ in range(6):
            with contextlib.closing(http.client.HTTPConnection(self.balancer, timeout=10)) as connection:
                connection.request("GET", "/os-release")
                assert b"Debian" in connection.getresponse().read()

    def check_dax(self) -> None:
        key = {"pk": {"S": "0"}}
        item = {**key, "n": {"S": name("value")}}
        with AmazonDaxClient(self.region.session(), region_name="us-east-1", endpoint_url=self.dax_url) as dax:
            dax.put_item(TableName="numbers", Item=item)
            assert dax.get_item(TableName="numbers", Key=key, ConsistentRead=True)["Item"] == item

    def check_cache(self) -> None:
        with redis.RedisCluster(self.cache["Address"], self.cache["Port"], socket_timeout=10) as cluster:
            cluster.mset_nonatomic({key: key for key in "abcdef"})
            assert b"".join(cluster.mget_nonatomic(list("abcdef"))) == b"abcdef"

    def reconnect(self) -> None:
        """EC2's client doesn't retry, and a dead machine's edge has not closed its connections."""
        self.lab.ec2.close()

    def check(self) -> None:
        self.reconnect()
        assert self.instance.wait_for_ssh().run("cat file") == "kept"
        assert eventually(self.function).endswith(self.function.name)
        for check in self.check_balancer, self.check_dax, self.check_cache:
            eventually(check)
        lookup = [{"AttributeKey": "EventName", "AttributeValue": "CreateCluster"}]
        [event] = self.region.client("cloudtrail").lookup_events(LookupAttributes=lookup)["Events"]
        assert f'"{WORKSTATION}"' in event["CloudTrailEvent"]
