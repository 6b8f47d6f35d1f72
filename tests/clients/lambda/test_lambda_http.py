"""Functions that serve HTTP, at their URLs and behind load balancers."""

import contextlib
import http.client
import json
import types
import urllib.parse

import pytest
from balancer_traffic import ALL_PORTS, Balancer, Response, forward
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from calls import outcome
from ec2_lab import poll, tcp_rule
from ec2_networks import Network
from ec2_volumes import temporary_account
from identities import name
from lambda_lab import CONFLICT, INVALID, NOT_FOUND

pytestmark = pytest.mark.uses("cloudformation", "ec2", "elasticloadbalancing")

# It reports its event, unless the header `result` has an expression for its result.
SERVER = """
import json, os, time, urllib.request

def handler(event, context):
    if "get" in event:
        return json.load(urllib.request.urlopen(event["get"], timeout=20))
    result = event.get("headers", {}).get("result") or event.get("multiValueHeaders", {}).get("result", [None])[0]
    if result:
        return eval(result)
    report = json.dumps({**event, "version_run": context.function_version})
    return {"statusCode": 500 if event.get("path") == "/sick" else 200, "body": report}
"""
BINARY = {"statusCode": 201, "headers": {"a": "b", "content-length": "99"}, "body": "/wA=", "isBase64Encoded": True}


def send(url, method="GET", body=None, **headers):
    """Not every system resolves the names below localhost."""
    parts = urllib.parse.urlsplit(url)
    address = "127.0.0.1" if parts.hostname.endswith(".localhost") else parts.hostname
    headers = {"host": parts.netloc} | {key.replace("_", "-"): str(value) for key, value in headers.items()}
    with contextlib.closing(http.client.HTTPConnection(address, parts.port, timeout=120)) as connection:
        connection.request(method, url.partition(parts.netloc)[2], body, headers)
        return Response(connection.getresponse())


def signature(session, url, body):
    request = AWSRequest("POST", url, data=body)
    SigV4Auth(session.get_credentials(), "lambda", session.region_name).add_auth(request)
    return dict(request.headers)


def publish(function, **members):
    function.permit("*", Action="lambda:InvokeFunctionUrl", FunctionUrlAuthType="NONE", **members)
    function.permit("*", InvokedViaFunctionUrl=True, **members)
    return function.call("create_function_url_config", AuthType="NONE", **members)["FunctionUrl"]


@pytest.fixture(scope="module")
def server(functions):
    return functions.create(SERVER)


@pytest.fixture(scope="module")
def url(server):
    return publish(server)


def test_a_url_passes_requests_and_results_in_payload_format_2(server, url):
    response = send(f"{url}a%20b?x=1&x=2", "PUT", "{}", content_type="application/json", cookie="a=1; b=2")
    event, context = response.report, response.report["requestContext"]
    expected = {"version": "2.0", "rawPath": "/a%20b", "queryStringParameters": {"x": "1,2"}, "cookies": ["a=1", "b=2"]}
    assert event | expected == event and event["body"] == "{}"
    assert (context["http"]["method"], context["http"]["sourceIp"], context["accountId"]) == ("PUT", "127.0.0.1", "anonymous")
    assert context["requestId"] == response.headers["x-amzn-requestid"]
    response = send(url, result={**BINARY, "cookies": ["a=1", "b=2"]})
    assert (response.status, response.body, response.headers.get_all("set-cookie")) == (201, b"\xff\0", ["a=1", "b=2"])
    assert send(url, result={"total": 3}).report == {"total": 3}
    assert [send(url, result=result).status for result in ("1 / 0", {"statusCode": "ok"})] == [502, 502]
    assert [send(url, "POST", bytes(size << 20)).status for size in (5, 7)] == [413, 413]
    # The region's own pages never share a function's origin.
    assert send(f"{url}_breakwater/health").report["rawPath"] == "/_breakwater/health"
    assert server({"get": f"{url}inside"})["rawPath"] == "/inside"


def test_cors_follows_the_configuration(server, url):
    shop = "https://shop.example"
    preflight = {"origin": shop, "access_control_request_method": "PUT"}
    assert send(url, "OPTIONS", **preflight).report["requestContext"]["http"]["method"] == "OPTIONS"
    cors = {"AllowOrigins": [shop], "AllowMethods": ["PUT"], "MaxAge": 60}
    assert server.call("update_function_url_config", Cors=cors)["Cors"] == cors
    poll("CORS", lambda: all(send(url, "OPTIONS", **preflight).headers["access-control-max-age"] == "60" for _ in range(6)))
    allowed = [send(url, origin=origin).headers["access-control-allow-origin"] for origin in (shop, "https://other.example")]
    assert allowed == [shop, None]
    assert server.outcome("update_function_url_config", Cors={"AllowHeaders": ["a b"]}) == INVALID
    assert "Cors" not in server.call("update_function_url_config", Cors={})


def test_an_alias_has_a_url_of_its_own(server, url):
    version = server.call("publish_version")["Version"]
    server.call("create_alias", Name="live", FunctionVersion=version)
    live = publish(server, Qualifier="live")
    assert send(live).report["version_run"] == version
    pages = server.lab.client.get_paginator("list_function_url_configs").paginate(
        FunctionName=server.name, PaginationConfig={"PageSize": 1}
    )
    assert [config["FunctionUrl"] for page in pages for config in page["FunctionUrlConfigs"]] == [url, live]
    assert server.outcome("create_function_url_config", AuthType="NONE") == CONFLICT
    assert server.outcome("create_function_url_config", AuthType="NONE", Qualifier="absent") == NOT_FOUND
    assert server.outcome("update_function_url_config", InvokeMode="RESPONSE_STREAM") == INVALID
    server.call("delete_function_url_config", Qualifier="live")
    assert server.outcome("get_function_url_config", Qualifier="live") == NOT_FOUND
    poll("the URL to be gone", lambda: send(live).status == 403)


@pytest.mark.no_retry
def test_a_caller_is_denied_without_both_permissions(functions, session, sts):
    function = functions.create(SERVER)
    url = function.call("create_function_url_config", AuthType="AWS_IAM")["FunctionUrl"] + "a%20b?c=d"
    event = send(url, "POST", "1", **signature(session, url, "1")).report
    assert event["requestContext"]["authorizer"]["iam"]["userArn"] == sts.get_caller_identity()["Arn"]
    assert "authorization" not in event["headers"]
    assert send(url).status == send(url, "POST", "2", **signature(session, url, "1")).status == 403
    with temporary_account() as other:
        account = other.client("sts").get_caller_identity()["Account"]
        of_url = {"Action": "lambda:InvokeFunctionUrl", "FunctionUrlAuthType": "AWS_IAM"}
        for permission in of_url, {"InvokedViaFunctionUrl": True}:
            assert send(url, "POST", "1", **signature(other, url, "1")).status == 403
            function.permit(account, **permission)
        assert send(url, "POST", "1", **signature(other, url, "1")).report["requestContext"]["accountId"] == account
        assert outcome(other.client("lambda").invoke, FunctionName=function.arn) == "AccessDeniedException"
    function.call("update_function_url_config", AuthType="NONE")
    function.permit("*", InvokedViaFunctionUrl=True)
    assert send(url).status == 403
    function.call("put_function_concurrency", ReservedConcurrentExecutions=0)
    function.permit("*", Action="lambda:InvokeFunctionUrl", FunctionUrlAuthType="NONE")
    poll("a throttle", lambda: send(url).status == 429)


@pytest.mark.long
def test_an_instance_reaches_a_url_under_both_names(lab, url):
    instance = lab.launch()
    host = urllib.parse.urlsplit(url).hostname.replace(".localhost", ".on.aws")
    assert instance.run(f"getent ahostsv4 {host}").split()[0] == "169.254.169.251"
    for address in url, f"https://{host}/":
        assert json.loads(instance.run(f"curl -sS {address}"))["headers"]["x-forwarded-proto"] == address.partition(":")[0]


@pytest.fixture
def target(lab, session):
    """An empty target group for a function, behind a load balancer."""
    elb, vpc = session.client("elbv2"), Network(lab)
    [group] = elb.create_target_group(Name=name("tg"), TargetType="lambda")["TargetGroups"]
    assert not group["HealthCheckEnabled"] and not {"Port", "Protocol", "VpcId"} & set(group)
    arn = group["TargetGroupArn"]
    lab.defer(elb.delete_target_group, TargetGroupArn=arn)
    subnets = [vpc.create_subnet(number, zone) for number, zone in enumerate("ab", 1)]
    balancer = Balancer(types.SimpleNamespace(elb=elb, vpc=vpc, lab=lab, subnets=subnets))
    vpc.allow(balancer.group, {**tcp_rule(1), **ALL_PORTS})
    listener = balancer.listen(forward(arn))

    def call(operation, **members):
        return getattr(elb, operation)(TargetGroupArn=arn, **members)

    url = f"http://{listener.address}:{listener.port}/"
    return types.SimpleNamespace(arn=arn, balancer=balancer, listener=listener, call=call, url=url)


def health(target):
    [description] = target.call("describe_target_health")["TargetHealthDescriptions"]
    return description["TargetHealth"].get("Reason", "healthy")


def register(target, function):
    statement = function.permit("elasticloadbalancing.amazonaws.com", SourceArn=target.arn)
    target.call("register_targets", Targets=[{"Id": function.arn}])
    target.listener.wait_for_status(200)
    return statement


def test_a_load_balancer_invokes_a_function_that_permits_it(server, target):
    url, targets = target.url, [{"Id": server.arn}]
    server.permit("elasticloadbalancing.amazonaws.com", SourceArn=f"{target.arn}0")
    assert outcome(target.call, operation="register_targets", Targets=targets) == "AccessDenied"
    target.listener.wait_for_status(503)
    statement = register(target, server)
    assert health(target) == "Target.HealthCheckDisabled"
    event = send(f"{url}a?x=1&x=%32", "POST", b"\xff", x_breakwater_target_group="other").report
    expected = {"httpMethod": "POST", "path": "/a", "queryStringParameters": {"x": "%32"}}
    assert event["isBase64Encoded"] and event["body"] == "/w=="
    assert event | expected == event and event["requestContext"] == {"elb": {"targetGroupArn": target.arn}}
    assert event["headers"]["x-forwarded-for"] == "127.0.0.1" and "x-breakwater-target-group" not in event["headers"]
    response = send(url, result=BINARY)
    assert (response.status, response.body, response.headers["a"]) == (201, b"\xff\0", "b")
    for result in "1 / 0", "'text'", "{'statusCode': 200, 'body': 'a' * 2**20}":
        assert send(url, result=result).status == 502, result
    assert send(url, "POST", bytes(2 << 20)).status == 413
    assert server({"get": url})["headers"]["x-forwarded-for"] == "192.0.2.200"

    target.call("modify_target_group_attributes", Attributes=[{"Key": "lambda.multi_value_headers.enabled", "Value": "true"}])
    poll("the attribute", lambda: all("headers" not in send(url).report for _ in range(6)))
    assert send(f"{url}?x=1&x=2").report["multiValueQueryStringParameters"] == {"x": ["1", "2"]}
    assert send(url, result={"statusCode": 200, "multiValueHeaders": {"a": ["1", "2"]}}).headers.get_all("a") == ["1", "2"]
    server.call("remove_permission", StatementId=statement)
    target.listener.wait_for_status(502)
    target.call("deregister_targets", Targets=targets)
    target.listener.wait_for_status(503)


@pytest.mark.long
def test_a_function_has_health_checks_and_the_idle_timeout(server, target):
    target.call("modify_target_group", HealthCheckEnabled=True, HealthCheckIntervalSeconds=5, HealthCheckTimeoutSeconds=4)
    register(target, server)
    poll("a healthy target", lambda: health(target) == "healthy")
    target.call("modify_target_group", HealthCheckPath="/sick")
    poll("an unhealthy target", lambda: health(target) == "Target.ResponseCodeMismatch")
    assert send(target.url).status == 200
    timeout = {"Key": "idle_timeout.timeout_seconds", "Value": "1"}
    target.balancer.elb.modify_load_balancer_attributes(LoadBalancerArn=target.balancer.arn, Attributes=[timeout])
    poll("a timeout", lambda: send(target.url, result="time.sleep(3)").status == 504)


@pytest.mark.long
def test_a_url_waits_longer_than_the_front_door_does_for_a_body(functions):
    url = publish(functions.create(SERVER, Timeout=120))
    assert send(url, "POST", "1", result="time.sleep(65) or 'done'").body == b"done"


@pytest.mark.long
def test_a_stack_moves_its_target_group_to_another_function(functions, session):
    stacks, elb, stack = session.client("cloudformation"), session.client("elbv2"), name("targets")
    functions.callback(stacks.delete_stack, StackName=stack)
    for action, check in ("create", {"HealthCheckEnabled": True}), ("update", {}):
        function = functions.create(SERVER)
        function.permit("elasticloadbalancing.amazonaws.com")
        properties = {"Name": stack, "TargetType": "lambda", "Targets": [{"Id": function.arn}], **check}
        template = {"Resources": {"Group": {"Type": "AWS::ElasticLoadBalancingV2::TargetGroup", "Properties": properties}}}
        getattr(stacks, f"{action}_stack")(StackName=stack, TemplateBody=json.dumps(template))
        stacks.get_waiter(f"stack_{action}_complete").wait(StackName=stack, WaiterConfig={"Delay": 1})
        [group] = elb.describe_target_groups(Names=[stack])["TargetGroups"]
        [target] = elb.describe_target_health(TargetGroupArn=group["TargetGroupArn"])["TargetHealthDescriptions"]
        assert (target["Target"]["Id"], group["HealthCheckEnabled"]) == (function.arn, bool(check))
