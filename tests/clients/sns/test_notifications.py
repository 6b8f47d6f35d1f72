"""SNS: what is published reaches its subscribers, signed, filtered and in spite of a control node's death."""

import base64
import json
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from calls import chaos, error_of, outcome
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from identities import ONCE, Person, allow, name, policy, settles
from own_region import OwnRegion, wait_for
from subscribers import MailServer, Subscriber, subscribe


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.fixture
def topic(sns):
    arn = sns.create_topic(Name=name("t"))["TopicArn"]
    yield arn
    sns.delete_topic(TopicArn=arn)


@pytest.fixture(scope="module")
def subscriber():
    subscriber = Subscriber()
    yield subscriber
    subscriber.server.shutdown()


def check_signature(session, message, fields):
    """As AWS's validators do it, with the certificate that the message names."""
    import ssl
    trust = ssl.create_default_context(cafile=session._session.get_scoped_config()["ca_bundle"])
    with urllib.request.urlopen(message["SigningCertURL"], context=trust) as answer:
        certificate = x509.load_pem_x509_certificate(answer.read())
    text = "".join(f"{field}\n{message[field]}\n" for field in fields if field in message)
    assert message["SignatureVersion"] == "2"
    certificate.public_key().verify(
        base64.b64decode(message["Signature"]), text.encode(), padding.PKCS1v15(), hashes.SHA256())


@pytest.mark.smoke("sns")
def test_a_message_reaches_those_who_have_confirmed(session, sns, topic, subscriber):
    sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=subscriber.url("/pending"))
    arn = subscribe(sns, topic, subscriber, "/one")
    [asked] = subscriber.messages("/one", "SubscriptionConfirmation")
    check_signature(session, asked, ["Message", "MessageId", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"])
    sent = sns.publish(TopicArn=topic, Subject="ä\"", Message="line\n<&>", MessageAttributes={
        "n": {"DataType": "Number", "StringValue": "1"}})["MessageId"]
    [message] = wait_for("the message", lambda: subscriber.messages("/one"))
    assert (message["MessageId"], message["Subject"], message["Message"]) == (sent, "ä\"", "line\n<&>")
    assert message["MessageAttributes"] == {"n": {"Type": "Number", "Value": "1"}}
    check_signature(session, message, ["Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type"])
    assert not subscriber.messages("/pending")
    shown = {s["Endpoint"]: s["SubscriptionArn"] for s in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]}
    assert shown == {subscriber.url("/one"): arn, subscriber.url("/pending"): "PendingConfirmation"}
    sns.unsubscribe(SubscriptionArn=arn)
    wait_for("the end is told", lambda: subscriber.messages("/one", "UnsubscribeConfirmation"))
    assert outcome(sns.get_subscription_attributes, SubscriptionArn=arn) == "NotFound"


def test_attributes_are_set_and_cleared_as_terraform_does_it(sns, topic):
    # It sets these of each new topic.
    for kind in "Application", "Firehose", "HTTP", "Lambda", "SQS":
        sns.set_topic_attributes(
            TopicArn=topic, AttributeName=f"{kind}SuccessFeedbackSampleRate", AttributeValue="0")
    arn = sns.subscribe(
        TopicArn=topic, Protocol="http", Endpoint="http://127.0.0.1:9/", ReturnSubscriptionArn=True,
        Attributes={"FilterPolicy": '{"a": ["b"]}', "FilterPolicyScope": "MessageBody"})["SubscriptionArn"]

    def change(name, value):
        sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName=name, AttributeValue=value)

    with pytest.raises(ClientError) as info:
        change("RawMessageDelivery", "maybe")
    assert error_of(info)[1].startswith("Invalid parameter: RawMessageDelivery: ")
    change("FilterPolicy", "{}")
    shown = sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
    assert not {"FilterPolicy", "FilterPolicyScope"} & shown.keys()
    with pytest.raises(ClientError) as info:
        sns.unsubscribe(SubscriptionArn=arn)
    assert "Cannot unsubscribe a subscription that is pending confirmation" in error_of(info)[1]


@pytest.mark.smoke
def test_filters_choose_and_raw_messages_are_bare(sns, topic, subscriber):
    red = {"colour": ["red", {"prefix": "dark"}], "n": [{"numeric": [">", 5]}]}
    subscribe(sns, topic, subscriber, "/red", FilterPolicy=json.dumps(red))
    paid = {"order": {"state": ["paid"]}}
    subscribe(sns, topic, subscriber, "/body", FilterPolicyScope="MessageBody", FilterPolicy=json.dumps(paid))
    subscribe(sns, topic, subscriber, "/raw", RawMessageDelivery="true")

    def publish(text, **attributes):
        sns.publish(TopicArn=topic, Message=text, MessageAttributes={
            key: {"DataType": "Number" if value.isdigit() else "String", "StringValue": value}
            for key, value in attributes.items()})
    publish("1", colour="darkred", n="6")
    publish("2", colour="red", n="5")
    publish("3", colour="blue", n="6")
    publish(json.dumps({"order": {"state": "paid"}}))
    publish(json.dumps({"order": {"state": "open"}}))
    wait_for("all", lambda: len([1 for at, *_ in subscriber.got if at == "/raw"]) == 6)
    wait_for("one each", lambda: subscriber.texts("/red") and subscriber.texts("/body"))
    assert subscriber.texts("/red") == ["1"]
    assert [json.loads(text)["order"]["state"] for text in subscriber.texts("/body")] == ["paid"]
    assert {"1", "2", "3"} <= {body for at, _, body, _ in subscriber.got if at == "/raw"}
    assert outcome(sns.subscribe, TopicArn=topic, Protocol="http", Endpoint=subscriber.url("/x"), Attributes={
        "FilterPolicy": json.dumps({"a": []})}) == "InvalidParameter"


def test_a_busy_subscriber_is_tried_again_and_one_that_refuses_is_not(sns, topic, subscriber):
    tries = json.dumps({"healthyRetryPolicy": {"numRetries": 3, "minDelayTarget": 1, "maxDelayTarget": 1}})
    for path in ("/busy", "/refuses"):
        subscribe(sns, topic, subscriber, path, DeliveryPolicy=tries)
    subscriber.answers = {"/busy": [503, 429], "/refuses": [404]}
    sent = sns.publish(TopicArn=topic, Message="again")["MessageId"]
    wait_for("the third attempt", lambda: subscriber.texts("/busy") == ["again"])
    ids = [headers["x-amz-sns-message-id"] for at, headers, _, _ in subscriber.got if at == "/busy"][1:]
    assert ids == [sent] * 3
    assert len(subscriber.messages("/refuses", status=404)) == 1 and not subscriber.texts("/refuses")


def test_what_was_taken_is_delivered_though_the_leader_dies(sns, topic, subscriber):
    subscribe(sns, topic, subscriber, "/kept", DeliveryPolicy=json.dumps({
        "healthyRetryPolicy": {"numRetries": 20, "minDelayTarget": 1, "maxDelayTarget": 1}}))
    subscriber.answers = {"/kept": [503] * 5}
    taken = [sns.publish(TopicArn=topic, Message=str(n))["MessageId"] for n in range(5)]
    line = chaos("kill", "meta-leader")
    host = next(word for word in line.split() if word.startswith("control-node"))
    try:
        wait_for("all messages", lambda: {m["MessageId"] for m in subscriber.messages("/kept")} == set(taken))
    finally:
        chaos("start", host)


def test_pages_refuse_what_nobody_was_sent(sns, topic, subscriber):
    arn = subscribe(sns, topic, subscriber, "/ends")
    base = subscriber.messages("/ends", "SubscriptionConfirmation")[0]["SubscribeURL"].split("?")[0]

    def status(query):
        try:
            with urllib.request.urlopen(f"{base}?{query}") as answer:
                return answer.status
        except urllib.error.HTTPError as e:
            return e.code
    assert status(f"Action=ConfirmSubscription&TopicArn={topic}&Token={'0' * 128}") == 400
    assert status("Action=Publish") == 404 and status("Action=Unsubscribe&SubscriptionArn=x") == 400
    assert status(f"Action=Unsubscribe&SubscriptionArn={arn}") == 200
    assert outcome(sns.get_subscription_attributes, SubscriptionArn=arn) == "NotFound"


def test_topics_keep_what_they_are_told(sns, topic):
    def shown():
        return sns.get_topic_attributes(TopicArn=topic)["Attributes"]
    sns.set_topic_attributes(TopicArn=topic, AttributeName="DisplayName", AttributeValue="Orders")
    sns.tag_resource(ResourceArn=topic, Tags=[{"Key": "a", "Value": "1"}])
    assert shown()["DisplayName"] == "Orders" and json.loads(shown()["Policy"])["Statement"]
    assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == [{"Key": "a", "Value": "1"}]
    assert topic in [t["TopicArn"] for page in sns.get_paginator("list_topics").paginate() for t in page["Topics"]]
    assert sns.create_topic(Name=topic.split(":")[-1])["TopicArn"] == topic
    for call, arguments, wanted in [
        (sns.publish, {"TopicArn": topic, "Message": ""}, "InvalidParameter"),
        (sns.publish, {"TopicArn": topic + "x", "Message": "a"}, "NotFound"),
        (sns.publish, {"TopicArn": topic, "Message": "{}", "MessageStructure": "json"}, "InvalidParameter"),
        (sns.publish, {"TopicArn": topic, "Message": "x" * 262_145}, "InvalidParameter"),
        (sns.create_topic, {"Name": "a b"}, "InvalidParameter"),
        (sns.subscribe, {"TopicArn": topic, "Protocol": "none", "Endpoint": "x"}, "InvalidParameter"),
        (sns.subscribe, {"TopicArn": topic, "Protocol": "http", "Endpoint": "https://a"}, "InvalidParameter"),
    ]:
        assert outcome(call, **arguments) == wanted, arguments


def test_a_topics_policy_can_keep_a_user_out(iam, session, sns, topic):
    person = Person(iam, session)
    try:
        iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=policy(allow("sns:Publish", topic)))
        client = person.client("sns")
        settles(client.publish, "OK", TopicArn=topic, Message="a")
        denies = {"Effect": "Deny", "Principal": {"AWS": person.arn}, "Action": "sns:Publish", "Resource": topic}
        sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=policy(denies))
        assert outcome(client.publish, TopicArn=topic, Message="a") in ("AuthorizationError", "AccessDenied")
    finally:
        person.remove()


@pytest.fixture
def own_region():
    region = OwnRegion()
    yield region
    region.remove()


def test_mail_goes_out_through_the_regions_server(own_region):
    with MailServer.started() as server:
        own_region.settings = f'control-node: smtp = "127.0.0.1:{server.server_address[1]}"\n'
        own_region.up()
        sns = own_region.client("sns")
        topic = sns.create_topic(Name="orders", Attributes={"DisplayName": "Bücher"})["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="ann@mail.example")
        server.confirm()
        sns.publish(TopicArn=topic, Subject="Köln", Message=".\r\nBcc: x")
        mail = wait_for("the message", lambda: server.kept[1:])[0]
        assert server.subjects()[1] == "Köln" and mail["Bcc"] is None
        assert mail.get_payload(decode=True).decode().startswith(".\r\nBcc: x")


def test_a_subject_may_have_100_characters(sns, topic):
    outcomes = [outcome(sns.publish, TopicArn=topic, Message="m", Subject="s" * length) for length in (100, 101)]
    assert outcomes == ["OK", "InvalidParameter"]


def test_a_malformed_entry_fails_its_batch_before_anything_is_published(sns):
    topic = sns.create_topic(Name=name("t") + ".fifo", Attributes={"FifoTopic": "true"})["TopicArn"]
    valid = {"Id": "a", "Message": "m", "MessageGroupId": "g", "MessageDeduplicationId": "a"}
    for changes, code in [
        ({"MessageGroupId": None}, "InvalidParameter"),
        ({"MessageDeduplicationId": None}, "InvalidParameter"),
        ({"Id": "b.c"}, "InvalidBatchEntryId"),
        ({"Id": "b" * 81}, "InvalidBatchEntryId"),
        ({"MessageAttributes": {"a..b": {"DataType": "String", "StringValue": "v"}}}, "ParameterValueInvalid"),
        ({"MessageAttributes": {"a": {"DataType": "Binary", "StringValue": "v"}}}, "ParameterValueInvalid"),
    ]:
        invalid = {member: value for member, value in (valid | {"Id": "b"} | changes).items() if value}
        assert outcome(sns.publish_batch, TopicArn=topic, PublishBatchRequestEntries=[valid, invalid]) == code
    first = sns.publish(TopicArn=topic, Message="m", MessageGroupId="g", MessageDeduplicationId="other")
    # If a batch had published its valid entry, this would be a duplicate with an earlier number.
    second = sns.publish(TopicArn=topic, Message="m", MessageGroupId="g", MessageDeduplicationId="a")
    assert int(first["SequenceNumber"]) < int(second["SequenceNumber"])
    assert "FifoThroughputScope" not in sns.get_topic_attributes(TopicArn=topic)["Attributes"]
    sns.delete_topic(TopicArn=topic)


def test_a_subscription_inherits_what_its_delivery_policy_omits(sns, topic, subscriber):
    of_topic = {"http": {"defaultRequestPolicy": {"headerContentType": "application/json"}}}
    sns.set_topic_attributes(TopicArn=topic, AttributeName="DeliveryPolicy", AttributeValue=json.dumps(of_topic))
    own = {"healthyRetryPolicy": {"minDelayTarget": 1, "maxDelayTarget": 1, "numRetries": 0}}
    arn = sns.subscribe(
        TopicArn=topic, Protocol="http", Endpoint=f"http://127.0.0.1:{subscriber.server.server_port}/inherits",
        Attributes={"DeliveryPolicy": json.dumps(own)}, ReturnSubscriptionArn=True)["SubscriptionArn"]
    effective = json.loads(sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]["EffectiveDeliveryPolicy"])
    assert effective["requestPolicy"] == {"headerContentType": "application/json"}
    assert effective["healthyRetryPolicy"]["numRetries"] == 0
