"""Queues: their attributes, policies, keys and metrics."""

import datetime

import pytest
from calls import outcome, until
from identities import allow, policy, settles
from sqs_lab import INVALID, LEGACY, NO_QUEUE, Queue, bodies

pytestmark = [pytest.mark.smoke, pytest.mark.uses("cloudwatch", "tagging")]


def test_a_queue_is_created_changed_purged_and_deleted(sqs, new_queue, account):
    queue = new_queue(DelaySeconds=5)
    assert queue.url == f"{sqs.meta.endpoint_url}/{account}/{queue.name}" == sqs.get_queue_url(QueueName=queue.name)["QueueUrl"]
    defaults = {"VisibilityTimeout": "30", "MaximumMessageSize": "1048576", "MessageRetentionPeriod": "345600"}
    assert defaults.items() <= queue.attributes().items()
    assert sqs.create_queue(QueueName=queue.name)["QueueUrl"] == queue.url
    assert outcome(sqs.create_queue, QueueName=queue.name, Attributes={"DelaySeconds": "6"}) == "QueueAlreadyExists"
    assert [queue.set(DelaySeconds=901), queue.set(Colour="red")] == ["InvalidAttributeValue", "InvalidAttributeName"]
    assert queue.set(DelaySeconds=0) == "OK"
    sqs.send_message(QueueUrl=f"https://sqs.invalid/{account}/{queue.name}", MessageBody="a")
    assert queue.counts() == [1, 0, 0]
    assert [queue.outcome("purge_queue") for _ in range(2)] == ["OK", f"{LEGACY}PurgeQueueInProgress"]
    assert queue.receive() == []
    assert [queue.outcome("delete_queue") for _ in range(2)] == ["OK", NO_QUEUE]
    assert outcome(sqs.create_queue, QueueName=queue.name) == f"{LEGACY}QueueDeletedRecently"


def test_queues_are_listed_in_pages_and_found_by_their_tags(session, sqs, new_queue):
    first, *_ = queues = [new_queue() for _ in range(3)]
    pages = sqs.get_paginator("list_queues").paginate(PaginationConfig={"PageSize": 2})
    assert {queue.url for queue in queues} <= set(pages.search("QueueUrls"))
    assert sqs.list_queues(QueueNamePrefix=first.name)["QueueUrls"] == [first.url]
    first.call("tag_queue", Tags={first.name: "a", "old": "b"})
    first.call("untag_queue", TagKeys=["old"])
    tagging = session.client("resourcegroupstaggingapi")
    assert tagging.tag_resources(ResourceARNList=[first.arn], Tags={"new": "c"})["FailedResourcesMap"] == {}
    assert first.call("list_queue_tags")["Tags"] == {first.name: "a", "new": "c"}
    found = tagging.get_resources(ResourceTypeFilters=["sqs"], TagFilters=[{"Key": first.name}])
    assert [one["ResourceARN"] for one in found["ResourceTagMappingList"]] == [first.arn]


def test_a_dead_letter_queue_must_exist_match_and_allow_its_source(new_queue):
    queue = new_queue()
    closed = new_queue(RedriveAllowPolicy={"redrivePermission": "denyAll"})
    for arn in f"{queue.arn}-absent", new_queue(FifoQueue=True).arn, closed.arn:
        assert queue.set(RedrivePolicy={"deadLetterTargetArn": arn, "maxReceiveCount": 1}) == INVALID


@pytest.mark.no_retry
def test_a_policy_admits_another_account_only_for_its_actions(new_queue, rehearsal_account):
    queue = new_queue()
    other = rehearsal_account.client("sqs")
    send = {"QueueUrl": queue.url, "MessageBody": "a"}
    assert outcome(other.send_message, **send) == "AccessDenied"
    queue.call("add_permission", Label="partner", AWSAccountIds=[rehearsal_account.id], Actions=["SendMessage"])
    settles(other.send_message, "OK", **send)
    for call in other.receive_message, other.purge_queue, other.delete_queue:
        assert outcome(call, QueueUrl=queue.url) == "AccessDenied"
    queue.call("remove_permission", Label="partner")
    settles(other.send_message, "AccessDenied", **send)


@pytest.mark.no_retry
def test_a_policy_that_denies_sending_covers_batches(new_queue):
    queue = new_queue(Policy=policy(allow("sqs:SendMessage", "*", Effect="Deny", Principal="*")))
    assert queue.outcome("send_message_batch", Entries=[{"Id": "a", "MessageBody": "a"}]) == "AccessDenied"


@pytest.mark.no_retry
def test_an_encrypted_queue_needs_its_key(kms, sqs, new_queue, new_key, new_user):
    key = new_key()
    queue = new_queue(KmsMasterKeyId=key, VisibilityTimeout=0)
    queue.send("secret")
    user = new_user(allow("sqs:*", "*")).client("sqs")
    settles(user.send_message, "OK", QueueUrl=new_queue(KmsMasterKeyId="alias/aws/sqs").url, MessageBody="a")
    assert outcome(user.send_message, QueueUrl=queue.url, MessageBody="a") == "KMS.AccessDeniedException"
    assert outcome(user.receive_message, QueueUrl=queue.url) == "KMS.AccessDeniedException"
    kms.disable_key(KeyId=key)
    settles(sqs.receive_message, "KMS.DisabledException", QueueUrl=queue.url)
    kms.enable_key(KeyId=key)
    settles(sqs.receive_message, "OK", QueueUrl=queue.url)
    assert bodies(queue.receive()) == ["secret"]


def test_in_rehearsal_mode_a_standard_queue_repeats_and_reorders(rehearsal_account):
    queue = Queue(rehearsal_account.client("sqs"))
    sent = [f"{number:02}" for number in range(60)]
    with rehearsal_account.rehearsal("duplicates", seed=1):
        for text in sent:
            queue.send(text, DelaySeconds=2)
        received = bodies(queue.consume(sum(queue.counts())))
    assert set(received) == set(sent) and len(received) > len(sent) and received != sorted(received)


@pytest.mark.slow
def test_a_queue_reports_its_traffic_and_its_length(session, new_queue):
    queue = new_queue()
    cloudwatch = session.client("cloudwatch")
    for text in "abc":
        queue.send(text)
    queue.delete(queue.receive(1)[0])

    def values(metric):
        now = datetime.datetime.now(datetime.UTC)
        points = cloudwatch.get_metric_statistics(
            Namespace="AWS/SQS", MetricName=metric, Dimensions=[{"Name": "QueueName", "Value": queue.name}], Period=60,
            Statistics=["Sum"], StartTime=now - datetime.timedelta(hours=1), EndTime=now + datetime.timedelta(minutes=1))
        return [point["Sum"] for point in points["Datapoints"]]

    until(lambda: [sum(values(f"NumberOfMessages{verb}")) for verb in ("Sent", "Received", "Deleted")], [3, 1, 1].__eq__, 180)
    until(lambda: values("ApproximateNumberOfMessagesVisible"), lambda lengths: 2 in lengths, 180)
