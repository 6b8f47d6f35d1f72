"""Ten bugs that teams have met in production, each with its real library. docs/guides/rehearsal.md lists them.

Each test file checks three results: the flawed program with rehearsal mode off and on, and the correct one with it on.
The fixtures `account`, `module_account` and `faults` are those of Breakwater's pytest plugin.
"""

import os

import pytest


@pytest.fixture(scope="session")
def scale() -> float:
    """The scale of the region's delays. Below 1 the tests are quicker, but the outages are shorter than AWS's."""
    return float(os.environ.get("BREAKWATER_SCALE", "1"))
