"""Functions in stacks, and as the providers of custom resources."""

import copy
import json

import pytest
from calls import outcome, until
from cdk_lab import bucket_template, fill
from ec2_volumes import temporary_account
from identities import Person, allow, name, policy, settles
from nested_stacks import BROKEN
from recorded_accounts import BAD, GOOD, Account
from stack_drift import assert_in_sync, detect, drifts
from stack_functions import FUNCTIONS, arn, function, function_role, invoke, layer_resources, need_runtime, outputs
from stack_services import allows, ref
from stack_templates import TIMEOUT_S, Stack, resource, role

pytestmark = pytest.mark.uses(
    "cloudformation", "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "elasticache", "fis", "logs", "rds", "s3",
    "secretsmanager", "sns", "sqs", "ssm",
)

PRICE = """
import os, prices
def handler(event, context):
    return [prices.TEA * %s, os.environ.get("LIMIT")]
"""
PROVIDER = """
import cfnresponse
def handler(event, context):
    word = event["ResourceProperties"].get("Word", "none")
    print("request", event["RequestType"], word)
    status = cfnresponse.FAILED if word == "wrong" else cfnresponse.SUCCESS
    cfnresponse.send(event, context, status, {"Loud": word.upper()}, "word", reason="No such word.")
"""
NODE_PROVIDERS = {
    "nodejs22.x": """const response = require("cfn-response");
exports.handler = function (event, context) { response.send(event, context, response.SUCCESS, {Loud: "TEA"}); };""",
    "nodejs24.x": """const response = require("./cfn-response");
exports.handler = async (event, context) => { await response.send(event, context, response.SUCCESS, {Loud: "TEA"}); };""",
}


@pytest.fixture(scope="module")
def session():
    with temporary_account() as session:
        need_runtime(session)
        yield session


@pytest.fixture
def resources(session):
    s3, bucket = session.client("s3"), name("code").lower()
    s3.create_bucket(Bucket=bucket)
    resources = copy.deepcopy({logical: one for logical, (one, _) in FUNCTIONS.items()}) | layer_resources(s3, bucket)
    resources["Function"]["Properties"] |= {"Code": {"ZipFile": PRICE % 1}, "Layers": [ref("Layer")], "Timeout": 20}
    return resources


def test_a_stack_does_not_take_over_an_existing_version(session, functions):
    existing = functions.create(Publish=True)
    stack = Stack(session)
    version = resource("Lambda::Version", FunctionName=existing.name)
    assert stack.create({"Resources": {"Version": version}}) == "ROLLBACK_COMPLETE"
    assert "A version for this Lambda function exists ( 1 )" in str(stack.reasons())
    assert existing.call("publish_version")["Version"] == "1"


def test_an_update_changes_the_function_but_not_its_version(session, resources):
    stack, client = Stack(session), session.client("lambda")
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert client.get_function(FunctionName=ids["Function"])["Tags"] == stack.system_tags("Function")

    session.client("ssm").put_parameter(Name="factor", Type="String", Value="2")
    properties = resources["Function"]["Properties"]
    properties["Code"] = {"ZipFile": PRICE % "{{resolve:ssm:factor}}"}
    del properties["Environment"], properties["ReservedConcurrentExecutions"]
    assert stack.update({"Resources": resources}) == "UPDATE_COMPLETE", stack.reasons()
    assert [invoke(session, ids[logical]) for logical in ("Function", "FunctionAlias")] == [[6, None], [3, "5"]]
    assert "Concurrency" not in client.get_function(FunctionName=ids["Function"])

    client.update_function_configuration(FunctionName=ids["Function"], Layers=[])
    client.remove_permission(FunctionName=ids["Function"], StatementId=ids["FunctionPermission"])
    client.update_event_source_mapping(UUID=ids["FunctionMapping"], FunctionName=ids["Function"])
    detect(stack)
    statuses = {logical: one["StackResourceDriftStatus"] for logical, one in drifts(stack).items()}
    drifted = {"Function": "MODIFIED", "FunctionMapping": "MODIFIED", "FunctionPermission": "DELETED"}
    assert statuses == dict.fromkeys(resources, "IN_SYNC") | drifted

    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(client.get_function, FunctionName=ids["Function"]) == "ResourceNotFoundException"
    assert outcome(client.get_layer_version_by_arn, Arn=ids["Layer"]) == "ResourceNotFoundException"
    assert outcome(client.get_event_source_mapping, UUID=ids["FunctionMapping"]) == "ResourceNotFoundException"


@pytest.mark.long
def test_a_rollback_removes_every_setting_that_the_update_added(session, resources):
    stack, client = Stack(session), session.client("lambda")
    del resources["FunctionUrl"]["Properties"]["Cors"], resources["Function"]["Properties"]["LoggingConfig"]
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()

    def state():
        own = {"FunctionName": ids["Function"]}
        responses = [
            client.get_function_configuration(**own),
            client.get_function_recursion_config(**own),
            client.get_function_event_invoke_config(**own),
            client.get_function_url_config(**own, Qualifier="live"),
            client.get_alias(**own, Name="live"),
            client.get_event_source_mapping(UUID=ids["FunctionMapping"]),
        ]
        volatile = ("ResponseMetadata", "RevisionId", "LastModified")
        return [{key: value for key, value in one.items() if value and not key.startswith(volatile)} for one in responses]

    before = state()
    weight = {"FunctionVersion": {"Fn::GetAtt": ["Second", "Version"]}, "FunctionWeight": 0.25}
    additions = {
        "Function": {
            "Code": {"ZipFile": PRICE % 7},
            "Description": "second",
            "EphemeralStorage": {"Size": 1024},
            "KmsKeyArn": arn("FunctionLogKey"),
            "LoggingConfig": {"LogFormat": "JSON", "LogGroup": ref("FunctionLogs")},
            "MemorySize": 256,
            "RecursiveLoop": "Allow",
            "TracingConfig": {"Mode": "Active"},
        },
        "FunctionAlias": {"Description": "second", "RoutingConfig": {"AdditionalVersionWeights": [weight]}},
        "FunctionMapping": {
            "BatchSize": 5,
            "Enabled": False,
            "FilterCriteria": {"Filters": [{"Pattern": json.dumps({"body": ["tea"]})}]},
            "FunctionResponseTypes": ["ReportBatchItemFailures"],
            "ScalingConfig": {"MaximumConcurrency": 2},
        },
        "FunctionRetries": {"DestinationConfig": {"OnFailure": {"Destination": arn("FunctionQueue")}}},
        "FunctionUrl": {"Cors": {"AllowMethods": ["GET"], "MaxAge": 60}},
    }
    for logical, properties in additions.items():
        resources[logical]["Properties"] |= properties
    resources["Second"] = resources["FunctionVersion"]
    failing = resources | {"Broken": BROKEN | {"DependsOn": list(resources)}}
    assert stack.update({"Resources": failing}) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert state() == before
    assert stack.update({"Resources": resources}, Tags=[{"Key": "a", "Value": "b"}]) == "UPDATE_COMPLETE", stack.reasons()
    assert_in_sync(stack)
    assert all(old != new for old, new in zip(before, state(), strict=True))
    stack.remove()


def word(text, token=None):
    return {"Type": "Custom::Word", "Properties": {"ServiceToken": token or arn("Function"), "ServiceTimeout": 120, "Word": text}}


def with_provider(text, source=PROVIDER, **properties):
    provider = {"FunctionRole": function_role("sts:GetCallerIdentity"), "Function": function(source, Timeout=60, **properties)}
    return {"Resources": provider | {"Word": word(text)}, "Outputs": {"Loud": {"Value": {"Fn::GetAtt": ["Word", "Loud"]}}}}


def assert_requests(session, function_name, expected):
    logs, query = session.client("logs"), {"logGroupName": f"/aws/lambda/{function_name}", "filterPattern": "request"}
    until(lambda: outcome(logs.filter_log_events, **query), "OK".__eq__, TIMEOUT_S)

    def requests():
        return [event["message"].strip().removeprefix("request ") for event in logs.filter_log_events(**query)["events"]]

    until(requests, expected.__eq__, TIMEOUT_S)


def test_a_function_provides_a_custom_resource(session):
    stack = Stack(session)
    assert stack.create(with_provider("tea")) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    assert (ids["Word"], outputs(stack)) == ("word", {"Loud": "TEA"})
    assert stack.update(with_provider("wrong")) == "UPDATE_ROLLBACK_COMPLETE"
    assert "Message returned: No such word." in stack.reasons()
    stack.remove()
    assert_requests(session, ids["Function"], ["Create tea", "Update wrong", "Update tea", "Delete tea"])


@pytest.mark.long
@pytest.mark.parametrize("runtime", NODE_PROVIDERS)
def test_a_provider_in_node_responds(session, runtime):
    need_runtime(session, runtime)
    stack = Stack(session)
    assert stack.create(with_provider("tea", NODE_PROVIDERS[runtime], Runtime=runtime)) == "CREATE_COMPLETE", stack.reasons()
    assert outputs(stack) == {"Loud": "TEA"}
    stack.remove()


@pytest.mark.no_retry
def test_a_stack_needs_the_permission_to_invoke_its_provider(session):
    owner, stack = Stack(session), Stack(session)
    deployer = role("cloudformation", Policies=[{"PolicyName": "read", "PolicyDocument": allows("lambda:Get*")}])
    template = {
        "Resources": with_provider("tea")["Resources"] | {"Deployer": deployer},
        "Outputs": {logical: {"Value": arn(logical)} for logical in ("Function", "Deployer")},
    }
    del template["Resources"]["Word"]
    assert owner.create(template) == "CREATE_COMPLETE", owner.reasons()
    arns = outputs(owner)
    assert stack.create({"Resources": {"Word": word("tea", arns["Function"])}}, RoleARN=arns["Deployer"]) == "ROLLBACK_COMPLETE"
    assert "not authorized to perform: lambda:InvokeFunction" in stack.reasons()


def test_a_recorded_function_is_created_once_it_has_another_use(session):
    stack, s3, template = Stack(session), session.client("s3"), bucket_template(True)
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    bucket = stack.ids()["Bucket"]
    fill(s3, bucket)
    template["Resources"] |= with_provider("tea")["Resources"]
    assert stack.update(template) == "UPDATE_COMPLETE", stack.reasons()
    # The function gets the deletion now, and unlike the stand-in it leaves the objects.
    del template["Resources"]["Emptier"]
    assert stack.update(template) == "UPDATE_COMPLETE", stack.reasons()
    assert_requests(session, stack.ids()["Function"], ["Create tea", "Delete none"])
    assert len(s3.list_object_versions(Bucket=bucket)["Versions"]) == 3


@pytest.mark.long
def test_config_evaluates_functions_without_recording_their_variables():
    settings = {"DeadLetterConfig": {"TargetArn": arn("Queue")}, "ReservedConcurrentExecutions": 1}
    resources = {
        "FunctionRole": function_role("sqs:*"),
        "Queue": resource("SQS::Queue"),
        "Good": function("pass", FunctionName="good", Environment={"Variables": {"PASSWORD": "hidden"}}, **settings),
        "Bad": function("pass", FunctionName="bad"),
        "Public": resource("Lambda::Permission", FunctionName=ref("Bad"), Action="lambda:InvokeFunction", Principal="*"),
    }
    rules = ["LAMBDA_CONCURRENCY_CHECK", "LAMBDA_DLQ_CHECK", "LAMBDA_FUNCTION_PUBLIC_ACCESS_PROHIBITED"]
    with temporary_account() as session, Account(session).recording() as account:
        need_runtime(session)
        stack = Stack(session)
        assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
        for rule in rules:
            account.put_rule(rule)
        account.wait_for_results(dict.fromkeys(rules, {"good": GOOD, "bad": BAD}))
        history = account.config.get_resource_config_history(resourceType="AWS::Lambda::Function", resourceId="good")
        assert "python" in str(history) and "hidden" not in str(history)


def test_a_filter_that_moves_to_another_log_group_leaves_the_first(session):
    def template(group):
        metric = {"MetricName": "lines", "MetricNamespace": "shop", "MetricValue": "1"}
        properties = {"FilterName": "count", "FilterPattern": "ERROR", "MetricTransformations": [metric]}
        groups = {logical: resource("Logs::LogGroup") for logical in ("First", "Second")}
        return {"Resources": groups | {"Filter": resource("Logs::MetricFilter", LogGroupName=ref(group), **properties)}}

    stack, logs = Stack(session), session.client("logs")
    assert stack.create(template("First")) == "CREATE_COMPLETE", stack.reasons()
    assert stack.update(template("Second")) == "UPDATE_COMPLETE", stack.reasons()
    for group, count in ("First", 0), ("Second", 1):
        assert len(logs.describe_metric_filters(logGroupName=stack.ids()[group])["metricFilters"]) == count
    stack.remove()


@pytest.mark.long
def test_a_user_who_may_act_only_through_stacks_has_custom_resources(session):
    iam = session.client("iam")
    user = Person(iam, session)
    through_stacks = {"ForAnyValue:StringEquals": {"aws:CalledVia": "cloudformation.amazonaws.com"}}
    document = policy(allow("cloudformation:*", "*"), allow("*", "*", Condition=through_stacks))
    iam.put_user_policy(UserName=user.name, PolicyName="stacks", PolicyDocument=document)
    stack = Stack(session)
    stack.client = user.client("cloudformation")
    settles(stack.client.list_stacks, "OK")
    assert stack.create(with_provider("tea")) == "CREATE_COMPLETE", stack.reasons()
    stack.remove()
