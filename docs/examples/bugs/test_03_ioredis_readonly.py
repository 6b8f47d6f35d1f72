"""Bug 3: ioredis keeps writing to a replica. The program is ioredis_writer.js."""

import pytest
from breakwater import Account, WaitTimeout, wait_for
from failovers import WAITER, running

PROGRAM = "ioredis_writer.js"
GROUP = {"ReplicationGroupId": "visits"}


def available_shard(account: Account) -> dict:
    elasticache = account.client("elasticache")
    elasticache.get_waiter("replication_group_available").wait(**GROUP, WaiterConfig=WAITER)
    return elasticache.describe_replication_groups(**GROUP)["ReplicationGroups"][0]["NodeGroups"][0]


@pytest.fixture(scope="module")
def cache(module_account: Account) -> dict[str, str]:
    module_account.client("elasticache").create_replication_group(
        **GROUP, ReplicationGroupDescription="counters", CacheNodeType="cache.t3.micro", NumCacheClusters=2
    )
    endpoint = available_shard(module_account)["PrimaryEndpoint"]
    return {"REDIS_URL": f"redis://{endpoint['Address']}:{endpoint['Port']}"}


def swap_roles(account: Account) -> None:
    def member(role: str) -> str:
        members = available_shard(account)["NodeGroupMembers"]
        return next(one["CacheClusterId"] for one in members if one["CurrentRole"] == role)

    replica = member("replica")
    account.client("elasticache").modify_replication_group(**GROUP, PrimaryClusterId=replica, ApplyImmediately=True)
    wait_for(lambda: member("primary") == replica)


def test_flawed_passes_with_the_mode_off(module_account: Account, cache: dict[str, str]) -> None:
    with running(PROGRAM, "flawed", cache) as program:
        swap_roles(module_account)
        program.wait_for_success()


def test_flawed_gets_readonly_with_the_mode_on(module_account: Account, cache: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "flawed", cache) as program:
        swap_roles(module_account)
        with pytest.raises(WaitTimeout):
            program.wait_for_success(seconds=5)
        assert program.lines()[-1].startswith("error: READONLY You can't write against a read only replica.")


def test_correct_passes_with_the_mode_on(module_account: Account, cache: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "correct", cache) as program:
        swap_roles(module_account)
        program.wait_for_success()
        assert set(program.lines()) == {"ok"}
