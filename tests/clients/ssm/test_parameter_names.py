"""The ways to refer to a parameter: with or without a slash, by label, and as a reference to a secret. Also its patterns."""

import json

import pytest
from calls import outcome
from identities import allow, name
from key_users import DENIED

pytestmark = pytest.mark.uses("secretsmanager")

REFERENCE = "/aws/reference/secretsmanager/"


def test_a_name_with_and_without_a_slash_is_one_parameter(ssm, new_parameter):
    plain = new_parameter(name("plain"))
    assert ssm.get_parameter(Name=f"/{plain}")["Parameter"]["Value"] == "first"
    assert outcome(ssm.put_parameter, Name=f"/{plain}", Value="x", Type="String") == "ParameterAlreadyExists"
    assert ssm.put_parameter(Name=f"/{plain}", Value="second", Overwrite=True)["Version"] == 2
    assert ssm.get_parameter(Name=plain)["Parameter"]["Value"] == "second"
    ssm.delete_parameter(Name=f"/{plain}")
    assert outcome(ssm.get_parameter, Name=plain) == "ParameterNotFound"
    assert ssm.get_parameter(Name=new_parameter(f"/{plain}")[1:])["Parameter"]["Version"] == 1


def test_a_label_filter_selects_the_labelled_version(ssm, new_parameter):
    path = f"/{name('path')}"
    labelled, _ = new_parameter(f"{path}/labelled", Type="SecureString"), new_parameter(f"{path}/other")
    ssm.label_parameter_version(Name=labelled, Labels=["stable"])
    ssm.put_parameter(Name=labelled, Value="second", Overwrite=True)
    found = ssm.get_parameters_by_path(Path=path, WithDecryption=True, ParameterFilters=[{"Key": "Label", "Values": ["stable"]}])
    assert [(one["Name"], one["Value"], one["Version"]) for one in found["Parameters"]] == [(labelled, "first", 1)]


def test_a_reference_reads_a_secret_with_the_callers_permissions(ssm, secrets, new_secret, new_user):
    secret = name("secret")
    arn, reference = new_secret(Name=secret), REFERENCE + secret
    secrets.put_secret_value(SecretId=secret, SecretString="second")
    parameter = ssm.get_parameter(Name=reference, WithDecryption=True)["Parameter"]
    assert (parameter["Value"], parameter["Type"], json.loads(parameter["SourceResult"])["ARN"]) == (
        "second", "SecureString", arn)
    several = ssm.get_parameters(Names=[f"{reference}:AWSPREVIOUS", f"{reference}-missing"], WithDecryption=True)
    assert ([one["Value"] for one in several["Parameters"]], several["InvalidParameters"]) == (
        ["first"], [f"{reference}-missing"])
    assert outcome(ssm.get_parameter, Name=reference) == "ValidationException"
    for action in ("ssm:*", "secretsmanager:*"):
        assert outcome(new_user(allow(action, "*")).client("ssm").get_parameter, Name=reference, WithDecryption=True) == DENIED


def test_a_reference_is_no_way_around_a_secrets_demand_for_tls(ssm, secrets, new_secret):
    secret = name("secret")
    new_secret(Name=secret)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "secretsmanager:GetSecretValue", "Resource": "*",
            "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
    secrets.put_resource_policy(SecretId=secret, ResourcePolicy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    assert outcome(ssm.get_parameter, Name=REFERENCE + secret, WithDecryption=True) == DENIED


def test_an_allowed_pattern_has_the_syntax_of_java(ssm, new_parameter):
    parameter = new_parameter(name("pattern"))
    for pattern, good, bad in [("^(?!.*--)[a-z-]+$", "a-b", "a--b"), (r"^\p{Alnum}+$", "a1", "a_1"),
                               (r"^[\w-.]+$", "a-b.c", "a b")]:
        outcomes = [outcome(ssm.put_parameter, Name=parameter, Value=value, Overwrite=True, AllowedPattern=pattern)
                    for value in (good, bad)]
        assert outcomes == ["OK", "ParameterPatternMismatchException"], pattern


def test_naming_one_version_does_not_delete_the_parameter(ssm, new_parameter):
    parameter, other = new_parameter(name("versions")), new_parameter(name("other"))
    ssm.put_parameter(Name=parameter, Value="second", Overwrite=True)
    assert outcome(ssm.delete_parameter, Name=f"{parameter}:1") == "ValidationException"
    assert outcome(ssm.delete_parameters, Names=[other, f"{parameter}:1"]) == "ValidationException"
    assert [one["Value"] for one in ssm.get_parameters(Names=[parameter, other])["Parameters"]] == ["second", "first"]
