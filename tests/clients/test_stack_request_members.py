"""CloudFormation: the members of requests take effect, retries succeed, and templates written for AWS work."""

import pytest
from calls import outcome
from identities import name
from stack_templates import Stack, resource

# Parameter Store refuses this type, so the resource fails.
FAILING = resource("SSM::Parameter", Type="Unknown", Value="1")


def parameter(value="1", **properties):
    return resource("SSM::Parameter", Type="String", Value=value, **properties)


def template(value="1", **sections):
    return {"Resources": {"A": parameter(value)}, **sections}


def outputs(stack):
    return {output["OutputKey"]: output["OutputValue"] for output in stack.describe()["Outputs"]}


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def test_allowed_patterns_have_the_syntax_of_java(stack):
    patterns = {"A": "(?!.*--)[a-z-]+", "B": r"\p{Alnum}+", "C": r"[\w-.]+"}
    body = template(Parameters={key: {"Type": "String", "AllowedPattern": pattern} for key, pattern in patterns.items()})

    def values(**changes):
        return [{"ParameterKey": key, "ParameterValue": value}
                for key, value in ({"A": "a-b", "B": "a1", "C": "a-b.c"} | changes).items()]

    assert stack.create(body, Parameters=values()) == "CREATE_COMPLETE"
    for key, value in {"A": "a--b", "B": "é", "C": "a/b"}.items():
        with pytest.raises(stack.client.exceptions.ClientError, match=f"Parameter '{key}' must match pattern"):
            stack.update(body, Parameters=values(**{key: value}))


def test_get_azs_returns_the_names_of_aws(session, stack):
    assert stack.create(template(Outputs={"Zones": {"Value": {"Fn::Join": [" ", {"Fn::GetAZs": ""}]}}})) == "CREATE_COMPLETE"
    assert outputs(stack)["Zones"].split() == [session.region_name + letter for letter in "abc"]


def test_options_are_stored_and_returned(stack):
    topics = [f"arn:aws:sns:us-east-1:111122223333:{topic}" for topic in ("first", "second")]
    body = template(Outputs={"Topics": {"Value": {"Fn::Join": ["", {"Ref": "AWS::NotificationARNs"}]}}})
    options = {"NotificationARNs": topics[:1], "TimeoutInMinutes": 30, "RollbackConfiguration": {"MonitoringTimeInMinutes": 5}}

    def described():
        description = stack.describe()
        return {member: description.get(member) for member in options}

    assert (stack.create(body, **options), described()) == ("CREATE_COMPLETE", options)
    failing = body | {"Resources": {"A": parameter(), "B": FAILING}}
    assert (stack.update(failing, NotificationARNs=topics[1:]), described()) == ("UPDATE_ROLLBACK_COMPLETE", options)
    change_set = stack.client.create_change_set(**stack.request(body), ChangeSetName="next", NotificationARNs=topics[1:])["Id"]
    assert stack.client.describe_change_set(ChangeSetName=change_set)["NotificationARNs"] == topics[1:]
    stack.client.execute_change_set(ChangeSetName=change_set)
    assert (stack.wait(), described()) == ("UPDATE_COMPLETE", options | {"NotificationARNs": topics[1:]})
    assert outputs(stack) == {"Topics": topics[1]}


def test_retain_except_on_create_deletes_only_what_a_rollback_had_created(session, stack):
    ssm, old, new = session.client("ssm"), name("old"), name("new")
    retained = {key: parameter(Name=key) | {"DeletionPolicy": "Retain"} for key in (old, new)}
    failing = {"Resources": {"A": retained[old], "B": retained[new], "C": FAILING | {"DependsOn": ["A", "B"]}}}
    assert stack.create(failing, RetainExceptOnCreate=True) == "ROLLBACK_COMPLETE"
    assert outcome(ssm.get_parameter, Name=old) == "ParameterNotFound"
    assert (stack.delete(), stack.create({"Resources": {"A": retained[old]}})) == ("DELETE_COMPLETE", "CREATE_COMPLETE")
    assert stack.update(failing, RetainExceptOnCreate=True) == "UPDATE_ROLLBACK_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE"
    assert [outcome(ssm.delete_parameter, Name=key) for key in (old, new)] == ["OK", "ParameterNotFound"]


def test_a_forced_deletion_leaves_the_resources_that_failed(session, stack):
    s3 = session.client("s3")
    assert stack.create({"Resources": {"A": resource("S3::Bucket")}}) == "CREATE_COMPLETE"
    bucket = stack.ids()["A"]
    s3.put_object(Bucket=bucket, Key="data", Body=b"1")
    try:
        assert stack.delete() == "DELETE_FAILED"
        stack.client.delete_stack(StackName=stack.arn, DeletionMode="FORCE_DELETE_STACK")
        assert stack.wait() == "DELETE_COMPLETE"
    finally:
        s3.delete_object(Bucket=bucket, Key="data")
        s3.delete_bucket(Bucket=bucket)


def test_a_resource_that_fails_to_delete_keeps_its_dependencies(session, stack):
    s3, ssm = session.client("s3"), session.client("ssm")
    chain = {"A": resource("S3::Bucket") | {"DependsOn": "B"}, "B": parameter() | {"DependsOn": "C"}, "C": parameter()}
    assert stack.create({"Resources": chain | {"D": parameter()}}) == "CREATE_COMPLETE"
    ids = stack.ids()
    s3.put_object(Bucket=ids["A"], Key="data", Body=b"1")
    try:
        assert stack.delete() == "DELETE_FAILED"
        stack.client.delete_stack(StackName=stack.arn, DeletionMode="FORCE_DELETE_STACK")
        assert stack.wait() == "DELETE_COMPLETE"
        assert [outcome(ssm.delete_parameter, Name=ids[key]) for key in "BCD"] == ["OK", "OK", "ParameterNotFound"]
    finally:
        s3.delete_object(Bucket=ids["A"], Key="data")
        s3.delete_bucket(Bucket=ids["A"])


def test_the_first_change_set_keeps_the_termination_protection(stack):
    created = stack.client.create_change_set(**stack.request(template(), ChangeSetName="first", ChangeSetType="CREATE"))
    stack.client.update_termination_protection(StackName=stack.name, EnableTerminationProtection=True)
    stack.client.execute_change_set(ChangeSetName=created["Id"])
    assert stack.wait() == "CREATE_COMPLETE"
    assert outcome(stack.client.delete_stack, StackName=stack.name) == "ValidationError"
    stack.client.update_termination_protection(StackName=stack.name, EnableTerminationProtection=False)


def test_a_role_and_resources_to_import_are_refused(stack):
    assert stack.create(template()) == "CREATE_COMPLETE"
    imported = [{"ResourceType": "AWS::SSM::Parameter", "LogicalResourceId": "A", "ResourceIdentifier": {"Name": "a"}}]
    change_set = stack.request(template("2"), ChangeSetName="next", ResourcesToImport=imported)
    assert outcome(stack.client.create_change_set, **change_set) == "ValidationError"
    assert outcome(stack.client.delete_stack, StackName=stack.name,
                   RoleARN="arn:aws:iam::111122223333:role/a") == "ValidationError"
    assert stack.describe()["StackStatus"] == "CREATE_COMPLETE"


def test_retries_with_the_same_token_succeed(stack):
    assert stack.create(template()) == "CREATE_COMPLETE"
    assert [stack.update(template("2"), ClientRequestToken="update") for _ in range(2)] == ["UPDATE_COMPLETE"] * 2
    assert outcome(stack.update, template=template("2"), ClientRequestToken="other") == "ValidationError"
    request = stack.request(template("3"), ChangeSetName="next")
    [change_set] = {stack.client.create_change_set(**request, ClientToken="create")["Id"] for _ in range(2)}
    assert outcome(stack.client.create_change_set, **request, ClientToken="other") == "AlreadyExistsException"
    tokens = ("execute", "execute", "other")
    outcomes = [outcome(stack.client.execute_change_set, ChangeSetName=change_set, ClientRequestToken=token) for token in tokens]
    assert (outcomes, stack.wait()) == (["OK", "OK", "InvalidChangeSetStatus"], "UPDATE_COMPLETE")
    statuses = [event["ResourceStatus"] for event in stack.events() if event["LogicalResourceId"] == stack.name]
    assert statuses.count("UPDATE_IN_PROGRESS") == 2
