from pathlib import Path

import pytest
from breakwater import Load


@pytest.fixture(scope="module")
def shop(module_account):
    return module_account.deploy(Path(__file__).with_name("shop.yaml"))  # a load balancer, two servers, PostgreSQL


def test_a_dead_zone(shop, module_account, faults):
    zone = module_account.primary_zone(shop["Database"])
    with Load.http(shop["Url"] + "/orders/{key}", "PUT") as orders:
        orders.wait()
        with faults.kill(zone):
            orders.wait()  # fails unless the shop takes orders again
            assert module_account.primary_zone(shop["Database"]) != zone
    assert orders.lost() == []


def test_a_forced_failover(shop, module_account, faults):
    zone = module_account.primary_zone(shop["Database"])
    with Load.http(shop["Url"] + "/orders/{key}", "PUT") as orders:
        orders.wait()
        faults.failover(shop["Database"])
        orders.wait()
    assert module_account.primary_zone(shop["Database"]) != zone
    assert orders.lost() == []


def test_a_frozen_primary(shop, module_account, faults):
    zone = module_account.primary_zone(shop["Database"])
    with Load.http(shop["Url"] + "/orders/{key}", "PUT") as orders:
        orders.wait()
        with faults.pause(f"sql-primary:{shop['Database']}"):
            orders.wait()
            assert module_account.primary_zone(shop["Database"]) != zone
        orders.wait()  # the old primary is awake again, and must not take these
    assert orders.lost() == []


def test_an_instance_without_power(shop, faults):
    with Load.http(shop["Url"] + "/orders/{key}", "PUT") as orders:
        instance = orders.wait()[-1].result  # each response names its server
        with faults.kill(f"instance:{instance}"):
            assert instance not in {call.result for call in orders.wait()}
    assert orders.lost() == []
