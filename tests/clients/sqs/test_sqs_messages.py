"""Sending, receiving and deleting messages of standard and FIFO queues."""

import hashlib
import json
import struct
import urllib.parse
from xml.etree import ElementTree

import pytest
from calls import until
from sqs_lab import INVALID, LEGACY, NO_QUEUE, TIMEOUT_S, SignedRequest, bodies, json_request, long_polls, read_json

MIB = 1 << 20
FIFO = {"FifoQueue": True, "ContentBasedDeduplication": True, "VisibilityTimeout": 600}


def entries(*texts):
    return [{"Id": str(number), "MessageBody": text} for number, text in enumerate(texts)]


@pytest.mark.smoke("sqs")
def test_a_message_is_hidden_until_its_timeout_and_gone_after_its_deletion(new_queue):
    queue = new_queue(VisibilityTimeout=600)
    text = ' <a href="&amp;">Köln 🌊\r\n'
    sent = queue.send(text)
    [first] = queue.receive()
    assert (first["Body"], first["MessageId"]) == (text, sent["MessageId"])
    assert first["MD5OfBody"] == sent["MD5OfMessageBody"] == hashlib.md5(text.encode()).hexdigest()
    assert queue.receive() == [] and queue.counts() == [0, 1, 0]
    assert queue.hide(first, 1) == "OK"
    [second] = queue.receive(WaitTimeSeconds=15)
    assert second["Attributes"] == first["Attributes"] | {"ApproximateReceiveCount": "2"}
    assert queue.delete(second) == "OK" and queue.counts() == [0, 0, 0]


@pytest.mark.smoke
def test_a_messages_delay_replaces_that_of_its_queue(new_queue):
    queue = new_queue(DelaySeconds=900)
    queue.send("late")
    queue.send("soon", DelaySeconds=1)
    [message] = queue.receive(WaitTimeSeconds=15)
    times = message["Attributes"]
    assert int(times["ApproximateFirstReceiveTimestamp"]) >= int(times["SentTimestamp"]) + 1000
    assert message["Body"] == "soon" and queue.counts() == [0, 1, 1]


@pytest.mark.smoke
def test_a_receive_waits_as_long_as_its_queue_says(new_queue):
    queue = new_queue(ReceiveMessageWaitTimeSeconds=15)
    queue.send("delayed", DelaySeconds=2)
    assert bodies(queue.receive()) == ["delayed"]


@pytest.mark.smoke
def test_a_batch_reports_each_entry(new_queue):
    queue = new_queue()
    sent = queue.call("send_message_batch", Entries=entries("a", "\0", "c"))
    assert [(one["Id"], one["Code"], one["SenderFault"]) for one in sent["Failed"]] == [("1", "InvalidMessageContents", True)]
    handles = [{"Id": one["Body"], "ReceiptHandle": one["ReceiptHandle"]} for one in queue.receive()]
    handles.append({"Id": "b", "ReceiptHandle": "none"})
    changed = queue.call("change_message_visibility_batch", Entries=[one | {"VisibilityTimeout": 600} for one in handles])
    for response in changed, queue.call("delete_message_batch", Entries=handles):
        assert [one["Id"] for one in response["Successful"]] == ["a", "c"]
        assert [one["Code"] for one in response["Failed"]] == ["ReceiptHandleIsInvalid"]
    assert queue.counts() == [0, 0, 0]


def test_requests_beyond_the_limits_are_refused(new_queue):
    queue = new_queue()
    for batch, code in [
        ([], "EmptyBatchRequest"),
        (entries(*"abcdefghijk"), "TooManyEntriesInBatchRequest"),
        (entries("a") * 2, "BatchEntryIdsNotDistinct"),
        (entries("a" * MIB, "b"), "BatchRequestTooLong"),
    ]:
        assert queue.outcome("send_message_batch", Entries=batch) == LEGACY + code
    eleven = {key: {"DataType": "String", "StringValue": key} for key in "abcdefghijk"}
    for members in {"MessageBody": "a" * (MIB + 1)}, {"DelaySeconds": 901}, {"MessageAttributes": eleven}:
        assert queue.outcome("send_message", **{"MessageBody": "a"} | members) == INVALID
    for members in {"WaitTimeSeconds": 21}, {"MaxNumberOfMessages": 11}, {"VisibilityTimeout": 43_201}:
        assert queue.outcome("receive_message", **members) == INVALID
    largest = "ö" * (MIB // 2)
    for _ in range(10):
        queue.send(largest)
    assert [text == largest for text in bodies(queue.receive())] == [True] * 10


@pytest.mark.smoke
def test_a_message_without_attributes_has_neither_the_member_nor_its_checksum(session, new_queue):
    queue = new_queue()
    sent = read_json(json_request(session, queue, "SendMessage", MessageBody="a", MessageAttributes={}).send())
    assert set(sent) == {"MessageId", "MD5OfMessageBody"}
    receive = json_request(session, queue, "ReceiveMessage", MessageAttributeNames=["All"])
    assert set(read_json(receive.send())["Messages"][0]) == {"MessageId", "ReceiptHandle", "MD5OfBody", "Body"}
    assert read_json(receive.send()) == {}


def checksum(attributes):
    field = lambda data: struct.pack(">I", len(data)) + data
    digest = hashlib.md5()
    for key, one in sorted(attributes.items()):
        value = b"\2" + field(one["BinaryValue"]) if "BinaryValue" in one else b"\1" + field(one["StringValue"].encode())
        digest.update(field(key.encode()) + field(one["DataType"].encode()) + value)
    return digest.hexdigest()


@pytest.mark.smoke
def test_the_checksum_covers_custom_types_and_only_the_returned_attributes(new_queue):
    queue = new_queue(VisibilityTimeout=0)
    order = {
        "order.photo": {"DataType": "Binary.png", "BinaryValue": b"\0\xff"},
        "order.count": {"DataType": "Number.java.lang.Long", "StringValue": "42"},
    }
    attributes = order | {"Town": {"DataType": "String.name", "StringValue": "Köln"}}
    assert queue.send("a", MessageAttributes=attributes)["MD5OfMessageAttributes"] == checksum(attributes)
    for selector, expected in ("All", attributes), (".*", attributes), ("order.*", order):
        [message] = queue.receive(MessageAttributeNames=[selector])
        assert (message["MessageAttributes"], message["MD5OfMessageAttributes"]) == (expected, checksum(expected))


@pytest.mark.smoke
def test_a_malformed_handle_fails_and_an_outdated_one_succeeds(new_queue):
    queue = new_queue()
    queue.send("a")
    [message] = queue.receive()
    for handle in "none", message["ReceiptHandle"][4:], message["ReceiptHandle"].swapcase():
        assert queue.delete({"ReceiptHandle": handle}) == "ReceiptHandleIsInvalid"
    assert new_queue().delete(message) == "ReceiptHandleIsInvalid"
    assert [queue.delete(message), queue.delete(message), queue.hide(message, 5)] == ["OK", "OK", INVALID]


@pytest.mark.smoke
def test_a_missing_queue_has_the_codes_of_both_protocols(session, sqs, new_queue):
    queue = new_queue()
    with pytest.raises(sqs.exceptions.QueueDoesNotExist, match=NO_QUEUE):
        sqs.get_queue_url(QueueName="absent")
    response = json_request(session, queue, "ReceiveMessage", QueueUrl=f"{queue.url}-absent").send().getresponse()
    assert (response.status, response.headers["x-amzn-query-error"]) == (400, f"{NO_QUEUE};Sender")
    assert json.load(response)["__type"] == "com.amazonaws.sqs#QueueDoesNotExist"


@pytest.mark.smoke
def test_a_group_whose_message_is_released_comes_after_the_others(new_queue):
    queue, received = new_queue(**FIFO), []
    for group in "ab":
        queue.send(group, MessageGroupId=group)
    for _ in range(6):
        [message] = queue.receive(1)
        received.append(message["Body"])
        queue.hide(message, 0)
    assert received == ["a", "b"] * 3


def test_a_send_does_not_unlock_a_group_in_flight(new_queue):
    queue = new_queue(**FIFO)
    queue.send("a1", MessageGroupId="a")
    [first] = queue.receive()
    queue.send("a2", MessageGroupId="a")
    queue.send("b1", MessageGroupId="b")
    assert bodies(queue.receive()) == ["b1"]
    queue.delete(first)
    assert bodies(queue.receive()) == ["a2"]


@pytest.mark.smoke
def test_nothing_overtakes_a_message_whose_visibility_was_extended(new_queue):
    queue = new_queue(**FIFO)
    numbers = [int(queue.send(text, MessageGroupId="g")["SequenceNumber"]) for text in "abc"]
    assert numbers == sorted(set(numbers))
    first, second = queue.receive(2)
    assert [queue.hide(first, 900), queue.hide(second, 0)] == ["OK", "OK"]
    assert queue.receive() == []
    queue.hide(first, 0)
    assert bodies(queue.receive()) == ["a", "b", "c"]


@pytest.mark.parametrize(("scope", "expected"), [("queue", []), ("messageGroup", ["other group"])])
@pytest.mark.smoke
def test_deduplication_outlasts_the_message_within_its_scope(new_queue, scope, expected):
    queue = new_queue(FifoQueue=True, DeduplicationScope=scope)
    first = queue.send("first", MessageGroupId="a", MessageDeduplicationId="1")
    queue.consume(1)
    assert queue.send("again", MessageGroupId="a", MessageDeduplicationId="1")["MessageId"] == first["MessageId"]
    queue.send("other group", MessageGroupId="b", MessageDeduplicationId="1")
    assert bodies(queue.receive()) == expected
    assert queue.outcome("send_message", MessageBody="a", MessageGroupId="a") == INVALID


def test_a_repeated_receive_attempt_returns_the_same_messages(new_queue):
    queue = new_queue(**FIFO)
    queue.send("a", MessageGroupId="a")
    [message] = queue.receive(ReceiveRequestAttemptId="1")
    assert queue.receive(ReceiveRequestAttemptId="2") == []
    assert queue.receive(ReceiveRequestAttemptId="1") == [message]


def test_a_query_client_posts_forms_to_the_queues_url(session, new_queue):
    queue = new_queue()

    def call(action, fields, url=queue.url):
        form = urllib.parse.urlencode({"Action": action, "Version": "2012-11-05", **fields})
        request = SignedRequest(session, url, {"Content-Type": "application/x-www-form-urlencoded"}, form)
        document = ElementTree.parse(request.send().getresponse())
        return lambda path: document.findtext("{*}" + path.replace("/", "/{*}"))

    call("SetQueueAttributes", {"Attribute.1.Name": "VisibilityTimeout", "Attribute.1.Value": "600"})
    described = call("GetQueueAttributes", {"AttributeName.1": "VisibilityTimeout"})
    assert described("GetQueueAttributesResult/Attribute/Value") == "600"
    attribute = {"Name": "n", "Value.DataType": "Number", "Value.StringValue": "7"}
    entry = {"Id": "a", "MessageBody": "<&>\r\n"} | {f"MessageAttribute.1.{key}": value for key, value in attribute.items()}
    sent = call("SendMessageBatch", {f"SendMessageBatchRequestEntry.1.{key}": value for key, value in entry.items()})
    assert sent("SendMessageBatchResult/SendMessageBatchResultEntry/Id") == "a"
    received = call("ReceiveMessage", {"MessageAttributeName.1": "All"})
    assert received("ReceiveMessageResult/Message/Body") == "<&>\r\n"
    assert received("ReceiveMessageResult/Message/MessageAttribute/Value/StringValue") == "7"
    call("DeleteMessage", {"ReceiptHandle": received("ReceiveMessageResult/Message/ReceiptHandle")})
    assert queue.counts() == [0, 0, 0]
    assert call("ReceiveMessage", {}, f"{queue.url}-absent")("Error/Code") == NO_QUEUE


def test_a_long_poll_outlasts_the_usual_deadline_and_one_that_disconnected_takes_nothing(session, new_queue):
    queue = new_queue(VisibilityTimeout=600)
    with long_polls(session, queue, 6):
        assert queue.receive(WaitTimeSeconds=1) == []
    queue.send("a", DelaySeconds=11)
    with long_polls(session, queue, 1) as [poll]:
        assert bodies(read_json(poll)["Messages"]) == ["a"]


def test_two_thousand_long_polls_share_the_messages(session, new_queue):
    queue = new_queue(VisibilityTimeout=600)
    with long_polls(session, queue, 2_000) as polls:
        for first in range(0, len(polls), 10):
            queue.call("send_message_batch", Entries=entries(*map(str, range(first, first + 10))))
        received = [text for poll in polls for text in bodies(read_json(poll).get("Messages", []))]
    # On a busy machine, some polls end before their turn.
    assert len(received) == len(set(received)) > 0
    assert queue.counts() == [len(polls) - len(received), len(received), 0]


@pytest.mark.smoke
def test_a_dead_letter_moves_away_and_a_task_returns_it(sqs, new_queue):
    dead = new_queue(VisibilityTimeout=0)
    queue = new_queue(VisibilityTimeout=0, RedrivePolicy={"deadLetterTargetArn": dead.arn, "maxReceiveCount": 2})
    assert dead.call("list_dead_letter_source_queues")["queueUrls"] == [queue.url]
    sent = queue.send("poison")
    assert [bodies(queue.receive()) for _ in range(3)] == [["poison"], ["poison"], []]
    [letter] = dead.receive()
    assert (letter["MessageId"], letter["Attributes"]["DeadLetterQueueSourceArn"]) == (sent["MessageId"], queue.arn)
    latest = lambda: sqs.list_message_move_tasks(SourceArn=dead.arn)["Results"][0]
    sqs.start_message_move_task(SourceArn=dead.arn)
    assert until(latest, lambda task: task["Status"] == "COMPLETED", TIMEOUT_S)["ApproximateNumberOfMessagesMoved"] == 1
    assert queue.consume(1)[0]["Attributes"]["ApproximateReceiveCount"] == "1"

    for _ in range(6):
        dead.call("send_message_batch", Entries=entries(*"abcdefghij"))
    task = sqs.start_message_move_task(SourceArn=dead.arn, DestinationArn=queue.arn, MaxNumberOfMessagesPerSecond=1)
    sqs.cancel_message_move_task(TaskHandle=task["TaskHandle"])
    assert latest()["Status"] == "CANCELLED" and dead.counts()[0] > 0
