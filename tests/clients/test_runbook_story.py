"""Runs docs/guides/patching.md as it is written: findings, a rollback from snapshots, a maintenance window, and compliance."""

import pytest
from ec2_lab import long_only
from page_story import run_page


@long_only
@pytest.mark.no_retry
def test_the_page_works_as_written(session):
    run_page(session, "docs/guides/patching.md")
