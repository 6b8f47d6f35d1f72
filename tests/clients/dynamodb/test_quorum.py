"""A write is acknowledged only once a quorum has it. tests/broken/run checks that this catches a node that doesn't wait."""

import os
import pathlib
import signal
import time

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ReadTimeoutError
from own_region import OwnRegion, create, retried, wait_for

pytestmark = pytest.mark.no_retry


@pytest.fixture
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def is_stopped(pid):
    return all("State:\tT" in status.read_text() for status in pathlib.Path(f"/proc/{pid}/task").glob("*/status"))


@pytest.mark.smoke
def test_a_leader_whose_followers_are_frozen_acknowledges_no_write(region):
    client = region.dynamodb()
    create(client, "quorum")
    retried(lambda: client.put_item(TableName="quorum", Item={"pk": {"S": "before"}}))
    group = wait_for("a leader", lambda: next((one for name, one in region.groups().items() if "quorum" in name), None))
    hosts = region.status()
    followers = [host["pid"] for name, host in hosts.items() if name.startswith("dynamo-node") and name != group["leader"]]
    assert len(followers) == 2
    config = Config(retries={"total_max_attempts": 1}, read_timeout=3)
    leader = region.session().client("dynamodb", endpoint_url=region.front_of(group["leader"]), config=config)
    retried(lambda: leader.put_item(TableName="quorum", Item={"pk": {"S": "before"}}))
    # `chaos pause` would take long enough for the leader to notice, and to refuse the write before it is proposed.
    try:
        for pid in followers:
            os.kill(pid, signal.SIGSTOP)
        deadline = time.monotonic() + 60
        while not all(map(is_stopped, followers)):
            assert time.monotonic() < deadline, "the followers didn't stop"
            os.sched_yield()
        with pytest.raises((ReadTimeoutError, ClientError)):
            leader.put_item(TableName="quorum", Item={"pk": {"S": "without a quorum"}})
    finally:
        for pid in followers:
            os.kill(pid, signal.SIGCONT)
    assert "Item" in retried(lambda: client.get_item(TableName="quorum", Key={"pk": {"S": "before"}}, ConsistentRead=True))
