"""Topics, buckets and lifecycle hooks deliver to the region's queues."""

import json

import pytest
from calls import outcome, until
from identities import name, policy
from sqs_lab import TIMEOUT_S, Queue, allows_service, as_text, bodies

pytestmark = pytest.mark.uses("ec2", "ec2-autoscaling", "s3", "sns")


@pytest.fixture
def client(rehearsal_module_account):
    return rehearsal_module_account.client


def queue_for(client, service, source_arn, **attributes):
    return Queue(client("sqs"), Policy=allows_service(service, source_arn), **attributes)


def subscribe(sns, topic, queue, **attributes):
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes=as_text(attributes))


def test_a_topic_fans_out_to_two_queues_with_filters_raw_and_not(client):
    sns = client("sns")
    topic = sns.create_topic(Name=name("orders"))["TopicArn"]
    raw, wrapped = (queue_for(client, "sns", topic) for _ in range(2))
    subscribe(sns, topic, raw, RawMessageDelivery=True, FilterPolicy={"state": ["paid"]})
    subscribe(sns, topic, wrapped, FilterPolicyScope="MessageBody", FilterPolicy={"total": [{"numeric": [">", 100]}]})
    attributes = lambda state: {
        "state": {"DataType": "String", "StringValue": state}, "seal": {"DataType": "Binary", "BinaryValue": b"\0\xff"}}
    for state, total in ("open", 1), ("paid", 2), ("open", 300), ("paid", 400):
        sns.publish(TopicArn=topic, Message=json.dumps({"total": total}), MessageAttributes=attributes(state))

    messages = raw.consume(2)
    assert sorted(bodies(messages)) == ['{"total": 2}', '{"total": 400}']
    assert messages[0]["MessageAttributes"] == attributes("paid")
    envelopes = [json.loads(text) for text in bodies(wrapped.consume(2))]
    assert sorted(one["Message"] for one in envelopes) == ['{"total": 300}', '{"total": 400}']
    assert {(one["Type"], one["TopicArn"]) for one in envelopes} == {("Notification", topic)}
    assert raw.receive(WaitTimeSeconds=1) == wrapped.receive() == []


@pytest.mark.no_retry
def test_a_message_that_a_queues_policy_denies_becomes_a_dead_letter(client):
    sns = client("sns")
    topic = sns.create_topic(Name=name("orders"))["TopicArn"]
    dead = queue_for(client, "sns", topic)
    closed = [Queue(client("sqs")), queue_for(client, "sns", f"{topic}-other")]
    for queue in closed:
        subscribe(sns, topic, queue, RawMessageDelivery=True, RedrivePolicy={"deadLetterTargetArn": dead.arn})
    sns.publish(TopicArn=topic, Message="a")
    assert bodies(dead.consume(2)) == ["a", "a"]
    assert [queue.receive() for queue in closed] == [[], []]


def test_a_fifo_topic_keeps_its_order_in_a_fifo_queue(client):
    sns = client("sns")
    topic = sns.create_topic(Name=f"{name('orders')}.fifo", Attributes={"FifoTopic": "true"})["TopicArn"]
    queue = queue_for(client, "sns", topic, FifoQueue=True)
    subscribe(sns, topic, queue, RawMessageDelivery=True)
    for text in "abcadef":
        sns.publish(TopicArn=topic, Message=text, MessageGroupId="g", MessageDeduplicationId=text)
    assert "".join(bodies(queue.consume(6))) == "abcdef"


def test_a_bucket_notifies_a_queue_that_allows_it(client):
    s3 = client("s3")
    bucket = name("uploads")
    s3.create_bucket(Bucket=bucket)
    rules = lambda queue: [{"Id": "new", "QueueArn": queue.arn, "Events": ["s3:ObjectCreated:*"]}]
    configure = lambda queue: outcome(
        s3.put_bucket_notification_configuration, Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules(queue)})
    assert configure(queue_for(client, "s3", "arn:aws:s3:::other")) == "InvalidArgument"
    queue = queue_for(client, "s3", f"arn:aws:s3:::{bucket}")
    assert configure(queue) == "OK"
    assert s3.get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"] == rules(queue)
    assert json.loads(queue.consume(1)[0]["Body"])["Event"] == "s3:TestEvent"
    s3.put_object(Bucket=bucket, Key="a b", Body=b"abc")
    [record] = json.loads(queue.consume(1)[0]["Body"])["Records"]
    assert (record["eventName"], record["s3"]["object"]["key"]) == ("ObjectCreated:Put", "a+b")


def test_a_lifecycle_hook_notifies_a_queue_with_its_role(client):
    ec2, iam, autoscaling = map(client, ("ec2", "iam", "autoscaling"))
    queue = Queue(client("sqs"))
    image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
    ec2.create_launch_template(LaunchTemplateName="web", LaunchTemplateData={"ImageId": image, "InstanceType": "t3.micro"})
    group = {"AutoScalingGroupName": "web"}
    autoscaling.create_auto_scaling_group(
        **group, LaunchTemplate={"LaunchTemplateName": "web"}, MinSize=0, MaxSize=1, AvailabilityZones=["us-east-1a"])
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "autoscaling.amazonaws.com"}})
    role = iam.create_role(RoleName="hook", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    put_hook = lambda: outcome(
        autoscaling.put_lifecycle_hook, **group, LifecycleHookName="warm-up", RoleARN=role, NotificationTargetARN=queue.arn,
        LifecycleTransition="autoscaling:EC2_INSTANCE_LAUNCHING")
    assert put_hook() == "ValidationError"
    iam.attach_role_policy(RoleName="hook", PolicyArn="arn:aws:iam::aws:policy/service-role/AutoScalingNotificationAccessRole")
    until(put_hook, "OK".__eq__, TIMEOUT_S)
    assert json.loads(queue.consume(1)[0]["Body"])["Event"] == "autoscaling:TEST_NOTIFICATION"
    autoscaling.set_desired_capacity(**group, DesiredCapacity=1)
    assert json.loads(queue.consume(1)[0]["Body"])["LifecycleHookName"] == "warm-up"
    autoscaling.delete_auto_scaling_group(**group, ForceDelete=True)
