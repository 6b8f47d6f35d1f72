"""Config's Lambda rules, and the way from their results to a repair."""

import json

import pytest
from calls import outcome, until
from config_lab import BUCKET, COMPLIANCE, Recording
from ec2_volumes import temporary_account
from events_lab import Capture, Rule, service_role
from identities import allow, name
from lambda_lab import PYTHON, Functions
from ssm_runbooks import Runbooks, step
from stack_templates import Stack, resource
from subscribers import Subscriber

pytestmark = pytest.mark.uses("cloudformation", "config", "eventbridge", "s3", "sns", "ssm")

TIMEOUT_S = 120
SERVICE = "config.amazonaws.com"
CHANGE = "Config Rules Compliance Change"
CHECK = """
    import json
    import boto3

    config = boto3.client("config")

    def handler(event, context):
        item = json.loads(event["invokingEvent"])["configurationItem"]
        if event["eventLeftScope"] or item["configurationItemStatus"] == "ResourceDeleted":
            compliance = "NOT_APPLICABLE"
        else:
            status = item["supplementaryConfiguration"]["BucketVersioningConfiguration"]["status"]
            compliance = "COMPLIANT" if status == json.loads(event["ruleParameters"])["status"] else "NON_COMPLIANT"
        result = {"ComplianceResourceType": item["resourceType"], "ComplianceResourceId": item["resourceId"],
                  "ComplianceType": compliance, "OrderingTimestamp": item["configurationItemCaptureTime"]}
        config.put_evaluations(Evaluations=[result], ResultToken=event["resultToken"])
"""
REPAIR = """
import boto3

def repair(events, context):
    boto3.client("s3").put_bucket_versioning(Bucket=events["bucket"], VersioningConfiguration={"Status": "Enabled"})
"""
PRINT = "import json\ndef handler(event, context):\n    print(json.dumps(event))\n"


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


@pytest.fixture
def recording(own):
    subscriber = Subscriber()
    yield Recording(own.client, subscriber, BUCKET, COMPLIANCE)
    subscriber.server.shutdown()


def source(function, message_type, **members):
    trigger = {"EventSource": "aws.config", "MessageType": message_type, **members}
    return {"Owner": "CUSTOM_LAMBDA", "SourceIdentifier": function.arn, "SourceDetails": [trigger]}


def results(config, rule):
    found = config.get_compliance_details_by_config_rule(ConfigRuleName=rule)["EvaluationResults"]
    return {one["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"]: one["ComplianceType"] for one in found}


def test_a_periodic_rule_reports_with_its_token(own, session):
    config = own.client("config")
    function = Functions(own).create(PRINT)
    rule = {"ConfigRuleName": "hourly", "Source": source(function, "ScheduledNotification", MaximumExecutionFrequency="One_Hour")}
    assert outcome(config.put_config_rule, ConfigRule=rule) == "InsufficientPermissionsException"
    statement = function.permit(SERVICE)
    stack = Stack(own)
    assert stack.create({"Resources": {"Rule": resource("Config::ConfigRule", **rule)}}) == "CREATE_COMPLETE", stack.reasons()
    event = json.loads(function.logs("resultToken")[0])
    assert (event["configRuleName"], json.loads(event["invokingEvent"])["messageType"]) == ("hourly", "ScheduledNotification")

    def report(compliance, time, client=config, **members):
        result = {"ComplianceResourceType": "AWS::::Account", "ComplianceResourceId": event["accountId"]}
        evaluations = [result | {"ComplianceType": compliance, "OrderingTimestamp": time}]
        return outcome(client.put_evaluations, Evaluations=evaluations, **{"ResultToken": event["resultToken"], **members})

    assert report("NON_COMPLIANT", 2_000) == "OK"
    assert report("COMPLIANT", 1_000) == "OK"
    assert report("COMPLIANT", 3_000, ResultToken="any", TestMode=True) == "OK"
    assert report("COMPLIANT", 3_000, ResultToken="A" * 16 + event["resultToken"][16:]) == "InvalidResultTokenException"
    assert report("COMPLIANT", 3_000, session.client("config")) == "NoSuchConfigRuleException"
    assert report("INSUFFICIENT_DATA", 3_000) == "InvalidParameterValueException"
    assert results(config, "hourly") == {event["accountId"]: "NON_COMPLIANT"}

    def evaluate():
        config.start_config_rules_evaluation(ConfigRuleNames=["hourly"])
        return config.describe_config_rule_evaluation_status(ConfigRuleNames=["hourly"])["ConfigRulesEvaluationStatus"][0]

    function.call("remove_permission", StatementId=statement)
    status = until(evaluate, lambda status: "LastErrorCode" in status, TIMEOUT_S)
    assert status.keys() >= {"LastSuccessfulInvocationTime", "LastSuccessfulEvaluationTime", "LastFailedInvocationTime"}

    stack.remove()
    function.permit(SERVICE)
    config.put_config_rule(ConfigRule=rule)
    assert report("COMPLIANT", 3_000) == "InvalidResultTokenException"


@pytest.mark.long
def test_a_conformance_pack_has_a_lambda_rule(own):
    config = own.client("config")
    function = Functions(own).create(PRINT)
    rule = resource("Config::ConfigRule", ConfigRuleName="packed", Source=source(function, "ScheduledNotification"))

    def deploy():
        config.put_conformance_pack(ConformancePackName="pack", TemplateBody=json.dumps({"Resources": {"Rule": rule}}))
        return config.describe_conformance_pack_status()["ConformancePackStatusDetails"][0]

    assert "cannot be invoked" in deploy()["ConformancePackStatusReason"]
    function.permit(SERVICE)
    assert deploy()["ConformancePackState"] == "CREATE_COMPLETE"
    assert json.loads(function.logs("resultToken")[0])["configRuleName"].startswith("packed-conformance-pack-")
    config.delete_conformance_pack(ConformancePackName="pack")


def repair_noncompliant_buckets(session, account):
    script = {"Runtime": PYTHON, "Handler": "repair", "Script": REPAIR, "InputPayload": {"bucket": "{{ Bucket }}"}}
    runbook = Runbooks(session.client("ssm")).create(
        step("repair", "executeScript", script),
        parameters={"Bucket": "String"},
        assumeRole=service_role(session, "ssm", "s3:PutBucketVersioning"),
    )
    detail = {"configRuleName": ["versioned"], "newEvaluationResult": {"complianceType": ["NON_COMPLIANT"]}}
    Rule(session, {"detail-type": [CHANGE], "detail": detail}).add_target(
        f"arn:aws:ssm:{session.region_name}:{account}:automation-definition/{runbook}",
        RoleArn=service_role(session, "events", "ssm:StartAutomationExecution", "iam:PassRole"),
        InputTransformer={"InputPathsMap": {"id": "$.detail.resourceId"}, "InputTemplate": '{"Bucket": [<id>]}'},
    )


def test_a_rule_finds_a_bucket_and_its_event_starts_a_script_that_repairs_it(own, recording):
    function = Functions(own).create(CHECK, [allow("config:PutEvaluations", "*")])
    function.permit(SERVICE, SourceAccount=recording.account)
    repair_noncompliant_buckets(own, recording.account)
    capture = Capture(own, {"source": ["aws.config"]})
    bucket = name("data")
    recording.s3.create_bucket(Bucket=bucket)
    recording.s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "stage", "Value": "live"}]})
    recording.start()
    created = capture.wait("Config Configuration Item Change", lambda detail: detail["configurationItem"]["resourceId"] == bucket)
    assert (created["resources"], created["detail"]["configurationItemDiff"]["changeType"]) == (
        [f"arn:aws:s3:::{bucket}"],
        "CREATE",
    )

    rule = {"ConfigRuleName": "versioned", "Scope": {"TagKey": "stage"}, "InputParameters": '{"status": "Enabled"}'}
    recording.config.put_config_rule(ConfigRule=rule | {"Source": source(function, "ConfigurationItemChangeNotification")})

    def becomes(compliance):
        return capture.wait(CHANGE, lambda detail: detail["newEvaluationResult"]["complianceType"] == compliance, TIMEOUT_S)[
            "detail"
        ]

    assert "oldEvaluationResult" not in becomes("NON_COMPLIANT")
    assert becomes("COMPLIANT")["oldEvaluationResult"]["complianceType"] == "NON_COMPLIANT"
    assert recording.s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    assert results(recording.config, "versioned") == {bucket: "COMPLIANT"}
    capture.wait("Config Rules Re-evaluation Status", lambda detail: "versioned" in detail["configRuleNames"])
    recording.wait_for("ComplianceChangeNotification", 2, resourceId=bucket)
    until(
        lambda: recording.history(COMPLIANCE, f"{BUCKET}/{bucket}"),
        lambda items: items and json.loads(items[0]["configuration"])["complianceType"] == "COMPLIANT",
        TIMEOUT_S,
    )

    recording.s3.delete_bucket_tagging(Bucket=bucket)
    assert becomes("NOT_APPLICABLE")["resourceId"] == bucket
    assert results(recording.config, "versioned") == {}
