"""The services' notifications outlast ten minutes in which SNS throttles and no function can run."""

import contextlib
import json
import time

import pytest
from botocore.exceptions import BotoCoreError
from calls import chaos, outcome
from identities import ONCE, allow, name, policy
from lambda_lab import Functions
from own_region import wait_for
from sqs_lab import Queue, allows_service
from stack_templates import Stack, resource
from subscribers import Subscriber, subscribe

pytestmark = [
    pytest.mark.long, pytest.mark.no_retry,
    pytest.mark.uses("cloudformation", "cloudwatch", "eventbridge", "lambda", "s3", "sqs")]

OUTAGE_S = 600
COMPUTE = [f"compute-node-{zone}1" for zone in "abc"]
# An account can have 20,000 pending deliveries.
BLOCKED_SUBSCRIPTIONS = 200
SLOW_RETRIES = json.dumps({"healthyRetryPolicy": {"numRetries": 25, "minDelayTarget": 120, "maxDelayTarget": 120}})


@contextlib.contextmanager
def throttled(sns):
    """Fills the account's backlog with deliveries to a server that is down."""
    topic, subscriber = sns.create_topic(Name=name("blocked"))["TopicArn"], Subscriber()
    for n in range(BLOCKED_SUBSCRIPTIONS):
        subscribe(sns, topic, subscriber, f"/{n}", DeliveryPolicy=SLOW_RETRIES)
    subscriber.server.shutdown()
    subscriber.server.server_close()

    def is_throttled():
        # So many failing deliveries can overload a small machine.
        with contextlib.suppress(BotoCoreError):
            return any(outcome(sns.publish, TopicArn=topic, Message="blocked") == "Throttled" for _ in range(5))
        return False

    try:
        wait_for("SNS throttles", is_throttled, 900)
        yield
    finally:
        sns.delete_topic(TopicArn=topic)


def test_notifications_arrive_after_an_outage_of_sns_and_lambda(session):
    sns, sqs, s3, cloudwatch, events = (session.client(api, config=ONCE) for api in ("sns", "sqs", "s3", "cloudwatch", "events"))
    topic, queue, stack = sns.create_topic(Name=name("topic"))["TopicArn"], Queue(sqs), Stack(session)
    senders = {"Service": [f"{service}.amazonaws.com" for service in ("s3", "cloudwatch", "events")]}
    sns.set_topic_attributes(
        TopicArn=topic, AttributeName="Policy", AttributeValue=policy(allow("sns:Publish", topic, Principal=senders)))
    queue.set(Policy=allows_service("sns", topic))
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn)
    bucket, alarm, rule = name("bucket"), name("alarm"), name("rule")
    with Functions(session) as functions, contextlib.ExitStack() as undo:
        function = functions.create("def handler(event, context):\n    print(event)\n")
        for principal in ("s3.amazonaws.com", "lambda.alarms.cloudwatch.amazonaws.com"):
            function.permit(principal)
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={
            "TopicConfigurations": [{"TopicArn": topic, "Events": ["s3:ObjectCreated:*"]}],
            "LambdaFunctionConfigurations": [{"LambdaFunctionArn": function.arn, "Events": ["s3:ObjectRemoved:*"]}]})
        undo.callback(s3.delete_bucket, Bucket=bucket)
        cloudwatch.put_metric_alarm(
            AlarmName=alarm, Namespace="test", MetricName=alarm, Statistic="Sum", Period=3600, EvaluationPeriods=1, Threshold=1,
            ComparisonOperator="GreaterThanThreshold", AlarmActions=[topic, function.arn])
        undo.callback(cloudwatch.delete_alarms, AlarmNames=[alarm])
        events.put_rule(Name=rule, EventPattern=json.dumps({"source": [rule]}))
        undo.callback(events.delete_rule, Name=rule)
        events.put_targets(Rule=rule, Targets=[{"Id": "topic", "Arn": topic}])
        undo.callback(events.remove_targets, Rule=rule, Ids=["topic"])

        with throttled(sns), contextlib.ExitStack() as outage:
            for host in COMPUTE:
                chaos("kill", host)
                outage.callback(chaos, "start", host)
            template = {"Resources": {"Parameter": resource("SSM::Parameter", Type="String", Value="1")}}
            assert stack.create(template, NotificationARNs=[topic]) == "CREATE_COMPLETE"
            undo.callback(stack.remove)
            s3.put_object(Bucket=bucket, Key="delayed-object")
            s3.delete_object(Bucket=bucket, Key="delayed-object")
            cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="ALARM", StateReason="test")
            events.put_events(Entries=[{"Source": rule, "DetailType": "test", "Detail": "{}"}])
            time.sleep(OUTAGE_S)

        notifications, event_ids = [], [event["EventId"] for event in reversed(stack.events())]

        def have_all_arrived():
            for message in queue.receive(WaitTimeSeconds=1):
                notifications.append(json.loads(message["Body"]))
                queue.delete(message)
            texts = "".join(notification["Message"] for notification in notifications)
            return all(word in texts for word in [*event_ids, "delayed-object", alarm, rule])

        wait_for("all notifications arrive", have_all_arrived, 900)
        # A standard topic has no order, but the times show in which one a stack has published.
        times = [min(it["Timestamp"] for it in notifications if event_id in it["Message"]) for event_id in event_ids]
        assert times == sorted(times)
        function.logs(alarm, seconds=600)
        function.logs("ObjectRemoved", seconds=600)
    queue.call("delete_queue")
    sns.delete_topic(TopicArn=topic)
