"""LookupEvents finds a call by the type and the name of its resource, which come from the services' descriptions."""

from collections.abc import Iterator
from typing import Any

import pytest
from calls import make_table
from ec2_lab import poll
from ec2_volumes import temporary_account

pytestmark = pytest.mark.uses("autoscaling", "dynamodb", "ec2", "elasticache", "inspector2")


@pytest.fixture(scope="module")
def own_session() -> Iterator[Any]:
    with temporary_account() as session:
        yield session


def assert_found(session: Any, operation: str, resource_type: str, name: str) -> None:
    trail = session.client("cloudtrail")

    def look_up(key: str, value: str) -> list[dict[str, Any]]:
        events = trail.lookup_events(LookupAttributes=[{"AttributeKey": key, "AttributeValue": value}])["Events"]
        return [event for event in events if event["EventName"] == operation]

    (event,) = poll(f"an event of {operation}", lambda: look_up("EventName", operation))
    assert {"ResourceType": resource_type, "ResourceName": name} in event["Resources"]
    assert look_up("ResourceType", resource_type) == look_up("ResourceName", name) == [event]


def test_an_inspector_filter(own_session: Any) -> None:
    inspector = own_session.client("inspector2")
    arn = inspector.create_filter(name="all", action="NONE", filterCriteria={})["arn"]
    inspector.delete_filter(arn=arn)
    assert_found(own_session, "DeleteFilter", "AWS::InspectorV2::Filter", arn.split("/")[-1])


def test_a_scalable_target(own_session: Any) -> None:
    scaling = own_session.client("application-autoscaling")
    throughput = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    table = make_table(
        own_session.client("dynamodb"),
        BillingMode="PROVISIONED",
        ProvisionedThroughput=throughput,
    )
    target = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table}",
        "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
    }
    arn = scaling.register_scalable_target(**target, MinCapacity=1, MaxCapacity=2)["ScalableTargetARN"]
    scaling.deregister_scalable_target(**target)
    assert_found(
        own_session,
        "DeregisterScalableTarget",
        "AWS::ApplicationAutoScaling::ScalableTarget",
        arn.split("/")[-1],
    )


def test_a_cache_subnet_group(own_session: Any) -> None:
    subnet = own_session.client("ec2").describe_subnets()["Subnets"][0]["SubnetId"]
    elasticache = own_session.client("elasticache")
    elasticache.create_cache_subnet_group(
        CacheSubnetGroupName="caches",
        CacheSubnetGroupDescription="x",
        SubnetIds=[subnet],
    )
    assert_found(own_session, "CreateCacheSubnetGroup", "AWS::ElastiCache::SubnetGroup", "caches")
