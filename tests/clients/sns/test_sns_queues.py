"""SNS and queues: topics with queues as subscribers, in order where the topic is FIFO, and queues for what nobody takes."""

import json
import pathlib
import socket
import subprocess
import sys

import boto3
import pytest
from botocore.exceptions import ClientError
from calls import error_of, outcome
from identities import ONCE, name
from own_region import wait_for
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("sqs")


def answers(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def sqs():
    """Of another server, which speaks SQS's protocols."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    program = pathlib.Path(sys.executable).with_name("moto_server")
    server = subprocess.Popen([program, "-H", "127.0.0.1", "-p", str(port)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    client = boto3.client(
        "sqs", region_name="us-east-1", endpoint_url=f"http://127.0.0.1:{port}", config=ONCE,
        aws_access_key_id="a", aws_secret_access_key="b")
    try:
        wait_for("the server", lambda: answers(port))
        yield client
    finally:
        server.kill()
        server.wait()


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


def received(sqs, queue, count):
    got = []

    def enough():
        answer = sqs.receive_message(
            QueueUrl=queue, MaxNumberOfMessages=10, MessageAttributeNames=["All"], AttributeNames=["All"])
        for message in answer.get("Messages", []):
            got.append(message)
            sqs.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
        return len(got) >= count
    wait_for(f"{count} messages", enough)
    return got


def test_a_queue_gets_what_is_published(sns, sqs):
    topic = sns.create_topic(Name=name("t"))["TopicArn"]
    plain, raw = (sqs.create_queue(QueueName=name("q"))["QueueUrl"] for _ in range(2))
    arn = sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=plain)["SubscriptionArn"]
    assert sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]["PendingConfirmation"] == "false"
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=raw, Attributes={"RawMessageDelivery": "true"})
    text = "a&b=ä %+\n\"'"
    sent = sns.publish(TopicArn=topic, Message=text, MessageAttributes={"n": {"DataType": "Number", "StringValue": "1"}})
    [message] = received(sqs, plain, 1)
    body = json.loads(message["Body"])
    assert (body["Type"], body["MessageId"], body["Message"]) == ("Notification", sent["MessageId"], text)
    assert body["MessageAttributes"] == {"n": {"Type": "Number", "Value": "1"}} and body["Signature"]
    [message] = received(sqs, raw, 1)
    assert message["Body"] == text
    assert message["MessageAttributes"] == {"n": {"DataType": "Number", "StringValue": "1"}}
    sns.delete_topic(TopicArn=topic)


def test_a_fifo_topic_keeps_the_order_and_drops_what_comes_twice(sns, sqs):
    topic = sns.create_topic(Name=name("t") + ".fifo", Attributes={"FifoTopic": "true"})["TopicArn"]
    queue = sqs.create_queue(QueueName=name("q") + ".fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue, Attributes={"RawMessageDelivery": "true"})
    answers = [
        sns.publish(TopicArn=topic, Message=str(n), MessageGroupId=f"g{n % 2}", MessageDeduplicationId=str(n))
        for n in range(20)]
    numbers = [int(answer["SequenceNumber"]) for answer in answers]
    assert numbers == sorted(set(numbers))
    again = sns.publish(TopicArn=topic, Message="other", MessageGroupId="g0", MessageDeduplicationId="0")
    assert (again["MessageId"], again["SequenceNumber"]) == (answers[0]["MessageId"], answers[0]["SequenceNumber"])
    got = received(sqs, queue, 20)
    for group in "g0", "g1":
        texts = [int(message["Body"]) for message in got if message["Attributes"]["MessageGroupId"] == group]
        assert texts == sorted(texts) and len(texts) == 10
    with pytest.raises(ClientError) as info:
        sns.publish(TopicArn=topic, Message="x", MessageGroupId="g")
    assert error_of(info)[1].startswith("Invalid parameter: The topic should either have ContentBasedDeduplication enabled")
    sns.set_topic_attributes(TopicArn=topic, AttributeName="ContentBasedDeduplication", AttributeValue="true")
    batch = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=[
        {"Id": str(n), "Message": "same", "MessageGroupId": "g"} for n in range(3)])
    assert len({one["MessageId"] for one in batch["Successful"]}) == 1
    assert outcome(sns.subscribe, TopicArn=topic, Protocol="http", Endpoint="http://127.0.0.1:9/") == "InvalidParameter"
    standard = sns.create_topic(Name=name("t"))["TopicArn"]
    assert outcome(sns.subscribe, TopicArn=standard, Protocol="sqs", Endpoint=queue) == "InvalidParameter"
    assert outcome(sns.create_topic, Name="a.fifo") == "InvalidParameter"
    for arn in topic, standard:
        sns.delete_topic(TopicArn=arn)


def test_what_a_subscriber_refuses_goes_to_its_queue_for_dead_letters(sns, sqs):
    topic = sns.create_topic(Name=name("t"))["TopicArn"]
    dead = sqs.create_queue(QueueName=name("q"))["QueueUrl"]
    subscriber = Subscriber()
    subscribe(sns, topic, subscriber, "/one", RedrivePolicy=json.dumps({"deadLetterTargetArn": dead}))
    subscriber.answers["/one"] = [400]
    sns.publish(TopicArn=topic, Message="lost")
    [message] = received(sqs, dead, 1)
    assert json.loads(message["Body"])["Message"] == "lost"
    sns.delete_topic(TopicArn=topic)
    subscriber.server.shutdown()
