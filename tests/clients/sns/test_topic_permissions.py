"""Who may use a topic: other accounts, principals that are created again, and requests without a signature."""

import json
import subprocess
import urllib.error
import urllib.request

import boto3
import pytest
from calls import outcome, until
from identities import EVERYWHERE, ONCE, Person, allow, name, policy, settles
from own_region import BREAKWATER, wait_for
from subscribers import Subscriber, subscribe

DENIED = ("AccessDenied", "AuthorizationError")


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.fixture
def topic(sns):
    topic = sns.create_topic(Name=name("t"))["TopicArn"]
    yield topic
    sns.delete_topic(TopicArn=topic)


@pytest.fixture
def other_account():
    def account(*words):
        return subprocess.run([BREAKWATER, "account", *words], check=True, capture_output=True, text=True).stdout.strip()
    profile = account("create", "--temporary")
    yield boto3.Session(profile_name=profile)
    account("delete", profile)


def test_add_permission_lets_another_account_publish(sns, topic, other_account):
    subscriber, sts, client = Subscriber(), other_account.client("sts"), other_account.client("sns", config=ONCE)
    subscribe(sns, topic, subscriber, "/all")
    # The two clients may be connected to different nodes.
    settles(sts.get_caller_identity, "OK")
    settles(client.list_topics, "OK")
    assert outcome(client.publish, TopicArn=topic, Message="early") in DENIED
    sns.add_permission(TopicArn=topic, Label="partner", AWSAccountId=[sts.get_caller_identity()["Account"]],
                       ActionName=["Publish"])
    client.publish(TopicArn=topic, Message="allowed")
    [message] = wait_for("the message", lambda: subscriber.messages("/all"))
    assert (message["Message"], message["TopicArn"]) == ("allowed", topic)
    for call in client.delete_topic, client.get_topic_attributes, client.list_subscriptions_by_topic:
        assert outcome(call, TopicArn=topic) in DENIED
    assert outcome(client.list_tags_for_resource, ResourceArn=topic) in DENIED
    sns.remove_permission(TopicArn=topic, Label="partner")
    assert outcome(client.publish, TopicArn=topic, Message="late") in DENIED


def test_a_new_user_of_the_same_name_is_not_the_principal_of_a_policy(iam, session, sns, topic):
    person = Person(iam, session)
    document = policy(allow("sns:Publish", topic, Principal={"AWS": person.arn}))
    try:
        sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=document)
        settles(person.client("sns").publish, "OK", TopicArn=topic, Message="a")
        user_id = iam.get_user(UserName=person.name)["User"]["UserId"]
    finally:
        person.remove()
    iam.create_user(UserName=person.name)
    try:
        person.key = iam.create_access_key(UserName=person.name)["AccessKey"]
        settles(person.client("sts").get_caller_identity, "OK")
        client = person.client("sns")
        # Until its node has the new key, the error is about the key.
        until(lambda: outcome(client.list_topics), DENIED.__contains__, EVERYWHERE)
        assert outcome(client.publish, TopicArn=topic, Message="a") in DENIED
        stored = json.loads(sns.get_topic_attributes(TopicArn=topic)["Attributes"]["Policy"])
        assert stored["Statement"][0]["Principal"] == {"AWS": user_id}
    finally:
        person.remove()
    assert outcome(sns.set_topic_attributes, TopicArn=topic, AttributeName="Policy",
                   AttributeValue=document) == "InvalidParameter"


def test_an_unsigned_request_cannot_unsubscribe_a_queue(sns, topic):
    arn = sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=Subscriber().url("/1/queue"))["SubscriptionArn"]
    with pytest.raises(urllib.error.HTTPError) as info:
        urllib.request.urlopen(f"{sns.meta.endpoint_url}/_sns/?Action=Unsubscribe&SubscriptionArn={arn}")
    assert info.value.code == 403
    assert sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]["ConfirmationWasAuthenticated"] == "true"
    sns.unsubscribe(SubscriptionArn=arn)


def test_removing_the_last_statement_does_not_lock_the_topic(sns):
    topic = sns.create_topic(Name=name("t"))["TopicArn"]
    sns.remove_permission(TopicArn=topic, Label="__default_statement_ID")
    assert outcome(sns.delete_topic, TopicArn=topic) == "OK"


def test_a_data_protection_policy_is_refused(sns):
    assert outcome(sns.create_topic, Name=name("t"), DataProtectionPolicy='{"Name": "cards"}') == "InvalidParameter"
