"""Asynchronous calls: retries, destinations and dead letters."""

import collections
import concurrent.futures
import json
import os

import pytest
from calls import until
from identities import name
from lambda_lab import INVALID, NOT_FOUND
from lambda_sources import PERMISSIONS, Sources, next_report
from sqs_lab import allows_service

pytestmark = pytest.mark.uses("eventbridge", "s3", "sns", "sqs")

DIVIDE = "def handler(event, context):\n    return 12 // event['by']\n"
TIMED_INIT = "import time\nbegan = time.time()\n{}\ninit = [began, time.time()]\nhandler = lambda *_: init\n"
CONFIGURE = "put_function_event_invoke_config"


def destinations(**arns):
    return {condition: {"Destination": arn} for condition, arn in arns.items()}


def send(function, event):
    response = function.invoke(event, InvocationType="Event")
    assert response["StatusCode"] == 202
    return response["ResponseMetadata"]["RequestId"]


def test_results_reach_destinations_and_failed_events_the_dead_letter_queue(rehearsal_account):
    # The scale shortens the three minutes of retries.
    with Sources(rehearsal_account) as lab, rehearsal_account.rehearsal("nat-idle-timeout", scale=0.01):
        succeeded, failed, dead = (lab.queue() for _ in range(3))
        function = lab.create(DIVIDE, [PERMISSIONS], DeadLetterConfig={"TargetArn": dead.arn})
        function.call(CONFIGURE, DestinationConfig=destinations(OnSuccess=succeeded.arn, OnFailure=failed.arn))
        good, bad = (send(function, {"by": by}) for by in (4, 0))
        record = next_report(succeeded)
        context = {
            "requestId": good,
            "functionArn": f"{function.arn}:$LATEST",
            "condition": "Success",
            "approximateInvokeCount": 1,
        }
        assert (record["requestContext"], record["requestPayload"], record["responsePayload"]) == (context, {"by": 4}, 3)
        record = next_report(failed)
        assert record["requestContext"] == context | {
            "requestId": bad,
            "condition": "RetriesExhausted",
            "approximateInvokeCount": 3,
        }
        assert record["responseContext"] == {"statusCode": 200, "executedVersion": "$LATEST", "functionError": "Unhandled"}
        assert len(function.logs(f"START RequestId: {bad}", 3)) == 3
        [letter] = dead.consume(1)
        attributes = {key: value["StringValue"] for key, value in letter["MessageAttributes"].items()}
        assert attributes == {"RequestID": bad, "ErrorCode": "200", "ErrorMessage": record["responsePayload"]["errorMessage"]}
        assert json.loads(letter["Body"]) == {"by": 0}
        function.call("put_function_concurrency", ReservedConcurrentExecutions=0)
        send(function, {"by": 1})
        assert next_report(failed)["requestContext"]["condition"] == "ZeroReservedConcurrency"


def test_settings_are_replaced_updated_and_validated(sources):
    function = sources.create()
    limits = lambda config: (config.get("MaximumRetryAttempts"), config.get("MaximumEventAgeInSeconds"))
    assert {function.outcome(f"{verb}_function_event_invoke_config") for verb in ("get", "update", "delete")} == {NOT_FOUND}
    assert function.outcome(CONFIGURE, Qualifier="live") == NOT_FOUND
    function.call(CONFIGURE, MaximumRetryAttempts=1)
    assert limits(function.call("update_function_event_invoke_config", MaximumEventAgeInSeconds=90)) == (1, 90)
    function.call(CONFIGURE, MaximumRetryAttempts=0)
    assert limits(function.call("get_function_event_invoke_config")) == (0, None)
    for arn in function.arn, sources.queue().arn, function.role:
        assert function.outcome(CONFIGURE, DestinationConfig=destinations(OnFailure=arn)) == INVALID
    function.call("create_alias", Name="live", FunctionVersion="$LATEST")
    function.call(CONFIGURE, Qualifier="live")
    listed = lambda: [
        config["FunctionArn"] for config in function.call("list_function_event_invoke_configs")["FunctionEventInvokeConfigs"]
    ]
    assert listed() == [f"{function.arn}:$LATEST", f"{function.arn}:live"]
    function.call("delete_alias", Name="live")
    function.call("delete_function_event_invoke_config")
    assert listed() == []


def test_a_role_that_is_limited_to_its_accounts_buckets_can_have_one_as_a_destination(rehearsal_account):
    condition = {"StringEquals": {"s3:ResourceAccount": rehearsal_account.id}}
    statement = {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:PutObject"], "Resource": "*", "Condition": condition}
    bucket = name("failures")
    rehearsal_account.client("s3").create_bucket(Bucket=bucket)
    with Sources(rehearsal_account) as lab:
        settings = destinations(OnFailure=f"arn:aws:s3:::{bucket}")
        assert lab.create(DIVIDE, [statement]).outcome(CONFIGURE, DestinationConfig=settings) == "OK"
        assert lab.create(DIVIDE).outcome(CONFIGURE, DestinationConfig=settings) == "InvalidParameterValueException"


def test_a_function_a_topic_a_bus_and_a_bucket_are_destinations(rehearsal_account):
    sns, events, s3 = map(rehearsal_account.client, ("sns", "events", "s3"))
    with Sources(rehearsal_account) as lab:
        function = lab.create(DIVIDE, [PERMISSIONS])

        def fail_to(arn):
            function.call(CONFIGURE, MaximumRetryAttempts=0, DestinationConfig=destinations(OnFailure=arn))
            return send(function, {"by": 0})

        following = lab.create()
        assert "RetriesExhausted" in following.logs(fail_to(following.arn))[0]
        topic = sns.create_topic(Name="failures")["TopicArn"]
        queue = lab.queue(Policy=allows_service("sns", topic))
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn)
        assert fail_to(topic) in next_report(queue)["Message"]
        pattern = {"source": ["lambda"], "detail-type": ["Lambda Function Invocation Result - Failure"]}
        pattern["resources"] = [f"{function.arn}:$LATEST"]
        rule = events.put_rule(Name="failures", EventPattern=json.dumps(pattern))["RuleArn"]
        queue = lab.queue(Policy=allows_service("events", rule))
        events.put_targets(Rule="failures", Targets=[{"Id": "queue", "Arn": queue.arn}])
        assert fail_to(events.describe_event_bus()["Arn"]) == next_report(queue)["detail"]["requestContext"]["requestId"]
        bucket = name("failures")
        s3.create_bucket(Bucket=bucket)
        request = fail_to(f"arn:aws:s3:::{bucket}")
        [stored] = until(
            lambda: s3.list_objects_v2(Bucket=bucket, Prefix=f"aws/lambda/async/{function.name}/").get("Contents"), bool, 60
        )
        assert json.load(s3.get_object(Bucket=bucket, Key=stored["Key"])["Body"])["requestContext"]["requestId"] == request


def test_a_burst_initializes_no_more_environments_at_once_than_the_hosts_have_processors(sources):
    code = TIMED_INIT.format("while time.time() < began + 4: pass")
    succeeded = sources.queue()
    function = sources.create(code, [PERMISSIONS])
    function.call(CONFIGURE, MaximumRetryAttempts=0, DestinationConfig=destinations(OnSuccess=succeeded.arn))
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(send, [function] * 32, [{}] * 32))
    inits = {tuple(json.loads(message["Body"])["responsePayload"]) for message in succeeded.consume(32)}
    overlap = max(sum(began <= moment < ended for began, ended in inits) for moment, _ in inits)
    # Calls may spread over the three hosts.
    assert overlap <= 3 * os.cpu_count()


def test_initializations_that_sleep_do_not_hold_up_a_burst(sources):
    function = sources.create(TIMED_INIT.format("time.sleep(5)"))
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        inits = set(pool.map(lambda _: tuple(function()), range(12)))
    first_end = min(ended for _, ended in inits)
    assert sum(began < first_end for began, _ in inits) > min(os.cpu_count(), 3)


def test_throttled_events_wait_and_rehearsal_mode_repeats_some(rehearsal_account):
    with Sources(rehearsal_account) as lab, rehearsal_account.rehearsal("duplicates", scale=0.1, seed=1):
        function, journal = lab.recorder(FunctionName="repeated")
        function.call("put_function_concurrency", ReservedConcurrentExecutions=1)
        function.call(CONFIGURE, MaximumRetryAttempts=0)
        sent = {send(function, number) for number in range(20)}
        until(journal.events, lambda events: len(set(events)) == 20 < len(events), 120)
        calls = collections.Counter(call["id"] for call in journal.calls)
        assert set(calls) == sent and set(calls.values()) == {1, 2}


@pytest.mark.long
def test_a_loop_of_destinations_ends(sources):
    dead = sources.queue()
    first, journal = sources.recorder(DeadLetterConfig={"TargetArn": dead.arn})
    second = sources.create("def handler(event, context): pass", [PERMISSIONS])
    for function, following in (first, second), (second, first):
        function.call(CONFIGURE, DestinationConfig=destinations(OnSuccess=following.arn))
    send(first, {})
    assert "recursive" in dead.consume(1)[0]["MessageAttributes"]["ErrorMessage"]["StringValue"]
    assert len(journal.events()) == 16


@pytest.mark.long
def test_a_slow_call_runs_once_and_its_retry_expires(sources):
    failed = sources.queue()
    function, journal = sources.recorder("time.sleep(25); raise ValueError")
    function.call(CONFIGURE, MaximumEventAgeInSeconds=60, DestinationConfig=destinations(OnFailure=failed.arn))
    send(function, "slow")
    function.logs("REPORT")
    assert next_report(failed)["requestContext"]["condition"] == "EventAgeExceeded"
    assert journal.events() == ["slow"]


@pytest.mark.long
def test_a_reset_removes_events_that_wait_for_a_retry(rehearsal_account):
    def fail_once(event):
        function, journal = Sources(rehearsal_account).recorder("raise ValueError", FunctionName="same")
        with rehearsal_account.rehearsal("nat-idle-timeout", scale=0.5):
            send(function, event)
            function.logs("REPORT")
        return journal

    fail_once("before")
    rehearsal_account.reset()
    assert fail_once("after").events(2) == ["after", "after"]
