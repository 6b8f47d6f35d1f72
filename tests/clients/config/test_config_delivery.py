"""AWS Config: notifications, history files, and that one account doesn't delay another."""

import functools
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from calls import outcome, until
from config_lab import BUCKET, COMPLIANCE, SERVICE, TIMEOUT_S, Recording
from derived.account import Account
from identities import allow, name, policy
from own_region import OwnRegion, retried
from subscribers import Subscriber

pytestmark = pytest.mark.uses("cloudformation", "cloudtrail", "ec2", "s3", "sns")

TOPIC, SUBNET = "AWS::SNS::Topic", "AWS::EC2::Subnet"
ITEM_CHANGE, COMPLIANCE_CHANGE = "ConfigurationItemChangeNotification", "ComplianceChangeNotification"
VERSIONING = "S3_BUCKET_VERSIONING_ENABLED"


@pytest.fixture(scope="module")
def subscriber():
    subscriber = Subscriber()
    yield subscriber
    subscriber.server.shutdown()


@pytest.fixture(scope="module")
def new_account(session):
    accounts = []

    def create():
        accounts.append(Account(session.client("sts").meta.endpoint_url))
        return accounts[-1]

    yield create
    for account in accounts:
        account.delete()


@pytest.fixture(scope="module")
def own_account(new_account):
    return new_account()


@pytest.fixture(scope="module")
def recording(own_account, subscriber):
    recording = Recording(own_account.client, subscriber, BUCKET, SUBNET, COMPLIANCE)
    recording.put_rule("versioned", VERSIONING)
    recording.start()
    until(recording.recorder_status, "Success".__eq__, TIMEOUT_S)
    return recording


def new_bucket(recording):
    bucket = name("b")
    recording.s3.create_bucket(Bucket=bucket)
    return bucket


def enable_versioning(recording, bucket):
    recording.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def item_changes(recording, resource, count):
    def read():
        return [one for one in recording.notifications(ITEM_CHANGE) if one["configurationItem"]["resourceId"] == resource]

    return until(read, lambda found: len(found) >= count, TIMEOUT_S)


def transitions(notifications):
    return [
        ((one["oldEvaluationResult"] or {}).get("complianceType"), one["newEvaluationResult"]["complianceType"])
        for one in notifications
    ]


def test_each_change_of_a_resource_and_its_compliance_is_notified(own_account, recording):
    bucket = new_bucket(recording)
    recording.wait_for(COMPLIANCE_CHANGE, 1, resourceId=bucket)
    enable_versioning(recording, bucket)
    recording.wait_for(COMPLIANCE_CHANGE, 2, resourceId=bucket)
    recording.s3.delete_bucket(Bucket=bucket)
    results = recording.wait_for(COMPLIANCE_CHANGE, 3, resourceId=bucket)
    assert transitions(results) == [(None, "NON_COMPLIANT"), ("NON_COMPLIANT", "COMPLIANT"), ("COMPLIANT", "NOT_APPLICABLE")]
    assert results[0]["Subject"].startswith(f"[AWS Config:us-east-1] {BUCKET} {bucket} is NON_COMPLIANT with versioned in")

    changes = item_changes(recording, bucket, 3)
    assert [one["Subject"] for one in changes] == [
        f"[AWS Config:us-east-1] {BUCKET} {bucket} {verb} in Account {own_account.id}"
        for verb in ("Created", "Updated", "Deleted")
    ]
    difference = changes[1]["configurationItemDiff"]["changedProperties"]
    assert difference["SupplementaryConfiguration.BucketVersioningConfiguration.Status"]["updatedValue"] == "Enabled"
    assert changes[1]["configurationItem"]["ARN"] == f"arn:aws:s3:::{bucket}"
    assert recording.channel_status("Stream")["lastStatus"] == "Success"

    def event_name(event_id):
        lookup = [{"AttributeKey": "EventId", "AttributeValue": event_id}]
        events = until(lambda: own_account.client("cloudtrail").lookup_events(LookupAttributes=lookup)["Events"], len)
        return events[0]["EventName"]

    causes = [event_name(item["relatedEvents"][-1]) for item in recording.history(BUCKET, bucket)]
    assert causes == ["DeleteBucket", "PutBucketVersioning", "CreateBucket"]

    deleted, *timeline = recording.history(COMPLIANCE, f"{BUCKET}/{bucket}")
    assert deleted["configurationItemStatus"] == "ResourceDeleted"
    configurations = [json.loads(item["configuration"]) for item in timeline]
    assert [one["complianceType"] for one in configurations] == ["COMPLIANT", "NON_COMPLIANT"]
    assert [rule["configRuleName"] for rule in configurations[0]["configRuleList"]] == ["versioned"]


def test_items_have_relationships(own_account, recording):
    ec2 = own_account.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.0.0/24")["Subnet"]["SubnetId"]
    notified = item_changes(recording, subnet, 1)[0]["configurationItem"]["relationships"]
    assert {"resourceId": vpc, "resourceName": None, "resourceType": "AWS::EC2::VPC", "name": "Is contained in Vpc"} in notified
    described = recording.history(SUBNET, subnet)[0]["relationships"]
    assert {"resourceId": vpc, "resourceType": "AWS::EC2::VPC", "relationshipName": "Is contained in Vpc"} in described


def test_counts_and_summaries(recording):
    config = recording.config
    recording.wait_for("ConfigRulesEvaluationStarted", configRuleNames=["versioned"])
    recording.wait_for(COMPLIANCE_CHANGE, resourceId=recording.bucket)
    counted = {count["resourceType"] for count in config.get_discovered_resource_counts()["resourceCounts"]}
    assert BUCKET in counted and counted <= {BUCKET, SUBNET}
    assert config.get_discovered_resource_counts(resourceTypes=[COMPLIANCE])["totalDiscoveredResources"] >= 1
    summaries = config.get_compliance_summary_by_resource_type(ResourceTypes=[BUCKET, TOPIC])
    counts = [one["ComplianceSummary"]["NonCompliantResourceCount"] for one in summaries["ComplianceSummariesByResourceType"]]
    assert [count["CappedCount"] for count in counts] == [1, 0]
    assert config.list_discovered_resources(resourceType="AWS::Redshift::Cluster")["resourceIdentifiers"] == []
    assert outcome(config.list_discovered_resources, resourceType="AWS::::Account") == "ValidationException"


def test_a_snapshot_is_announced_and_encrypted(own_account, recording):
    key = own_account.client("kms").create_key()["KeyMetadata"]["Arn"]
    assert recording.put_channel(s3KmsKeyArn="key") == "InvalidS3KmsKeyArnException"
    assert recording.put_channel(s3KmsKeyArn=key) == "InsufficientDeliveryPolicyException"
    recording.allow_role(["s3:PutObject", "kms:GenerateDataKey", "kms:Decrypt"])
    until(lambda: recording.put_channel(s3KmsKeyArn=key), "OK".__eq__, TIMEOUT_S)
    snapshot = recording.config.deliver_config_snapshot(deliveryChannelName="default")["configSnapshotId"]
    recording.wait_for("ConfigurationSnapshotDeliveryStarted", configSnapshotId=snapshot)
    [completed] = recording.wait_for("ConfigurationSnapshotDeliveryCompleted", configSnapshotId=snapshot)
    stored = recording.s3.head_object(Bucket=completed["s3Bucket"], Key=completed["s3ObjectKey"])
    assert (stored["ServerSideEncryption"], stored["SSEKMSKeyId"]) == ("aws:kms", key)
    items = recording.read_file(completed["s3ObjectKey"])["configurationItems"]
    assert f"arn:aws:s3:::{recording.bucket}" in [item["ARN"] for item in items]
    assert "AWS::::Account" not in [item["resourceType"] for item in items]
    assert recording.put_channel() == "OK"


def test_the_role_or_the_topics_policy_must_allow_publishing(recording):
    sns, topic = recording.sns, recording.sns.create_topic(Name=name("closed"))["TopicArn"]

    def open_to(principal):
        document = policy(allow("sns:Publish", topic, Principal=principal))
        sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=document)

    assert recording.put_channel(snsTopicARN=topic + "-missing") == "InvalidSNSTopicARNException"
    open_to(SERVICE)
    assert recording.put_channel(snsTopicARN=topic) == "OK"
    open_to({"Service": "events.amazonaws.com"})
    assert recording.put_channel(snsTopicARN=topic) == "InvalidSNSTopicARNException"

    # Recording goes on while the topic rejects notifications.
    bucket = new_bucket(recording)
    until(lambda: recording.history(BUCKET, bucket), len, TIMEOUT_S)
    status = recording.channel_status("Stream")
    assert status["lastStatus"] == "Failure" and "not authorized" in status["lastErrorMessage"]

    recording.allow_role(["s3:PutObject", "sns:Publish"])
    until(lambda: recording.put_channel(snsTopicARN=topic), "OK".__eq__, TIMEOUT_S)
    recording.s3.delete_bucket(Bucket=bucket)
    until(lambda: recording.channel_status("Stream")["lastStatus"], "Success".__eq__, TIMEOUT_S)
    assert recording.put_channel() == "OK"


def test_a_retention_configuration_is_stored(recording):
    config, expected = recording.config, {"Name": "default", "RetentionPeriodInDays": 45}
    assert outcome(config.put_retention_configuration, RetentionPeriodInDays=2558) == "ValidationException"
    assert config.put_retention_configuration(RetentionPeriodInDays=45)["RetentionConfiguration"] == expected
    assert config.describe_retention_configurations()["RetentionConfigurations"] == [expected]
    delete = functools.partial(outcome, config.delete_retention_configuration, RetentionConfigurationName="default")
    assert (delete(), delete()) == ("OK", "NoSuchRetentionConfigurationException")


@pytest.mark.long
def test_daily_recording_defers_changes(new_account, subscriber):
    recording = Recording(new_account().client, subscriber, BUCKET)
    daily = {**recording.recorder, "recordingMode": {"recordingFrequency": "DAILY"}}
    recording.config.put_configuration_recorder(ConfigurationRecorder=daily)
    recording.start()
    item_changes(recording, recording.bucket, 1)
    enable_versioning(recording, recording.bucket)
    # The scan that finds the new bucket has seen the change too.
    item_changes(recording, new_bucket(recording), 1)
    assert len(recording.history(BUCKET, recording.bucket)) == 1
    recording.config.put_configuration_recorder(ConfigurationRecorder=recording.recorder)
    item_changes(recording, recording.bucket, 2)


@pytest.mark.long
def test_a_large_accounts_scan_does_not_delay_another_account(new_account, subscriber, recording):
    large = Recording(new_account().client, subscriber, BUCKET)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: new_bucket(large), range(600)))
    large.put_rule("versioned", VERSIONING)
    large.start()
    # This is sent right before the scan of the buckets.
    large.wait_for("ConfigRulesEvaluationStarted")
    bucket = new_bucket(recording)
    recording.wait_for(COMPLIANCE_CHANGE, resourceId=bucket)
    assert large.config.get_discovered_resource_counts()["totalDiscoveredResources"] == 0
    recording.s3.delete_bucket(Bucket=bucket)
    until(large.recorder_status, "Success".__eq__, 5 * TIMEOUT_S)
    assert large.config.get_discovered_resource_counts()["totalDiscoveredResources"] == 601


@pytest.mark.long
def test_hundreds_of_rules_evaluate_one_change(new_account, subscriber):
    recording, rules = Recording(new_account().client, subscriber, BUCKET, COMPLIANCE), 300
    for number in range(rules):
        recording.put_rule(f"rule-{number}", VERSIONING)
    recording.start()
    recording.wait_for(COMPLIANCE_CHANGE, rules)
    enable_versioning(recording, recording.bucket)
    results = recording.wait_for(COMPLIANCE_CHANGE, 2 * rules)
    assert transitions(results) == [(None, "NON_COMPLIANT")] * rules + [("NON_COMPLIANT", "COMPLIANT")] * rules
    timeline = until(lambda: recording.history(COMPLIANCE, f"{BUCKET}/{recording.bucket}"), lambda items: len(items) == 2)
    assert len(json.loads(timeline[0]["configuration"])["configRuleList"]) == rules


@pytest.mark.long
def test_an_oversized_notification_is_stored_in_the_bucket(new_account, subscriber):
    account = new_account()
    recording = Recording(account.client, subscriber, "AWS::CloudFormation::Stack")
    recording.start()
    parameters = {f"P{number}": {"Type": "String"} for number in range(70)}
    stack = account.client("cloudformation").create_stack(
        StackName="large",
        TemplateBody=json.dumps({"Parameters": parameters, "Resources": {"Topic": {"Type": TOPIC}}}),
        Parameters=[{"ParameterKey": key, "ParameterValue": "x" * 4_000} for key in parameters],
    )["StackId"]
    summary = recording.wait_for("OversizedConfigurationItemChangeNotification")[0]
    assert summary["configurationItemSummary"]["resourceId"] == stack
    bucket, key = summary["s3DeliverySummary"]["s3BucketLocation"].split("/", 1)
    assert (bucket, recording.read_file(key)["configurationItemDiff"]["changeType"]) == (recording.bucket, "CREATE")


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    region.environment = {"BREAKWATER_CONFIG_HISTORY_EVERY_MS": "500"}
    region.up()
    yield region
    region.remove()


@pytest.mark.long
def test_history_files_lose_nothing_to_a_failing_bucket_or_a_killed_leader(region, subscriber):
    recording = Recording(functools.cache(region.client), subscriber, BUCKET)
    recording.put_rule("versioned", VERSIONING)
    recording.start()
    [completed, *_] = recording.wait_for("ConfigurationHistoryDeliveryCompleted")
    folder = rf"AWSLogs/{recording.account}/Config/us-east-1/\d+/\d+/\d+/ConfigHistory"
    file = rf"{recording.account}_Config_us-east-1_ConfigHistory_{BUCKET}(_\d{{8}}T\d{{6}}Z){{2}}_1\.json\.gz"
    assert re.fullmatch(f"{folder}/{file}", completed["s3ObjectKey"])

    recording.allow_role(["sns:Publish"])
    bucket, versions = new_bucket(recording), [str(number) for number in range(55)]
    for version in versions:
        retried(
            functools.partial(
                recording.s3.put_bucket_tagging, Bucket=bucket, Tagging={"TagSet": [{"Key": "version", "Value": version}]}
            )
        )
        if version == "30":
            leader = region.meta_leader()
            retried(lambda: enable_versioning(recording, bucket))
            region.chaos("kill", leader)
        until(
            lambda: retried(lambda: recording.history(BUCKET, bucket)),
            lambda items, version=version: items and items[0]["tags"] == {"version": version},
            TIMEOUT_S,
        )
    assert len(recording.history(BUCKET, bucket)) == 50
    until(lambda: recording.channel_status("History")["lastStatus"], "Failure".__eq__, TIMEOUT_S)
    results = recording.wait_for(COMPLIANCE_CHANGE, 2, resourceId=bucket)
    assert transitions(results) == [(None, "NON_COMPLIANT"), ("NON_COMPLIANT", "COMPLIANT")]

    def delivered():
        keys = {one["s3ObjectKey"] for one in recording.notifications("ConfigurationHistoryDeliveryCompleted")}
        items = [item for key in keys for item in recording.read_file(key)["configurationItems"]]
        return [item for item in items if item["resourceId"] == bucket]

    recording.allow_role(["s3:PutObject"])
    items = until(delivered, lambda items: {item["tags"].get("version") for item in items} >= set(versions), TIMEOUT_S)
    assert recording.channel_status("History")["lastStatus"] == "Success"
    notified = [one["configurationItem"]["configurationStateId"] for one in item_changes(recording, bucket, len(items))]
    assert sorted(notified) == sorted(item["configurationStateId"] for item in items)
