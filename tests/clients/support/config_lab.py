"""A recorder with its role, bucket and topic, in an account that a test has for itself."""

import gzip
import json
from collections.abc import Callable
from typing import Any

from calls import outcome, until
from identities import allow, name, policy
from subscribers import Subscriber, subscribe

TIMEOUT_S = 60
BUCKET = "AWS::S3::Bucket"
COMPLIANCE = "AWS::Config::ResourceCompliance"
SERVICE = {"Service": "config.amazonaws.com"}

Json = dict[str, Any]


class Recording:
    """`client` returns the account's client of a service. The recorder is put, but not started."""

    def __init__(self, client: Callable[[str], Any], subscriber: Subscriber, *kinds: str) -> None:
        self.config, self.s3, self.sns, self.iam = (client(service) for service in ("config", "s3", "sns", "iam"))
        self.subscriber, self.bucket, self.role = subscriber, name("delivered"), name("recorder")
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": SERVICE})
        role_arn = self.iam.create_role(RoleName=self.role, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        self.account = role_arn.split(":")[4]
        self.iam.attach_role_policy(RoleName=self.role, PolicyArn="arn:aws:iam::aws:policy/service-role/AWS_ConfigRole")
        self.allow_role(["s3:PutObject"])
        self.s3.create_bucket(Bucket=self.bucket)
        self.topic = self.sns.create_topic(Name=name("changes"))["TopicArn"]
        subscribe(self.sns, self.topic, subscriber, f"/{self.bucket}")
        self.recorder = {"name": "default", "roleARN": role_arn, "recordingGroup": {"resourceTypes": list(kinds)}}
        self.config.put_configuration_recorder(ConfigurationRecorder=self.recorder)
        until(self.put_channel, "OK".__eq__, TIMEOUT_S)

    def allow_role(self, actions: list[str]) -> None:
        self.iam.put_role_policy(RoleName=self.role, PolicyName="deliver", PolicyDocument=policy(allow(actions, "*")))

    def put_channel(self, **members: str) -> str:
        channel = {"s3BucketName": self.bucket, "snsTopicARN": self.topic, **members}
        return outcome(self.config.put_delivery_channel, DeliveryChannel=channel)

    def start(self) -> None:
        self.config.start_configuration_recorder(ConfigurationRecorderName="default")

    def recorder_status(self) -> str:
        return self.config.describe_configuration_recorder_status()["ConfigurationRecordersStatus"][0]["lastStatus"]

    def channel_status(self, kind: str) -> Json:
        """`kind` is `Stream`, `History` or `Snapshot`."""
        return self.config.describe_delivery_channel_status()["DeliveryChannelsStatus"][0][f"config{kind}DeliveryInfo"]

    def put_rule(self, rule: str, identifier: str, **members: Any) -> None:
        source = {"Owner": "AWS", "SourceIdentifier": identifier}
        self.config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": source, **members})

    def history(self, kind: str, resource: str) -> list[Json]:
        try:
            response = self.config.get_resource_config_history(resourceType=kind, resourceId=resource, limit=100)
        except self.config.exceptions.ResourceNotDiscoveredException:
            return []
        return response["configurationItems"]

    def notifications(self, kind: str, **members: Any) -> list[Json]:
        """Returns each message once, with its `Subject`, in the order of creation."""
        envelopes = {one["MessageId"]: one for one in self.subscriber.messages(f"/{self.bucket}")}
        messages = [{**json.loads(one["Message"]), "Subject": one["Subject"]} for one in envelopes.values()]
        selected = [one for one in messages if ({"messageType": kind} | members).items() <= one.items()]
        return sorted(selected, key=lambda message: message["notificationCreationTime"])

    def wait_for(self, kind: str, count: int = 1, **members: Any) -> list[Json]:
        return until(lambda: self.notifications(kind, **members), lambda found: len(found) >= count, TIMEOUT_S)

    def read_file(self, key: str) -> Json:
        return json.loads(gzip.decompress(self.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read()))
