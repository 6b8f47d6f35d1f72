"""Collects a bucket's event notifications in a queue."""

import json
from typing import Any

from derived.account import Account
from identities import allow, name, policy
from own_region import wait_for


class BucketEvents:
    def __init__(self, account: Account, bucket: str, *events: str) -> None:
        self.sqs, queue = account.client("sqs"), name("events")
        arn = account.arn("sqs", queue)
        document = policy(allow("sqs:SendMessage", arn, Principal={"Service": "s3.amazonaws.com"}))
        self.url = self.sqs.create_queue(QueueName=queue, Attributes={"Policy": document})["QueueUrl"]
        self.records: list[dict[str, Any]] = []
        configuration = {"QueueConfigurations": [{"QueueArn": arn, "Events": list(events)}]}
        account.client("s3").put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=configuration)

    def first(self, event: str) -> dict[str, Any]:
        """Waits for a record with this `eventName`."""

        def received() -> list[dict[str, Any]]:
            for message in self.sqs.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10).get("Messages", []):
                self.records += json.loads(message["Body"]).get("Records", [])
            return [record for record in self.records if record["eventName"] == event]

        record: dict[str, Any] = wait_for(event, received)[0]
        return record
