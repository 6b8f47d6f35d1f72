"""Topics, buckets, alarms and log groups as callers of functions, and loops that lead through them."""

import base64
import gzip
import json
import time
import types

import pytest
from botocore.exceptions import ClientError
from calls import outcome, until
from ec2_volumes import temporary_account
from identities import allow, name
from lambda_lab import Functions
from logs_lab import now_ms
from own_region import OwnRegion, retried
from sqs_lab import TIMEOUT_S, Queue, allows_service
from stack_drift import assert_in_sync, detect, drifts
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "cloudwatch", "logs", "s3", "sns", "sqs")

RECORDER = """
    import json, os
    def handler(event, context):
        print("received", json.dumps({**event, "trace": os.environ["_X_AMZN_TRACE_ID"]}))
"""
TRACE = "Root=1-00000001-0123456789abcdef01234567"
CHAIN_MAX = 16


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


@pytest.fixture(scope="module")
def functions(own):
    with Functions(own) as lab:
        yield lab


@pytest.fixture(scope="module")
def recorder(functions):
    return functions.create(RECORDER)


def traced(session, service):
    """Returns a client that sends a trace header, as one in a function does."""
    client = session.client(service)
    client.meta.events.register("before-sign", lambda request, **_: request.headers.add_header("X-Amzn-Trace-Id", TRACE))
    return client


def received(recorder, text):
    """Returns the only event with the text. It must have continued its sender's trace."""
    [event] = (json.loads(line.removeprefix("received")) for line in recorder.logs(text))
    assert event.pop("trace").startswith(TRACE)
    return event


def new_bucket(s3):
    bucket = name("bucket")
    s3.create_bucket(Bucket=bucket)
    return bucket


def notify(s3, bucket, function):
    rule = {"Id": "uploads", "LambdaFunctionArn": function.arn, "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"LambdaFunctionConfigurations": [rule]})
    return rule


def test_a_topic_invokes_a_function_that_allows_it(own, recorder):
    sns = traced(own, "sns")
    topic = sns.create_topic(Name="orders")["TopicArn"]
    dead = Queue(own.client("sqs"), Policy=allows_service("sns", topic))
    request = {"TopicArn": topic, "Protocol": "lambda", "Endpoint": recorder.arn}
    for mistake in {"Endpoint": recorder.name}, {"Attributes": {"RawMessageDelivery": "true"}}:
        assert outcome(sns.subscribe, **request | mistake) == "InvalidParameter"
    subscription = sns.subscribe(**request, Attributes={"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})})
    sns.publish(TopicArn=topic, Message="denied")
    [letter] = dead.consume(1)
    assert (json.loads(letter["Body"])["Message"], letter["Attributes"]["AWSTraceHeader"]) == ("denied", TRACE)

    recorder.permit("sns.amazonaws.com", SourceArn=topic)
    texts = json.dumps({"default": "other", "lambda": "Köln"})
    attributes = {"count": {"DataType": "Number", "StringValue": "2"}}
    sent = sns.publish(TopicArn=topic, Message=texts, MessageStructure="json", MessageAttributes=attributes)
    [record] = received(recorder, topic)["Records"]
    message = record.pop("Sns")
    assert record == {"EventSource": "aws:sns", "EventVersion": "1.0", "EventSubscriptionArn": subscription["SubscriptionArn"]}
    assert all(message.pop(key) for key in ("Timestamp", "Signature", "SignatureVersion", "SigningCertUrl", "UnsubscribeUrl"))
    assert message == {
        "Type": "Notification", "MessageId": sent["MessageId"], "TopicArn": topic, "Subject": None, "Message": "Köln",
        "MessageAttributes": {"count": {"Type": "String", "Value": "2"}},
    }


def test_a_bucket_invokes_a_function_that_allows_it(own, recorder):
    s3 = traced(own, "s3")
    bucket = new_bucket(s3)
    recorder.permit("s3.amazonaws.com", SourceArn=f"arn:aws:s3:::{bucket}", SourceAccount="000000000001")
    with pytest.raises(ClientError, match="Unable to validate"):
        notify(s3, bucket, recorder)
    recorder.permit("s3.amazonaws.com", SourceArn=f"arn:aws:s3:::{bucket}")
    rule = notify(s3, bucket, recorder)
    assert s3.get_bucket_notification_configuration(Bucket=bucket)["LambdaFunctionConfigurations"] == [rule]
    s3.put_object(Bucket=bucket, Key="red flower", Body=b"abc")
    [record] = received(recorder, bucket)["Records"]
    assert (record["eventName"], record["s3"]["object"]["key"]) == ("ObjectCreated:Put", "red+flower")


def test_an_alarm_invokes_a_function_and_records_the_result(own, recorder):
    cloudwatch = traced(own, "cloudwatch")
    cloudwatch.put_metric_alarm(
        AlarmName="busy", Namespace="Shop", MetricName="Orders", Statistic="Sum", Period=60, EvaluationPeriods=1, Threshold=1,
        ComparisonOperator="GreaterThanThreshold", TreatMissingData="ignore",
        AlarmActions=[recorder.arn], OKActions=[recorder.arn])
    arn = cloudwatch.describe_alarms()["MetricAlarms"][0]["AlarmArn"]

    def results():
        items = cloudwatch.describe_alarm_history(HistoryItemType="Action")["AlarmHistoryItems"]
        return sorted(json.loads(item["HistoryData"])["actionState"] for item in items)

    cloudwatch.set_alarm_state(AlarmName="busy", StateValue="OK", StateReason="quiet")
    assert until(results, bool, TIMEOUT_S) == ["Failed"]
    recorder.permit("lambda.alarms.cloudwatch.amazonaws.com", SourceArn=arn)
    cloudwatch.set_alarm_state(AlarmName="busy", StateValue="ALARM", StateReason="sale")
    event = received(recorder, arn)
    data = event["alarmData"]
    assert (event["source"], data["state"]["value"], data["previousState"]["reason"]) == ("aws.cloudwatch", "ALARM", "quiet")
    until(results, lambda found: found == ["Failed", "Succeeded"], TIMEOUT_S)


def test_a_log_group_sends_its_matching_events(own, recorder):
    logs = traced(own, "logs")
    group = {"logGroupName": "/shop/web"}
    logs.create_log_group(**group)
    logs.create_log_stream(**group, logStreamName="a")
    request = {**group, "filterName": "errors", "filterPattern": "[level=ERROR, page]", "destinationArn": recorder.arn}
    outcome(logs.create_log_group, logGroupName=recorder.log_group)
    for mistake, message in [
        ({}, "Could not execute"),
        ({"logGroupName": recorder.log_group}, "reserved for the function logs"),
        ({"destinationArn": recorder.arn.replace("lambda", "kinesis")}, "must be a Lambda function"),
        ({"destinationArn": "arn:aws:lambda:us-east-1:000000000001:function:f"}, "in the account"),
    ]:
        with pytest.raises(ClientError, match=message):
            logs.put_subscription_filter(**request | mistake)
    arn = logs.describe_log_groups(logGroupNamePrefix="/shop")["logGroups"][0]["arn"]
    recorder.permit("logs.us-east-1.amazonaws.com", SourceArn=arn)
    logs.put_subscription_filter(**request)
    assert request.items() <= logs.describe_subscription_filters(**group)["subscriptionFilters"][0].items()

    events = [{"timestamp": now_ms(), "message": message} for message in ("INFO /", "ERROR /cart")]
    logs.put_log_events(**group, logStreamName="a", logEvents=events)
    data = json.loads(gzip.decompress(base64.b64decode(received(recorder, "awslogs")["awslogs"]["data"])))
    event_id = logs.filter_log_events(**group, filterPattern="ERROR")["events"][0]["eventId"]
    assert data == {
        "messageType": "DATA_MESSAGE", "owner": arn.split(":")[4], "logGroup": "/shop/web", "logStream": "a",
        "subscriptionFilters": ["errors"],
        "logEvents": [{"id": event_id, **events[1], "extractedFields": {"level": "ERROR", "page": "/cart"}}],
    }

    added = [outcome(logs.put_subscription_filter, **request | {"filterName": str(number)}) for number in range(5)]
    assert added == ["OK"] * 4 + ["LimitExceededException"]
    deleted = [outcome(logs.delete_subscription_filter, **group, filterName="errors") for _ in range(2)]
    assert deleted == ["OK", "ResourceNotFoundException"]
    logs.delete_log_group(**group)
    logs.create_log_group(**group)
    assert logs.describe_subscription_filters(**group)["subscriptionFilters"] == []


@pytest.mark.long
def test_a_stack_connects_its_sources_and_finds_their_drift(own, functions):
    function = functions.create()
    for service in "s3", "sns", "logs":
        function.permit(f"{service}.amazonaws.com")

    def template(pattern, **notifications):
        group = {"LogGroupName": {"Ref": "Group"}}
        return {"Resources": {
            "Bucket": resource("S3::Bucket", NotificationConfiguration=notifications),
            "Topic": resource("SNS::Topic", Subscription=[{"Protocol": "lambda", "Endpoint": function.arn}]),
            "Group": resource("Logs::LogGroup"),
            "Filter": resource("Logs::SubscriptionFilter", **group, FilterPattern=pattern, DestinationArn=function.arn),
        }}

    stack = Stack(own)
    s3 = own.client("s3")
    rules = [{"Event": "s3:ObjectCreated:*", "Function": function.arn}]
    first = template("ERROR", LambdaConfigurations=rules, EventBridgeConfiguration={"EventBridgeEnabled": "true"})
    assert stack.create(first) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert "EventBridgeConfiguration" in s3.get_bucket_notification_configuration(Bucket=ids["Bucket"])
    assert_in_sync(stack)
    own.client("sns").publish(TopicArn=ids["Topic"], Message="from the stack")
    function.logs("from the stack")
    assert stack.update(template("", LambdaConfigurations=rules)) == "UPDATE_COMPLETE", stack.reasons()
    assert "EventBridgeConfiguration" not in s3.get_bucket_notification_configuration(Bucket=ids["Bucket"])
    assert_in_sync(stack)
    s3.put_bucket_notification_configuration(Bucket=ids["Bucket"], NotificationConfiguration={})
    own.client("logs").delete_subscription_filter(logGroupName=ids["Group"], filterName=ids["Filter"])
    detect(stack)
    assert [drifts(stack)[logical]["StackResourceDriftStatus"] for logical in ("Bucket", "Filter")] == ["MODIFIED", "DELETED"]
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()


def count_rounds(function, at_least=CHAIN_MAX):
    """Starts a loop, and returns the number of its calls once they have stopped."""
    function()
    previous = len(function.logs("round", at_least, seconds=240))
    for _ in range(20):
        time.sleep(8)
        if (count := len(function.logs("round"))) == previous:
            return count
        previous = count
    raise AssertionError(f"the loop continues after {previous} calls")


@pytest.mark.long
@pytest.mark.parametrize("service", ["sns", "s3"])
def test_a_function_that_triggers_itself_is_stopped(own, functions, service):
    client = own.client(service)
    source = new_bucket(client) if service == "s3" else client.create_topic(Name="loop")["TopicArn"]
    call = f"put_object(Bucket='{source}', Key='a')" if service == "s3" else f"publish(TopicArn='{source}', Message='a')"
    code = f"""
        import boto3
        client = boto3.client("{service}")
        def handler(event, context):
            print("round")
            client.{call}
    """
    function = functions.create(code, [allow(f"{service}:*", "*")])
    function.permit(f"{service}.amazonaws.com")
    if service == "s3":
        notify(client, source, function)
    else:
        client.subscribe(TopicArn=source, Protocol="lambda", Endpoint=function.arn)
    assert count_rounds(function) == CHAIN_MAX


@pytest.mark.long
def test_functions_that_are_subscribed_to_their_own_log_group_are_stopped(own, functions):
    logs = own.client("logs")
    group = name("shared")
    logs.create_log_group(logGroupName=group)

    def subscribe():
        function = functions.create("def handler(event, context): print('round')", LoggingConfig={"LogGroup": group})
        function.permit("logs.amazonaws.com")
        logs.put_subscription_filter(
            logGroupName=group, filterName=function.name, filterPattern="round", destinationArn=function.arn)
        return function

    assert count_rounds(subscribe(), 1) == 1
    # Each of the two gets the other's output.
    assert count_rounds(subscribe(), 2 * CHAIN_MAX) == 1 + 2 * CHAIN_MAX


@pytest.mark.long
@pytest.mark.no_retry
def test_no_log_event_or_upload_is_lost_with_the_leader(request):
    region = OwnRegion()
    request.addfinalizer(region.remove)
    region.up()
    code = """
        import base64, gzip, json
        def handler(event, context):
            if "Records" in event:
                return print("got object", event["Records"][0]["s3"]["object"]["key"])
            for line in json.loads(gzip.decompress(base64.b64decode(event["awslogs"]["data"])))["logEvents"]:
                print("got line", line["message"])
    """
    function = Functions(types.SimpleNamespace(client=lambda service, **_: region.client(service))).create(code)
    logs = region.client("logs")
    s3 = region.client("s3")
    for service in "logs", "s3":
        function.permit(f"{service}.amazonaws.com")
    logs.create_log_group(logGroupName="web")
    logs.create_log_stream(logGroupName="web", logStreamName="a")
    logs.put_subscription_filter(logGroupName="web", filterName="all", filterPattern="", destinationArn=function.arn)
    bucket = new_bucket(s3)
    notify(s3, bucket, function)
    leader = region.meta_leader()

    def write(text):
        retried(lambda: s3.put_object(Bucket=bucket, Key=text))
        events = [{"timestamp": now_ms(), "message": text}]
        retried(lambda: logs.put_log_events(logGroupName="web", logStreamName="a", logEvents=events))

    for number in range(40):
        write(str(number))
        if number == 20:
            region.chaos("kill", leader)
    expected = {f"got {kind} {number}" for kind in ("object", "line") for number in range(40)}
    until(lambda: expected - {line.strip() for line in retried(lambda: function.logs("got"))}, lambda missing: not missing, 240)


def test_another_account_s_function_must_allow_its_subscriber():
    with temporary_account() as owner, temporary_account() as other:
        function = Functions(owner).create()
        function.permit("sns.amazonaws.com")
        sns = other.client("sns")
        request = {"TopicArn": sns.create_topic(Name="foreign")["TopicArn"], "Protocol": "lambda", "Endpoint": function.arn}
        assert outcome(sns.subscribe, **request) == "AuthorizationError"
        function.permit(request["TopicArn"].split(":")[4])
        assert outcome(sns.subscribe, **request) == "OK"
