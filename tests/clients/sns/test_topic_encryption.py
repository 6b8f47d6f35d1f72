"""SNS topics with a KMS key."""

import json

import pytest
from calls import outcome, until
from identities import ONCE, allow, name
from key_users import key_policy
from own_region import OwnRegion, retried, wait_for
from stack_templates import Stack, resource
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("cloudformation", "cloudtrail", "cloudwatch")

RETRY_EACH_SECOND = json.dumps({"healthyRetryPolicy": {"minDelayTarget": 1, "maxDelayTarget": 1, "numRetries": 100}})


@pytest.fixture(scope="module")
def sns(session):
    return session.client("sns", config=ONCE)


@pytest.fixture
def subscriber():
    subscriber = Subscriber()
    yield subscriber
    subscriber.server.shutdown()


@pytest.fixture
def new_topic(sns):
    topics = []

    def create(key):
        topics.append(sns.create_topic(Name=name("t"), Attributes={"KmsMasterKeyId": key})["TopicArn"])
        return topics[-1]

    yield create
    for topic in topics:
        sns.delete_topic(TopicArn=topic)


def set_key(sns, topic, key):
    sns.set_topic_attributes(TopicArn=topic, AttributeName="KmsMasterKeyId", AttributeValue=key)


def test_messages_are_filtered_and_delivered_in_plaintext(sns, new_topic, subscriber):
    topic = new_topic("alias/aws/sns")
    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"]["KmsMasterKeyId"] == "alias/aws/sns"
    subscribe(sns, topic, subscriber, "/paid", FilterPolicyScope="MessageBody", FilterPolicy='{"state": ["paid"]}')
    more = {"Subject": "order", "MessageAttributes": {"shop": {"DataType": "String", "StringValue": "north"}}}
    entries = [{"Id": state, "Message": json.dumps({"state": state}), **more} for state in ("open", "paid")]
    assert len(sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Successful"]) == 2
    [message] = wait_for("the message", lambda: subscriber.messages("/paid"))
    assert (message["Message"], message["Subject"]) == ('{"state": "paid"}', "order")
    assert message["MessageAttributes"] == {"shop": {"Type": "String", "Value": "north"}}


def test_each_publisher_needs_both_permissions_and_reuses_its_data_key(session, kms, sns, new_key, new_topic, new_user):
    key = new_key()
    topic = new_topic(key)
    conditions = {"kms:ViaService": "sns.us-east-1.amazonaws.com", "kms:EncryptionContext:aws:sns:topicArn": topic}
    use_key = allow(["kms:GenerateDataKey", "kms:Decrypt"], key, Condition={"StringEquals": conditions})
    user = new_user(allow("sns:Publish", topic), use_key)
    publisher, message = user.client("sns"), {"TopicArn": topic, "Message": "a"}
    for _ in range(10):
        publisher.publish(**message)

    def key_calls():
        attributes = [{"AttributeKey": "Username", "AttributeValue": user.name}]
        events = session.client("cloudtrail").lookup_events(LookupAttributes=attributes)["Events"]
        return [event["EventName"] for event in events if event["EventSource"] == "kms.amazonaws.com"]

    # Each of the three control nodes has its own cache.
    assert len(until(key_calls, lambda calls: set(calls) == {"GenerateDataKey", "Decrypt"})) <= 2 * 3
    for action in "kms:GenerateDataKey", "kms:Decrypt":
        other = new_user(allow("sns:Publish", topic), allow(action, key)).client("sns")
        assert outcome(other.publish, **message) == "KMSAccessDenied"

    kms.disable_key(KeyId=key)
    assert outcome(publisher.publish, **message) == "KMSDisabled"
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    assert outcome(publisher.publish, **message) == "KMSInvalidState"
    for key_id, code in ("alias/missing", "KMSNotFound"), ("alias/aws/sns", "OK"), ("", "OK"):
        set_key(sns, topic, key_id)
        assert outcome(other.publish, **message) == code
    assert "KmsMasterKeyId" not in sns.get_topic_attributes(TopicArn=topic)["Attributes"]


def test_a_message_waits_for_the_key_that_encrypted_it(kms, sns, new_key, new_topic, subscriber):
    key = new_key()
    topic = new_topic(key)
    subscribe(sns, topic, subscriber, "/all", DeliveryPolicy=RETRY_EACH_SECOND)
    subscriber.answers["/all"] = [500] * 100
    sns.publish(TopicArn=topic, Message="first")
    wait_for("an attempt", lambda: subscriber.messages("/all", status=500))
    kms.disable_key(KeyId=key)
    set_key(sns, topic, new_key())

    # The second message is retried meanwhile, so the first one would have been too.
    sns.publish(TopicArn=topic, Message="second")
    wait_for("two retries", lambda: [m["Message"] for m in subscriber.messages("/all", status=500)][-3:] == ["second"] * 3)
    subscriber.answers["/all"] = []
    assert wait_for("the second message", lambda: subscriber.texts("/all")) == ["second"]
    kms.enable_key(KeyId=key)
    wait_for("the first message", lambda: subscriber.texts("/all") == ["second", "first"])


def test_an_alarm_needs_the_permission_of_a_customer_managed_key(session, account, kms, sns, new_key, new_topic, subscriber):
    cloudwatch, alarm, key = session.client("cloudwatch", config=ONCE), name("alarm"), new_key()
    topic = new_topic("alias/aws/sns")
    subscribe(sns, topic, subscriber, "/all")
    metric = {"Namespace": "Shop", "MetricName": alarm, "Statistic": "Sum", "Period": 60, "EvaluationPeriods": 1}
    threshold = {"Threshold": 1, "ComparisonOperator": "GreaterThanThreshold", "TreatMissingData": "ignore"}
    cloudwatch.put_metric_alarm(AlarmName=alarm, AlarmActions=[topic], **metric, **threshold)

    def fire(reason):
        for state in "OK", "ALARM":
            cloudwatch.set_alarm_state(AlarmName=alarm, StateValue=state, StateReason=reason)

    try:
        fire("managed key")
        set_key(sns, topic, key)
        fire("no permission")
        service = allow(["kms:GenerateDataKey*", "kms:Decrypt"], "*", Principal={"Service": "cloudwatch.amazonaws.com"})
        kms.put_key_policy(KeyId=key, Policy=key_policy(account, service))
        fire("allowed")
        [text] = wait_for("the notification", lambda: subscriber.texts("/all"))
        assert json.loads(text)["NewStateReason"] == "allowed"
        history = cloudwatch.describe_alarm_history(AlarmName=alarm, HistoryItemType="Action")["AlarmHistoryItems"]
        assert sum("KMSAccessDenied" in item["HistoryData"] for item in history) == 2
    finally:
        cloudwatch.delete_alarms(AlarmNames=[alarm])


def test_a_stack_sets_and_removes_the_key(session, sns, new_key):
    key, stack = new_key(), Stack(session)

    def stored_key():
        return sns.get_topic_attributes(TopicArn=stack.ids()["Topic"])["Attributes"].get("KmsMasterKeyId")

    assert stack.create({"Resources": {"Topic": resource("SNS::Topic", KmsMasterKeyId=key)}}) == "CREATE_COMPLETE"
    assert stored_key() == key
    assert stack.update({"Resources": {"Topic": resource("SNS::Topic", DisplayName="plain")}}) == "UPDATE_COMPLETE"
    assert stored_key() is None
    stack.delete()


@pytest.fixture
def region():
    region = OwnRegion()
    region.up()
    yield region
    region.remove()


@pytest.mark.long
def test_messages_survive_a_failover_while_kms_is_down(region, subscriber):
    sns, texts = region.client("sns"), [str(number) for number in range(5)]
    topic = sns.create_topic(Name="orders", Attributes={"KmsMasterKeyId": "alias/aws/sns"})["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=subscriber.url("/"), Attributes={"DeliveryPolicy": RETRY_EACH_SECOND})
    [request] = wait_for("the confirmation", lambda: subscriber.messages("/", "SubscriptionConfirmation"))
    sns.confirm_subscription(TopicArn=topic, Token=request["Token"])
    subscriber.answers["/"] = [500] * 1_000
    for text in texts:
        sns.publish(TopicArn=topic, Message=text)
    kms_nodes = [host for host in region.status() if host.startswith("kms-node")]
    for host in [*kms_nodes, region.meta_leader()]:
        region.chaos("kill", host)
    subscriber.answers["/"] = []

    # The new leader delivers this one, but has no data key for the others.
    retried(lambda: set_key(sns, topic, ""))
    retried(lambda: sns.publish(TopicArn=topic, Message="plain"))
    assert set(wait_for("the plain message", lambda: subscriber.texts("/"))) == {"plain"}
    region.chaos("start", kms_nodes[0])
    wait_for("all messages", lambda: set(subscriber.texts("/")) == {"plain", *texts})


@pytest.mark.long
def test_an_alarms_notification_is_published_when_kms_returns(region, subscriber):
    sns, kms, cloudwatch = (region.client(api) for api in ("sns", "kms", "cloudwatch"))
    key = kms.create_key()["KeyMetadata"]["Arn"]
    service = allow(["kms:GenerateDataKey*", "kms:Decrypt"], "*", Principal={"Service": "cloudwatch.amazonaws.com"})
    kms.put_key_policy(KeyId=key, Policy=key_policy(key.split(":")[4], service))
    topic = sns.create_topic(Name="alarms", Attributes={"KmsMasterKeyId": key})["TopicArn"]
    subscribe(sns, topic, subscriber, "/all")
    metric = {"Namespace": "Shop", "MetricName": "orders", "Statistic": "Sum", "Period": 60, "EvaluationPeriods": 1}
    threshold = {"Threshold": 1, "ComparisonOperator": "GreaterThanThreshold", "TreatMissingData": "ignore"}
    cloudwatch.put_metric_alarm(AlarmName="orders", AlarmActions=[topic], **metric, **threshold)
    kms_nodes = [host for host in region.status() if host.startswith("kms-node")]
    for host in kms_nodes:
        region.chaos("kill", host)

    cloudwatch.set_alarm_state(AlarmName="orders", StateValue="ALARM", StateReason="KMS is down")
    assert not subscriber.texts("/all")
    region.chaos("start", kms_nodes[0])
    [text] = wait_for("the notification", lambda: subscriber.texts("/all"))
    assert json.loads(text)["NewStateReason"] == "KMS is down"
