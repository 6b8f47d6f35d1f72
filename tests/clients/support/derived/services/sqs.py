import json

from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    sqs = account.client("sqs")
    url = sqs.create_queue(QueueName="tagged", tags={TAG_KEY: TAG_VALUE})["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    redrive = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1})
    sqs.create_queue(QueueName="source", Attributes={"RedrivePolicy": redrive})
    task = sqs.start_message_move_task(SourceArn=arn)["TaskHandle"]
    names = {"QueueUrl": url, "QueueName": "tagged", "SourceArn": arn, "TaskHandle": task}
    return Fixtures([Resource("queue", arn, names)], overrides={"CreateQueue": {"tags": {TAG_KEY: TAG_VALUE}}})
