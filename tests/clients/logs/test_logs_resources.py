"""Log groups in stacks, AWS Config and the Tagging API."""

import json

import pytest
from calls import until
from config_lab import Recording
from ec2_volumes import temporary_account
from identities import allow, policy
from logs_lab import TIMEOUT_S, LogGroup, messages, now_ms
from stack_drift import assert_in_sync, detect, drifts
from stack_templates import Stack, resource
from subscribers import Subscriber

pytestmark = pytest.mark.uses("cloudformation", "config", "sns", "sqs", "tagging")

GROUP = "AWS::Logs::LogGroup"


@pytest.fixture
def own():
    with temporary_account() as session:
        yield session


def template(pattern, action, **properties):
    group = {"LogGroupName": {"Ref": "Group"}}
    metric = {"MetricNamespace": "Shop", "MetricName": "Errors", "MetricValue": "1", "DefaultValue": 0}
    document = policy(allow(action, "*", Principal={"Service": "delivery.logs.amazonaws.com"}))
    resources = {
        "Group": resource("Logs::LogGroup", LogGroupName="/shop/web", **properties),
        "Stream": resource("Logs::LogStream", LogStreamName="a", **group),
        "Filter": resource("Logs::MetricFilter", FilterPattern=pattern, MetricTransformations=[metric], **group),
        "Policy": resource("Logs::ResourcePolicy", PolicyName="delivery", PolicyDocument=document),
    }
    return {"Resources": resources, "Outputs": {"Arn": {"Value": {"Fn::GetAtt": ["Group", "Arn"]}}}}


def test_a_stack_updates_its_log_group_without_losing_events_and_finds_drift(own):
    logs = own.client("logs")
    stack = Stack(own)
    first = template("ERROR", "logs:PutLogEvents", RetentionInDays=7, Tags=[{"Key": "old", "Value": "1"}])
    assert stack.create(first) == "CREATE_COMPLETE", stack.reasons()
    [group] = logs.describe_log_groups()["logGroups"]
    assert (group["retentionInDays"], group["arn"]) == (7, stack.describe()["Outputs"][0]["OutputValue"])
    logs.put_log_events(logGroupName="/shop/web", logStreamName="a", logEvents=[{"timestamp": now_ms(), "message": "m"}])
    assert_in_sync(stack)

    assert stack.update(template("", "logs:*", Tags=[{"Key": "new", "Value": "2"}])) == "UPDATE_COMPLETE", stack.reasons()
    assert "retentionInDays" not in logs.describe_log_groups()["logGroups"][0]
    assert logs.list_tags_for_resource(resourceArn=group["logGroupArn"])["tags"] == {"new": "2", **stack.system_tags("Group")}
    assert [one["filterPattern"] for one in logs.describe_metric_filters()["metricFilters"]] == [""]
    assert "logs:*" in logs.describe_resource_policies()["resourcePolicies"][0]["policyDocument"]
    assert messages(logs.filter_log_events(logGroupName="/shop/web")["events"]) == ["m"]

    logs.tag_resource(resourceArn=group["logGroupArn"], tags={"new": "3"})
    logs.delete_metric_filter(logGroupName="/shop/web", filterName=stack.ids()["Filter"])
    detect(stack)
    assert [drifts(stack)[logical]["StackResourceDriftStatus"] for logical in ("Group", "Filter")] == ["MODIFIED", "DELETED"]
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert logs.describe_log_groups()["logGroups"] == logs.describe_resource_policies()["resourcePolicies"] == []


def test_config_records_changes_and_tags_from_the_tagging_api(own):
    subscriber = Subscriber()
    recording = Recording(own.client, subscriber, "AWS::SQS::Queue")
    # Config's model doesn't list the type, so only a query can name it.
    recorder = recording.recorder | {"recordingGroup": {"allSupported": True}}
    recording.config.put_configuration_recorder(ConfigurationRecorder=recorder)
    recording.start()
    group = LogGroup(own.client("logs"), tags={"old": "1"})

    def items(condition):
        query = f"SELECT arn WHERE resourceType = '{GROUP}' AND {condition}"
        return [json.loads(item) for item in recording.config.select_resource_config(Expression=query)["Results"]]

    def wait_for_item(condition):
        assert until(lambda: items(condition), bool, TIMEOUT_S) == [{"arn": group.arn}]

    wait_for_item("tags.key = 'old'")
    group.call("put_retention_policy", retentionInDays=7)
    wait_for_item("configuration.RetentionInDays = 7")

    tagging = own.client("resourcegroupstaggingapi")
    assert tagging.tag_resources(ResourceARNList=[group.arn], Tags={"team": "shop"})["FailedResourcesMap"] == {}
    assert tagging.untag_resources(ResourceARNList=[group.arn], TagKeys=["old"])["FailedResourcesMap"] == {}
    [found] = tagging.get_resources(ResourceTypeFilters=["logs:log-group"])["ResourceTagMappingList"]
    assert (found["ResourceARN"], found["Tags"]) == (group.arn, [{"Key": "team", "Value": "shop"}])
    wait_for_item("tags.key = 'team'")
    group.call("delete_log_group")
    until(lambda: items(f"resourceId = '{group.name}'"), lambda found: not found, TIMEOUT_S)
    subscriber.server.shutdown()
