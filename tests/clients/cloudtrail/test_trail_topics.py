"""Setting a trail's topic. The test of its notifications is in test_trails.py, whose region delivers often."""

import json

import pytest
from calls import outcome
from ec2_lab import poll
from ec2_volumes import temporary_account
from identities import allow, name, policy
from stack_drift import assert_in_sync
from stack_networks import attribute, ref
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "ec2", "sns", "sqs")

VALIDATION = "CloudTrail validation message."
REFUSED = "InsufficientSnsTopicPolicyException"
CLOUDTRAIL = {"Service": "cloudtrail.amazonaws.com"}


class TrailTopic:
    """A topic that admits trails, and a queue that gets its messages."""

    def __init__(self, sns, sqs):
        self.sns, self.sqs, self.name, self.messages = sns, sqs, name("files"), []
        self.arn = sns.create_topic(Name=self.name)["TopicArn"]
        from_topics = policy(allow("sqs:SendMessage", "*", Principal={"Service": "sns.amazonaws.com"}))
        self.queue = sqs.create_queue(QueueName=self.name, Attributes={"Policy": from_topics})["QueueUrl"]
        endpoint = self.arn.replace(":sns:", ":sqs:")
        sns.subscribe(TopicArn=self.arn, Protocol="sqs", Endpoint=endpoint, Attributes={"RawMessageDelivery": "true"})
        self.admit("*")

    def admit(self, trail):
        condition = {"ArnLike": {"aws:SourceArn": f"arn:aws:cloudtrail:*:*:trail/{trail}"}}
        document = policy(allow("sns:Publish", self.arn, Principal=CLOUDTRAIL, Condition=condition))
        self.sns.set_topic_attributes(TopicArn=self.arn, AttributeName="Policy", AttributeValue=document)

    def receive(self):
        """Returns all messages so far."""
        for message in self.sqs.receive_message(QueueUrl=self.queue, MaxNumberOfMessages=10).get("Messages", []):
            self.sqs.delete_message(QueueUrl=self.queue, ReceiptHandle=message["ReceiptHandle"])
            self.messages.append(message["Body"])
        return self.messages


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


def test_the_topics_policy_must_admit_the_trail(own):
    trails, sns = own.client("cloudtrail"), own.client("sns")
    topic = TrailTopic(sns, own.client("sqs"))
    topic.admit("audit")
    created = trails.create_trail(Name="audit", S3BucketName="audit", SnsTopicName=topic.name)
    assert (created["SnsTopicName"], created["SnsTopicARN"]) == (topic.name, topic.arn)
    assert poll("the validation message", topic.receive) == [VALIDATION]

    assert outcome(trails.create_trail, Name="other", S3BucketName="audit", SnsTopicName=topic.name) == REFUSED
    with_default_policy = sns.create_topic(Name="default")["TopicArn"]
    for wrong, code in [(with_default_policy, REFUSED), ("missing", REFUSED), ("a b", "InvalidSnsTopicNameException")]:
        assert outcome(trails.update_trail, Name="audit", SnsTopicName=wrong) == code, wrong
    assert trails.update_trail(Name="audit", S3KeyPrefix="a")["SnsTopicARN"] == topic.arn
    trails.update_trail(Name="audit", SnsTopicName="")
    assert "Sns" not in json.dumps(trails.get_trail(Name="audit")["Trail"])


def test_a_stack_sets_and_removes_the_topic(own):
    def template(**topic):
        document = {"Statement": [allow("sns:Publish", ref("Topic"), Principal=CLOUDTRAIL)]}
        trail = resource("CloudTrail::Trail", TrailName="stacked", S3BucketName="audit", IsLogging=False, **topic)
        resources = {
            "Topic": resource("SNS::Topic"),
            "Policy": resource("SNS::TopicPolicy", Topics=[ref("Topic")], PolicyDocument=document),
            "Trail": trail | {"DependsOn": "Policy"},
        }
        return {"Resources": resources, "Outputs": {"Arn": {"Value": attribute("Trail", "SnsTopicArn" if topic else "Arn")}}}

    stack = Stack(own)
    assert stack.create(template(SnsTopicName=attribute("Topic", "TopicName"))) == "CREATE_COMPLETE", stack.reasons()
    assert stack.describe()["Outputs"][0]["OutputValue"] == stack.ids()["Topic"]
    assert_in_sync(stack)
    assert stack.update(template()) == "UPDATE_COMPLETE", stack.reasons()
    assert "SnsTopicARN" not in own.client("cloudtrail").get_trail(Name="stacked")["Trail"]
