"""Every query of every dashboard is put to a Prometheus that scrapes a live region."""

import contextlib
import json
import math
import re
import uuid

import pytest
import workloads
from botocore.exceptions import ClientError
from conftest import SHIPPED, addresses, until

DASHBOARDS = sorted((SHIPPED / "grafana/dashboards").glob("*.json"))
EXPECTED = {"dynamodb", "region", "raft", "hosts", "certificates", "meta", "databases", "caches", "dax", "keys", "instances"}

# Panels whose series exist only after something went wrong, with the reason.
AFTER_A_FAULT = {
    ("region", "Throttled"): "no request is throttled while the queues have room",
}

# What stands in PromQL beside names of metrics and labels.
METRIC = re.compile(
    r"\b((?:aws|dynamodb|edge|raft|host|process|breakwater|certificate|meta|kms|instance)_[a-z0-9_]+|up|[A-Z]\w+)\b")
LABELS = re.compile(r"by \([^)]*\)|\{[^}]*\}")


def queries():
    for file in DASHBOARDS:
        for panel in json.loads(file.read_text())["panels"]:
            for target in panel["targets"]:
                yield file.stem, panel["title"], target["expr"]


@pytest.fixture(scope="module")
def resources(session):
    """A database, a cache, a DAX cluster, a key and an instance. Each function uses one of them."""
    kinds = (workloads.instance, workloads.database, workloads.cache, workloads.dax_cluster, workloads.key)
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(kind(session)) for kind in kinds]


@pytest.fixture(scope="module")
def traffic(dynamodb, resources):
    """A function that makes some: answers of all kinds, on a table of its own and on the other resources."""
    table = "t-" + uuid.uuid4().hex[:12]
    dynamodb.create_table(
        TableName=table, BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "kind")],
        GlobalSecondaryIndexes=[{
            "IndexName": "by-kind", "KeySchema": [{"AttributeName": "kind", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"}}])
    dynamodb.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})

    def some():
        for use in resources:
            use()
        for n in range(10):
            key = {"pk": {"S": str(n)}}
            dynamodb.put_item(TableName=table, Item=key)
            dynamodb.get_item(TableName=table, Key=key, ConsistentRead=True)
        with pytest.raises(ClientError, match="ConditionalCheckFailed"):
            dynamodb.put_item(TableName=table, Item=key, ConditionExpression="attribute_not_exists(pk)")

    yield some
    dynamodb.delete_table(TableName=table)


@pytest.fixture(scope="module")
def scraped(prometheus, traffic):
    """All targets are up, and the traffic shows in two scrapes, from which a rate can be told."""

    def all_up():
        targets = prometheus.get("/api/v1/targets")["activeTargets"]
        down = [(t["scrapeUrl"], t["lastError"]) for t in targets if t["health"] != "up"]
        return len(targets) == 2 * len(addresses()) and not down, down

    until("all targets are up", all_up)
    puts = 'sum(rate(aws_requests_total{operation="PutItem",code="OK"}[1m]))'

    def shown():
        traffic()
        values = prometheus.query(puts)
        return bool(values) and values[0] > 0, values

    until("puts are counted", shown)
    return prometheus


def test_the_dashboards_are_those_that_are_promised():
    assert {file.stem for file in DASHBOARDS} == EXPECTED
    panels = {(file, title) for file, title, _ in queries()}
    assert set(AFTER_A_FAULT) <= panels
    uids = [json.loads(file.read_text())["uid"] for file in DASHBOARDS]
    assert len(set(uids)) == len(uids)


def test_panels_use_the_provisioned_datasource():
    provisioned = (SHIPPED / "grafana/provisioning/datasources/prometheus.yml").read_text()
    uid = re.search(r"uid: (\S+)", provisioned).group(1)
    for file in DASHBOARDS:
        for panel in json.loads(file.read_text())["panels"]:
            sources = [panel["datasource"], *(target["datasource"] for target in panel["targets"])]
            assert {source["uid"] for source in sources} == {uid}, (file, panel["title"])


@pytest.mark.parametrize(("dashboard", "panel", "expression"), list(queries()))
def test_a_query_finds_something(scraped, traffic, dashboard, panel, expression):
    used = set(METRIC.findall(LABELS.sub("", expression)))
    assert used, "no metric that this test knows"

    if (dashboard, panel) in AFTER_A_FAULT:
        scraped.query(expression)
        assert used <= scraped.names()
        return

    def found():
        values = [value for value in scraped.query(expression) if math.isfinite(value)]
        if not values:
            traffic()
        return bool(values), f"{expression} has no finite sample"

    until(f"{dashboard}, {panel}", found)
    assert used <= scraped.names()


def test_legends_name_labels_that_the_series_have(scraped, traffic):
    for file in DASHBOARDS:
        for panel in json.loads(file.read_text())["panels"]:
            for target in panel["targets"]:
                named = set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")))
                if named and (file.stem, panel["title"]) not in AFTER_A_FAULT:
                    def has_labels(expression=target["expr"], named=named):
                        series = scraped.get("/api/v1/query", query=expression)["result"]
                        return any(named <= set(one["metric"]) for one in series) or traffic(), series

                    until(f"{file.stem}, {panel['title']}: {named}", has_labels)


@pytest.mark.parametrize("expression", [
    "rate(CommitThroughput[1m])", "IsPrimary == bool 0", "IsPrimary", "CacheHits", "CacheMisses", "EngineCPUSeconds",
    "ItemCacheHits", "QueryCacheHits", "kms_open_keys", 'kms_operations_total{operation="decrypt",outcome="invalid"}',
    "instance_cpu_seconds_total", "instance_volume_read_bytes_total"])
@pytest.mark.smoke
def test_the_use_of_a_resource_is_measured(scraped, traffic, expression):
    def is_positive():
        values = scraped.query(expression)
        return any(value > 0 for value in values) or traffic(), values

    until(expression, is_positive)
