"""Subscribe and CreateTopic succeed again if they would change nothing."""

import pytest
from calls import outcome
from identities import ONCE, name
from subscribers import Subscriber

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.mark.parametrize("repeat", [
    {"RawMessageDelivery": "true"}, {"RawMessageDelivery": "True"}, {"FilterPolicy": '{"a":{"b":["c"]}}'}])
def test_subscribing_again_with_some_of_the_attributes(sns, repeat):
    topic = sns.create_topic(Name=name("t"))["TopicArn"]
    request = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": Subscriber().url("/1/queue")}
    attributes = {"RawMessageDelivery": "true", "FilterPolicyScope": "MessageBody", "FilterPolicy": '{"a": {"b": ["c"]}}'}
    arn = sns.subscribe(**request, Attributes=attributes)["SubscriptionArn"]
    assert sns.subscribe(**request, Attributes=repeat)["SubscriptionArn"] == arn
    assert outcome(sns.subscribe, **request, Attributes={"RawMessageDelivery": "False"}) == "InvalidParameter"
    assert attributes.items() <= sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"].items()
    sns.delete_topic(TopicArn=topic)


def test_creating_a_topic_again_with_its_defaults(sns):
    topic = name("t") + ".fifo"
    arn = sns.create_topic(Name=topic, Attributes={"FifoTopic": "true"})["TopicArn"]
    defaults = {"FifoTopic": "True", "ContentBasedDeduplication": "false", "DisplayName": ""}
    assert sns.create_topic(Name=topic, Attributes=defaults)["TopicArn"] == arn
    assert outcome(sns.create_topic, Name=topic, Attributes={**defaults, "DisplayName": "Other"}) == "InvalidParameter"
    sns.delete_topic(TopicArn=arn)
