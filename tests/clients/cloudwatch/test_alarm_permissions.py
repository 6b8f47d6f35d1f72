"""A Deny by tag applies to every alarm and dashboard that a request names."""

from calls import outcome
from identities import ONCE, Person, allow, name, policy, settles

METRIC = {"Namespace": "Shop", "MetricName": "Sold", "Statistic": "Sum", "Period": 60, "EvaluationPeriods": 1, "Threshold": 1,
          "ComparisonOperator": "GreaterThanThreshold"}
LIVE = [{"Key": "stage", "Value": "live"}]
BODY = '{"widgets": []}'


def test_a_deny_by_tag_stops_requests_that_name_a_tagged_resource(iam, session):
    cloudwatch, person = session.client("cloudwatch", config=ONCE), Person(iam, session)
    free, live = name("free"), name("live")
    for resource, tags in (free, []), (live, LIVE):
        cloudwatch.put_metric_alarm(AlarmName=resource, Tags=tags, **METRIC)
        cloudwatch.put_dashboard(DashboardName=resource, DashboardBody=BODY, Tags=tags)
    try:
        deny = {"Effect": "Deny", "Action": "*", "Resource": "*",
                "Condition": {"StringEquals": {"aws:ResourceTag/stage": "live"}}}
        iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=policy(allow("cloudwatch:*", "*"), deny))
        client = person.client("cloudwatch")
        settles(client.disable_alarm_actions, "OK", AlarmNames=[free])
        arns = [cloudwatch.describe_alarms(AlarmNames=[live])["MetricAlarms"][0]["AlarmArn"],
                cloudwatch.get_dashboard(DashboardName=live)["DashboardArn"]]
        both = {"AlarmNames": [free, live]}
        calls = [
            (client.describe_alarms, both), (client.disable_alarm_actions, both), (client.enable_alarm_actions, both),
            (client.describe_alarm_history, {"AlarmName": live}), (client.put_metric_alarm, {"AlarmName": live, **METRIC}),
            (client.set_alarm_state, {"AlarmName": live, "StateValue": "OK", "StateReason": "a test"}),
            (client.get_dashboard, {"DashboardName": live}),
            (client.put_dashboard, {"DashboardName": live, "DashboardBody": BODY}),
            (client.delete_alarms, both), (client.delete_dashboards, {"DashboardNames": [free, live]})]
        for arn in arns:
            calls += [(client.list_tags_for_resource, {"ResourceARN": arn}),
                      (client.tag_resource, {"ResourceARN": arn, "Tags": LIVE}),
                      (client.untag_resource, {"ResourceARN": arn, "TagKeys": ["stage"]})]
        for call, request in calls:
            assert outcome(call, **request).startswith("AccessDenied"), call
        # The ARN of another account doesn't name the caller's alarm.
        foreign = arns[0].replace(arns[0].split(":")[4], "999999999999")
        assert outcome(cloudwatch.untag_resource, ResourceARN=foreign, TagKeys=["stage"]) != "OK"
        assert cloudwatch.list_tags_for_resource(ResourceARN=arns[0])["Tags"] == LIVE
    finally:
        person.remove()
        cloudwatch.delete_alarms(AlarmNames=[free, live])
        cloudwatch.delete_dashboards(DashboardNames=[free, live])
