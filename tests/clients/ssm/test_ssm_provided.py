"""The documents that every account has, and the actions of runbooks that launch instances and create stacks."""

import base64
import json

import databases
import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S, Instance, poll
from fis_lab import experiments_of, target
from identities import ONCE, allow, name
from scaling_lab import Group
from ssm_runbooks import Runbooks, step
from stack_templates import resource

pytestmark = pytest.mark.uses("cloudformation", "ec2", "ec2-autoscaling", "fis", "rds", "s3")


@pytest.fixture(scope="module")
def runbooks(ssm):
    runbooks = Runbooks(ssm)
    yield runbooks
    runbooks.close()


@pytest.fixture(scope="module")
def bucket(session, fleet):
    s3, bucket = session.resource("s3"), name("scripts")
    bucket = s3.create_bucket(Bucket=bucket)
    fleet.grant(fleet.role, allow(["s3:GetObject", "s3:ListBucket"], f"arn:aws:s3:::{bucket.name}*"))
    yield bucket
    bucket.objects.delete()
    bucket.delete()


@pytest.fixture(scope="module")
def server(runbooks, fleet, bucket):
    """A runbook launches it. It has 512 MiB."""
    inputs = {
        "ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "IamInstanceProfileName": fleet.profile, "SubnetId": "",
        "UserData": base64.b64encode(b"#!/bin/sh\ntouch /run/launched\n").decode()}
    execution = runbooks.run(step("launch", "runInstances", inputs))
    ids = poll("the instance's id", lambda: execution.steps().get("launch", {}).get("Outputs", {}).get("InstanceIds"))
    [server] = [Instance(fleet.lab, one) for one in ids]
    fleet.lab.instances.append(server)
    poll("the launch", lambda: execution.statuses() != [("launch", "InProgress")], FIRST_BOOT_TIMEOUT_S)
    execution.wait_for("Success")
    assert execution.steps()["launch"]["Outputs"]["InstanceStates"] == ["running"]
    return fleet.wait_until_online(server)


def automate(runbooks, document, **parameters):
    return runbooks.start(document, Parameters={key: [value] for key, value in parameters.items()}).wait_for("Success")


def command(document, **parameters):
    return {"DocumentName": document, "Parameters": {key: [str(value)] for key, value in parameters.items()}}


def remote_script(path, line, **parameters):
    return command("AWS-RunRemoteScript", sourceType="S3", sourceInfo=json.dumps({"path": path}), commandLine=line, **parameters)


def test_a_runbook_creates_and_deletes_a_stack(session, runbooks, ssm):
    stack, cloudformation = name("stack"), session.client("cloudformation")
    parameter = resource("SSM::Parameter", Name=stack, Type="String", Value={"Ref": "Value"})
    template = json.dumps({"Parameters": {"Value": {"Type": "String"}}, "Resources": {"Parameter": parameter}})
    inputs = {"StackName": stack, "TemplateBody": template, "Parameters": [{"ParameterKey": "Value", "ParameterValue": "7"}]}
    execution = runbooks.run(step("create", "createStack", inputs))
    execution.wait_for("Success")
    outputs = execution.steps()["create"]["Outputs"]
    assert (outputs["StackStatus"], ssm.get_parameter(Name=stack)["Parameter"]["Value"]) == (["CREATE_COMPLETE"], "7")
    # The parameter's name is taken.
    failed = runbooks.run(step("create", "createStack", inputs | {"StackName": f"{stack}-2", "OnFailure": "DELETE"}))
    assert "has the status DELETE_COMPLETE" in failed.wait_for("Failed")["FailureMessage"]
    for _ in range(2):
        automate(runbooks, "AWS-DeleteCloudFormationStack", StackNameOrId=stack)
    assert cloudformation.describe_stacks(StackName=outputs["StackId"][0])["Stacks"][0]["StackStatus"] == "DELETE_COMPLETE"
    assert outcome(ssm.get_parameter, Name=stack) == "ParameterNotFound"


def test_a_remote_script_runs_beside_its_files(fleet, server, bucket):
    bucket.put_object(Key="job/run.sh", Body=b"#!/bin/sh\necho \"$1 $(cat 'data/a b.txt')\"\n")
    bucket.put_object(Key="job/data/a b.txt", Body=b"world")
    assert "hello world" in fleet.run(server, "", **remote_script(f"s3://{bucket.name}/job", "run.sh hello"))[
        "StandardOutputContent"]
    url = f"https://{bucket.name}.s3.amazonaws.com/job/data/a%20b.txt"
    assert fleet.run(server, "", **remote_script(url, "mv a* copy", workingDirectory="/srv"))["Status"] == "Success"
    assert fleet.output(server, "cloud-init status --wait >/dev/null; cat /srv/copy /run/launched") == "world"
    missing = fleet.run(server, "", **remote_script(f"s3://{bucket.name}/none", "echo ran"))
    assert missing["Status"] == "Failed" and "ran" not in missing["StandardOutputContent"].split()
    assert "neither an object nor a folder" in missing["StandardErrorContent"]
    with pytest.raises(ClientError, match="not supported in this Region"):
        fleet.send(server, "", **command("AWS-RunRemoteScript", sourceType="GitHub", sourceInfo="{}"))


def test_an_inventory_says_which_settings_had_no_effect(fleet, server):
    result = fleet.run(server, "", **command("AWS-GatherSoftwareInventory", networkConfig="Enabled"))
    assert result["Status"] == "Success" and "had no effect" in result["StandardErrorContent"]


def test_a_document_downloads_from_a_web_server(ssm, fleet, server, request):
    fleet.output(server, "echo served >/srv/page; systemd-run python3 -m http.server -b 127.0.0.1 -d /srv 8000")
    source = {"url": "http://127.0.0.1:8000/page", "allowInsecureDownload": True}
    steps = [step("download", "downloadContent", {"sourceType": "HTTP", "sourceInfo": source, "destinationPath": "in/file"}),
             step("read", "runShellScript", {"runCommand": ["tr a-z A-Z <file"], "workingDirectory": "in"})]
    document = name("download")
    ssm.create_document(Name=document, Content=json.dumps({"schemaVersion": "2.2", "mainSteps": steps}))
    request.addfinalizer(lambda: ssm.delete_document(Name=document))
    assert "SERVED" in fleet.run(server, "", **command(document))["StandardOutputContent"]


@pytest.mark.parametrize(("fault", "parameters", "check"), [
    ("CPU-Stress", {"CPU": 1, "LoadPercent": 5}, "[ $(cut -d' ' -f14 /proc/$(pgrep -n inject-fault)/stat) -ge 3 ]"),
    # 2% of the instance's memory are 10 MiB.
    ("Memory-Stress", {"Percent": 2}, "grep -Eq '^Rss: *1[0-2][0-9]{3} kB' /proc/$(pgrep -n inject-fault)/smaps"),
    pytest.param("IO-Stress", {"Percent": 1}, "grep -q '^wchar: [0-9]\\{7\\}' /proc/$(pgrep -n inject-fault)/io",
                 marks=pytest.mark.long),
])
def test_a_load_lasts_until_its_command_is_cancelled(fleet, server, fault, parameters, check):
    command_id = fleet.send(server, "", **command(f"AWSFIS-Run-{fault}", DurationSeconds=120, **parameters))
    load = f"until [ $(pgrep -c inject-fault) = 2 ] && {check}; do sleep 0.1; done"
    try:
        fleet.output(server, load)
    finally:
        fleet.ssm.cancel_command(CommandId=command_id)
    assert fleet.wait_for_command(command_id)["Status"] == "Cancelled"
    fleet.output(server, "while pgrep inject-fault; do sleep 0.1; done")


def test_a_disk_is_filled_for_a_time(fleet, server):
    def used():
        return int(fleet.output(server, "df --output=pcent / | tr -dc 0-9"))

    percent = used() + 2
    assert fleet.run(server, "", **command("AWSFIS-Run-Disk-Fill", DurationSeconds=1, Percent=1))["Status"] == "Failed"
    command_id = fleet.send(server, "", **command("AWSFIS-Run-Disk-Fill", DurationSeconds=120, Percent=percent))
    poll("the full disk", lambda: used() >= percent)
    fleet.ssm.cancel_command(CommandId=command_id)
    poll("the free space", lambda: used() < percent)


def test_a_load_is_bounded_by_the_instance_and_ends_by_itself(fleet, server):
    ended = fleet.run(server, "", **command("AWSFIS-Run-CPU-Stress", DurationSeconds=1, CPU=9999, LoadPercent=0))
    assert (ended["Status"], ended["StandardOutputContent"]) == ("Success", "Running 16 workers at 0% of a vCPU each\n")
    for wrong in {"DurationSeconds": "1; id"}, {"DurationSeconds": 43201}, {"DurationSeconds": 1, "Percent": 101}:
        with pytest.raises(ClientError, match="InvalidParameters"):
            fleet.send(server, "", **command("AWSFIS-Run-Memory-Stress", **{"Percent": 1, **wrong}))


def test_an_experiment_kills_a_process(session, fleet, server):
    fleet.output(server, "cp /bin/sleep /srv/victim; systemd-run -p Type=exec /srv/victim 1000")
    with experiments_of(lambda service: session.client(service, config=ONCE)) as experiments:
        experiments.run(
            experiments.role(managed="SSM"), "aws:ssm:send-command",
            target("aws:ec2:instance", experiments.arn("ec2", f"instance/{server.id}")), duration="PT1S",
            documentArn="arn:aws:ssm:us-east-1::document/AWSFIS-Run-Kill-Process",
            documentParameters=json.dumps({"ProcessName": "victim", "InstallDependencies": "True"})).wait_for("completed")
    fleet.output(server, "while pgrep -x victim; do sleep 0.1; done")
    failed = fleet.run(server, "", **command("AWSFIS-Run-Kill-Process", ProcessName="$(id -u)"))
    assert (failed["Status"], "No process has the name $(id -u)." in failed["StandardErrorContent"]) == ("Failed", True)


def test_runbooks_attach_and_detach_a_volume_and_delete_its_snapshot(runbooks, fleet, server):
    ec2 = fleet.lab.ec2
    volume = ec2.create_volume(AvailabilityZone=server.zone, Size=1)["VolumeId"]
    fleet.lab.defer(ec2.delete_volume, VolumeId=volume)

    def state():
        return ec2.describe_volumes(VolumeIds=[volume])["Volumes"][0]["State"]

    poll("the volume", lambda: state() == "available")
    automate(runbooks, "AWS-AttachEBSVolume", VolumeId=volume, InstanceId=server.id, Device="/dev/sdf")
    assert state() == "in-use"
    automate(runbooks, "AWS-DetachEBSVolume", VolumeId=volume)
    assert state() == "available"
    [snapshot] = automate(runbooks, "AWS-CreateSnapshot", VolumeId=volume)["Outputs"]["createSnapshot.Payload"]
    automate(runbooks, "AWS-DeleteSnapshot", SnapshotId=snapshot)
    assert outcome(ec2.describe_snapshots, SnapshotIds=[snapshot]) == "InvalidSnapshot.NotFound"


@pytest.mark.long
def test_a_runbook_resizes_an_instance(runbooks, server):
    automate(runbooks, "AWS-ResizeInstance", InstanceId=server.id, InstanceType="t3.micro")
    assert (server.describe()["InstanceType"], server.state) == ("t3.micro", "running")
    again = automate(runbooks, "AWS-ResizeInstance", InstanceId=server.id, InstanceType="t3.micro")
    assert [one["StepName"] for one in again["StepExecutions"] if one["StepStatus"] != "Pending"] == ["assertInstanceType"]


def test_a_runbook_terminates_an_instance(runbooks, server):
    """It is the last test of `server`."""
    automate(runbooks, "AWS-TerminateEC2Instance", InstanceId=server.id)
    assert server.state == "terminated"


@pytest.mark.long
def test_runbooks_stop_start_and_reboot_a_database(session, runbooks, request):
    rds = session.client("rds", config=ONCE)
    instance = databases.create(rds, BackupRetentionPeriod=0)
    request.addfinalizer(lambda: databases.delete(rds, instance))
    for verb, status in [("Stop", "stopped"), ("Stop", "stopped"), ("Start", "available"), ("Start", "available")]:
        automate(runbooks, f"AWS-{verb}RdsInstance", InstanceId=instance)
        assert databases.describe(rds, instance)["DBInstanceStatus"] == status
    started = databases.ask_again(session, rds, instance, "SELECT pg_postmaster_start_time()")
    automate(runbooks, "AWS-RebootRdsInstance", InstanceId=instance)
    assert databases.ask_again(session, rds, instance, "SELECT pg_postmaster_start_time()") > started


@pytest.mark.long
def test_runbooks_put_an_instance_on_standby_and_back(session, runbooks, request):
    group = Group(lambda service: session.client(service, config=ONCE), 1)
    request.addfinalizer(group.delete)
    [instance] = group.wait_for_size(1)
    automate(runbooks, "AWS-ASGEnterStandby", InstanceId=instance)
    assert (group.states(), group.desired) == ({instance: "Standby"}, 0)
    automate(runbooks, "AWS-ASGExitStandby", InstanceId=instance)
    assert (group.states(), group.desired) == ({instance: "InService"}, 1)
