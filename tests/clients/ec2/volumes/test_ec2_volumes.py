"""The API of volumes: validation, states, attachments, permissions, and encryption under KMS."""

import json

import pytest
from calls import outcome
from ec2_lab import Lab, killed, poll
from ec2_volumes import (
    OTHER_ZONE,
    ZONE,
    attach,
    create_volume,
    describe_volume,
    detach,
    root_volume_id,
    temporary_account,
    wait_for_deletion,
    wait_for_volume,
)
from identities import ONCE, allow

pytestmark = pytest.mark.uses("cloudtrail")

MISSING = "vol-0123456789abcdef0"


@pytest.fixture(scope="module")
def ec2(lab):
    return lab.ec2


@pytest.fixture(scope="module")
def instance(lab):
    return lab.run_instances(1, ZONE)[0].wait_for_state("running")


@pytest.mark.smoke
def test_a_volume_is_created_described_modified_and_deleted(lab, ec2, key):
    tags = [{"Key": "Name", "Value": key}]
    specification = [{"ResourceType": "volume", "Tags": tags}]
    request = {"VolumeType": "gp3", "Throughput": 200, "TagSpecifications": specification, "ClientToken": key}
    volume_id = create_volume(lab, **request)
    assert create_volume(lab, **request) == volume_id
    (volume,) = ec2.describe_volumes(Filters=[{"Name": "tag:Name", "Values": [key]}])["Volumes"]
    expected = {"Size": 1, "Iops": 3000, "Throughput": 200, "Encrypted": False, "AvailabilityZone": ZONE, "Tags": tags}
    assert {member: volume[member] for member in expected} == expected
    assert ec2.describe_volume_status(VolumeIds=[volume_id])["VolumeStatuses"][0]["VolumeStatus"]["Status"] == "ok"

    def modification():
        return ec2.describe_volumes_modifications(VolumeIds=[volume_id])["VolumesModifications"][0]

    assert outcome(modification) == "InvalidVolumeModification.NotFound"
    ec2.modify_volume(VolumeId=volume_id, Size=50, VolumeType="gp2")
    poll("the modification to complete", lambda: modification()["ModificationState"] == "completed")
    assert (modification()["OriginalSize"], modification()["TargetSize"]) == (1, 50)
    volume = describe_volume(ec2, volume_id)
    assert (volume["Size"], volume["VolumeType"], volume["Iops"], volume.get("Throughput")) == (50, "gp2", 150, None)
    assert outcome(ec2.modify_volume, VolumeId=volume_id, Size=49) == "InvalidParameterValue"

    ec2.delete_volume(VolumeId=volume_id)
    wait_for_deletion(ec2, volume_id)
    assert outcome(ec2.delete_volume, VolumeId=volume_id) == "InvalidVolume.NotFound"
    assert ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [volume_id]}])["Tags"] == []


@pytest.mark.parametrize(
    ("members", "code"),
    [
        ({}, "MissingParameter"),
        ({"Size": 0}, "InvalidParameterValue"),
        ({"Size": 16385}, "InvalidParameterValue"),
        ({"Size": 1, "AvailabilityZone": "us-east-1z"}, "InvalidZone.NotFound"),
        ({"Size": 1, "Iops": 100}, "InvalidParameterCombination"),
        ({"Size": 4, "VolumeType": "io2"}, "InvalidParameterCombination"),
        ({"Size": 4, "VolumeType": "io2", "Iops": 100, "MultiAttachEnabled": True}, "UnsupportedOperation"),
        ({"Size": 1, "KmsKeyId": "alias/aws/ebs"}, "InvalidParameterDependency"),
        ({"Size": 1, "Encrypted": True, "KmsKeyId": "alias/missing"}, "InvalidKMSKey.NotFound"),
        ({"SnapshotId": "snap-0123456789abcdef0"}, "InvalidSnapshot.NotFound"),
        ({"Size": 1, "DryRun": True}, "DryRunOperation"),
    ],
)
def test_an_invalid_volume_is_refused(ec2, members, code):
    assert outcome(ec2.create_volume, **{"AvailabilityZone": ZONE, **members}) == code


def test_attachments_are_validated_and_end_with_their_instance(lab, ec2, instance):
    def attempt(volume_id, device):
        return outcome(ec2.attach_volume, VolumeId=volume_id, InstanceId=instance.id, Device=device)

    first, second, root = create_volume(lab), create_volume(lab), root_volume_id(instance)
    assert outcome(ec2.detach_volume, VolumeId=first) == "IncorrectState"
    attach(instance, first, "/dev/sdf")
    assert attempt(first, "/dev/sdg") == outcome(ec2.delete_volume, VolumeId=first) == "VolumeInUse"
    assert [attempt(second, device) for device in ("/dev/xvdf", "/dev/sda1", "/dev/null")] == ["InvalidParameterValue"] * 3
    assert attempt(create_volume(lab, OTHER_ZONE), "/dev/sdg") == "InvalidVolume.ZoneMismatch"
    assert attempt(MISSING, "/dev/sdg") == "InvalidVolume.NotFound"
    assert outcome(ec2.detach_volume, VolumeId=first, Device="/dev/sdg") == "InvalidAttachment.NotFound"
    assert outcome(ec2.detach_volume, VolumeId=root) == "IncorrectState"
    detach(ec2, first)

    instance.stop(Force=True)
    attach(instance, second, "/dev/sdf")
    instance.terminate()
    wait_for_volume(ec2, second)
    wait_for_deletion(ec2, root)


def test_policies_see_the_condition_keys_of_a_volume(lab, new_user):
    condition = {
        "Bool": {"ec2:Encrypted": "true"},
        "NumericLessThanEquals": {"ec2:VolumeSize": "2"},
        "StringEquals": {"ec2:VolumeType": "gp3", "ec2:AvailabilityZone": ZONE},
    }
    client = new_user(allow(["ec2:CreateVolume", "ec2:DeleteVolume"], "*", Condition=condition)).client("ec2")
    request = {"AvailabilityZone": ZONE, "Size": 2, "VolumeType": "gp3", "Encrypted": True}
    for change in ({"AvailabilityZone": OTHER_ZONE}, {"Size": 3}, {"VolumeType": "gp2"}, {"Encrypted": False}):
        assert outcome(client.create_volume, **{**request, **change}) == "UnauthorizedOperation"
    client.delete_volume(VolumeId=client.create_volume(**request)["VolumeId"])
    assert outcome(client.delete_volume, VolumeId=create_volume(lab)) == "UnauthorizedOperation"


def test_a_customer_key_is_used_with_the_callers_permissions(lab, ec2, session, kms, new_key, new_user):
    key_arn = new_key()
    request = {"AvailabilityZone": ZONE, "Size": 1, "Encrypted": True, "KmsKeyId": key_arn.rsplit("/")[-1]}
    assert outcome(new_user(allow("ec2:*", "*")).client("ec2").create_volume, **request) == "UnauthorizedOperation"

    condition = {
        "StringEquals": {"kms:ViaService": "ec2.us-east-1.amazonaws.com"},
        "StringLike": {"kms:EncryptionContext:aws:ebs:id": "vol-*"},
    }
    user = new_user(allow("ec2:*", "*"), allow("kms:*", key_arn, Condition=condition))
    volume_id = user.client("ec2").create_volume(**request)["VolumeId"]
    lab.defer(ec2.delete_volume, VolumeId=volume_id)
    assert wait_for_volume(ec2, volume_id)["KmsKeyId"] == key_arn

    def key_events():
        attributes = [{"AttributeKey": "Username", "AttributeValue": user.name}]
        events = session.client("cloudtrail").lookup_events(LookupAttributes=attributes)["Events"]
        return [json.loads(event["CloudTrailEvent"]) for event in events if event["EventSource"] == "kms.amazonaws.com"]

    (event,) = poll("the key's audit event", key_events)
    assert event["eventName"] == "GenerateDataKeyWithoutPlaintext"
    assert event["requestParameters"]["encryptionContext"] == {"aws:ebs:id": volume_id}

    kms.disable_key(KeyId=key_arn)
    attachment = {"VolumeId": volume_id, "InstanceId": "i-0123456789abcdef0", "Device": "/dev/sdf"}
    assert outcome(ec2.attach_volume, **attachment) == outcome(ec2.create_volume, **request) == "InvalidKMSKey.InvalidState"


def test_encryption_by_default_is_a_switch_of_one_account(ec2):
    with temporary_account() as session:
        own, kms = session.client("ec2", config=ONCE), session.client("kms", config=ONCE)

        def key_of_new_volume():
            return own.create_volume(AvailabilityZone=ZONE, Size=1).get("KmsKeyId")

        assert own.get_ebs_default_kms_key_id()["KmsKeyId"] == "alias/aws/ebs"
        assert key_of_new_volume() is None
        assert own.enable_ebs_encryption_by_default()["EbsEncryptionByDefault"]
        assert [client.get_ebs_encryption_by_default()["EbsEncryptionByDefault"] for client in (own, ec2)] == [True, False]
        managed = key_of_new_volume()
        assert managed == kms.describe_key(KeyId="alias/aws/ebs")["KeyMetadata"]["Arn"]

        key_arn = kms.create_key()["KeyMetadata"]["Arn"]
        kms.create_alias(AliasName="alias/disks", TargetKeyId=key_arn)
        assert own.modify_ebs_default_kms_key_id(KmsKeyId="alias/disks")["KmsKeyId"] == key_arn
        assert key_of_new_volume() == own.get_ebs_default_kms_key_id()["KmsKeyId"] == key_arn
        assert own.reset_ebs_default_kms_key_id()["KmsKeyId"] == key_of_new_volume() == managed
        own.disable_ebs_encryption_by_default()
        assert key_of_new_volume() is None


@pytest.mark.long
def test_an_instance_whose_key_is_disabled_does_not_boot(lab, ec2, kms, new_key):
    key_arn = new_key()
    mappings = [{"DeviceName": "/dev/xvda", "Ebs": {"Encrypted": True, "KmsKeyId": key_arn}}]
    instance = lab.run_instances(BlockDeviceMappings=mappings)[0].wait_for_state("running").stop(Force=True)
    kms.disable_key(KeyId=key_arn)
    ec2.start_instances(InstanceIds=[instance.id])
    assert "is disabled" in instance.wait_for_state("stopped").describe()["StateReason"]["Message"]
    kms.enable_key(KeyId=key_arn)
    instance.start()


@pytest.mark.long
def test_a_volume_on_a_dead_host_is_detached_by_force_and_deleted(ec2):
    with Lab(ec2) as lab:
        instance, volume_id = lab.launch(ZONE), create_volume(lab)
        attach(instance, volume_id, "/dev/sdf")
        with killed(instance.host):
            assert ec2.describe_volume_status(VolumeIds=[volume_id])["VolumeStatuses"][0]["VolumeStatus"]["Status"] == "impaired"
            detach(ec2, volume_id, Force=True)
            ec2.delete_volume(VolumeId=volume_id)
            assert outcome(ec2.describe_volumes, VolumeIds=[volume_id]) == "InvalidVolume.NotFound"
        assert instance.wait_for_ssh().ssh("test -e /dev/sdf").returncode == 1
