"""The events that the region's services send to the default bus. The tests of Inspector and Beanstalk check theirs."""

import pytest
from databases import PASSWORD, available
from ec2_lab import FIRST_BOOT_TIMEOUT_S
from ec2_volumes import ZONE, temporary_account
from events_lab import Capture
from fis_lab import LONG_DURATION, experiments_of, wait_action
from identities import name
from scaling_lab import Group
from stack_drift import detect
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "ec2", "ec2-autoscaling", "fis", "rds", "s3")

NOT_FROM_CLOUDTRAIL = {"detail-type": [{"anything-but": {"suffix": "via CloudTrail"}}]}


@pytest.fixture(scope="module")
def own():
    with temporary_account() as session:
        yield session


@pytest.fixture(scope="module")
def bus(own):
    return Capture(own, NOT_FROM_CLOUDTRAIL)


def has(members):
    return lambda detail: members.items() <= detail.items()


def test_a_bucket_sends_events_once_they_are_enabled(own, bus):
    s3 = own.client("s3")
    bucket = {"Bucket": name("bucket")}
    s3.create_bucket(**bucket)
    s3.put_object(**bucket, Key="earlier")
    s3.put_bucket_notification_configuration(**bucket, NotificationConfiguration={"EventBridgeConfiguration": {}})
    assert s3.get_bucket_notification_configuration(**bucket)["EventBridgeConfiguration"] == {}
    put = s3.put_object(**bucket, Key="red flower", Body=b"abc")
    s3.put_object_tagging(**bucket, Key="red flower", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object(**bucket, Key="red flower")
    created, tagged, deleted = (bus.wait(f"Object {what}") for what in ("Created", "Tags Added", "Deleted"))
    assert (created["source"], created["resources"]) == ("aws.s3", [f"arn:aws:s3:::{bucket['Bucket']}"])
    assert created["detail"]["object"].pop("sequencer") < deleted["detail"]["object"].pop("sequencer")
    assert created["detail"].pop("source-ip-address")
    assert created["detail"] == {
        "version": "0", "bucket": {"name": bucket["Bucket"]}, "reason": "PutObject", "requester": created["account"],
        "object": {"key": "red flower", "size": 3, "etag": put["ETag"].strip('"')},
        "request-id": put["ResponseMetadata"]["RequestId"],
    }
    assert set(tagged["detail"]["object"]) == {"key", "etag"}
    assert has({"deletion-type": "Permanently Deleted", "object": {"key": "red flower"}})(deleted["detail"])


def test_alarms_and_experiments_report_their_states(own, bus):
    with experiments_of(own.client) as lab:
        alarm = lab.alarm()
        lab.set_alarm(alarm, "ALARM")
        experiment = lab.start(lab.template(lab.role(), {"fault": wait_action(LONG_DURATION)})).wait_until_injected()
    event = bus.wait("CloudWatch Alarm State Change", lambda detail: detail["state"]["value"] == "ALARM")
    detail = event["detail"]
    assert (event["source"], event["resources"], detail["previousState"]["value"]) == ("aws.cloudwatch", [alarm], "OK")
    metric = {"namespace": "Tests", "name": detail["alarmName"], "dimensions": {}}
    assert detail["configuration"]["metrics"][0]["metricStat"] == {"metric": metric, "period": 60, "stat": "Sum"}
    for operation in "create", "delete":
        event = bus.wait("CloudWatch Alarm Configuration Change", has({"operation": operation}))
        assert event["detail"]["configuration"]["threshold"] == 1
    for old, new in ("initiating", "running"), ("running", "stopping"), ("stopping", "stopped"):
        detail = bus.wait("FIS Experiment State Change", lambda detail, new=new: detail["new-state"]["status"] == new)["detail"]
        assert (detail["experiment-id"], detail["old-state"]["status"]) == (experiment.id, old)


def test_a_stack_and_its_key_report_their_changes(own, bus):
    stack = Stack(own)
    assert stack.create({"Resources": {"Key": resource("KMS::Key")}}) == "CREATE_COMPLETE", stack.reasons()
    key = stack.ids()["Key"]
    detect(stack)
    own.client("kms").rotate_key_on_demand(KeyId=key)
    of_stack, of_key = (
        bus.wait(f"CloudFormation {kind} Status Change", lambda detail: detail["status-details"]["status"] == "CREATE_COMPLETE")
        for kind in ("Stack", "Resource")
    )
    assert of_stack["resources"] == [of_stack["detail"]["stack-id"]] == [stack.describe()["StackId"]]
    assert has({"logical-resource-id": "Key", "physical-resource-id": key, "resource-type": "AWS::KMS::Key"})(of_key["detail"])
    in_sync = {"stack-drift-status": "IN_SYNC", "detection-status": "DETECTION_COMPLETE"}
    bus.wait("CloudFormation Drift Detection Status Change", has({"status-details": in_sync}))
    assert has({"key-id": key, "rotation-type": "ON_DEMAND"})(bus.wait("KMS CMK Rotation")["detail"])


def test_a_volume_and_its_snapshot_report_their_completion(own, bus):
    ec2 = own.client("ec2")
    volume = ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"]
    assert bus.wait("EBS Volume Notification", has({"result": "available"}))["resources"][0].endswith(f"volume/{volume}")
    snapshot = ec2.create_snapshot(VolumeId=volume)["SnapshotId"]
    detail = bus.wait("EBS Snapshot Notification", has({"event": "createSnapshot", "result": "succeeded"}))["detail"]
    assert [detail[member].split("/")[1] for member in ("source", "snapshot_id")] == [volume, snapshot]
    ec2.delete_volume(VolumeId=volume)
    bus.wait("EBS Volume Notification", has({"event": "deleteVolume", "result": "deleted"}))


def test_lifecycle_actions_are_completed_with_the_tokens_of_their_events(own, bus):
    transitions = {"launch": "LAUNCHING", "terminate": "TERMINATING"}
    hooks = [
        {"LifecycleHookName": hook, "LifecycleTransition": f"autoscaling:EC2_INSTANCE_{to}"} for hook, to in transitions.items()
    ]
    group = Group(own.client, 1, LifecycleHookSpecificationList=hooks)
    for hook in transitions:
        action = bus.wait(f"EC2 Instance-{hook} Lifecycle Action", seconds=FIRST_BOOT_TIMEOUT_S)["detail"]
        members = {member: action[member] for member in ("AutoScalingGroupName", "LifecycleHookName", "LifecycleActionToken")}
        group.scaling.complete_lifecycle_action(**members, LifecycleActionResult="CONTINUE")
        event = bus.wait(f"EC2 Instance {hook.title()} Successful", seconds=FIRST_BOOT_TIMEOUT_S)
        assert event["resources"][0] == group.describe()["AutoScalingGroupARN"]
        group.call("set_desired_capacity", DesiredCapacity=0)
    for state in "pending", "running", "shutting-down", "terminated":
        change = bus.wait("EC2 Instance State-change Notification", has({"instance-id": action["EC2InstanceId"], "state": state}))
        assert change["resources"] == event["resources"][1:]
    assert sum("instance-id" in one["detail"] for one in bus.events.values()) == 4


@pytest.mark.long
def test_a_database_reports_its_snapshots_and_its_failover(own, bus):
    rds = own.client("rds")
    orders = {"DBInstanceIdentifier": "orders"}
    rds.create_db_instance(
        **orders, Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20, MasterUsername="app",
        MasterUserPassword=PASSWORD, MultiAZ=True)
    rds.create_db_snapshot(DBInstanceIdentifier=available(rds, "orders"), DBSnapshotIdentifier="before")
    assert bus.wait("RDS DB Snapshot Event", has({"EventID": "RDS-EVENT-0042"}))["detail"]["SourceIdentifier"] == "before"
    assert rds.describe_db_snapshots(DBSnapshotIdentifier="before")["DBSnapshots"][0]["Status"] == "available"
    bus.wait("RDS DB Snapshot Event", has({"EventID": "RDS-EVENT-0091"}))
    rds.reboot_db_instance(DBInstanceIdentifier=available(rds, "orders"), ForceFailover=True)
    bus.wait("RDS DB Instance Event", has({"Message": "DB instance created"}))
    for number, category in (5, "creation"), (13, "failover"), (49, "failover"):
        event = bus.wait("RDS DB Instance Event", has({"EventID": f"RDS-EVENT-{number:04}"}))
        expected = {"EventCategories": [category], "SourceType": "DB_INSTANCE", "SourceArn": event["resources"][0]}
        assert has(expected)(event["detail"])
