"""Pages and filters of CloudWatch's and Application Auto Scaling's lists."""

import pytest
from calls import make_table, until
from identities import ONCE, name

pytestmark = [pytest.mark.smoke, pytest.mark.uses("autoscaling", "dynamodb")]


@pytest.fixture(scope="module")
def cloudwatch(session):
    return session.client("cloudwatch", config=ONCE)


def test_alarm_history_is_paged_in_both_directions_and_filtered_by_contributor(cloudwatch):
    alarm = name("alarm")
    for _ in range(4):
        cloudwatch.put_composite_alarm(AlarmName=alarm, AlarmRule="FALSE")
    cloudwatch.delete_alarms(AlarmNames=[alarm])
    request = {"AlarmName": alarm, "HistoryItemType": "ConfigurationUpdate"}
    expected = ["created", "updated", "updated", "updated", "deleted"]
    for order, step in ("TimestampAscending", 1), ("TimestampDescending", -1):
        pages = cloudwatch.get_paginator("describe_alarm_history").paginate(**request, ScanBy=order,
                                                                            PaginationConfig={"PageSize": 2})
        actions = [[item["HistorySummary"].split()[-1] for item in page["AlarmHistoryItems"]] for page in pages]
        assert actions == [expected[::step][n:n + 2] for n in (0, 2, 4)]
    assert cloudwatch.describe_alarm_history(**request, AlarmContributorId="1")["AlarmHistoryItems"] == []


def test_metrics_are_filtered_by_their_owner(cloudwatch, account):
    namespace = name("Shop")
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[{"MetricName": "Sold", "Value": 1}])
    request = {"Namespace": namespace, "IncludeLinkedAccounts": True}
    own = until(lambda: cloudwatch.list_metrics(**request, OwningAccount=account), lambda found: found["Metrics"])
    assert own.get("OwningAccounts") == [account]
    assert cloudwatch.list_metrics(**request, OwningAccount="999999999999")["Metrics"] == []


def test_scalable_targets_are_paged(session, dynamodb):
    scaling = session.client("application-autoscaling", config=ONCE)
    table = make_table(dynamodb, BillingMode="PROVISIONED",
                       ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1})
    dimensions = [f"dynamodb:table:{kind}CapacityUnits" for kind in ("Read", "Write")]
    targets = [{"ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}", "ScalableDimension": one} for one in dimensions]
    for target in targets:
        scaling.register_scalable_target(**target, MinCapacity=1, MaxCapacity=2)
    pages = scaling.get_paginator("describe_scalable_targets").paginate(
        ServiceNamespace="dynamodb", ResourceIds=[f"table/{table}"], PaginationConfig={"PageSize": 1})
    assert [[one["ScalableDimension"] for one in page["ScalableTargets"]] for page in pages] == [[one] for one in dimensions]
    for target in targets:
        scaling.deregister_scalable_target(**target)
    dynamodb.delete_table(TableName=table)
