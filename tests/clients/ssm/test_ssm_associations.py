"""State Manager's associations, on real instances."""

import contextlib
import json

import pytest
from buckets import temporary_bucket
from calls import outcome
from ec2_lab import poll
from identities import allow, name, settles

pytestmark = pytest.mark.uses("ec2", "s3")

SHELL = "AWS-RunShellScript"
TRUE = {"Name": SHELL, "Parameters": {"commands": ["true"]}}
NOWHERE = [{"Key": "tag-key", "Values": [name("unused")]}]
TAGGING_RUNBOOK = {
    "schemaVersion": "0.3",
    "parameters": {"Id": {"type": "String"}},
    "mainSteps": [
        {
            "name": "tag",
            "action": "aws:createTags",
            "inputs": {"ResourceIds": ["{{ Id }}"], "Tags": [{"Key": "Seen", "Value": "yes"}]},
        }
    ],
}


@pytest.fixture(scope="module")
def instances(fleet):
    return fleet.launch_many(2)


@contextlib.contextmanager
def association(ssm, **members):
    association_id = ssm.create_association(**members)["AssociationDescription"]["AssociationId"]
    try:
        yield association_id
    finally:
        ssm.delete_association(AssociationId=association_id)


def describe(ssm, association_id, **members):
    return ssm.describe_association(AssociationId=association_id, **members)["AssociationDescription"]


def executions(ssm, association_id):
    return ssm.describe_association_executions(AssociationId=association_id)["AssociationExecutions"]


def wait_for(ssm, association_id, status, **counts):
    expected = {"Status": status, "DetailedStatus": status, "AssociationStatusAggregatedCount": counts}
    poll(f"the overview {expected}", lambda: describe(ssm, association_id)["Overview"] == expected)


def latest_targets(ssm, association_id):
    ids = {"AssociationId": association_id, "ExecutionId": executions(ssm, association_id)[0]["ExecutionId"]}
    return ssm.describe_association_execution_targets(**ids)["AssociationExecutionTargets"]


def compliance(ssm, instance, association_id):
    items = ssm.list_compliance_items(ResourceIds=[instance.id], ResourceTypes=["ManagedInstance"])["ComplianceItems"]
    return [(item["Status"], item["Severity"]) for item in items if item["Id"] == association_id]


def test_an_association_has_versions(ssm):
    settings = {
        **TRUE,
        "Targets": NOWHERE,
        "AssociationName": name("daily"),
        "ScheduleExpression": "rate(1 day)",
        "MaxErrors": "5%",
    }
    tags = [{"Key": "Team", "Value": "shop"}]
    with association(ssm, **settings, Tags=tags) as association_id:
        wait_for(ssm, association_id, "Success")
        assert ssm.list_tags_for_resource(ResourceType="Association", ResourceId=association_id)["TagList"] == tags
        filters = [{"key": "AssociationName", "value": settings["AssociationName"]}]
        assert [one["AssociationId"] for one in ssm.list_associations(AssociationFilterList=filters)["Associations"]] == [
            association_id
        ]
        update = {"AssociationId": association_id, "AssociationVersion": "1", "Parameters": {"commands": ["false"]}}
        updated = ssm.update_association(**update)["AssociationDescription"]
        assert (updated["AssociationVersion"], updated["Targets"], "ScheduleExpression" in updated) == ("2", NOWHERE, False)
        assert outcome(ssm.update_association, **update) == "InvalidAssociationVersion"
        assert (
            describe(ssm, association_id, AssociationVersion="1").items() >= {**settings, "DocumentVersion": "$DEFAULT"}.items()
        )
        versions = ssm.list_association_versions(AssociationId=association_id)["AssociationVersions"]
        assert [version["Parameters"]["commands"] for version in versions] == [["true"], ["false"]]
    assert outcome(ssm.describe_association, AssociationId=association_id) == "AssociationDoesNotExist"


@pytest.mark.parametrize(
    ("wrong", "code"),
    [
        ({"Name": "NoSuchDocument"}, "InvalidDocument"),
        ({"Parameters": {}}, "InvalidParameters"),
        ({"Name": "AWS-StopEC2Instance", "Parameters": {}}, "InvalidParameters"),
        ({"ScheduleExpression": "rate(5 minutes)"}, "InvalidSchedule"),
        ({"ScheduleExpression": "rate(1 day)", "ApplyOnlyAtCronInterval": True}, "InvalidSchedule"),
        ({"Targets": [{"Key": "resource-groups:Name", "Values": ["shop"]}]}, "InvalidTarget"),
        ({"CalendarNames": ["holidays"]}, "ValidationException"),
    ],
)
def test_a_wrong_association_is_refused(ssm, wrong, code):
    assert outcome(ssm.create_association, **{**TRUE, "Targets": NOWHERE, **wrong}) == code


def test_an_association_follows_a_tag_and_reports_compliance(fleet, ssm, instances):
    first, second = instances
    tags = [{"Key": "Group", "Value": name("group")}]
    fleet.lab.ec2.create_tags(Resources=[first.id], Tags=tags)
    settings = {"Targets": [{"Key": "tag:Group", "Values": [tags[0]["Value"]]}], "ComplianceSeverity": "HIGH"}
    with association(ssm, Name=SHELL, Parameters={"commands": ["echo ran >>/run/associated"]}, **settings) as association_id:
        wait_for(ssm, association_id, "Success", Success=1)
        fleet.lab.ec2.create_tags(Resources=[second.id], Tags=tags)
        wait_for(ssm, association_id, "Success", Success=2)
        assert [target["ResourceId"] for target in latest_targets(ssm, association_id)] == [second.id]
        assert compliance(ssm, second, association_id) == [("COMPLIANT", "HIGH")]
        ssm.start_associations_once(AssociationIds=[association_id])
        wait_for(ssm, association_id, "Success", Success=2)
        assert [fleet.output(instance, "wc -l </run/associated") for instance in instances] == ["2", "2"]

        fleet.lab.ec2.delete_tags(Resources=[second.id], Tags=tags)
        ssm.update_association(AssociationId=association_id, Parameters={"commands": ["false"]}, **settings)
        wait_for(ssm, association_id, "Failed", Failed=1)
        assert [compliance(ssm, instance, association_id) for instance in instances] == [[("NON_COMPLIANT", "HIGH")], []]
        [status] = ssm.describe_instance_associations_status(InstanceId=first.id)["InstanceAssociationStatusInfos"]
        assert status.items() >= {"AssociationId": association_id, "AssociationVersion": "2", "Status": "Failed"}.items()
    poll("the compliance item to go", lambda: not compliance(ssm, first, association_id))


def test_an_association_runs_on_its_schedule_and_writes_to_s3(fleet, session, ssm, instances):
    s3 = session.client("s3")
    with temporary_bucket(s3) as bucket:
        fleet.grant(fleet.role, allow("s3:PutObject", f"arn:aws:s3:::{bucket}/out/*"))
        output = {"S3Location": {"OutputS3BucketName": bucket, "OutputS3KeyPrefix": "out"}}
        settings = {"ScheduleExpression": "cron(*/2 * * * * ? *)", "ApplyOnlyAtCronInterval": True, "OutputLocation": output}
        with association(
            ssm, Name=SHELL, Parameters={"commands": ["echo hi"]}, InstanceId=instances[0].id, **settings
        ) as created:
            assert outcome(ssm.create_association, **TRUE, InstanceId=instances[0].id) == "AssociationAlreadyExists"
            poll("two runs", lambda: [one["Status"] for one in executions(ssm, created)].count("Success") >= 2)
            ssm.update_association(AssociationId=created, **TRUE)
            wait_for(ssm, created, "Success", Success=1)
            poll("the output", lambda: s3.list_objects_v2(Bucket=bucket, Prefix="out/")["KeyCount"])


def test_a_runbook_gets_each_target_as_a_parameter(fleet, ssm, instances):
    runbook = name("runbook")
    ssm.create_document(Name=runbook, DocumentType="Automation", Content=json.dumps(TAGGING_RUNBOOK))
    fleet.lab.defer(ssm.delete_document, Name=runbook)
    ids = sorted(instance.id for instance in instances)
    targets = [{"Key": "ParameterValues", "Values": ids}]
    with association(ssm, Name=runbook, Targets=targets, AutomationTargetParameterName="Id") as association_id:
        wait_for(ssm, association_id, "Success", Success=2)
    tagged = fleet.lab.ec2.describe_tags(Filters=[{"Name": "key", "Values": ["Seen"]}, {"Name": "resource-id", "Values": ids}])
    assert len(tagged["Tags"]) == 2


def test_an_association_has_the_permissions_of_who_last_updated_it(ssm, instances, new_user):
    user = new_user(allow("ssm:UpdateAssociation", "*")).client("ssm")
    with association(ssm, **TRUE, Targets=[{"Key": "InstanceIds", "Values": [instances[0].id]}]) as association_id:
        wait_for(ssm, association_id, "Success", Success=1)
        settles(user.update_association, "OK", AssociationId=association_id, **TRUE)
        wait_for(ssm, association_id, "Failed", Failed=1)
        assert "ssm:SendCommand" in latest_targets(ssm, association_id)[0]["DetailedStatus"]
