"""Fixtures for the tests of rehearsal mode, which each switch it on in an account of their own."""

import contextlib
import os
import pathlib
import sys
from collections.abc import Iterator

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "packaging/python"))
from breakwater import Account, Region


@contextlib.contextmanager
def new_account(region: Region) -> Iterator[Account]:
    """Unlike the plugin's accounts, it leaves the environment to the other tests."""
    account = Account(region, *region.client.create_account())
    try:
        yield account
    finally:
        try:
            account.faults.end_all()
        finally:
            region.client.delete_account(account.id)


@pytest.fixture(scope="session")
def rehearsal_region() -> Region:
    """The region that the client tests share."""
    return Region.named(os.environ["BREAKWATER_NAME"])


@pytest.fixture
def rehearsal_account(rehearsal_region: Region) -> Iterator[Account]:
    with new_account(rehearsal_region) as account:
        yield account


@pytest.fixture(scope="module")
def rehearsal_module_account(rehearsal_region: Region) -> Iterator[Account]:
    with new_account(rehearsal_region) as account:
        yield account
