"""Topics in the console: who has subscribed, and what nobody took."""

import pytest
from conftest import ONCE
from identities import name
from own_region import wait_for
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("sns")


def test_a_topic_shows_what_its_subscribers_refused(at, session, person, account):
    sns, topic, subscriber = session.client("sns", config=ONCE), name("t"), Subscriber()
    arn = sns.create_topic(Name=topic)["TopicArn"]
    try:
        subscribe(sns, arn, subscriber, "/one")
        subscriber.answers["/one"] = [400]
        sns.publish(TopicArn=arn, Message="<b>lost</b>", Subject="a")
        at.sign_in(account, person, page="topics")
        at.follow(topic)
        assert at.rows("#subscriptions")[0][:2] == ["http", subscriber.url("/one")]
        wait_for("the message", lambda: (at.open(f"topic?name={topic}"), "None." not in at.text("main"))[1])
        assert at.rows("#undelivered")[0][1:] == [subscriber.url("/one"), "status 400 Bad Request", "a", "<b>lost</b>"]
    finally:
        sns.delete_topic(TopicArn=arn)
        subscriber.server.shutdown()


@pytest.mark.slow
def test_an_encrypted_message_is_shown_only_while_its_key_can_be_used(at, session, person, account):
    sns, kms, topic, subscriber = session.client("sns", config=ONCE), session.client("kms"), name("t"), Subscriber()
    key = kms.create_key()["KeyMetadata"]["Arn"]
    arn = sns.create_topic(Name=topic, Attributes={"KmsMasterKeyId": key})["TopicArn"]

    def shown_texts():
        at.open(f"topic?name={topic}")
        return [] if "None." in at.text("main") else [row[-1] for row in at.rows("#undelivered")]
    try:
        subscribe(sns, arn, subscriber, "/one")
        subscriber.answers["/one"] = [400]
        sns.publish(TopicArn=arn, Message="secret")
        at.sign_in(account, person, page="topics")
        assert wait_for("the message", shown_texts) == ["secret"]
        kms.disable_key(KeyId=key)
        wait_for("the placeholder", lambda: shown_texts() == ["(encrypted)"])
    finally:
        sns.delete_topic(TopicArn=arn)
        kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
        subscriber.server.shutdown()
