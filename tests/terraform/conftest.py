"""Runs every test with each version of the provider."""

import pathlib
import sys

import pytest

sys.path.append(str(pathlib.Path(__file__).parents[1] / "clients"))
from terraform_providers import VERSIONS


@pytest.fixture(autouse=True, params=VERSIONS)
def provider_version(request, monkeypatch):
    monkeypatch.setenv("BREAKWATER_TERRAFORM_PROVIDER", request.param)
