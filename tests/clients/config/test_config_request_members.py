"""AWS Config: policies decide by the tags of rules and recorders, and filters and page tokens take effect."""

import pytest
from calls import outcome, until
from identities import ONCE, Person, allow, name, policy, settles

pytestmark = pytest.mark.uses("s3", "sns")

LIVE = [{"Key": "stage", "Value": "live"}]
SOURCE = {"Owner": "AWS", "SourceIdentifier": "RDS_MULTI_AZ_SUPPORT"}
TOPIC, BUCKET = "AWS::SNS::Topic", "AWS::S3::Bucket"


@pytest.fixture(scope="module")
def config(session):
    return session.client("config", config=ONCE)


@pytest.fixture(scope="module")
def recorder(config, iam):
    role = name("recorder")
    trust = {"Effect": "Allow", "Principal": {"Service": "config.amazonaws.com"}, "Action": "sts:AssumeRole"}
    arn = iam.create_role(RoleName=role, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName=role, PolicyName="test", PolicyDocument=policy(allow(["sns:*", "s3:*"], "*")))
    recorder = {"name": "default", "roleARN": arn, "recordingGroup": {"resourceTypes": [TOPIC, BUCKET]}}
    until(lambda: outcome(config.put_configuration_recorder, ConfigurationRecorder=recorder, Tags=LIVE), "OK".__eq__)
    yield recorder
    config.delete_configuration_recorder(ConfigurationRecorderName="default")
    iam.delete_role_policy(RoleName=role, PolicyName="test")
    iam.delete_role(RoleName=role)


@pytest.fixture(scope="module")
def rule(config):
    rule = name("rule")
    config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": SOURCE}, Tags=LIVE)
    yield config.describe_config_rules(ConfigRuleNames=[rule])["ConfigRules"][0]
    config.delete_config_rule(ConfigRuleName=rule)


def test_a_deny_by_tag_stops_every_operation_on_a_rule_or_recorder(session, iam, config, recorder, rule):
    by_name, by_names = {"ConfigRuleName": rule["ConfigRuleName"]}, {"ConfigRuleNames": [rule["ConfigRuleName"]]}
    calls = [("put_config_rule", {"ConfigRule": {key: rule[key], "Source": SOURCE}}) for key in (
        "ConfigRuleName", "ConfigRuleId", "ConfigRuleArn")]
    calls += [(operation, by_name) for operation in (
        "get_compliance_details_by_config_rule", "delete_evaluation_results", "delete_config_rule")]
    calls += [(operation, by_names) for operation in (
        "describe_config_rules", "describe_config_rule_evaluation_status", "describe_compliance_by_config_rule",
        "start_config_rules_evaluation")]
    for arn in (rule["ConfigRuleArn"], config.describe_configuration_recorders()["ConfigurationRecorders"][0]["arn"]):
        calls += [("list_tags_for_resource", {"ResourceArn": arn}), ("tag_resource", {"ResourceArn": arn, "Tags": LIVE})]
        calls += [("untag_resource", {"ResourceArn": arn, "TagKeys": ["other"]})]
    calls += [("describe_configuration_recorders", {})]
    calls += [("describe_configuration_recorder_status", {"ConfigurationRecorderNames": ["default"]})]
    calls += [(f"{verb}_configuration_recorder", {"ConfigurationRecorderName": "default"})
              for verb in ("start", "stop", "delete")]
    calls += [("put_configuration_recorder", {"ConfigurationRecorder": recorder})]
    user = Person(iam, session)
    try:
        deny = {"Effect": "Deny", "Action": "*", "Resource": "*",
                "Condition": {"StringEquals": {"aws:ResourceTag/stage": "live"}}}
        iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=policy(allow("*", "*"), deny))
        client = user.client("config")
        settles(client.describe_config_rules, "OK")
        assert [call for call in calls if outcome(getattr(client, call[0]), **call[1]) != "AccessDeniedException"] == []
    finally:
        user.remove()


def test_filters_select_rules_and_recorders(config, recorder, rule):
    def rules(mode):
        return config.describe_config_rules(ConfigRuleNames=[rule["ConfigRuleName"]],
                                            Filters={"EvaluationMode": mode})["ConfigRules"]

    assert (len(rules("DETECTIVE")), rules("PROACTIVE")) == (1, [])
    describe = config.describe_configuration_recorders
    [described] = describe()["ConfigurationRecorders"]
    assert describe(Arn=described["arn"])["ConfigurationRecorders"] == [described]
    assert outcome(describe, Arn=described["arn"] + "-other") == "NoSuchConfigurationRecorderException"
    assert describe(ServicePrincipal="securityhub.amazonaws.com")["ConfigurationRecorders"] == []


def test_lists_are_paged(session, config, recorder):
    s3, sns, bucket = session.client("s3"), session.client("sns"), name("config")
    s3.create_bucket(Bucket=bucket)
    topics = [sns.create_topic(Name=f"{bucket}{suffix}")["TopicArn"] for suffix in ("", "-a", "-b")]

    def pages(operation, **request):
        return list(config.get_paginator(operation).paginate(**request, PaginationConfig={"PageSize": 1}))

    def listed():
        found = pages("list_discovered_resources", resourceType=TOPIC, resourceIds=topics)
        return [[one["resourceId"] for one in page["resourceIdentifiers"]] for page in found]

    until(lambda: outcome(config.put_delivery_channel, DeliveryChannel={"s3BucketName": bucket}), "OK".__eq__)
    config.start_configuration_recorder(ConfigurationRecorderName="default")
    try:
        until(listed, lambda found: len(found) == 3, 40)
        # A resource with several items is listed once.
        sns.set_topic_attributes(TopicArn=topics[0], AttributeName="DisplayName", AttributeValue="changed")
        history = {"resourceType": TOPIC, "resourceId": topics[0]}
        until(lambda: config.get_resource_config_history(**history)["configurationItems"], lambda items: len(items) > 1, 40)
        assert listed() == [[topic] for topic in topics]
        first = config.get_discovered_resource_counts(resourceTypes=[TOPIC, BUCKET], limit=1)
        second = config.get_discovered_resource_counts(resourceTypes=[TOPIC, BUCKET], limit=1, nextToken=first["nextToken"])
        assert sorted(count["resourceType"] for count in first["resourceCounts"] + second["resourceCounts"]) == [BUCKET, TOPIC]
    finally:
        config.stop_configuration_recorder(ConfigurationRecorderName="default")
        config.delete_delivery_channel(DeliveryChannelName="default")
        for topic in topics:
            sns.delete_topic(TopicArn=topic)
        for one in s3.list_objects_v2(Bucket=bucket)["Contents"]:
            s3.delete_object(Bucket=bucket, Key=one["Key"])
        s3.delete_bucket(Bucket=bucket)
