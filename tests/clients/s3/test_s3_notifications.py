"""S3's event notifications to SNS topics."""

import contextlib
import datetime
import json
import re
import threading
import time
import urllib.parse
import urllib.request

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from identities import name
from own_region import OwnRegion, retried, wait_for
from small_objects import Writer, key_of
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("ec2", "sns")

CREATED, REMOVED = "s3:ObjectCreated:*", "s3:ObjectRemoved:*"
UNVALIDATED = "Unable to validate the following destination configurations"


def allow_s3(action, **conditions):
    statement = {"Effect": "Allow", "Principal": {"Service": "s3.amazonaws.com"}, "Action": action, "Resource": "*"}
    keys = {f"aws:{key}": value for key, value in conditions.items()}
    return statement | ({"Condition": {"StringEquals": keys}} if keys else {})


class Lab:
    """A bucket, and a topic that it may publish to, with a subscriber."""

    def __init__(self, client):
        self.s3, self.sns, self.subscriber = client("s3"), client("sns"), Subscriber()
        self.bucket = name("events").lower()
        self.s3.create_bucket(Bucket=self.bucket)
        self.topic = self.sns.create_topic(Name=self.bucket)["TopicArn"]
        self.account = self.topic.split(":")[4]
        self.allow(SourceArn=f"arn:aws:s3:::{self.bucket}", SourceAccount=self.account)
        subscribe(self.sns, self.topic, self.subscriber, "/")

    def allow(self, **conditions):
        self.set_topic("Policy", json.dumps({"Statement": [allow_s3("sns:Publish", **conditions) | {"Resource": self.topic}]}))

    def set_topic(self, attribute, value):
        self.sns.set_topic_attributes(TopicArn=self.topic, AttributeName=attribute, AttributeValue=value)

    def rule(self, *events, **filters):
        rules = [{"Name": kind, "Value": value} for kind, value in filters.items()]
        return {"TopicArn": self.topic, "Events": list(events)} | ({"Filter": {"Key": {"FilterRules": rules}}} if rules else {})

    def configure(self, *rules, **members):
        configuration = {"TopicConfigurations": list(rules)}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=configuration, **members)

    def rules(self):
        return self.s3.get_bucket_notification_configuration(Bucket=self.bucket).get("TopicConfigurations", [])

    def refusal(self, *rules):
        with pytest.raises(ClientError) as refused:
            self.configure(*rules)
        assert refused.value.response["Error"]["Code"] == "InvalidArgument"
        return refused.value.response["Error"]["Message"]

    def put(self, key):
        return self.s3.put_object(Bucket=self.bucket, Key=key, Body=b"12345")

    def messages(self):
        """Without those that SNS delivered again."""
        return [json.loads(text) for text in {one["MessageId"]: one["Message"] for one in self.subscriber.messages("/")}.values()]

    def records(self, count=0):
        def received():
            return [record for message in self.messages() for record in message.get("Records", [])]

        wait_for(f"{count} events", lambda: len(received()) >= count)
        return sorted(received(), key=lambda record: record["s3"]["object"].get("sequencer", "Z"))

    def events(self, count=0):
        return [(record["eventName"], record["s3"]["object"]["key"]) for record in self.records(count)]

    def remove(self):
        self.configure()
        listed = self.s3.list_object_versions(Bucket=self.bucket)
        for version in listed.get("Versions", []) + listed.get("DeleteMarkers", []):
            self.s3.delete_object(Bucket=self.bucket, Key=version["Key"], VersionId=version["VersionId"])
        self.s3.delete_bucket(Bucket=self.bucket)
        self.sns.delete_topic(TopicArn=self.topic)
        self.subscriber.server.shutdown()


@pytest.fixture
def lab(session):
    lab = Lab(session.client)
    yield lab
    lab.remove()


@pytest.fixture
def region():
    region = OwnRegion()
    region.up()
    yield region
    region.remove()


def test_messages_have_the_structure_of_aws(lab, sts):
    lab.configure(lab.rule(CREATED) | {"Id": "uploads"})
    [test] = wait_for("the test event", lab.messages)
    assert set(test) == {"Service", "Event", "Time", "Bucket", "RequestId", "HostId"}
    assert (test["Service"], test["Event"], test["Bucket"]) == ("Amazon S3", "s3:TestEvent", lab.bucket)

    key = "a=1/red flower+ü.jpg"
    response = lab.put(key)
    [record] = lab.records(1)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", record.pop("eventTime"))
    assert re.fullmatch("[0-9A-F]{18}", record["s3"]["object"].pop("sequencer"))
    assert record["responseElements"].pop("x-amz-id-2") and record.pop("requestParameters")["sourceIPAddress"].startswith("127.")
    assert record == {
        "eventVersion": "2.1", "eventSource": "aws:s3", "awsRegion": "us-east-1", "eventName": "ObjectCreated:Put",
        "userIdentity": {"principalId": "AWS:" + sts.get_caller_identity()["UserId"]},
        "responseElements": {"x-amz-request-id": response["ResponseMetadata"]["RequestId"]},
        "s3": {
            "s3SchemaVersion": "1.0", "configurationId": "uploads",
            "bucket": {"name": lab.bucket, "ownerIdentity": {"principalId": lab.account}, "arn": f"arn:aws:s3:::{lab.bucket}"},
            "object": {"key": "a%3D1/red+flower%2B%C3%BC.jpg", "size": 5, "eTag": response["ETag"].strip('"')},
        },
    }
    assert urllib.parse.unquote_plus(record["s3"]["object"]["key"]) == key
    assert {one["Subject"] for one in lab.subscriber.messages("/")} == {"Amazon S3 Notification"}


def test_each_change_has_its_event_and_a_greater_sequencer(lab, session):
    s3, at = lab.s3, {"Bucket": lab.bucket, "Key": "k"}
    s3.put_bucket_ownership_controls(Bucket=lab.bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    s3.delete_public_access_block(Bucket=lab.bucket)
    lab.configure(lab.rule(CREATED, REMOVED, "s3:ObjectTagging:*", "s3:ObjectAcl:Put"))
    lab.put("k")
    with pytest.raises(ClientError):
        s3.put_object(**at, IfNoneMatch="*")
    s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object_tagging(**at)
    for _ in range(2):
        s3.put_object_acl(**at, ACL="authenticated-read")
    s3.copy_object(**at, CopySource=at, MetadataDirective="REPLACE")
    upload = at | {"UploadId": s3.create_multipart_upload(**at)["UploadId"]}
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.delete_objects(Bucket=lab.bucket, Delete={"Objects": [{"Key": "k"}, {"Key": "missing"}]})
    s3.put_bucket_versioning(Bucket=lab.bucket, VersioningConfiguration={"Status": "Enabled"})
    form = session.client("s3", config=Config(signature_version="s3v4")).generate_presigned_post(lab.bucket, "k")
    version = post(form)
    marker = s3.delete_object(**at)["VersionId"]
    s3.delete_object(**at, VersionId=version)

    events = [(record["eventName"], record["s3"]["object"].get("versionId")) for record in lab.records(10)]
    assert events[:7] == [
        ("ObjectCreated:Put", None), ("ObjectCreated:Copy", None), ("ObjectCreated:CompleteMultipartUpload", None),
        ("ObjectRemoved:Delete", None), ("ObjectCreated:Post", version), ("ObjectRemoved:DeleteMarkerCreated", marker),
        ("ObjectRemoved:Delete", version),
    ]
    assert sorted(event for event, _ in events[7:]) == ["ObjectAcl:Put", "ObjectTagging:Delete", "ObjectTagging:Put"]


def post(form):
    """Uploads as a browser does, and returns the version's id."""
    parts = [f'Content-Disposition: form-data; name="{field}"\r\n\r\n{value}' for field, value in form["fields"].items()]
    parts.append('Content-Disposition: form-data; name="file"; filename="k"\r\n\r\nposted')
    body = "".join(f"--boundary\r\n{part}\r\n" for part in parts) + "--boundary--\r\n"
    request = urllib.request.Request(form["url"], body.encode(), {"Content-Type": "multipart/form-data; boundary=boundary"})
    with urllib.request.urlopen(request) as response:
        return response.headers["x-amz-version-id"]


def test_lifecycle_rules_have_events_of_their_own(lab):
    lab.put("expired")
    lab.put("archived")
    lab.configure(lab.rule(REMOVED, "s3:LifecycleExpiration:*", "s3:LifecycleTransition"))
    past = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    lab.s3.put_bucket_lifecycle_configuration(Bucket=lab.bucket, LifecycleConfiguration={"Rules": [
        {"Status": "Enabled", "Filter": {"Prefix": "expired"}, "Expiration": {"Date": past}},
        {"Status": "Enabled", "Filter": {"And": {"Prefix": "archived", "ObjectSizeGreaterThan": 1}},
         "Transitions": [{"Date": past, "StorageClass": "GLACIER_IR"}]},
    ]})
    assert lab.events(2) == [("LifecycleTransition", "archived"), ("LifecycleExpiration:Delete", "expired")]
    transition, expiry = lab.records()
    assert transition["lifecycleEventData"] == {"transitionEventData": {"destinationStorageClass": "GLACIER_IR"}}
    assert (expiry["eventVersion"], expiry["userIdentity"]) == ("2.3", {"principalId": "s3.amazonaws.com"})


def test_filters_select_keys_and_are_returned(lab):
    lab.configure(lab.rule(CREATED, prefix="my+photos/", suffix=".jpg"), lab.rule("s3:ObjectCreated:Put", suffix=".png"))
    first, second = lab.rules()
    assert first["Filter"] == lab.rule(Prefix="my+photos/", Suffix=".jpg")["Filter"]
    for key in ["a.jpg", "my photos/a.gif", "my photos/a.jpg", "my photos/a.png"]:
        lab.put(key)
    assert lab.events(2) == [("ObjectCreated:Put", "my+photos/a.jpg"), ("ObjectCreated:Put", "my+photos/a.png")]
    assert [record["s3"]["configurationId"] for record in lab.records()] == [first["Id"], second["Id"]]
    lab.s3.put_bucket_notification_configuration(Bucket=lab.bucket, NotificationConfiguration={})
    assert lab.rules() == []


def test_the_deprecated_operations_share_the_configuration(lab):
    rule = {"Id": "old", "Topic": lab.topic, "Events": [CREATED]}
    lab.s3.put_bucket_notification(Bucket=lab.bucket, NotificationConfiguration={"TopicConfiguration": rule})
    assert lab.rules() == [lab.rule(CREATED) | {"Id": "old"}]
    assert lab.s3.get_bucket_notification(Bucket=lab.bucket)["TopicConfiguration"]["Topic"] == lab.topic


def test_a_configuration_can_be_put_as_it_was_returned(lab):
    lab.configure(lab.rule(CREATED, prefix="a/", SUFFIX=".jpg"))
    [rule] = lab.rules()
    assert rule["Filter"]["Key"]["FilterRules"] == [{"Name": "Prefix", "Value": "a/"}, {"Name": "Suffix", "Value": ".jpg"}]
    lab.configure(rule)
    assert lab.rules() == [rule]


def test_invalid_configurations_change_nothing(lab):
    rule = lab.rule(CREATED)
    assert "Configurations overlap" in lab.refusal(rule, lab.rule("s3:ObjectCreated:Put"))
    assert "ambiguously defined" in lab.refusal(lab.rule(CREATED, suffix="jpg"), lab.rule(CREATED, prefix="a", suffix="pg"))
    assert "IDs must be unique" in lab.refusal(rule | {"Id": "a"}, lab.rule(REMOVED) | {"Id": "a"})
    assert "event is not supported" in lab.refusal(lab.rule("s3:ObjectCreated"))
    assert "either prefix or suffix" in lab.refusal(lab.rule(CREATED, infix="a"))
    assert "more than one prefix" in lab.refusal(lab.rule(CREATED, prefix="a", Prefix="b"))
    for incomplete in ({"Name": "prefix"}, {"Value": "a"}):
        with pytest.raises(ClientError, match="MalformedXML"):
            lab.configure(rule | {"Filter": {"Key": {"FilterRules": [incomplete]}}})
    assert "1024 bytes" in lab.refusal(lab.rule(CREATED, prefix="a" * 1_025))
    assert "at most 100" in lab.refusal(*(lab.rule(CREATED, prefix=f"{n}/") for n in range(101)))
    assert "could not be parsed" in lab.refusal(rule | {"TopicArn": f"{lab.topic}/a"})
    assert "region is not valid" in lab.refusal(rule | {"TopicArn": lab.topic.replace("us-east-1", "eu-west-1")})
    malformed = "arn:aws:lambda:us-east-1:1:function:f"
    other = {"LambdaFunctionConfigurations": [{"LambdaFunctionArn": malformed, "Events": [CREATED]}]}
    with pytest.raises(ClientError, match="could not be parsed"):
        lab.s3.put_bucket_notification_configuration(Bucket=lab.bucket, NotificationConfiguration=other)
    assert lab.rules() == [] and lab.messages() == []


@pytest.mark.no_retry
def test_the_policy_of_the_topic_must_allow_this_bucket(lab):
    rule = lab.rule(CREATED)
    assert lab.refusal(rule | {"TopicArn": f"{lab.topic}-missing"}) == UNVALIDATED
    with_default_policy = lab.sns.create_topic(Name=f"{lab.bucket}-default")["TopicArn"]
    assert lab.refusal(rule | {"TopicArn": with_default_policy}) == UNVALIDATED
    lab.sns.delete_topic(TopicArn=with_default_policy)
    for conditions in [{"SourceAccount": "999999999999"}, {"SourceArn": "arn:aws:s3:::another"}]:
        lab.allow(**conditions)
        assert lab.refusal(rule) == UNVALIDATED

    # A rejected event waits until the policy is corrected.
    lab.configure(rule, SkipDestinationValidation=True)
    lab.put("early")
    time.sleep(1.5)
    assert lab.messages() == []
    lab.allow()
    assert lab.events(1) == [("ObjectCreated:Put", "early")] and len(lab.messages()) == 1


def test_an_encrypted_topic_needs_a_key_that_allows_s3(lab, new_key):
    lab.set_topic("KmsMasterKeyId", "alias/aws/sns")
    assert lab.refusal(lab.rule(CREATED)) == UNVALIDATED
    owner = {"Effect": "Allow", "Principal": {"AWS": lab.account}, "Action": "kms:*", "Resource": "*"}
    statements = [owner, allow_s3(["kms:GenerateDataKey*", "kms:Decrypt"], SourceArn=f"arn:aws:s3:::{lab.bucket}")]
    lab.set_topic("KmsMasterKeyId", new_key(Policy=json.dumps({"Version": "2012-10-17", "Statement": statements})))
    lab.configure(lab.rule(CREATED))
    lab.put("secret")
    assert lab.events(1) == [("ObjectCreated:Put", "secret")]


@pytest.mark.no_retry
def test_exactly_the_stored_objects_are_reported_across_a_killed_leader(region):
    lab, acknowledged, stop = Lab(region.client), [], threading.Event()
    lab.configure(lab.rule(CREATED))

    def write(writer):
        number = 0
        while not stop.wait(0.01):
            number += 1
            with contextlib.suppress(BotoCoreError, ClientError):
                lab.put(f"{writer}/{number}")
                acknowledged.append(f"{writer}/{number}")

    writers = [threading.Thread(target=write, args=(writer,)) for writer in range(3)]
    for writer in writers:
        writer.start()
    try:
        wait_for("objects", lambda: len(acknowledged) > 30)
        region.chaos("kill", region.meta_leader())
        before = len(acknowledged)
        wait_for("objects under the next leader", lambda: len(acknowledged) > before + 30)
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    pages = retried(lambda: list(lab.s3.get_paginator("list_objects_v2").paginate(Bucket=lab.bucket)))
    stored = sorted(one["Key"] for page in pages for one in page["Contents"])
    assert set(acknowledged) <= set(stored)
    assert sorted(key for _, key in lab.events(len(stored))) == stored
    lab.subscriber.server.shutdown()


@pytest.mark.long
def test_a_deleted_topic_blocks_no_upload_and_gets_the_newest_events_when_it_is_back(region):
    lab, count = Lab(region.client), 12_000
    lab.configure(lab.rule(CREATED))
    lab.sns.delete_topic(TopicArn=lab.topic)
    Writer(region, lab.bucket).put(range(count))
    lab.sns.create_topic(Name=lab.bucket)
    lab.subscriber = Subscriber()
    subscribe(lab.sns, lab.topic, lab.subscriber, "/")
    lab.allow()
    wait_for("the newest event", lambda: ("ObjectCreated:Put", key_of(count - 1)) in lab.events())
    assert 1_000 <= len(lab.records(1_000)) < count / 2
