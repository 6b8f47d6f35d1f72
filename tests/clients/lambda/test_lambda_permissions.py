"""Roles, the policies of functions and layers, other accounts, and the keys of variables."""

import json

import pytest
from buckets import temporary_bucket
from calls import outcome
from identities import allow, policy, settles, trust
from lambda_lab import CONFLICT, DENIED, INVALID, NOT_FOUND, TRUST, Functions, zip_of

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("s3")]
VARIABLES = {"Variables": {"TOKEN": "secret"}}


def test_a_role_must_be_passed_and_must_trust_lambda(functions, new_user, iam, account):
    function = functions.create()
    to_lambda = {"StringEquals": {"iam:PassedToService": "lambda.amazonaws.com"}}
    user = new_user(allow("lambda:*", "*"), allow("iam:PassRole", function.role, Condition=to_lambda)).client("lambda")
    settles(user.update_function_configuration, "OK", FunctionName=function.name, Role=function.role)
    assert outcome(user.update_function_configuration, FunctionName=function.name, Role=functions.role()) == DENIED
    assert outcome(user.create_function, **functions.request()) == DENIED
    assert function.outcome("update_function_configuration", Role="arn:aws:iam::999999999999:role/a") == DENIED
    iam.update_assume_role_policy(RoleName=function.role.split("/")[1], PolicyDocument=policy(trust(account)))
    assert function.outcome("update_function_configuration", Role=function.role) == INVALID
    assert function.outcome("invoke") == DENIED


def test_a_caller_needs_permissions_for_the_object_the_layers_and_the_tags(functions, new_user, session):
    function = functions.create(Tags={"team": "a"})
    user = new_user(allow(["lambda:Update*", "lambda:GetFunction"], "*")).client("lambda")
    settles(user.get_function, "OK", FunctionName=function.name)
    assert {"Tags", "TagsError"} & user.get_function(FunctionName=function.name).keys() == {"TagsError"}
    layers = [functions.layer({"a": ""})["LayerVersionArn"]]
    assert outcome(user.update_function_configuration, FunctionName=function.name, Layers=layers) == DENIED
    s3 = session.client("s3")
    with temporary_bucket(s3) as bucket:
        s3.put_object(Bucket=bucket, Key="a", Body=zip_of({"a": ""}))
        assert outcome(user.update_function_code, FunctionName=function.name, S3Bucket=bucket, S3Key="a") == DENIED


def test_the_policy_of_an_alias_admits_another_account_only_to_that_alias(functions, rehearsal_account):
    function = functions.create(Environment=VARIABLES)
    alias = function.call("create_alias", Name="live", FunctionVersion="$LATEST")["AliasArn"]
    other = rehearsal_account.client("lambda")
    assert [outcome(other.invoke, FunctionName=arn) for arn in (alias, f"{function.arn}-absent")] == [DENIED] * 2
    statement = function.permit(rehearsal_account.id, Qualifier="live", Action="lambda:*")
    settles(other.invoke, "OK", FunctionName=alias, InvocationType="DryRun")
    assert "LogResult" not in other.invoke(FunctionName=alias, LogType="Tail")
    assert list(other.get_function_configuration(FunctionName=alias)["Environment"]) == ["Error"]
    assert outcome(other.invoke, FunctionName=function.arn) == DENIED
    assert outcome(other.update_function_code, FunctionName=alias, ZipFile=zip_of({"a": ""})) == INVALID
    assert outcome(other.remove_permission, FunctionName=alias, StatementId=statement) == DENIED
    assert function.outcome("get_policy") == NOT_FOUND
    function.call("delete_alias", Name="live")
    function.call("create_alias", Name="live", FunctionVersion="$LATEST")
    settles(other.invoke, DENIED, FunctionName=alias)


def test_statements_are_added_and_removed_and_do_not_pass_to_a_new_role_of_the_same_name(functions, iam, account):
    function = functions.create()
    role = iam.create_role(RoleName=function.name, AssumeRolePolicyDocument=TRUST)["Role"]
    first = function.permit(role["Arn"])
    iam.delete_role(RoleName=function.name)
    assert [outcome(function.permit, principal=one) for one in (role["Arn"], "nobody")] == [INVALID] * 2
    iam.create_role(RoleName=function.name, AssumeRolePolicyDocument=TRUST)
    functions.callback(iam.delete_role, RoleName=function.name)
    second = function.permit("s3.amazonaws.com", SourceArn="arn:aws:s3:::a", SourceAccount=account)
    assert function.outcome("add_permission", StatementId=second, Action="lambda:*", Principal="*") == CONFLICT
    current = function.call("get_policy")
    by_role, by_service = json.loads(current["Policy"])["Statement"]
    assert by_role["Principal"] == {"AWS": role["RoleId"]}
    assert by_service["Condition"] == {
        "StringEquals": {"AWS:SourceAccount": account},
        "ArnLike": {"AWS:SourceArn": "arn:aws:s3:::a"},
    }
    removals = [
        function.outcome("remove_permission", StatementId=one, RevisionId=current["RevisionId"])
        for one in (first, second)
    ]
    assert removals == ["OK", "PreconditionFailedException"]
    assert [function.outcome("remove_permission", StatementId=second) for _ in range(2)] == ["OK", NOT_FOUND]


def test_a_shared_layer_outlives_its_permission_and_its_account(functions, rehearsal_account, account):
    owner = Functions(rehearsal_account)
    layer = owner.layer({"python/shared.py": "def handler(event, context):\n    return 7"})
    arn = layer["LayerVersionArn"]
    version = {"LayerName": layer["LayerArn"], "VersionNumber": 1}
    assert outcome(functions.client.create_function, **functions.request(Layers=[arn])) == DENIED
    owner.client.add_layer_version_permission(
        **version, StatementId="a", Action="lambda:GetLayerVersion", Principal=account
    )
    assert json.loads(owner.client.get_layer_version_policy(**version)["Policy"])["Statement"][0]["Resource"] == arn
    assert functions.client.get_layer_version(**version)["LayerVersionArn"] == arn
    assert outcome(functions.client.delete_layer_version, **version) == DENIED
    function = functions.create(Handler="shared.handler", Layers=[arn])
    owner.client.remove_layer_version_permission(**version, StatementId="a")
    assert outcome(functions.client.get_layer_version, **version) == DENIED
    rehearsal_account.reset()
    assert (owner.client.list_layers()["Layers"], function()) == ([], 7)


def test_variables_under_a_key_need_that_key(functions, kms, new_key, new_user):
    key = new_key()
    source = "import os\ndef handler(event, context):\n    return os.environ['TOKEN']"
    function = functions.create(source, Environment=VARIABLES, KMSKeyArn=key)
    user = new_user(allow("lambda:*", "*")).client("lambda")
    settles(user.get_function, "OK", FunctionName=function.name)
    assert user.get_function_configuration(FunctionName=function.name)["Environment"]["Error"]["ErrorCode"] == DENIED
    assert outcome(user.update_function_configuration, FunctionName=function.name, KMSKeyArn="") == INVALID
    kms.disable_key(KeyId=key)
    assert function.outcome("invoke") == "KMSDisabledException"
    kms.enable_key(KeyId=key)
    assert function() == "secret"
    function.call("update_function_configuration", KMSKeyArn="")
    assert user.get_function_configuration(FunctionName=function.name)["Environment"] == VARIABLES
    assert len(kms.list_grants(KeyId=key)["Grants"]) == 1
    function.call("delete_function")
    assert kms.list_grants(KeyId=key)["Grants"] == []
