"""Parameter Store: types, versions, labels, paths, policies."""

import datetime
import json
import uuid

import pytest
from botocore.exceptions import ClientError
from calls import error_of, outcome, until
from identities import EVERYWHERE, ONCE, allow, policy

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def ssm(session):
    return session.client("ssm", config=ONCE)


@pytest.fixture
def path(ssm):
    path = f"/tests/{uuid.uuid4().hex}"
    yield path
    pages = ssm.get_paginator("get_parameters_by_path").paginate(Path=path, Recursive=True)
    for name in [one["Name"] for page in pages for one in page["Parameters"]]:
        ssm.delete_parameter(Name=name)


def test_values_have_versions_and_labels(ssm, path):
    name = f"{path}/db"
    assert ssm.put_parameter(Name=name, Value="one", Type="String")["Version"] == 1
    with pytest.raises(ClientError) as info:
        ssm.put_parameter(Name=name, Value="two", Type="String")
    assert error_of(info)[0] == "ParameterAlreadyExists"
    assert ssm.put_parameter(Name=name, Value="two", Overwrite=True)["Version"] == 2
    ssm.label_parameter_version(Name=name, ParameterVersion=1, Labels=["stable"])
    read = lambda name: ssm.get_parameter(Name=name)["Parameter"]
    assert [read(one)["Value"] for one in (name, f"{name}:1", f"{name}:stable", f"{name}:2")] == ["two", "one", "one", "two"]
    arn = read(name)["ARN"]
    assert arn.endswith(f":parameter{name}") and read(arn)["Value"] == "two" and read(f"{name}:stable")["Selector"] == ":stable"
    assert outcome(ssm.get_parameter, Name=f"{name}:7") == "ParameterVersionNotFound"
    history = ssm.get_parameter_history(Name=name)["Parameters"]
    assert [(one["Value"], one["Version"], one["Labels"]) for one in history] == [("one", 1, ["stable"]), ("two", 2, [])]
    assert ssm.unlabel_parameter_version(Name=name, ParameterVersion=1, Labels=["stable"])["RemovedLabels"] == ["stable"]
    assert outcome(ssm.get_parameter, Name=f"{name}:stable") == "ParameterVersionNotFound"


def test_an_arn_leads_to_a_path_of_one_part(ssm):
    name = f"/{uuid.uuid4().hex}"
    ssm.put_parameter(Name=name, Value="x", Type="String")
    assert ssm.get_parameter(Name=ssm.get_parameter(Name=name)["Parameter"]["ARN"])["Parameter"]["Name"] == name
    ssm.delete_parameter(Name=name)


def test_secure_strings_are_sealed_until_asked_for(ssm, session, iam, person, path):
    key = session.client("kms", config=ONCE).create_key()["KeyMetadata"]["Arn"]
    ssm.put_parameter(Name=f"{path}/own", Value="secret", Type="SecureString")
    ssm.put_parameter(Name=f"{path}/customers", Value="secret", Type="SecureString", KeyId=key)
    for name, of in [("own", "alias/aws/ssm"), ("customers", key)]:
        assert ssm.get_parameter(Name=f"{path}/{name}")["Parameter"]["Value"] != "secret"
        assert ssm.get_parameter(Name=f"{path}/{name}", WithDecryption=True)["Parameter"]["Value"] == "secret"
        filters = [{"Key": "Name", "Values": [f"{path}/{name}"]}]
        assert ssm.describe_parameters(ParameterFilters=filters)["Parameters"][0]["KeyId"] == of
        # Without a word of the key, it stays.
        ssm.put_parameter(Name=f"{path}/{name}", Value="secret", Overwrite=True)
        assert ssm.describe_parameters(ParameterFilters=filters)["Parameters"][0]["KeyId"] == of
    document = policy(allow("ssm:GetParameter", f"arn:aws:ssm:*:*:parameter{path}/*"))
    iam.put_user_policy(UserName=person.name, PolicyName="own", PolicyDocument=document)
    hers = person.client("ssm")
    read = lambda name: outcome(hers.get_parameter, Name=f"{path}/{name}", WithDecryption=True)
    until(lambda: read("own"), lambda code: code == "OK", EVERYWHERE)
    assert read("customers") == "AccessDeniedException"


def test_paths(ssm, path):
    names = [f"{path}/a", f"{path}/b", f"{path}/deep/c"]
    for name in names:
        ssm.put_parameter(Name=name, Value=name, Type="StringList" if name.endswith("b") else "String")
    below = lambda **more: [one["Name"] for page in ssm.get_paginator("get_parameters_by_path").paginate(
        Path=path, PaginationConfig={"PageSize": 1}, **more) for one in page["Parameters"]]
    assert (below(), below(Recursive=True)) == (names[:2], names)
    assert below(Recursive=True, ParameterFilters=[{"Key": "Type", "Values": ["StringList"]}]) == names[1:2]
    answer = ssm.get_parameters(Names=[names[0], "no-such"])
    assert (len(answer["Parameters"]), answer["InvalidParameters"]) == (1, ["no-such"])
    answer = ssm.delete_parameters(Names=[names[0], "no-such"])
    assert (answer["DeletedParameters"], answer["InvalidParameters"]) == (names[:1], ["no-such"])
    assert outcome(ssm.get_parameter, Name=names[0]) == "ParameterNotFound"


def test_values_that_are_refused(ssm, path):
    put = lambda name, value="x", **more: outcome(ssm.put_parameter, Name=name, Value=value, **{"Type": "String", **more})
    assert put(f"{path}/x", "abc", AllowedPattern=r"^\d+$") == "ParameterPatternMismatchException"
    assert put(f"{path}/x", "123", AllowedPattern=r"^\d+$") == "OK"
    assert put(f"{path}/long", "x" * 4_097) == "ValidationException"
    assert put(f"{path}/long", "x" * 4_097, Tier="Advanced") == "OK"
    assert put("/aws/x") == "ValidationException"
    assert put(path + "/y" * 15) == "HierarchyLevelLimitExceededException"


def test_a_policy_ends_a_parameter(ssm, path):
    def ends(seconds):
        end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)
        return json.dumps([{"Type": "Expiration", "Version": "1.0", "Attributes": {"Timestamp": end.isoformat()}}])

    spared = {"Name": f"{path}/spared", "Value": "x", "Type": "String", "Tier": "Advanced", "Overwrite": True}
    for policies in ends(2), "[{}]":
        ssm.put_parameter(**spared, Policies=policies)
    ssm.put_parameter(Name=f"{path}/brief", Value="x", Type="String", Tier="Advanced", Policies=ends(2))
    ssm.put_parameter(Name=f"{path}/lasting", Value="x", Type="String", Tier="Advanced", Policies=ends(3_600))
    until(lambda: outcome(ssm.get_parameter, Name=f"{path}/brief"), lambda code: code == "ParameterNotFound")
    assert outcome(ssm.get_parameter, Name=f"{path}/lasting") == "OK"
    assert outcome(ssm.get_parameter, Name=spared["Name"]) == "OK"


def test_tags(ssm, path):
    ssm.put_parameter(Name=f"{path}/x", Value="x", Type="String", Tags=[{"Key": "a", "Value": "1"}])
    name = {"ResourceType": "Parameter", "ResourceId": f"{path}/x"}
    ssm.add_tags_to_resource(Tags=[{"Key": "b", "Value": "2"}], **name)
    ssm.remove_tags_from_resource(TagKeys=["a"], **name)
    assert ssm.list_tags_for_resource(**name)["TagList"] == [{"Key": "b", "Value": "2"}]
