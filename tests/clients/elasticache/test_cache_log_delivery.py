"""Caches deliver their slow logs and engine logs to CloudWatch Logs."""

import json
import re

import pytest
import redis
from caches import SMALL, available, described, make
from delivered_logs import delivered
from identities import ONCE, Person, allow, name, policy, settles
from logs_lab import log_group
from own_region import wait_for
from stack_drift import assert_in_sync
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "logs", "rds")

# Runs for several times the default threshold of the slow log, which is 10 ms. Newer servers stop the clock in a script.
SLOW_SCRIPT = "for n = 1, 2e7 do end"


@pytest.fixture(scope="module")
def elasticache(session):
    return session.client("elasticache", config=ONCE)


@pytest.fixture(scope="module")
def logs(session):
    return session.client("logs", config=ONCE)


@pytest.fixture
def destination(logs):
    with log_group(logs) as group:
        yield group.name


@pytest.fixture
def new_cache(elasticache, request):
    def create(*deliveries, **members):
        cache = make(elasticache, LogDeliveryConfigurations=deliveries, **members)
        request.addfinalizer(lambda: elasticache.delete_replication_group(ReplicationGroupId=cache))
        return cache

    return create


def delivery(log_type, log_format, group):
    return {"LogType": log_type, "LogFormat": log_format, "DestinationType": "cloudwatch-logs",
            "DestinationDetails": {"CloudWatchLogsDetails": {"LogGroup": group}}}


def wait_for_statuses(elasticache, cache, *statuses):
    def matching():
        deliveries = described(elasticache, cache)["LogDeliveryConfigurations"]
        return tuple(one["Status"] for one in deliveries) == statuses and deliveries

    return wait_for(f"the statuses are {statuses}", matching)


def run_slow_command(endpoint, client_name):
    def attempt():
        try:
            with redis.Redis(endpoint["Address"], endpoint["Port"], client_name=client_name) as client:
                return client.eval(SLOW_SCRIPT, 0, "private") is None
        except redis.ConnectionError:
            return False

    wait_for("the server responds", attempt)


def test_both_logs_are_delivered_in_both_formats_through_a_failover(elasticache, logs, destination, new_cache):
    def both(log_format):
        return [delivery(log_type, log_format, destination) for log_type in ("slow-log", "engine-log")]

    def events(member, log_type, text):
        stream = f"elasticache/{cache}-{member}/0001/{log_type}"
        return [event["message"] for event in delivered(logs, destination, text, logStreamNames=[stream])]

    cache = new_cache(*both("json"), NumCacheClusters=2)
    first, second = (member["ReadEndpoint"] for member in described(elasticache, cache)["NodeGroups"][0]["NodeGroupMembers"])
    run_slow_command(first, "before")
    [slow] = map(json.loads, events("001", "slow-log", "EVAL"))
    assert slow.items() >= {"CacheClusterId": f"{cache}-001", "CacheNodeId": "0001", "ClientName": "before",
                            "Command": "EVAL ... (3 more arguments)"}.items()
    [synced, *_] = map(json.loads, events("002", "engine-log", "Finished with success"))
    assert (synced["Role"], synced["LogLevel"]) == ("S", "NOTICE")

    elasticache.modify_replication_group(ReplicationGroupId=cache, LogDeliveryConfigurations=both("text"), ApplyImmediately=True)
    wait_for_statuses(elasticache, cache, "active", "active")
    elasticache.modify_replication_group(ReplicationGroupId=cache, PrimaryClusterId=f"{cache}-002", ApplyImmediately=True)
    [promoted] = events("002", "engine-log", " MODE enabled")
    assert re.match(rf"{cache}-002/0001:M \d\d \w+ \d+ [\d:.]+ UTC \* (MASTER|PRIMARY) MODE", promoted)
    available(elasticache, cache)
    run_slow_command(second, "after")
    [slow] = events("002", "slow-log", "EVAL")
    assert re.fullmatch(rf"{cache}-002,0001,\d+,\d+,EVAL \.\.\. \(3 more arguments\),[^,]+,after", slow)
    assert len(events("001", "slow-log", "EVAL")) == 1
    assert not any("private" in event["message"] for event in delivered(logs, destination))


@pytest.mark.no_retry
def test_a_delivery_needs_the_callers_permission(session, iam, elasticache, logs, destination, new_cache, request):
    person = Person(iam, session)
    request.addfinalizer(person.remove)
    iam.put_user_policy(UserName=person.name, PolicyName="caches", PolicyDocument=policy(allow("elasticache:*", "*")))
    restricted = person.client("elasticache")
    settles(restricted.describe_events, "OK")
    cache = new_cache()

    def enable(client, log_type):
        client.modify_replication_group(
            ReplicationGroupId=cache, LogDeliveryConfigurations=[delivery(log_type, "text", destination)], ApplyImmediately=True)

    enable(restricted, "engine-log")
    enable(elasticache, "slow-log")
    assert "logs:CreateLogDelivery" in wait_for_statuses(elasticache, cache, "error", "active")[0]["Message"]
    streams = logs.describe_log_streams(logGroupName=destination, logStreamNamePrefix="elasticache/")["logStreams"]
    assert [stream["logStreamName"] for stream in streams] == [f"elasticache/{cache}-001/0001/slow-log"]
    enable(elasticache, "engine-log")
    delivered(logs, destination, " is starting")


@pytest.mark.long
def test_a_missing_log_group_is_an_error_until_it_exists_and_no_shard_loses_entries(elasticache, logs, new_cache):
    group = name("/tests/late")
    firehose = {"LogType": "slow-log", "LogFormat": "json", "DestinationType": "kinesis-firehose",
                "DestinationDetails": {"KinesisFirehoseDetails": {"DeliveryStream": "stream"}}}
    cache = new_cache(delivery("engine-log", "text", group), firehose, NumNodeGroups=2, ReplicasPerNodeGroup=0)
    missing, unsupported = wait_for_statuses(elasticache, cache, "error", "error")
    assert group in missing["Message"] and "cloudwatch-logs" in unsupported["Message"]
    with log_group(logs, logGroupName=group):
        assert "Message" not in wait_for_statuses(elasticache, cache, "active", "error")[0]
        for member in described(elasticache, cache)["MemberClusters"]:
            delivered(logs, group, " is starting", logStreamNamePrefix=f"elasticache/{member}/")


@pytest.mark.long
def test_stacks_change_deliveries_in_place_and_a_reboot_skips_no_command(session, elasticache, logs, destination, request):
    def template(*log_types):
        deliveries = [delivery(log_type, "json", destination) for log_type in log_types]
        common = SMALL | {"Engine": "redis"} | ({"LogDeliveryConfigurations": deliveries} if deliveries else {})
        return {"Resources": {
            "Cluster": resource("ElastiCache::CacheCluster", NumCacheNodes=1, **common),
            "Group": resource("ElastiCache::ReplicationGroup", ReplicationGroupDescription="logs", **common)}}

    def cluster():
        return elasticache.describe_cache_clusters(CacheClusterId=ids["Cluster"], ShowCacheNodeInfo=True)["CacheClusters"][0]

    def log_types():
        caches = cluster(), described(elasticache, ids["Group"])
        return [[one["LogType"] for one in cache["LogDeliveryConfigurations"]] for cache in caches]

    stack = Stack(session)
    request.addfinalizer(stack.remove)
    assert stack.create(template("slow-log", "engine-log")) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert_in_sync(stack)
    endpoint = cluster()["CacheNodes"][0]["Endpoint"]
    streams = {"logStreamNamePrefix": f"elasticache/{ids['Cluster']}/"}
    run_slow_command(endpoint, "first-run")
    delivered(logs, destination, "first-run", **streams)
    elasticache.reboot_cache_cluster(CacheClusterId=ids["Cluster"], CacheNodeIdsToReboot=["0001"])
    wait_for("a second start", lambda: len(delivered(logs, destination, " is starting", **streams)) == 2)
    run_slow_command(endpoint, "second-run")
    delivered(logs, destination, "second-run", **streams)
    for remaining in (["engine-log"], []):
        assert stack.update(template(*remaining)) == "UPDATE_COMPLETE", stack.reasons()
        assert log_types() == [remaining] * 2
