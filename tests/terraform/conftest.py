"""Runs every test with each version of the provider."""


import pytest
from terraform_providers import VERSIONS


@pytest.fixture(autouse=True, params=VERSIONS)
def provider_version(request, monkeypatch):
    monkeypatch.setenv("BREAKWATER_TERRAFORM_PROVIDER", request.param)
