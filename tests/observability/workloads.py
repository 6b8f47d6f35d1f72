"""Resources for the dashboards of services. Each context yields a function that sends some requests."""

import contextlib
import json
from collections.abc import Callable, Iterator
from typing import Any

import databases
import redis
from amazondax import AmazonDaxClient
from calls import make_table, outcome
from ec2_lab import Lab
from identities import allow, name, policy
from own_region import wait_for

Workload = Iterator[Callable[[], object]]
DAX_TRUST = {"Version": "2012-10-17", "Statement": {
    "Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}}


@contextlib.contextmanager
def database(session: Any) -> Workload:
    rds = session.client("rds")
    instance = databases.create(rds, MultiAZ=True)
    try:
        yield lambda: databases.ask_again(session, rds, instance, "SELECT txid_current()")
    finally:
        databases.delete(rds, instance)


@contextlib.contextmanager
def cache(session: Any) -> Workload:
    elasticache, group = session.client("elasticache"), name("g")
    elasticache.create_replication_group(
        ReplicationGroupId=group, ReplicationGroupDescription="of a test", CacheNodeType="cache.t3.micro",
        NumCacheClusters=2, AutomaticFailoverEnabled=True)

    def describe() -> Any:
        return elasticache.describe_replication_groups(ReplicationGroupId=group)["ReplicationGroups"][0]

    try:
        wait_for("the cache", lambda: describe()["Status"] == "available")
        endpoint = describe()["NodeGroups"][0]["PrimaryEndpoint"]
        with redis.Redis(endpoint["Address"], endpoint["Port"]) as client:
            client.set("present", "1")
            yield lambda: client.mget("present", "absent")
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


@contextlib.contextmanager
def dax_cluster(session: Any) -> Workload:
    dax, iam, dynamodb = (session.client(service) for service in ("dax", "iam", "dynamodb"))
    cluster = name("c")
    with contextlib.ExitStack() as stack:
        table = make_table(dynamodb)
        stack.callback(dynamodb.delete_table, TableName=table)
        role = iam.create_role(RoleName=cluster, AssumeRolePolicyDocument=json.dumps(DAX_TRUST))["Role"]["Arn"]
        stack.callback(iam.delete_role, RoleName=cluster)
        iam.put_role_policy(RoleName=cluster, PolicyName="tables", PolicyDocument=policy(allow("dynamodb:*", "*")))
        stack.callback(iam.delete_role_policy, RoleName=cluster, PolicyName="tables")
        dax.create_cluster(ClusterName=cluster, NodeType="dax.r5.large", ReplicationFactor=1, IamRoleArn=role)
        stack.callback(dax.delete_cluster, ClusterName=cluster)

        def describe() -> Any:
            return dax.describe_clusters(ClusterNames=[cluster])["Clusters"][0]

        wait_for("the DAX node", lambda: describe()["ActiveNodes"] == 1)
        url = describe()["ClusterDiscoveryEndpoint"]["URL"]
        client = stack.enter_context(AmazonDaxClient(session, region_name=session.region_name, endpoint_url=url))
        yield lambda: (client.get_item(TableName=table, Key={"pk": {"S": "a"}}), client.scan(TableName=table))


@contextlib.contextmanager
def key(session: Any) -> Workload:
    kms = session.client("kms")
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]

    def use() -> None:
        sealed = kms.encrypt(KeyId=key_id, Plaintext=b"text")["CiphertextBlob"]
        assert outcome(kms.decrypt, CiphertextBlob=sealed, EncryptionContext={"a": "b"}) == "InvalidCiphertextException"

    try:
        yield use
    finally:
        kms.schedule_key_deletion(KeyId=key_id, PendingWindowInDays=7)


@contextlib.contextmanager
def instance(session: Any) -> Workload:
    with Lab(session.client("ec2")) as lab:
        lab.run_instances()[0].wait_for_state("running")
        yield lambda: None
