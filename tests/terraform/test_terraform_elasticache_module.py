"""The examples of terraform-aws-modules' ElastiCache module (1.10.3) apply, plan no change, and are destroyed."""

import os

import boto3
import pytest
from delivered_logs import group_names
from module_examples import MARKS, applied
from own_region import wait_for

pytestmark = [*MARKS, pytest.mark.uses("elasticache", "logs")]
# docs/start/clients.md lists these changes.
EXAMPLES = {
    "redis-cluster": {},
    "redis-cluster-mode": {r"(?s)larry = .*?(?=curly = )": ""},
    "redis-replication-group": {},
    "valkey-replication-group": {},
}


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_is_applied_planned_and_destroyed(tmp_path, example):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    elasticache = session.client("elasticache")
    cache = f"ex-{example}"

    def statuses():
        if example == "redis-cluster":
            [description] = elasticache.describe_cache_clusters(CacheClusterId=cache)["CacheClusters"]
        else:
            [description] = elasticache.describe_replication_groups(ReplicationGroupId=cache)["ReplicationGroups"]
        return [delivery["Status"] for delivery in description["LogDeliveryConfigurations"]]

    with applied(session, tmp_path, f"elasticache/examples/{example}", EXAMPLES[example]):
        wait_for("the slow log is delivered", lambda: statuses() == ["active"])
    assert not group_names(session.client("logs"), f"/aws/elasticache/{cache}")
