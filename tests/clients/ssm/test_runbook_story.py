"""Runs docs/guides/patching.md as it is written: findings, a rollback from snapshots, a maintenance window, and compliance."""

import pytest
from page_story import run_page

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.uses("ec2", "inspector2")]


@pytest.mark.no_retry
def test_the_page_works_as_written(session):
    run_page(session, "docs/guides/patching.md")
