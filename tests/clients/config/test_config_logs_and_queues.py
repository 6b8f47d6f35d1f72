"""The managed rules about log groups, what is delivered to them, and queues."""

import json

import pytest
from calls import until
from ec2_volumes import temporary_account
from identities import allow, policy, settles
from logs_lab import LogGroup
from recorded_accounts import BAD, GOOD, TIMEOUT_S, Account
from service_roles import create_role

pytestmark = pytest.mark.uses("cloudtrail", "ec2", "logs", "sqs")


@pytest.fixture(scope="module")
def account():
    with temporary_account() as session, Account(session).recording() as account:
        yield account


def expect(account, rules, results):
    for rule in rules:
        account.put_rule(rule)
    account.wait_for_results(dict.fromkeys(rules, results))


def test_log_groups_need_a_key_and_a_long_retention(account):
    users = {"AWS": account.id, "Service": "logs.us-east-1.amazonaws.com"}
    key = account.kms.create_key(Policy=policy(allow("kms:*", "*", Principal=users)))["KeyMetadata"]["Arn"]
    good, bad = LogGroup(account.logs, kmsKeyId=key), LogGroup(account.logs)
    bad.call("put_retention_policy", retentionInDays=7)
    expect(account, ["CLOUDWATCH_LOG_GROUP_ENCRYPTED", "CW_LOGGROUP_RETENTION_PERIOD_CHECK"], {good.name: GOOD, bad.name: BAD})


def queue_id(account, name):
    """The item's id is the queue's URL, whose host depends on the caller."""
    query = {"resourceType": "AWS::SQS::Queue", "resourceName": name}
    [queue] = until(lambda: account.config.list_discovered_resources(**query)["resourceIdentifiers"], len, TIMEOUT_S)
    return queue["resourceId"]


def test_queues_need_dead_letters_and_a_narrow_policy(account):
    arn = f"arn:aws:sqs:us-east-1:{account.id}:bad"
    account.sqs.create_queue(QueueName="bad", Attributes={"Policy": policy(allow("sqs:*", arn, Principal="*"))})
    redrive = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 3})
    account.sqs.create_queue(QueueName="good", Attributes={"RedrivePolicy": redrive})
    rules = ["SQS_QUEUE_DLQ_CHECK", "SQS_QUEUE_NO_PUBLIC_ACCESS", "SQS_QUEUE_POLICY_FULL_ACCESS_CHECK"]
    expect(account, rules, {queue_id(account, "good"): GOOD, queue_id(account, "bad"): BAD})


def test_trails_need_a_log_group(account):
    role, group = create_role(account.iam, "cloudtrail", "logs:*"), LogGroup(account.logs)
    for trail in "good", "bad":
        account.cloudtrail.create_trail(Name=trail, S3BucketName=account.bucket)
    logs = {"CloudWatchLogsLogGroupArn": f"{group.arn}:*", "CloudWatchLogsRoleArn": role}
    settles(account.cloudtrail.update_trail, "OK", Name="good", **logs)
    expect(account, ["CLOUD_TRAIL_CLOUD_WATCH_LOGS_ENABLED"], {"good": GOOD, "bad": BAD})


def test_vpcs_need_a_flow_log(account):
    good, bad = (account.ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"] for _ in range(2))
    role = create_role(account.iam, "vpc-flow-logs", "logs:*")
    account.ec2.create_flow_logs(
        ResourceType="VPC", ResourceIds=[good], TrafficType="REJECT", LogGroupName="flows", DeliverLogsPermissionArn=role
    )
    account.put_rule("VPC_FLOW_LOGS_ENABLED", {"trafficType": "REJECT"})
    account.wait_for_results({"VPC_FLOW_LOGS_ENABLED": {good: GOOD, bad: BAD}})
