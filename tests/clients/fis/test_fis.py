"""FIS's templates and experiments, and the actions on API calls."""

import json
import time

import pytest
from botocore.exceptions import ClientError
from calls import make_table, outcome
from derived.account import Account
from ec2_lab import poll
from fis_lab import LONG_DURATION, experiments_of, target, wait_action
from identities import ONCE, allow, name

pytestmark = pytest.mark.uses("dynamodb", "sns")

THROTTLE = "aws:breakwater:throttle-tables"
KEY = {"pk": {"S": "a"}}


@pytest.fixture(scope="module")
def own(sts):
    """An account of its own, because the safety lever and the quotas are the account's."""
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture
def experiments(own):
    with experiments_of(own.client) as experiments:
        yield experiments


@pytest.fixture(scope="module")
def tables(own):
    """The names of three tables. The first two have the tag `tier`."""
    tags = [{"Key": "tier", "Value": "web"}]
    return [make_table(own.client("dynamodb"), **more) for more in ({"Tags": tags}, {"Tags": tags, "range_type": "S"}, {})]


def statuses(description):
    return {action: one["state"]["status"] for action, one in description["actions"].items()}


def test_a_template_is_created_once_for_a_token_updated_listed_and_deleted(experiments):
    fis, role = experiments.fis, experiments.role()
    actions = {"first": wait_action(), "second": wait_action(startAfter=["first"], description="<b>later</b>")}
    members = {"clientToken": name("token"), "tags": {"Name": "waits"}}
    template_id = experiments.template(role, actions, **members)
    assert experiments.template(role, actions, **members) == template_id
    with pytest.raises(fis.exceptions.ConflictException):
        experiments.template(role, {"first": wait_action()}, **members)
    other_id = experiments.template(role, actions)

    fis.update_experiment_template(id=template_id, description="new", experimentOptions={"emptyTargetResolutionMode": "skip"})
    assert outcome(fis.update_experiment_template, id=template_id, actions={"second": actions["second"]}) == "ValidationException"
    template = fis.get_experiment_template(id=template_id)["experimentTemplate"]
    assert template["actions"]["second"] == actions["second"] | {"targets": {}}
    assert (template["description"], template["experimentOptions"]["emptyTargetResolutionMode"]) == ("new", "skip")

    fis.tag_resource(resourceArn=template["arn"], tags={"team": "shop"})
    fis.untag_resource(resourceArn=template["arn"], tagKeys=["Name"])
    assert fis.list_tags_for_resource(resourceArn=template["arn"])["tags"] == {"team": "shop"}
    pages = fis.get_paginator("list_experiment_templates").paginate(PaginationConfig={"PageSize": 1})
    assert sorted(pages.search("experimentTemplates[].id")) == sorted([template_id, other_id])
    fis.delete_experiment_template(id=template_id)
    with pytest.raises(fis.exceptions.ResourceNotFoundException):
        fis.get_experiment_template(id=template_id)


def test_the_catalog_describes_actions_and_their_targets(experiments):
    fis = experiments.fis
    actions = list(fis.get_paginator("list_actions").paginate(PaginationConfig={"PageSize": 7}).search("actions[]"))
    used = {one["resourceType"] for action in actions for one in action["targets"].values()}
    assert used == {one["resourceType"] for one in fis.list_target_resource_types()["targetResourceTypes"]}
    stop = fis.get_action(id="aws:ec2:stop-instances")["action"]
    assert stop["targets"] == {"Instances": {"resourceType": "aws:ec2:instance"}}
    assert stop["parameters"]["startInstancesAfterDuration"]["required"] is False
    groups = fis.get_target_resource_type(resourceType="aws:elasticache:replicationgroup")["targetResourceType"]
    assert groups["parameters"]["availabilityZoneIdentifier"]["required"]
    assert outcome(fis.get_action, id="aws:ecs:stop-task") == "ResourceNotFoundException"


def test_what_the_region_lacks_is_refused(experiments):
    role, actions = experiments.role(), {"wait": wait_action()}
    logs = {"logSchemaVersion": 2, "s3Configuration": {"bucketName": "logs"}}
    for members in (
        {"logConfiguration": logs},
        {"experimentReportConfiguration": {"preExperimentDuration": "PT5M"}},
        {"experimentOptions": {"accountTargeting": "multi-account"}},
    ):
        assert outcome(experiments.template, role=role, actions=actions, **members) == "ValidationException", members
    with pytest.raises(ClientError, match="first account"):
        experiments.run(
            role, "aws:breakwater:kill-hosts", target("aws:breakwater:host", resourceTags={"a": "b"}), duration="PT1S"
        )
    misspelled = {"service": "sns", "operations": "ListTopic", "percentage": "100", "duration": "PT1S"}
    with pytest.raises(ClientError, match="no operation"):
        experiments.run(role, "aws:fis:inject-api-throttle-error", target("aws:iam:role", role), **misspelled)


def test_actions_run_after_their_predecessors_and_a_failure_cancels_the_rest(experiments):
    alarm, role = experiments.alarm(), experiments.role(allow("cloudwatch:DescribeAlarms", "*"))
    check = {"actionId": "aws:cloudwatch:assert-alarm-state", "parameters": {"alarmArns": alarm, "alarmStates": "OK"}}
    actions = {"c": wait_action(), "b": check | {"startAfter": ["c"]}, "a": wait_action(startAfter=["b"])}
    template_id = experiments.template(role, actions)
    ran = experiments.start(template_id).wait_for("completed")["actions"]
    assert ran["c"]["endTime"] <= ran["b"]["startTime"] <= ran["b"]["endTime"] <= ran["a"]["startTime"]

    experiments.set_alarm(alarm, "ALARM")
    failed = experiments.start(template_id).wait_for("failed")
    assert statuses(failed) == {"c": "completed", "b": "failed", "a": "cancelled"}
    assert failed["state"]["error"]["location"] == "/actions/b"
    assert outcome(experiments.fis.stop_experiment, id=failed["id"]) == "ValidationException"
    listed = experiments.fis.list_experiments(experimentTemplateId=template_id)["experiments"]
    assert sorted(one["state"]["status"] for one in listed) == ["completed", "failed"]


def test_targets_are_resolved_by_tags_filters_and_selection_modes(experiments, tables):
    role, arns = experiments.role(), [experiments.arn("dynamodb", f"table/{table}") for table in tables]
    actions = {"fault": {"actionId": THROTTLE, "parameters": {"duration": "PT1M"}, "targets": {"Tables": "t"}}}

    def preview(status="completed", mode="fail", **members):
        targets, options = {"t": target("aws:dynamodb:table", **members)}, {"emptyTargetResolutionMode": mode}
        template_id = experiments.template(role, actions, targets=targets, experimentOptions=options)
        experiment = experiments.start(template_id, experimentOptions={"actionsMode": "skip-all"})
        assert statuses(experiment.wait_for(status)) == {"fault": "skipped" if status == "completed" else "cancelled"}
        return experiment.resolved_arns()

    web = {"resourceTags": {"tier": "web"}}
    assert preview(**web) == sorted(arns[:2])
    assert preview(**web, filters=[{"path": "KeySchema.KeyType", "values": ["RANGE"]}]) == [arns[1]]
    assert preview(**web, selectionMode="COUNT(1)") in ([arns[0]], [arns[1]])
    assert len(preview(resourceArns=arns, selectionMode="PERCENT(70)")) == 2
    assert preview("failed", resourceTags={"tier": "none"}) == []
    assert preview(mode="skip", resourceTags={"tier": "none"}) == []
    assert preview("failed", mode="skip", resourceArns=[arns[0] + "-missing"]) == []


@pytest.mark.no_retry
def test_an_alarm_ends_the_throttling_of_a_table_whose_role_is_deleted(experiments, tables, session):
    dynamodb, alarm = experiments.client("dynamodb"), experiments.alarm()
    role = experiments.role(allow("fis:InjectApiThrottleError", "*", Condition={"StringEquals": {"fis:Service": "dynamodb"}}))
    template_id = experiments.template(
        role,
        {"fault": {"actionId": THROTTLE, "parameters": {"duration": LONG_DURATION}, "targets": {"Tables": "t"}}},
        targets={"t": target("aws:dynamodb:table", experiments.arn("dynamodb", f"table/{tables[0]}"))},
        stopConditions=[{"source": "aws:cloudwatch:alarm", "value": alarm}],
    )
    experiment = experiments.start(template_id).wait_until_injected()
    poll("throttling", lambda: outcome(dynamodb.put_item, TableName=tables[0], Item=KEY) == "ThrottlingException")
    assert (
        outcome(dynamodb.put_item, TableName=tables[2], Item=KEY) == outcome(dynamodb.describe_table, TableName=tables[0]) == "OK"
    )
    first_account = session.client("dynamodb", config=ONCE)
    assert outcome(first_account.put_item, TableName=tables[0], Item=KEY) == "ResourceNotFoundException"
    [event] = experiments.events(experiment, "InjectApiThrottleError")
    assert json.loads(event["CloudTrailEvent"])["userIdentity"]["sessionContext"]["sessionIssuer"]["arn"] == role

    experiments.delete_role(role)
    experiments.set_alarm(alarm, "ALARM")
    assert experiment.wait_for("stopped")["state"]["reason"] == "Experiment halted by stop condition."
    poll("writes", lambda: outcome(dynamodb.put_item, TableName=tables[0], Item=KEY) == "OK")
    assert "not in state OK" in experiments.start(template_id).wait_for("failed")["state"]["reason"]


@pytest.mark.parametrize(("kind", "status"), [("internal", 500), ("unavailable", 503), ("throttle", 400)])
@pytest.mark.smoke("fis")
def test_errors_hit_only_the_named_calls_of_the_target_role(experiments, kind, status):
    victim, sns = experiments.application("sns")

    def status_of(call):
        try:
            return call()["ResponseMetadata"]["HTTPStatusCode"]
        except ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"]

    role = experiments.role(allow(f"fis:InjectApi{kind.title()}Error", experiments.arn("fis", "experiment/*")))
    parameters = {"service": "sns", "operations": "ListTopics,Publish", "percentage": "100", "duration": LONG_DURATION}
    experiment = experiments.run(role, f"aws:fis:inject-api-{kind}-error", target("aws:iam:role", victim), **parameters)
    experiment.wait_until_injected()
    poll("errors", lambda: status_of(sns.list_topics) == status)
    assert status_of(sns.list_subscriptions) == status_of(experiments.client("sns").list_topics) == 200
    experiment.stop()
    poll("successes", lambda: status_of(sns.list_topics) == 200)


def test_a_delay_holds_up_the_calls_of_the_target_role(experiments):
    victim, sns = experiments.application("sns")

    def is_delayed():
        started = time.monotonic()
        sns.list_topics()
        return time.monotonic() - started >= 1

    parameters = {"service": "sns", "operations": "List*", "percentage": "100", "delayMilliseconds": "1000"}
    role, victims = experiments.role(allow("fis:InjectApiDelay", "*")), target("aws:iam:role", victim)
    experiment = experiments.run(role, "aws:breakwater:inject-api-delay", victims, duration=LONG_DURATION, **parameters)
    experiment.wait_until_injected()
    poll("a delay", is_delayed)
    experiment.stop()
    poll("no delay", lambda: not is_delayed())


@pytest.mark.no_retry
def test_the_role_must_be_passed_trust_fis_and_be_allowed(experiments, tables, own):
    victims = target("aws:dynamodb:table", experiments.arn("dynamodb", f"table/{tables[2]}"))
    half = allow("fis:InjectApiThrottleError", "*", Condition={"NumericLessThanEquals": {"fis:Percentage": "50"}})
    role = experiments.role(half)
    denied = experiments.run(role, THROTTLE, victims, duration=LONG_DURATION)
    assert "not authorized to perform: fis:InjectApiThrottleError" in denied.wait_for("failed")["state"]["reason"]
    [event] = experiments.events(denied, "InjectApiThrottleError")
    assert json.loads(event["CloudTrailEvent"])["errorCode"].startswith("AccessDenied")
    assert outcome(experiments.client("dynamodb").put_item, TableName=tables[2], Item=KEY) == "OK"
    experiments.run(role, THROTTLE, victims, duration="PT1S", percentage="50").wait_for("completed")

    distrustful = experiments.role(half, trusts={"Service": "ssm.amazonaws.com"})
    assert (
        experiments.run(distrustful, "aws:fis:wait", duration="PT1S").wait_for("failed")["state"]["error"]["location"]
        == "/roleArn"
    )

    user = own.create_user(allow("fis:*", "*"), allow("iam:PassRole", role))
    request = {"description": "test", "stopConditions": [{"source": "none"}], "actions": {"wait": wait_action()}}
    fis = user.client("fis")
    template_id = experiments.template(role, request["actions"])
    poll("the user's policy", lambda: outcome(fis.update_experiment_template, id=template_id, roleArn=role) == "OK")
    assert outcome(fis.create_experiment_template, **request, roleArn=distrustful) == "AccessDeniedException"
    assert outcome(fis.update_experiment_template, id=template_id, roleArn=distrustful) == "AccessDeniedException"


def test_the_safety_lever_stops_experiments_and_cancels_new_ones(experiments):
    fis, template_id = experiments.fis, experiments.template(experiments.role(), {"fault": wait_action(LONG_DURATION)})
    running = experiments.start(template_id).wait_until_injected()
    experiments.defer(fis.update_safety_lever_state, id="default", state={"status": "disengaged", "reason": "over"})
    fis.update_safety_lever_state(id="default", state={"status": "engaged", "reason": "an incident"})
    running.wait_for("stopped")
    assert fis.get_safety_lever(id="default")["safetyLever"]["state"] == {"status": "engaged", "reason": "an incident"}
    experiments.start(template_id).wait_for("cancelled")
