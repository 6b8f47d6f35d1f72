"""Systems Manager's documents: content, versions, sharing, and how their parameters reach a script."""

import hashlib
import json

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from identities import ONCE, allow, name

pytestmark = pytest.mark.uses("ec2", "sns")

GREET = """\
schemaVersion: '2.2'
description: 인사 👋  # a comment
parameters:
  Name: {type: String, default: world, allowedPattern: '[a-z]+'}
  Text: {type: String, default: '', interpolationType: ENV_VAR}
mainSteps:
  - name: windows
    action: aws:runPowerShellScript
    precondition: {StringEquals: [platformType, Windows]}
    inputs: {runCommand: [dir]}
  - name: greet
    action: aws:runShellScript
    inputs:
      runCommand:
        - |
          cd /tmp
          echo "안녕 {{ Name }}, {{ Text }}"
"""


def script(line):
    return json.dumps(
        {"schemaVersion": "2.2", "mainSteps": [{"name": "s", "action": "aws:runShellScript", "inputs": {"runCommand": [line]}}]}
    )


def refusal(call, **request):
    with pytest.raises(ClientError) as info:
        call(**request)
    return "{Code}: {Message}".format(**info.value.response["Error"])


@pytest.fixture
def create(ssm):
    names = []

    def create(content, **members):
        document = name("document")
        ssm.create_document(Name=document, Content=content, **members)
        names.append(document)
        return document

    yield create
    for document in names:
        outcome(ssm.delete_document, Name=document)


@pytest.fixture(scope="module")
def instance(fleet):
    return fleet.launch()


def test_content_is_returned_as_it_was_saved_and_converted_on_request(ssm, create, account):
    saved = "\ufeff" + GREET.replace("\n", "\r\n")
    document = create(saved, DocumentFormat="YAML", TargetType="/AWS::EC2::Instance")
    assert ssm.get_document(Name=document, DocumentFormat="YAML")["Content"] == saved
    described = ssm.describe_document(Name=f"arn:aws:ssm:us-east-1:{account}:document/{document}")["Document"]
    assert (described["Name"], described["Owner"], described["Description"]) == (document, account, "인사 👋")
    assert described["Hash"] == hashlib.sha256(saved.encode()).hexdigest()
    assert described["Parameters"][0] == {"Name": "Name", "Type": "String", "DefaultValue": "world"}
    as_json = ssm.get_document(Name=document)["Content"]
    as_yaml = ssm.get_document(Name=create(as_json), DocumentFormat="YAML")["Content"]
    assert json.loads(ssm.get_document(Name=create(as_yaml, DocumentFormat="YAML"))["Content"]) == json.loads(as_json)


@pytest.mark.parametrize(
    ("members", "code", "cause"),
    [
        ({"Content": GREET.replace("  Text", "\tText")}, "InvalidDocumentContent", "Line 5 is indented with a tab"),
        (
            {"Content": GREET.replace("{{ Name", "{{ Nmae")},
            "InvalidDocumentContent",
            'Step "greet": Parameter "Nmae" is not declared',
        ),
        ({"DocumentFormat": "JSON"}, "InvalidDocumentContent", "set DocumentFormat to YAML"),
        ({"Content": GREET.replace("2.2", "0.3")}, "InvalidDocumentSchemaVersion", "set DocumentType to Automation"),
        ({"Content": GREET + "#" * 65536}, "MaxDocumentSizeExceeded", "64 KB"),
        ({"DocumentType": "Package"}, "ValidationException", "Package are not supported"),
        ({"Name": "AWS-Mine"}, "ValidationException", "can't begin with aws"),
    ],
)
def test_a_wrong_document_is_refused_with_the_cause(ssm, members, code, cause):
    message = refusal(ssm.create_document, **{"Name": name("wrong"), "Content": GREET, "DocumentFormat": "YAML", **members})
    assert message.startswith(code + ":")
    assert cause in message


def test_versions(ssm, create):
    document = create(script("echo 1"), VersionName="first")
    assert outcome(ssm.create_document, Name=document, Content=script("echo 1")) == "DocumentAlreadyExists"
    update = {"Name": document, "DocumentVersion": "$LATEST"}
    assert outcome(ssm.update_document, **update, Content=script("echo 1")) == "DuplicateDocumentContent"
    assert outcome(ssm.update_document, **update, Content=script("echo 2"), VersionName="first") == "DuplicateDocumentVersionName"
    second = ssm.update_document(**update, Content=script("echo 2"), VersionName="second")["DocumentDescription"]
    assert (second["DocumentVersion"], second["DefaultVersion"], second["LatestVersion"]) == ("2", "1", "2")
    assert outcome(ssm.update_document, Name=document, DocumentVersion="1", Content=script("echo 3")) == "InvalidDocumentVersion"
    assert ssm.get_document(Name=document)["Content"] == script("echo 1")
    assert ssm.get_document(Name=document, VersionName="second")["Content"] == script("echo 2")
    assert outcome(ssm.get_document, Name=document, VersionName="second", DocumentVersion="1") == "InvalidDocumentVersion"
    assert (
        ssm.update_document_default_version(Name=document, DocumentVersion="2")["Description"]["DefaultVersionName"] == "second"
    )
    pages = ssm.get_paginator("list_document_versions").paginate(Name=document, PaginationConfig={"PageSize": 1})
    assert list(pages.search("DocumentVersions[].[DocumentVersion, IsDefaultVersion]")) == [["2", True], ["1", False]]
    assert outcome(ssm.delete_document, Name=document, DocumentVersion="2") == "InvalidDocumentOperation"
    ssm.delete_document(Name=document, VersionName="first")
    assert outcome(ssm.get_document, Name=document, DocumentVersion="1") == "InvalidDocumentVersion"
    ssm.delete_document(Name=document)
    assert refusal(ssm.describe_document, Name=document) == f"InvalidDocument: Document with name {document} does not exist."


def test_lists_and_tags(ssm, create):
    def listed(**filters):
        pages = ssm.get_paginator("list_documents").paginate(
            Filters=[{"Key": key, "Values": [value]} for key, value in filters.items()], PaginationConfig={"PageSize": 2}
        )
        return list(pages.search("DocumentIdentifiers[].Name"))

    team = name("team")
    document = create(script("true"), Tags=[{"Key": "team", "Value": team}])
    assert listed(Owner="Self", **{"tag:team": team}) == [document]
    assert listed(Owner="Amazon", DocumentType="Command") == [
        "AWS-GatherSoftwareInventory",
        "AWS-RunPatchBaseline",
        "AWS-RunRemoteScript",
        "AWS-RunShellScript",
        *(f"AWSFIS-Run-{fault}" for fault in ("CPU-Stress", "Disk-Fill", "IO-Stress", "Kill-Process", "Memory-Stress")),
    ]
    assert listed(Name="AWS-Create", DocumentType="Automation") == ["AWS-CreateImage", "AWS-CreateSnapshot"]
    assert outcome(ssm.list_documents, Filters=[{"Key": "Colour", "Values": ["red"]}]) == "InvalidFilterKey"
    resource = {"ResourceType": "Document", "ResourceId": document}
    ssm.add_tags_to_resource(**resource, Tags=[{"Key": "stage", "Value": "live"}])
    ssm.remove_tags_from_resource(**resource, TagKeys=["team"])
    assert ssm.list_tags_for_resource(**resource)["TagList"] == [{"Key": "stage", "Value": "live"}]
    assert outcome(ssm.list_tags_for_resource, ResourceType="Document", ResourceId="missing") == "InvalidResourceId"


def test_another_account_reads_only_the_shared_version(ssm, create, account, new_user):
    document = create(script("echo 1"))
    ssm.update_document(Name=document, Content=script("echo 2"), DocumentVersion="$LATEST")
    arn, share = f"arn:aws:ssm:us-east-1:{account}:document/{document}", {"Name": document, "PermissionType": "Share"}
    other = Account(ssm.meta.endpoint_url)
    theirs = other.client("ssm")
    try:
        assert outcome(theirs.get_document, Name=arn) == "AccessDeniedException"
        ssm.modify_document_permission(**share, AccountIdsToAdd=[other.id])
        assert ssm.describe_document_permission(**share)["AccountIds"] == [other.id]
        assert theirs.get_document(Name=arn, DocumentVersion="$LATEST")["Content"] == script("echo 1")
        assert outcome(theirs.get_document, Name=arn, DocumentVersion="2") == "InvalidDocumentVersion"
        assert [
            one["Name"] for one in theirs.list_documents(Filters=[{"Key": "Owner", "Values": ["Private"]}])["DocumentIdentifiers"]
        ] == [arn]
        assert outcome(theirs.list_tags_for_resource, ResourceType="Document", ResourceId=arn) == "AccessDeniedException"
        # The document is accepted, and the command has no targets.
        theirs.send_command(DocumentName=arn, Targets=[{"Key": "tag:team", "Values": ["none"]}])
        assert outcome(ssm.delete_document, Name=document) == "InvalidDocumentOperation"
        ssm.modify_document_permission(
            **share, AccountIdsToAdd=["All"], AccountIdsToRemove=[other.id], SharedDocumentVersion="$ALL"
        )
        assert theirs.get_document(Name=arn, DocumentVersion="2")["Content"] == script("echo 2")
        assert (
            outcome(new_user(allow("ssm:ListDocuments", "*")).client("ssm").get_document, Name=document)
            == "AccessDeniedException"
        )
    finally:
        ssm.modify_document_permission(**share, AccountIdsToRemove=["all", other.id])
        denied = outcome(theirs.get_document, Name=arn)
        other.delete()
    assert denied == "AccessDeniedException"


def test_parameters_reach_the_script(fleet, instance, ssm, create, new_parameter):
    document = create(GREET.replace("\n", "\r\n"), DocumentFormat="YAML")
    stored, secret = new_parameter(name("name"), Value="ann"), new_parameter(name("secret"), Type="SecureString")
    text = '"; echo $(id -u) {{ Name }}'
    command = fleet.send(instance, "", DocumentName=document, Parameters={"Name": [f"{{{{ssm:{stored}}}}}"], "Text": [text]})
    assert fleet.wait_for_command(command)["Status"] == "Success"
    greeting = ssm.get_command_invocation(CommandId=command, InstanceId=instance.id, PluginName="greet")
    assert (greeting["StandardOutputContent"], greeting["StandardErrorContent"]) == (f"안녕 ann, {text}\n", "")
    send = {"InstanceIds": [instance.id], "DocumentName": document}
    assert "must match the pattern" in refusal(ssm.send_command, **send, Parameters={"Name": ["ann; id"]})
    assert "SecureString" in refusal(ssm.send_command, **send, Parameters={"Text": [f"{{{{ssm:{secret}}}}}"]})
    send["DocumentName"] = create(GREET.replace("Windows", "Linux"), DocumentFormat="YAML")
    assert "aws:runPowerShellScript is not supported" in refusal(ssm.send_command, **send)


def execute(ssm, runbook, **parameters):
    """Runs a runbook, which must succeed, and returns the execution."""
    started = ssm.start_automation_execution(DocumentName=runbook, Parameters={key: [value] for key, value in parameters.items()})

    def ended():
        execution = ssm.get_automation_execution(AutomationExecutionId=started["AutomationExecutionId"])["AutomationExecution"]
        return None if execution["AutomationExecutionStatus"] in ("Pending", "InProgress") else execution

    execution = poll(f"the end of {runbook}", ended)
    assert execution["AutomationExecutionStatus"] == "Success", execution
    return execution


def test_provided_runbooks_take_a_snapshot_and_publish(session, ssm, lab):
    volume = lab.ec2.create_volume(AvailabilityZone="us-east-1a", Size=1)["VolumeId"]
    lab.defer(lab.ec2.delete_volume, VolumeId=volume)
    poll("the volume", lambda: lab.ec2.describe_volumes(VolumeIds=[volume])["Volumes"][0]["State"] == "available")
    [snapshot] = execute(ssm, "AWS-CreateSnapshot", VolumeId=volume)["Outputs"]["createSnapshot.Payload"]
    lab.defer(lab.ec2.delete_snapshot, SnapshotId=snapshot)
    described = lab.ec2.describe_snapshots(SnapshotIds=[snapshot])["Snapshots"][0]
    assert (described["VolumeId"], described["State"]) == (volume, "completed")
    sns = session.client("sns", config=ONCE)
    topic = sns.create_topic(Name=name("topic"))["TopicArn"]
    lab.defer(sns.delete_topic, TopicArn=topic)
    execute(ssm, "AWS-PublishSNSNotification", TopicArn=topic, Message="done")


@pytest.mark.long
def test_provided_runbooks_stop_copy_and_start_an_instance(ssm, lab):
    [instance] = lab.run_instances()
    instance.wait_for_state("running")
    execute(ssm, "AWS-StopEC2Instance", InstanceId=instance.id)
    assert instance.state == "stopped"
    [image] = execute(ssm, "AWS-CreateImage", InstanceId=instance.id)["Outputs"]["createImage.ImageId"]
    described = lab.ec2.describe_images(ImageIds=[image])["Images"][0]
    lab.defer(lab.ec2.delete_snapshot, SnapshotId=described["BlockDeviceMappings"][0]["Ebs"]["SnapshotId"])
    lab.defer(lab.ec2.deregister_image, ImageId=image)
    assert described["Name"].startswith(instance.id)
    execute(ssm, "AWS-StartEC2Instance", InstanceId=instance.id)
    assert instance.state == "running"
    steps = execute(ssm, "AWS-RestartEC2Instance", InstanceId=instance.id)["StepExecutions"]
    assert ([step["StepStatus"] for step in steps], instance.state) == (["Success", "Success"], "running")
