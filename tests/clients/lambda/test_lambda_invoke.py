"""Synchronous calls, their logs, metrics and data events, and the detection of loops."""

import base64
import datetime
import json
import types

import pytest
from botocore.exceptions import ClientError
from buckets import temporary_bucket
from calls import outcome, until
from identities import allow, name
from lambda_lab import CONFIG
from logs_lab import run_query
from own_region import wait_for

pytestmark = pytest.mark.uses("cloudwatch", "dynamodb", "eventbridge", "logs", "s3", "sns", "sqs")

RECURSIONS_MAX = 16
CONTEXT = """
    import time
    def handler(event, context):
        print("running")
        time.sleep(event.get("sleep", 0))
        if "fail" in event:
            raise ValueError(event["fail"])
        return [context.aws_request_id, context.invoked_function_arn, context.client_context and context.client_context.custom]
"""


def metric_sum(cloudwatch, function, metric):
    now = datetime.datetime.now(datetime.UTC)
    window = datetime.timedelta(minutes=30)
    points = cloudwatch.get_metric_statistics(
        Namespace="AWS/Lambda",
        MetricName=metric,
        Dimensions=[{"Name": "FunctionName", "Value": function.name}],
        StartTime=now - window,
        EndTime=now + window,
        Period=60,
        Statistics=["Sum"],
    )["Datapoints"]
    return sum(point["Sum"] for point in points)


@pytest.mark.smoke("lambda")
def test_a_call_returns_its_result_and_writes_its_output(functions):
    function = functions.create(CONTEXT)
    custom = {"city": "Zürich 東京"}
    context = base64.b64encode(json.dumps({"custom": custom}, indent=1).encode()).decode()
    response = function.invoke(LogType="Tail", ClientContext=context)
    request_id = response["ResponseMetadata"]["RequestId"]
    assert (response["StatusCode"], response["ExecutedVersion"]) == (200, "$LATEST")
    assert response["Payload"] == [request_id, function.arn, custom]
    assert f"running\nEND RequestId: {request_id}" in base64.b64decode(response["LogResult"]).decode()
    assert [line.split()[0] for line in function.logs(request_id, 3)] == ["START", "END", "REPORT"]
    started_ms = functions.logs.filter_log_events(logGroupName=function.log_group)["events"][0]["timestamp"]
    group = types.SimpleNamespace(logs=functions.logs, name=function.log_group, start_ms=started_ms)
    query = 'filter @type = "REPORT" and @initDuration > 0 | fields @requestId, @memorySize'
    assert run_query(group, query)[1] == [{"@requestId": request_id, "@memorySize": "128000000"}]

    failed = function.invoke({"fail": "no"})
    assert (failed["StatusCode"], failed["FunctionError"], failed["Payload"]["errorType"]) == (
        200,
        "Unhandled",
        "ValueError",
    )
    assert "FunctionError" not in function.call("invoke")
    assert [function.invoke(InvocationType=kind)["StatusCode"] for kind in ("DryRun", "Event")] == [204, 202]
    for members in {"Payload": "{"}, {"ClientContext": "a"}:
        assert function.outcome("invoke", **members) == "InvalidRequestContentException"
    for kind, size in ("Event", 1 << 20), ("RequestResponse", 6 << 20):
        assert (
            function.outcome("invoke", InvocationType=kind, Payload=json.dumps("a" * size))
            == "RequestEntityTooLargeException"
        )


def test_reserved_concurrency_throttles_the_calls_beyond_it(functions):
    function = functions.create(
        """
        import boto3, botocore.config
        client = boto3.client("lambda", config=botocore.config.Config(retries={"total_max_attempts": 1}))
        def handler(event, context):
            return event and client.invoke(FunctionName=context.function_name)["StatusCode"]
    """,
        [allow("lambda:InvokeFunction", "*")],
    )
    function.call("put_function_concurrency", ReservedConcurrentExecutions=1)
    until(lambda: function.invoke("nested")["Payload"], lambda result: "TooManyRequestsException" in str(result), 60)
    function.call("put_function_concurrency", ReservedConcurrentExecutions=0)
    assert function.call("get_function_concurrency")["ReservedConcurrentExecutions"] == 0
    with pytest.raises(ClientError) as throttled:
        function()
    assert throttled.value.response["Reason"] == "ReservedFunctionConcurrentInvocationLimitExceeded"
    function.call("delete_function_concurrency")
    assert function() == {}


def test_a_chain_of_calls_ends_unless_recursion_is_allowed(functions, monkeypatch):
    function = functions.create("import os\ndef handler(event, context):\n    return os.environ['_X_AMZN_TRACE_ID']")
    # With these two variables, the test's SDK passes the header on as a function's does.
    monkeypatch.setenv("AWS_LAMBDA_FUNCTION_NAME", function.name)
    for _ in range(RECURSIONS_MAX):
        monkeypatch.setenv("_X_AMZN_TRACE_ID", function())
    assert outcome(function) == "RecursiveInvocationException"
    assert function.call("get_function_recursion_config")["RecursiveLoop"] == "Terminate"
    function.call("put_function_recursion_config", RecursiveLoop="Allow")
    assert outcome(function) == "OK"


@pytest.mark.long
def test_loops_through_each_service_are_stopped(functions, session, new_queue):
    def looping(service, call):
        source = f"import boto3\nclient = boto3.client({service!r})\ndef handler(event, context):\n    client.{call}\n"
        return functions.create(source, [allow(f"{service}:*", "*")], Timeout=30)

    sns, s3, cloudwatch = map(session.client, ("sns", "s3", "cloudwatch"))
    direct = looping("lambda", "invoke(FunctionName=context.function_name, InvocationType='Event')")
    queue = new_queue()
    by_queue = looping("sqs", f"send_message(QueueUrl={queue.url!r}, MessageBody='a')")
    mapping = by_queue.call("create_event_source_mapping", EventSourceArn=queue.arn)
    functions.callback(functions.client.delete_event_source_mapping, UUID=mapping["UUID"])
    topic = sns.create_topic(Name=name("loop"))["TopicArn"]
    functions.callback(sns.delete_topic, TopicArn=topic)
    by_topic = looping("sns", f"publish(TopicArn={topic!r}, Message='a')")
    by_topic.permit("sns.amazonaws.com")
    sns.subscribe(TopicArn=topic, Protocol="lambda", Endpoint=by_topic.arn)
    bucket = functions.enter_context(temporary_bucket(s3))
    by_bucket = looping("s3", f"put_object(Bucket={bucket!r}, Key='a')")
    by_bucket.permit("s3.amazonaws.com")
    target = {"LambdaFunctionArn": by_bucket.arn, "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration={"LambdaFunctionConfigurations": [target]}
    )
    by_bus = looping("events", "put_events(Entries=[{'Source': 'loop', 'DetailType': 'a', 'Detail': '{}'}])")
    by_trail = looping("sns", f"tag_resource(ResourceArn={topic!r}, Tags=[{{'Key': 'a', 'Value': 'b'}}])")
    tagging = {"detail": {"eventName": ["TagResource"], "requestParameters": {"resourceArn": [topic]}}}
    events = session.client("events")
    for function, pattern in (by_bus, {"source": ["loop"]}), (by_trail, tagging):
        function.permit("events.amazonaws.com")
        events.put_rule(Name=function.name, EventPattern=json.dumps(pattern))
        functions.callback(events.delete_rule, Name=function.name)
        events.put_targets(Rule=function.name, Targets=[{"Id": "a", "Arn": function.arn}])
        functions.callback(events.remove_targets, Rule=function.name, Ids=["a"])

    loops = [direct, by_queue, by_topic, by_bucket, by_bus, by_trail]
    for function in loops:
        function()
    wait_for(
        "every loop is dropped",
        lambda: all(metric_sum(cloudwatch, one, "RecursiveInvocationsDropped") for one in loops),
        240,
    )
    assert [len(function.logs("REPORT", RECURSIONS_MAX)) for function in loops] == [RECURSIONS_MAX] * len(loops)


@pytest.mark.long
def test_a_call_through_the_data_nodes_port_may_outlast_the_request_timeout(functions, session):
    function = functions.create(CONTEXT)
    client = session.client("lambda", endpoint_url=session.client("dynamodb").meta.endpoint_url, config=CONFIG)
    assert client.meta.endpoint_url != functions.client.meta.endpoint_url
    assert "FunctionError" not in client.invoke(FunctionName=function.name, Payload=json.dumps({"sleep": 15}))


@pytest.mark.long
def test_a_long_call_completes_and_calls_are_measured(functions, session):
    function = functions.create(CONTEXT, Timeout=120)
    function.invoke({"fail": "no"})
    function({"sleep": 65})
    function.call("put_function_concurrency", ReservedConcurrentExecutions=0)
    assert function.outcome("invoke") == "TooManyRequestsException"
    cloudwatch = session.client("cloudwatch")
    expected = {"Invocations": 2, "Errors": 1, "Throttles": 1}
    wait_for(
        "the metrics",
        lambda: {metric: metric_sum(cloudwatch, function, metric) for metric in expected} == expected,
        180,
    )
    assert metric_sum(cloudwatch, function, "Duration") > 0
