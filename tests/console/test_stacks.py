"""Stacks in the console: resources, events and the reason of a failure."""

import json

import pytest
from conftest import ONCE
from identities import name
from own_region import wait_for

pytestmark = pytest.mark.uses("cloudformation", "s3", "sns", "ssm")


@pytest.fixture
def stacks(session):
    return session.client("cloudformation", config=ONCE)


def test_a_failed_stack_shows_its_resources_and_the_reason(at, stacks, person, account):
    stack = name("stack")
    template = {"Description": "<b>bold</b>", "Resources": {
        "Sold": {"Type": "AWS::SNS::Topic"},
        "Wrong": {"Type": "AWS::SSM::Parameter", "DependsOn": "Sold", "Properties": {"Type": "<i>none</i>", "Value": "1"}}}}
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps(template))
    state = lambda: stacks.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"]
    wait_for("the stack", lambda: state() == "ROLLBACK_COMPLETE")
    at.sign_in(account, person, page="stacks")
    assert "<b>bold</b>" in at.text("#stacks")
    at.follow(stack)
    assert at.text("#state") == "ROLLBACK_COMPLETE"
    assert "AWS::SNS::Topic" in at.text("#resources") and "'<i>none</i>' at 'type'" in at.text("#timeline")
    stacks.delete_stack(StackName=stack)


def parameter(value, **attributes):
    return {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": value}, **attributes}


def attributes(at, selector, expression):
    """Reads all elements in one step, because the page reloads itself."""
    return at.driver.execute_script(f"return [...document.querySelectorAll(arguments[0])].map(e => {expression})", selector)


def nodes(at):
    state = "e.classList[1] + ' ' + e.querySelector('.status').textContent"
    return dict(attributes(at, "#graph .node", f"[e.dataset.resource, {state}]"))


def test_the_graph_follows_a_deployment_and_shows_drift(at, session, stacks, person, account):
    stack, s3, bucket = name("stack"), session.client("s3"), name("templates")
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="child", Body=json.dumps({"Resources": {"Inner": parameter("1")}}))
    resources = {
        "First": parameter("<b>one</b>"),
        "Ready": {"Type": "AWS::CloudFormation::WaitCondition", "DependsOn": "First", "CreationPolicy": {"ResourceSignal": {}}},
        "Last": parameter({"Ref": "First"}, DependsOn="Ready"),
        "Child": {"Type": "AWS::CloudFormation::Stack", "Properties": {"TemplateURL": f"{s3.meta.endpoint_url}/{bucket}/child"}}}
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps({"Resources": resources}))
    at.sign_in(account, person, page=f"stack?name={stack}")
    complete = dict.fromkeys(resources, "complete CREATE_COMPLETE")
    waiting = complete | {"Ready": "running CREATE_IN_PROGRESS", "Last": "waiting Not created"}
    wait_for("the wait condition", lambda: nodes(at) == waiting)
    stacks.signal_resource(StackName=stack, LogicalResourceId="Ready", UniqueId="one", Status="SUCCESS")
    wait_for("the stack", lambda: attributes(at, "#state", "e.textContent") == ["CREATE_COMPLETE"])
    assert nodes(at) == complete
    # That Last needs First follows from the two other edges.
    assert attributes(at, "#graph .edge", "[e.dataset.from, e.dataset.to]") == [["First", "Ready"], ["Ready", "Last"]]

    first = stacks.describe_stack_resource(StackName=stack, LogicalResourceId="First")["StackResourceDetail"]
    session.client("ssm").put_parameter(Name=first["PhysicalResourceId"], Value="<i>two</i>", Overwrite=True)
    assert at.text("#drift") == "NOT_CHECKED"
    at.press("Detect drift")
    wait_for("the detection", lambda: attributes(at, "#drift .tag", "e.textContent") == ["DRIFTED"])
    assert at.rows("#differences") == [["First", "/Value", "NOT_EQUAL", "<b>one</b>", "<i>two</i>"]]
    assert nodes(at) == complete | {"First": "drifted Drift: MODIFIED"}

    [address] = attributes(at, "#graph a", "e.getAttribute('href')")
    at.open(address.removeprefix("/_console/"))
    assert nodes(at) == {"Inner": "complete CREATE_COMPLETE"}
    at.follow(stack)
    assert at.title == stack
    stacks.delete_stack(StackName=stack)
    s3.delete_object(Bucket=bucket, Key="child")
    s3.delete_bucket(Bucket=bucket)
