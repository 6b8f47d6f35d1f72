"""Multi-AZ databases, a cache, a load balancer with instances, and a function work, and survive the death of each zone."""

import contextlib
import functools
import urllib.request
from typing import Any

import psycopg
import pymysql
import redis
from resources import (
    PASSWORD,
    available_database,
    breakwater,
    client,
    create_database,
    create_function,
    eventually,
    invoke,
    run_instance,
)

ENGINES = ("postgres", "mariadb")
WEB_SERVER = """#!/bin/sh
mkdir /srv/web && echo served >/srv/web/index.html
printf '[Service]\\nExecStart=python3 -m http.server -d /srv/web 8080\\n[Install]\\nWantedBy=multi-user.target\\n' \\
  >/etc/systemd/system/web.service
systemctl enable --now web
"""
FUNCTION = """
import sys, boto3
def handler(event, context):
    return [sys.base_prefix, boto3.client("sts").get_caller_identity()["Arn"].split("/")[1]]
"""


def create_balancer() -> str:
    """Returns its URL. It has an instance in each of two zones."""
    ec2, elb = client("ec2"), client("elbv2")
    subnets = sorted(ec2.describe_subnets()["Subnets"], key=lambda subnet: subnet["AvailabilityZone"])
    ids, vpc = [subnet["SubnetId"] for subnet in subnets], subnets[0]["VpcId"]
    ec2.authorize_security_group_ingress(GroupName="default", IpProtocol="tcp", FromPort=8080, ToPort=8080, CidrIp="0.0.0.0/0")
    instances = [run_instance(WEB_SERVER, SubnetId=subnet) for subnet in ids[:2]]
    group = elb.create_target_group(
        Name="web", Protocol="HTTP", Port=8080, VpcId=vpc, HealthCheckIntervalSeconds=5, HealthCheckTimeoutSeconds=2,
        HealthyThresholdCount=2)["TargetGroups"][0]["TargetGroupArn"]
    eventually("instances run", lambda: elb.register_targets(TargetGroupArn=group, Targets=[{"Id": one} for one in instances]))
    (balancer,) = elb.create_load_balancer(Name="web", Subnets=ids)["LoadBalancers"]
    elb.create_listener(
        LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=8080,
        DefaultActions=[{"Type": "forward", "TargetGroupArn": group}])
    return f"http://{balancer['DNSName']}:8080/"


def wait_for_targets() -> None:
    elb = client("elbv2")
    group = elb.describe_target_groups(Names=["web"])["TargetGroups"][0]["TargetGroupArn"]

    def states() -> list[str]:
        targets = elb.describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]
        return [target["TargetHealth"]["State"] for target in targets]

    eventually("both targets are healthy", lambda: states() == ["healthy"] * 2)


def available_cache() -> redis.Redis:
    def describe() -> dict[str, Any] | None:
        (group,) = client("elasticache").describe_replication_groups()["ReplicationGroups"]
        return group if group["Status"] == "available" else None

    endpoint = eventually("the cache is available", describe)["NodeGroups"][0]["PrimaryEndpoint"]
    return redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=10)


def add_row(engine: str, endpoint: dict[str, Any], number: int) -> list[int]:
    """Returns all rows. It may be repeated."""
    login = {"host": endpoint["Address"], "port": endpoint["Port"], "user": "app", "password": PASSWORD, "autocommit": True}
    connection: Any = (
        psycopg.connect(**login, dbname="shop", connect_timeout=10) if engine == "postgres"
        else pymysql.connect(**login, database="shop", read_timeout=30, ssl={"check_hostname": False}))
    with contextlib.closing(connection), connection.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS rounds (n integer PRIMARY KEY)")
        cursor.execute("DELETE FROM rounds WHERE n = %s", [number])
        cursor.execute("INSERT INTO rounds VALUES (%s)", [number])
        cursor.execute("SELECT n FROM rounds ORDER BY n")
        return [row[0] for row in cursor.fetchall()]


def use_everything(number: int, endpoints: dict[str, Any], cache: redis.Redis, url: str) -> None:
    for engine, endpoint in endpoints.items():
        rows = eventually(f"{engine} commits", functools.partial(add_row, engine, endpoint, number))
        assert rows == list(range(number + 1)), rows
    eventually("the cache stores", lambda: cache.set(str(number), "stored"))
    assert cache.get("0") == b"stored"
    eventually("the load balancer serves", lambda: all(
        urllib.request.urlopen(url, timeout=10).read() == b"served\n" for _ in range(10)))
    # The interpreter is the system's.
    assert eventually("the function responds", lambda: invoke({})) == ["/usr", "function"]


def main() -> None:
    for engine in ENGINES:
        create_database(engine, is_multi_az=True)
    client("elasticache").create_replication_group(
        ReplicationGroupId="pages", ReplicationGroupDescription="pages", CacheNodeType="cache.t3.micro", NumCacheClusters=2,
        AutomaticFailoverEnabled=True, MultiAZEnabled=True, CacheParameterGroupName="default.redis7")
    create_function(FUNCTION)
    url = create_balancer()
    endpoints = {engine: available_database(engine)["Endpoint"] for engine in ENGINES}
    cache = available_cache()
    wait_for_targets()
    use_everything(0, endpoints, cache, url)
    for number, zone in enumerate(("az-a", "az-b", "az-c"), 1):
        print(f"{zone} dies", flush=True)
        breakwater("chaos", "kill", zone)
        use_everything(number, endpoints, cache, url)
        breakwater("chaos", "start", zone)
        eventually("everything has all its copies", lambda: breakwater("status"))
        wait_for_targets()


if __name__ == "__main__":
    main()
