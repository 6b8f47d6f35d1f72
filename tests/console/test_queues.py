"""A queue's page: sending, polling, deleting, purging and moving dead letters back."""

import json

import pytest
from conftest import ONCE
from identities import allow, policy
from own_region import wait_for
from people import name

pytestmark = pytest.mark.uses("sqs")

BODY = "<b>Köln</b>\n  & more"


@pytest.fixture
def sqs(session):
    return session.client("sqs", config=ONCE)


@pytest.fixture
def new_queue(sqs):
    urls = []

    def create(suffix="", **attributes):
        queue = name("queue") + suffix
        urls.append(sqs.create_queue(QueueName=queue, Attributes=attributes)["QueueUrl"])
        return queue, urls[-1]

    yield create
    for url in urls:
        sqs.delete_queue(QueueUrl=url)


def counts(at):
    return [int(at.text(selector)) for selector in ("#available", "#in-flight")]


def press_for_first_message(at, button):
    at.driver.find_element("name", "handle0").click()
    at.press(button)


def test_messages_are_sent_polled_released_deleted_and_purged(at, sqs, new_queue, person, account):
    queue, url = new_queue(".fifo", FifoQueue="true", VisibilityTimeout="77")
    at.sign_in(account, person, page="queues")
    at.follow(queue)
    assert "77 s" in at.text("#attributes")
    at.fill(Body=BODY, Message_group="not valid", Deduplication_ID="1")
    at.press("Send")
    assert "MessageGroupId" in at.notice
    at.fill(Message_group="orders")
    at.press("Send")
    assert (at.notice, counts(at)) == ("The message was sent.", [1, 0])
    at.press("Poll for messages")
    assert (at.text("#messages pre"), counts(at)) == (BODY, [0, 1])
    press_for_first_message(at, "Release selected")
    assert sqs.receive_message(QueueUrl=url, VisibilityTimeout=0)["Messages"][0]["Body"] == BODY

    attributes = {"shop": {"DataType": "String", "StringValue": "<i>Bonn</i>"}}
    sqs.send_message(
        QueueUrl=url, MessageBody="b", MessageGroupId="orders", MessageDeduplicationId="2", MessageAttributes=attributes)
    at.press("Poll for messages")
    assert [row[2] for row in at.rows("#messages")] == ["3", "1"] and "<i>Bonn</i>" in at.text("#messages")
    press_for_first_message(at, "Delete selected")
    assert counts(at) == [0, 1]
    at.open_up("Purge")
    at.press("Delete all messages")
    assert counts(at) == [0, 0]
    at.follow("All attributes and tags")
    at.follow("Overview")
    assert at.title == queue


def test_dead_letters_are_moved_back_unless_that_is_denied(at, sqs, new_queue, person, account):
    dead, dead_url = new_queue()
    arn = f"arn:aws:sqs:us-east-1:{account}:{dead}"
    source, url = new_queue(RedrivePolicy=json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1}))
    sqs.send_message(QueueUrl=url, MessageBody="poison")
    wait_for("a dead letter", lambda: not sqs.receive_message(QueueUrl=url, VisibilityTimeout=0).get("Messages"))
    denial = allow("sqs:StartMessageMoveTask", arn, Principal="*") | {"Effect": "Deny"}
    sqs.set_queue_attributes(QueueUrl=dead_url, Attributes={"Policy": policy(denial)})
    at.sign_in(account, person, page=f"queue?name={source}")
    at.follow(dead)
    at.press("Move messages back")
    assert "AccessDenied" in at.notice and counts(at) == [1, 0]
    sqs.set_queue_attributes(QueueUrl=dead_url, Attributes={"Policy": ""})
    at.press("Move messages back")
    wait_for("the redrive", lambda: at.open(f"queue?name={dead}") or at.text("#redrive") == "COMPLETED, 1 moved")
    at.follow(source)
    assert counts(at) == [1, 0]
