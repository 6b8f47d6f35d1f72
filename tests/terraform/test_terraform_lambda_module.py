"""Examples of terraform-aws-modules' Lambda module (7.21.1) apply, plan no change, and are destroyed."""

import os
import sys

import boto3
import pytest
from lambda_lab import ARCHITECTURE, Function, Functions
from module_examples import MARKS, applied

pytestmark = [*MARKS, pytest.mark.uses("lambda")]
PROVIDERS = ("random", "external", "local", "null")
RUNTIME = "python3.12"
# The module installs a function's requirements with a local interpreter of the runtime's name.
CHANGES = {"simple": {}, "async": {"arm64": ARCHITECTURE, RUNTIME: "python{}.{}".format(*sys.version_info)}}


@pytest.mark.parametrize("example", CHANGES)
def test_an_example_is_applied_invoked_planned_and_destroyed(tmp_path, example):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    with Functions(session) as functions:
        functions.need_runtime(CHANGES[example].get(RUNTIME, RUNTIME))
    pages = functions.client.get_paginator("list_functions").paginate()
    query = f"Functions[?ends_with(FunctionName, '-lambda-{example}')]"
    # The module sets the hash of its zip file only in the run after the one that builds it.
    with applied(session, tmp_path, f"lambda/examples/{example}", CHANGES[example], PROVIDERS, applies=2):
        [function] = [Function(functions, one) for one in pages.search(query)]
        assert function({"a": 1}) == {"a": 1}
        function.logs("REPORT")
    assert list(pages.search(query)) == []
