"""The example of terraform-aws-modules' SQS module (4.3.1) applies, plans no change, and is destroyed."""

import os

import boto3
import pytest
from module_examples import MARKS, applied

pytestmark = [*MARKS, pytest.mark.uses("sqs")]


def test_the_example_is_applied_planned_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    sqs = session.client("sqs")
    urls = lambda: sqs.list_queues(QueueNamePrefix="ex-complete").get("QueueUrls", [])
    with applied(session, tmp_path, "sqs/examples/complete", {}):
        assert len(urls()) == 10
        assert sum(len(sqs.list_dead_letter_source_queues(QueueUrl=url)["queueUrls"]) for url in urls()) == 4
    assert urls() == []
