"""The Python module for Testcontainers."""

import os
import pathlib

import botocore.config
import botocore.exceptions
import pytest
import redis
from breakwater import BreakwaterError, wait_for
from breakwater.testcontainers import BreakwaterContainer

IMAGE = os.environ["BREAKWATER_TEST_IMAGE"]
NO_RETRIES = botocore.config.Config(retries={"total_max_attempts": 1})


def test_hooks_faults_and_mapped_ports():
    with BreakwaterContainer(IMAGE, init=pathlib.Path(__file__).parent / "hooks", region_name="eu-west-1", caches=1) as container:
        account = container.first_account()
        s3 = account.client("s3", config=NO_RETRIES)
        assert s3.get_object(Bucket="uploads", Key="greeting.txt")["Body"].read() == b"hello"
        with account.faults.errors("s3", "throttling"), pytest.raises(botocore.exceptions.ClientError, match="SlowDown"):
            s3.list_buckets()

        with account.faults.kill("dynamo-node-a1"):
            wait_for(lambda: {host.name for host in container.region.hosts() if not host.ready} == {"dynamo-node-a1"})
            account.retrying_client("dynamodb").put_item(TableName="orders", Item={"id": {"S": "1"}})

        elasticache = account.retrying_client("elasticache")
        elasticache.create_replication_group(
            ReplicationGroupId="pages", ReplicationGroupDescription="pages", CacheNodeType="cache.t3.micro")
        describe = lambda: elasticache.describe_replication_groups()["ReplicationGroups"][0]
        group = wait_for(describe, lambda group: group["Status"] == "available")
        cache = redis.Redis(*container.address(group["NodeGroups"][0]["PrimaryEndpoint"]["Port"]))
        assert wait_for(cache.ping)
        with pytest.raises(BreakwaterError, match="15432 isn't published"):
            container.address(15432)


def test_a_broken_hook_fails_the_start_with_its_name(tmp_path):
    hook = tmp_path / "stack.yaml"
    hook.write_text("Resources:\n  Topic: {Type: AWS::SNS::Topic\n")
    hook.chmod(0o600)
    with pytest.raises(BreakwaterError, match=r"(?s)exited with status 1.*stack\.yaml is unusable: Template format error"):
        with BreakwaterContainer(IMAGE, init=hook):
            pass
