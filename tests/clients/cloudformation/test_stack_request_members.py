"""CloudFormation: the members of requests take effect, retries succeed, and templates written for AWS work."""

import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from identities import name
from stack_templates import Stack, resource, role

pytestmark = pytest.mark.uses("cloudwatch", "s3", "secretsmanager", "sns", "ssm")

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


def refusal(call, **request):
    with pytest.raises(ClientError) as refused:
        call(**request)
    assert refused.value.response["Error"]["Code"] == "ValidationError"
    return refused.value.response["Error"]["Message"]


def attributes(**paths):
    return {"Outputs": {key: {"Value": {"Fn::GetAtt": path.split(".")}} for key, path in paths.items()}}


def test_a_name_from_a_parameter_is_the_resources_id(session, stack, request):
    ssm, sns, source, real = session.client("ssm"), session.client("sns"), name("source"), name("real")
    ssm.put_parameter(Name=source, Type="String", Value=real)
    request.addfinalizer(lambda: ssm.delete_parameter(Name=source))
    reference = f"{{{{resolve:ssm:{source}}}}}"
    policy = {"Statement": [{"Effect": "Deny", "Action": "sns:*", "Resource": "*"}]}
    resources = {
        "Topic": resource("SNS::Topic", TopicName=reference),
        "Bucket": resource("S3::Bucket", BucketName=f"{reference}-logs"),
        "Role": role("ec2", RoleName=reference),
        "Policy": resource("IAM::RolePolicy", RoleName={"Ref": "Role"}, PolicyName=reference, PolicyDocument=policy),
    }
    body = {"Resources": resources, **attributes(Name="Topic.TopicName", Arn="Topic.TopicArn", Logs="Bucket.Arn")}
    assert stack.create(body) == "CREATE_COMPLETE", stack.reasons()
    arn = stack.ids()["Topic"]
    assert sns.get_topic_attributes(TopicArn=arn)["Attributes"]["TopicArn"] == arn
    assert outputs(stack) == {"Name": real, "Arn": arn, "Logs": f"arn:aws:s3:::{real}-logs"}
    assert stack.ids() == {"Topic": arn, "Bucket": f"{real}-logs", "Role": real, "Policy": f"{real}|{real}"}
    ssm.put_parameter(Name=source, Value=name("other"), Overwrite=True)
    assert stack.delete() == "DELETE_COMPLETE"
    assert outcome(sns.get_topic_attributes, TopicArn=arn) == "NotFound"
    assert outcome(session.client("iam").get_role, RoleName=real) == "NoSuchEntity"


def test_a_secret_in_a_name_or_value_reaches_services_and_is_never_shown(session, request):
    secrets, source, secret = session.client("secretsmanager"), name("source"), name("hidden")
    secrets.create_secret(Name=source, SecretString=secret)
    request.addfinalizer(lambda: secrets.delete_secret(SecretId=source, ForceDeleteWithoutRecovery=True))
    stack, reference = Stack(session), f"{{{{resolve:secretsmanager:{source}}}}}"
    request.addfinalizer(stack.remove)
    resources = {
        "Topic": resource("SNS::Topic", TopicName=reference),
        "Role": role("ec2", RoleName=reference),
        "Secret": resource("SecretsManager::Secret", Name=reference),
        "Copy": parameter({"Fn::Sub": "${Topic.TopicName} ${Role.Arn}"}),
    }
    body = {"Resources": resources, **attributes(Name="Topic.TopicName", Role="Role.Arn", Value="Copy.Value")}
    assert stack.create(body) == "CREATE_COMPLETE", stack.reasons()
    arn = session.client("iam").get_role(RoleName=secret)["Role"]["Arn"]
    assert session.client("ssm").get_parameter(Name=stack.ids()["Copy"])["Parameter"]["Value"] == f"{secret} {arn}"
    assert outputs(stack)["Name"] == reference
    # The service's error repeats the value.
    resources["Refused"] = resource("IAM::InstanceProfile", Roles=[f"{reference}-missing"])
    assert stack.update(body) == "UPDATE_ROLLBACK_COMPLETE"
    assert secret not in json.dumps([stack.describe(), stack.events(), stack.ids()], default=str)


KEEP = {
    "Parameters": {"Keep": {"Type": "String", "Default": "no"}},
    "Conditions": {"Kept": {"Fn::Equals": [{"Ref": "Keep"}, "yes"]}},
}
YES = [{"ParameterKey": "Keep", "ParameterValue": "yes"}]


def test_a_function_chooses_the_deletion_policy_without_a_transform(session, stack):
    def body(policy):
        resources = {
            "Kept": parameter() | {"DeletionPolicy": {"Fn::If": ["Kept", policy, "Delete"]}},
            "Gone": parameter() | {"DeletionPolicy": {"Fn::If": ["Kept", {"Ref": "AWS::NoValue"}, "Retain"]}},
        }
        return {**KEEP, "Resources": resources}

    for policy, message in [("Keep", "Unrecognized DeletionPolicy"), ("Snapshot", "does not support deletion policy")]:
        assert message in refusal(stack.client.create_stack, **stack.request(body(policy), Parameters=YES))
    assert stack.create(body("Retain")) == "CREATE_COMPLETE"
    assert stack.update(body("Retain"), Parameters=YES) == "UPDATE_COMPLETE"
    ids = stack.ids()
    assert stack.delete() == "DELETE_COMPLETE"
    assert session.client("ssm").delete_parameters(Names=list(ids.values()))["DeletedParameters"] == [ids["Kept"]]


def test_a_reference_to_a_resource_whose_condition_is_false_is_refused(stack):
    def body(value, **sections):
        return {**KEEP, "Resources": {"A": parameter(value), "Off": parameter() | {"Condition": "Kept"}}, **sections}

    def message(template):
        return refusal(stack.client.create_stack, **stack.request(template))

    unresolved = "Template format error: Unresolved resource dependencies [Off] in the {} block of the template"
    for value in ({"Ref": "Off"}, {"Fn::GetAtt": ["Off", "Value"]}, {"Fn::Sub": "${AWS::Region}${Off}"}):
        assert message(body(value)) == unresolved.format("Resources")
    assert message(body("1", Outputs={"O": {"Value": {"Fn::Sub": "${A}${Off}"}}})) == unresolved.format("Outputs")
    missing_key = body({"Fn::FindInMap": ["M", "x", "b"]}, Mappings={"M": {"a": {"b": "c"}}})
    assert message(missing_key) == "Template error: Unable to get mapping for M::x::b"
    assert stack.create(body({"Fn::If": ["Kept", {"Ref": "Off"}, "1"]})) == "CREATE_COMPLETE"


def test_a_first_change_set_without_resources_creates_a_stack_with_the_members_of_aws(stack):
    body = {
        "Conditions": {"Never": {"Fn::Equals": ["a", "b"]}},
        "Resources": {"A": parameter() | {"Condition": "Never"}},
    }
    request = {"StackName": stack.name, "ChangeSetName": "first"}
    created = stack.client.create_change_set(**request, ChangeSetType="CREATE", TemplateBody=json.dumps(body))
    stack.arn = created["StackId"]
    change_set = stack.client.describe_change_set(**request)
    assert (change_set["ExecutionStatus"], change_set["Changes"]) == ("AVAILABLE", [])
    assert not {"Parameters", "Tags"} & set(change_set)
    stack.client.execute_change_set(**request)
    assert stack.wait() == "CREATE_COMPLETE"
    always = {"StackId", "StackName", "StackStatus", "CreationTime", "LastUpdatedTime", "DisableRollback", "Tags"}
    always |= {"DriftInformation", "NotificationARNs", "RollbackConfiguration"}
    assert set(stack.describe()) == always | {"ChangeSetId", "EnableTerminationProtection"}
    assert stack.delete() == "DELETE_COMPLETE"
    assert set(stack.describe()) == always | {"DeletionTime"}


def test_a_stack_under_review_can_be_created_and_keeps_its_outputs_when_deleted(stack):
    body = template(Outputs={"O": {"Value": "1"}})
    reviewed = stack.client.create_change_set(**stack.request(body), ChangeSetName="first", ChangeSetType="CREATE")
    assert (stack.create(body), stack.arn) == ("CREATE_COMPLETE", reviewed["StackId"])
    assert stack.client.describe_change_set(ChangeSetName=reviewed["Id"])["ExecutionStatus"] == "OBSOLETE"
    detail = stack.client.describe_stack_resource(StackName=stack.name, LogicalResourceId="A")["StackResourceDetail"]
    assert detail["Metadata"] == "{}"
    for kind, message in [("Other", "Type not supported"), ("AWS::CloudWatch::Alarm", "ARN is incorrect")]:
        triggers = {"RollbackTriggers": [{"Arn": "arn:aws:sns:us-east-1:111122223333:topic", "Type": kind}]}
        assert message in refusal(stack.client.update_stack, **stack.request(body, RollbackConfiguration=triggers))
    assert (stack.delete(), outputs(stack)) == ("DELETE_COMPLETE", {"O": "1"})
    assert stack.create({"Resources": {"A": FAILING}}) == "ROLLBACK_COMPLETE"
    assert "DeletionTime" in stack.describe()
