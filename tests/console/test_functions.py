"""The pages of functions, buses, rules and schedules, and their flows on the map."""

import json
import types

import pytest
from calls import until
from ec2_volumes import temporary_account
from events_lab import Capture, put_event, service_role
from identities import allow, policy
from lambda_lab import Functions
from own_region import wait_for
from people import PASSWORD, name
from plots import Plot
from sqs_lab import Queue

pytestmark = pytest.mark.uses("eventbridge", "lambda", "scheduler", "sqs")

CODE = """
    import time
    def handler(event, context):
        time.sleep(event.get("seconds", 0))
        print("<i>order</i>", event)
        return {"greeting": event["name"]}
"""
EDGES = "return [...document.querySelectorAll('.flow-edge')].map(({dataset}) => [dataset.from, dataset.to])"
NODES = "return [...document.querySelectorAll('.flow-node')].map(node => node.dataset.name)"


@pytest.fixture(scope="module")
def shop():
    """A function that a queue, a bucket, a schedule and a rule of the bus `shop` may call."""
    with temporary_account() as session, Functions(session) as functions:
        function = functions.create(
            CODE, [allow("sqs:*", "*")], FunctionName="checkout", Tags={"team": "web"},
            Environment={"Variables": {"TOKEN": "hush"}})
        queue = Queue(session.client("sqs"), VisibilityTimeout="60")
        function.call("create_event_source_mapping", EventSourceArn=queue.arn, Enabled=False)
        function.permit("s3.amazonaws.com", SourceArn="arn:aws:s3:::uploads")
        session.client("events").create_event_bus(Name="shop")
        rule = Capture(session, {"source": ["<b>till</b>"]}, "shop")
        rule.add_target(function.arn)
        target = {"Arn": function.arn, "RoleArn": service_role(session, "scheduler", "lambda:*")}
        session.client("scheduler").create_schedule(
            Name="nightly", ScheduleExpression="cron(0 3 * * ? *)", FlexibleTimeWindow={"Mode": "OFF"}, Target=target)
        yield types.SimpleNamespace(session=session, function=function, queue=queue, rule=rule)


def sign_in(at, shop, page, *statements):
    iam = shop.session.client("iam")
    user = name()
    iam.create_user(UserName=user)
    iam.put_user_policy(UserName=user, PolicyName="own", PolicyDocument=policy(*statements or [allow("*", "*")]))
    iam.create_login_profile(UserName=user, Password=PASSWORD)
    at.sign_in(shop.function.arn.split(":")[4], user, page=page)


def test_a_function_is_invoked_and_shows_its_output(at, shop):
    sign_in(at, shop, "functions")
    at.follow("checkout")
    assert "TOKEN" in at.text("#configuration") and "hush" not in at.driver.page_source
    triggers = [row[:2] for row in at.rows("#triggers")]
    assert triggers == [[f"{shop.queue.name} queue", "Mapping"], ["uploads bucket", "Permission"]]
    at.press("Invoke")
    assert at.text("#outcome") == "Version $LATEST failed" and "KeyError" in at.text("#response")
    at.fill(Event="{")
    at.press("Invoke")
    assert "InvalidRequestContent" in at.notice
    at.fill(Event='{"name": "<b>Köln</b>"}')
    at.press("Invoke")
    assert json.loads(at.text("#response")) == {"greeting": "<b>Köln</b>"} and "<i>order</i>" in at.text("#output")
    assert Plot(at, "Invocations").texts(".error:not([hidden])") == []
    shop.function.logs("Köln")
    at.open("function?name=checkout")
    at.follow("All settings and tags")
    assert "hush" not in at.driver.page_source
    at.follow("Overview")
    assert "<b>Köln</b>" in at.text("#log-events")


def test_an_event_is_sent_and_its_rule_is_disabled(at, shop):
    sign_in(at, shop, "event-buses")
    at.follow("shop")
    at.fill(Source="<b>till</b>", Type="sale", Detail="[")
    at.press("Send")
    assert "Detail" in at.notice
    at.fill(Detail='{"total": 7}')
    at.press("Send")
    assert shop.rule.wait("sale", lambda detail: detail == {"total": 7})["id"] in at.notice
    at.follow(shop.rule.name)
    assert json.loads(at.text("#pattern")) == {"source": ["<b>till</b>"]}
    at.press("Disable")
    assert "DISABLED" in at.text("#settings")
    at.follow("All settings and tags")
    assert at.text("#arn") == shop.rule.arn
    at.follow("Schedules")
    at.follow("nightly")
    assert "cron(0 3 * * ? *)" in at.text("#settings") and "checkout" in at.text(".target")


@pytest.mark.long
def test_a_slow_call_completes_and_the_charts_count_calls_and_events(at, shop):
    shop.rule.client.enable_rule(Name=shop.rule.name, EventBusName="shop")
    put_event(shop.rule.client, "<b>till</b>", {}, "shop")
    sign_in(at, shop, "function?name=checkout")
    at.fill(Event='{"name": "slow", "seconds": 12}')
    at.press("Invoke")
    assert at.text("#outcome") == "Version $LATEST succeeded"

    def has_line(page, title):
        at.open(page)
        return Plot(at, title).pixels("--series-0") > 0

    until(lambda: has_line("function?name=checkout", "Average duration"), bool, 180)
    until(lambda: has_line(f"event-rule?arn={shop.rule.arn}", "Matched events"), bool, 180)


def test_the_map_has_the_flows_that_the_visitor_may_read(at, shop):
    sign_in(at, shop, "")
    expected = [[source, "checkout"] for source in (shop.queue.name, "uploads", shop.rule.name)]
    expected += [["shop", shop.rule.name], [shop.rule.name, shop.rule.queue.name]]
    wait_for("the flows", lambda: sorted(at.driver.execute_script(EDGES)) == sorted(expected))
    at.driver.find_element("id", "map-filter").send_keys("upl")
    assert at.driver.execute_script(EDGES) == [["uploads", "checkout"]]
    assert [entry for entry in at.driver.get_log("browser") if entry["level"] == "SEVERE"] == []

    at.sign_out()
    of_team = {"StringEquals": {"aws:ResourceTag/team": "web"}}
    sign_in(at, shop, "", allow("lambda:GetFunctionConfiguration", "*", Condition=of_team))
    wait_for("only the function", lambda: at.driver.execute_script(NODES) == ["checkout"])
