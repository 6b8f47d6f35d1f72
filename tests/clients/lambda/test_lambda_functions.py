"""Functions, their code, versions, aliases and layers."""

import base64
import hashlib
import json
import os
import urllib.error
import urllib.request

import pytest
from buckets import temporary_bucket
from calls import outcome, until
from identities import name
from lambda_lab import CONFLICT, ECHO, INVALID, NOT_FOUND, Functions, zip_of

pytestmark = pytest.mark.uses("cloudtrail", "s3")

STALE = "PreconditionFailedException"


def returning(expression):
    return {"index.py": f"import os\ndef handler(event, context):\n    return {expression}\n"}


def download(url):
    try:
        with urllib.request.urlopen(url, timeout=60) as response:
            return response.read()
    except urllib.error.HTTPError as error:
        return error.code


def test_a_function_is_created_updated_downloaded_and_deleted(functions):
    code = zip_of(returning("os.environ.get('STAGE')"))
    function = functions.create(code, Environment={"Variables": {"STAGE": "test"}}, Tags={"team": "a"})
    found = functions.client.get_function(FunctionName=function.arn)
    first = found["Configuration"]
    assert (first["CodeSize"], base64.b64decode(first["CodeSha256"])) == (len(code), hashlib.sha256(code).digest())
    assert (first["Environment"], found["Tags"], function()) == (
        {"Variables": {"STAGE": "test"}},
        {"team": "a"},
        "test",
    )
    link = found["Code"]["Location"]
    assert [download(url) for url in (link, link.replace("Expires=", "Expires=1"), link.split("?")[0])] == [
        code,
        403,
        403,
    ]
    assert outcome(functions.client.create_function, **functions.request(FunctionName=function.name)) == CONFLICT

    function.call("update_function_configuration", Environment={"Variables": {}}, RevisionId=first["RevisionId"])
    assert function.outcome("update_function_code", ZipFile=code, RevisionId=first["RevisionId"]) == STALE
    function.call("update_function_code", ZipFile=zip_of(returning("2")), DryRun=True)
    assert function() is None
    function.call("update_function_code", ZipFile=zip_of(returning("2")))
    assert function() == 2
    assert function.call("delete_function")["ResponseMetadata"]["HTTPStatusCode"] == 204
    assert [function.outcome(call) for call in ("invoke", "get_function", "delete_function")] == [NOT_FOUND] * 3


def test_invalid_and_unsupported_settings_are_refused(functions, account):
    request = functions.request()
    for members, error in [
        ({"Runtime": "java21"}, INVALID),
        ({"PackageType": "Image"}, INVALID),
        ({"SnapStart": {"ApplyOn": "PublishedVersions"}}, INVALID),
        ({"Timeout": 901}, "ValidationException"),
        ({"MemorySize": 10_241}, "ValidationException"),
        ({"FunctionName": "a" * 65}, INVALID),
        ({"Code": {}}, INVALID),
        ({"Code": {"ZipFile": b"not a zip file"}}, INVALID),
        ({"Code": {"ZipFile": zip_of({})}}, INVALID),
        ({"Code": {"S3Bucket": name("absent"), "S3Key": "a"}}, INVALID),
        ({"Environment": {"Variables": {"AWS_REGION": "a"}}}, INVALID),
        ({"Environment": {"Variables": {"LONG": "a" * 4_096}}}, INVALID),
        ({"Layers": [f"arn:aws:lambda:us-east-1:{account}:layer:absent:1"]}, INVALID),
        ({"LoggingConfig": {"LogFormat": "Text", "SystemLogLevel": "WARN"}}, INVALID),
        ({"DeadLetterConfig": {"TargetArn": f"arn:aws:sqs:us-east-1:{account}:forbidden"}}, INVALID),
    ]:
        assert outcome(functions.client.create_function, **request | members) == error, members


def test_versions_are_immutable_and_an_alias_splits_calls_between_them(functions):
    function = functions.create(returning("'old'"), Publish=True)
    assert function.call("publish_version")["Version"] == "1"
    second = function.call("update_function_code", ZipFile=zip_of(returning("'new'")), Publish=True)
    assert second["FunctionArn"] == f"{function.arn}:2"
    assert function.outcome("publish_version", CodeSha256="other") == INVALID
    halves = {"AdditionalVersionWeights": {"2": 0.5}}
    for version, result in ("$LATEST", INVALID), ("2", INVALID), ("3", NOT_FOUND), ("1", "OK"), ("1", CONFLICT):
        assert function.outcome("create_alias", Name="live", FunctionVersion=version, RoutingConfig=halves) == result
    responses = [function.invoke(Qualifier="live") for _ in range(30)]
    assert {(one["ExecutedVersion"], one["Payload"]) for one in responses} == {("1", "old"), ("2", "new")}
    assert function.call("get_alias", Name="live")["RoutingConfig"] == halves
    assert function.outcome("delete_function", Qualifier="2") == CONFLICT
    assert function.outcome("update_alias", Name="live", RevisionId="other") == STALE
    function.call("update_alias", Name="live", RoutingConfig={})
    assert [len(function.call("list_aliases", FunctionVersion=version)["Aliases"]) for version in "12"] == [1, 0]
    function.call("delete_function", Qualifier="2")
    function.call("delete_alias", Name="live")
    assert [function.outcome("invoke", Qualifier=one) for one in ("1", "2", "live")] == ["OK", NOT_FOUND, NOT_FOUND]


def test_lists_have_pages_and_reservations_count_against_the_account(rehearsal_account):
    with Functions(rehearsal_account) as own:
        first, second = (own.create(FunctionName=letter, Publish=True) for letter in "ab")

        def listed(operation, path, **members):
            return list(
                own.client.get_paginator(operation).paginate(PaginationConfig={"PageSize": 1}, **members).search(path)
            )

        assert listed("list_functions", "Functions[].FunctionArn") == [first.arn, second.arn]
        versions = [f"{one.arn}:{version}" for one in (first, second) for version in ("$LATEST", "1")]
        assert listed("list_functions", "Functions[].FunctionArn", FunctionVersion="ALL") == versions
        assert listed("list_versions_by_function", "Versions[].FunctionArn", FunctionName="a") == versions[:2]
        own.layer({"a": ""}, LayerName="shared", CompatibleRuntimes=["python3.13"])
        own.layer({"a": ""}, LayerName="shared")
        assert listed("list_layer_versions", "LayerVersions[].Version", LayerName="shared") == [2, 1]
        assert listed("list_layers", "Layers[].LatestMatchingVersion.Version") == [2]
        assert listed("list_layers", "Layers[].LatestMatchingVersion.Version", CompatibleRuntime="python3.13") == [1]
        reservations = [
            one.outcome("put_function_concurrency", ReservedConcurrentExecutions=500) for one in (first, first, second)
        ]
        assert reservations == ["OK", "OK", INVALID]
        settings = own.client.get_account_settings()
        assert (
            settings["AccountLimit"]["UnreservedConcurrentExecutions"],
            settings["AccountUsage"]["FunctionCount"],
        ) == (500, 2)


def test_code_comes_from_a_version_in_s3_and_a_later_layer_wins(functions, session):
    s3 = session.client("s3")
    layers = [functions.layer({"python/shared.py": f"VALUE = {value}"}) for value in (1, 2)]
    with temporary_bucket(s3) as bucket:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        version = s3.put_object(Bucket=bucket, Key="a", Body=zip_of(returning("__import__('shared').VALUE")))[
            "VersionId"
        ]
        s3.put_object(Bucket=bucket, Key="a", Body=b"newer")
        code = {"S3Bucket": bucket, "S3Key": "a", "S3ObjectVersion": version}
        function = functions.create(Code=code, Layers=[layer["LayerVersionArn"] for layer in layers])
    functions.client.delete_layer_version(LayerName=layers[1]["LayerArn"], VersionNumber=1)
    assert [outcome(functions.client.get_layer_version_by_arn, Arn=one["LayerVersionArn"]) for one in layers] == [
        "OK",
        NOT_FOUND,
    ]
    assert function() == 2


def test_events_have_the_names_of_aws_and_neither_code_nor_variables(functions, session):
    function = functions.create(Environment={"Variables": {"TOKEN": "a-secret-value"}})
    trail = session.client("cloudtrail")

    def creations():
        lookup = [{"AttributeKey": "ResourceName", "AttributeValue": function.name}]
        pages = trail.get_paginator("lookup_events").paginate(LookupAttributes=lookup)
        return list(pages.search("Events[?EventName=='CreateFunction20150331'].CloudTrailEvent"))

    [event] = until(creations, bool, 60)
    assert json.loads(event)["requestParameters"]["code"] == {} and "a-secret-value" not in event


@pytest.mark.long
@pytest.mark.parametrize("megabytes", [49, 70])
def test_large_code_is_uploaded_directly_or_through_s3(functions, session, megabytes):
    code = zip_of({"index.py": ECHO, "data": os.urandom(megabytes << 20)})
    function = functions.create()
    direct = function.outcome("update_function_code", ZipFile=code)
    assert direct == ("OK" if megabytes < 50 else "RequestEntityTooLargeException")
    s3 = session.client("s3")
    with temporary_bucket(s3) as bucket:
        s3.put_object(Bucket=bucket, Key="a", Body=code)
        function.call("update_function_code", S3Bucket=bucket, S3Key="a")
    assert function(1) == 1
    assert hash(download(function.call("get_function")["Code"]["Location"])) == hash(code)
