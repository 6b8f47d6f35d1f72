"""The API of EC2's instances: launching, states, attributes, key pairs, permissions, status checks and alarm actions."""

import base64
import datetime
import hashlib
import json
import subprocess

import boto3
import pytest
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from ec2_lab import BASE_IMAGE, Lab, killed, poll
from identities import name

pytestmark = pytest.mark.uses("cloudtrail", "cloudwatch")

ALLOW_ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}
ONE = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "MinCount": 1, "MaxCount": 1}
USER_DATA = "#!/bin/sh\n# password-in-user-data\n"


@pytest.fixture(scope="module")
def account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(account):
    with Lab(account.client("ec2")) as lab:
        yield lab


@pytest.fixture(scope="module")
def ec2(lab):
    return lab.ec2


@pytest.fixture(scope="module")
def profiles(account):
    """Two instance profiles, each with its role's ARN."""
    iam, roles = account.client("iam"), {}
    for profile in ("first", "second"):
        roles[profile] = account.create_service_role("ec2")
        iam.create_instance_profile(InstanceProfileName=profile)
        iam.add_role_to_instance_profile(InstanceProfileName=profile, RoleName=roles[profile].split("/")[-1])
    account.create_user(ALLOW_ALL).wait_until_allowed()
    return roles


@pytest.fixture(scope="module")
def pair(lab, profiles):
    """Two instances of one request."""
    tags = [
        {"ResourceType": kind, "Tags": [{"Key": "Name", "Value": kind}]} for kind in ("instance", "volume", "network-interface")
    ]
    mappings = [
        {"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": 9}},
        {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1, "DeleteOnTermination": False}},
    ]
    instances = lab.run_instances(
        2,
        InstanceType="t3.nano",
        UserData=USER_DATA,
        IamInstanceProfile={"Name": "first"},
        TagSpecifications=tags,
        BlockDeviceMappings=mappings,
    )
    return [instance.wait_for_state("running") for instance in instances]


@pytest.fixture
def instance(pair):
    return pair[0]


def user_denied(account, action, condition=None, resource="*"):
    statement = {"Effect": "Deny", "Action": action, "Resource": resource} | ({"Condition": condition} if condition else {})
    user = account.create_user(ALLOW_ALL, statement)
    user.wait_until_allowed()
    return user


def ids_where(ec2, **filters):
    filters = [{"Name": key, "Values": [value]} for key, value in filters.items()]
    reservations = ec2.describe_instances(Filters=filters)["Reservations"]
    return {instance["InstanceId"] for reservation in reservations for instance in reservation["Instances"]}


def attribute(instance, attribute_name):
    response = instance.ec2.describe_instance_attribute(InstanceId=instance.id, Attribute=attribute_name)
    return response[attribute_name[0].upper() + attribute_name[1:]].get("Value")


def checks(instance):
    [status] = instance.ec2.describe_instance_status(InstanceIds=[instance.id], IncludeAllInstances=True)["InstanceStatuses"]
    return status["SystemStatus"]["Status"], status["InstanceStatus"]["Status"]


def run(*command, stdin=None):
    return subprocess.run(command, input=stdin, check=True, capture_output=True).stdout


def colon_hex(digest):
    return digest.digest().hex(":")


def test_a_launch_is_described_as_requested(ec2, lab, pair):
    [reservation] = ec2.describe_instances(InstanceIds=[one.id for one in pair])["Reservations"]
    assert [one["AmiLaunchIndex"] for one in reservation["Instances"]] == [0, 1]
    first = reservation["Instances"][0]
    assert (first["InstanceType"], first["KeyName"], first["State"]["Code"]) == ("t3.nano", lab.key_name, 16)
    assert first["MetadataOptions"]["HttpTokens"] == "required"
    assert first["IamInstanceProfile"]["Arn"].endswith(":instance-profile/first")
    assert [group["GroupId"] for group in first["SecurityGroups"]] == [lab.group_id]
    assert first["Tags"] == [{"Key": "Name", "Value": "instance"}]
    [interface] = first["NetworkInterfaces"]
    assert (interface["Attachment"]["DeviceIndex"], interface["PrivateIpAddress"]) == (0, first["PrivateIpAddress"])
    [interface] = ec2.describe_network_interfaces(NetworkInterfaceIds=[interface["NetworkInterfaceId"]])["NetworkInterfaces"]
    assert interface["TagSet"] == [{"Key": "Name", "Value": "network-interface"}]
    devices = {mapping["DeviceName"]: mapping["Ebs"] for mapping in first["BlockDeviceMappings"]}
    assert {device: ebs["DeleteOnTermination"] for device, ebs in devices.items()} == {"/dev/xvda": True, "/dev/sdf": False}
    [root] = ec2.describe_volumes(VolumeIds=[devices[first["RootDeviceName"]]["VolumeId"]])["Volumes"]
    assert (root["Size"], root["Tags"]) == (9, [{"Key": "Name", "Value": "volume"}])
    assert base64.b64decode(attribute(pair[0], "userData")).decode() == USER_DATA


def test_instances_are_filtered_and_paged(ec2, pair):
    both = {one.id for one in pair}
    assert ids_where(ec2, **{"tag:Name": "inst*", "instance-state-name": "running"}) == both
    assert ids_where(ec2, **{"private-ip-address": pair[1].private_address}) == {pair[1].id}
    assert ids_where(ec2, **{"instance-type": "m5.large"}) == set()
    page = ec2.describe_instances(MaxResults=1)
    rest = ec2.describe_instances(NextToken=page["NextToken"])
    listed = [one["InstanceId"] for part in (page, rest) for group in part["Reservations"] for one in group["Instances"]]
    assert both <= set(listed)
    assert len(listed) == len(set(listed))
    assert outcome(ec2.describe_instances, InstanceIds=["i-0123456789abcdef0"]) == "InvalidInstanceID.NotFound"
    assert outcome(ec2.describe_instances, InstanceIds=["web"]) == "InvalidInstanceID.Malformed"


@pytest.mark.parametrize(
    ("members", "code"),
    [
        ({"DryRun": True}, "DryRunOperation"),
        ({"ImageId": ""}, "MissingParameter"),
        ({"MinCount": 0}, "InvalidParameterValue"),
        ({"MinCount": 2}, "InvalidParameterValue"),
        ({"MinCount": 2_000_000_000, "MaxCount": 2_000_000_000}, "InstanceLimitExceeded"),
        ({"InstanceType": "p5.48xlarge"}, "InvalidParameterValue"),
        ({"KeyName": "missing"}, "InvalidKeyPair.NotFound"),
        ({"SubnetId": "subnet-0123456789abcdef0"}, "InvalidSubnetID.NotFound"),
        ({"SecurityGroupIds": ["sg-0123456789abcdef0"]}, "InvalidGroup.NotFound"),
        ({"Placement": {"AvailabilityZone": "us-east-1z"}}, "InvalidParameterValue"),
        ({"IamInstanceProfile": {"Name": "missing"}}, "InvalidParameterValue"),
        ({"UserData": "x" * 16_385}, "InvalidParameterValue"),
        ({"PrivateIpAddress": "nowhere"}, "InvalidParameterValue"),
        ({"MetadataOptions": {"HttpPutResponseHopLimit": 65}}, "InvalidParameterValue"),
        ({"BlockDeviceMappings": [{"DeviceName": "/dev/xvda", "NoDevice": ""}]}, "InvalidBlockDeviceMapping"),
        ({"SecurityGroups": ["default"], "NetworkInterfaces": [{"DeviceIndex": 0}]}, "InvalidParameterCombination"),
        ({"NetworkInterfaces": [{"DeviceIndex": 0}, {"DeviceIndex": 1}]}, "UnsupportedOperation"),
        ({"LaunchTemplate": {"LaunchTemplateName": "web"}}, "InvalidLaunchTemplateName.NotFoundException"),
        ({"InstanceMarketOptions": {"MarketType": "spot"}}, "UnsupportedOperation"),
        ({"HibernationOptions": {"Configured": True}}, "UnsupportedOperation"),
        ({"Placement": {"GroupName": "close"}}, "UnsupportedOperation"),
        ({"Ipv6AddressCount": 1}, "UnsupportedOperation"),
    ],
)
def test_a_bad_launch_creates_nothing(ec2, members, code):
    before = ids_where(ec2)
    assert outcome(ec2.run_instances, **(ONE | members)) == code
    assert ids_where(ec2) == before


def test_a_launch_beyond_the_capacity_creates_nothing(ec2):
    before = ids_where(ec2)
    request = ONE | {"InstanceType": "r5.4xlarge", "MinCount": 50, "MaxCount": 50}
    assert outcome(ec2.run_instances, **request) == "InsufficientInstanceCapacity"
    assert ids_where(ec2) == before


def test_a_client_token_launches_once_and_termination_releases_everything(ec2, lab):
    [subnet] = ec2.describe_subnets(Filters=[{"Name": "availability-zone", "Values": ["us-east-1b"]}])["Subnets"]
    interface = {"DeviceIndex": 0, "SubnetId": subnet["SubnetId"], "AssociatePublicIpAddress": False, "Groups": [lab.group_id]}
    request = {"ClientToken": name("token"), "NetworkInterfaces": [interface], "DisableApiTermination": True}
    [instance], [repeated] = lab.run_instances(**request), lab.run_instances(**request)
    assert instance.id == repeated.id
    with pytest.raises(ClientError, match="IdempotentParameterMismatch"):
        lab.run_instances(InstanceType="t3.small", **request)
    description = instance.describe()
    assert (instance.zone, description.get("PublicIpAddress")) == ("us-east-1b", None)

    assert outcome(ec2.terminate_instances, InstanceIds=[instance.id]) == "OperationNotPermitted"
    ec2.modify_instance_attribute(InstanceId=instance.id, Attribute="disableApiTermination", Value="false")
    ended = instance.terminate().describe()
    assert (ended["StateReason"]["Code"], ended["NetworkInterfaces"]) == ("Client.UserInitiatedShutdown", [])
    interface_id = description["NetworkInterfaces"][0]["NetworkInterfaceId"]
    assert outcome(ec2.describe_network_interfaces, NetworkInterfaceIds=[interface_id]) == "InvalidNetworkInterfaceID.NotFound"
    volume_id = description["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]
    poll("the root volume's deletion", lambda: outcome(ec2.describe_volumes, VolumeIds=[volume_id]) == "InvalidVolume.NotFound")
    assert outcome(ec2.terminate_instances, InstanceIds=[instance.id]) == "OK"
    assert outcome(ec2.start_instances, InstanceIds=[instance.id]) == "IncorrectInstanceState"


def test_the_type_and_user_data_change_only_while_stopped(ec2, pair):
    instance = pair[1]
    resize = {"InstanceId": instance.id, "InstanceType": {"Value": "t2.micro"}}
    assert outcome(ec2.modify_instance_attribute, **resize) == "IncorrectInstanceState"
    ec2.modify_instance_attribute(InstanceId=instance.id, DisableApiStop={"Value": True})
    assert attribute(instance, "disableApiStop") is True
    assert outcome(ec2.stop_instances, InstanceIds=[one.id for one in pair]) == "OperationNotPermitted"
    assert [one.state for one in pair] == ["running", "running"]
    ec2.modify_instance_attribute(InstanceId=instance.id, DisableApiStop={"Value": False})

    address = instance.private_address
    assert "PublicIpAddress" not in instance.stop(Force=True).describe()
    assert checks(instance) == ("not-applicable", "not-applicable")
    assert outcome(ec2.reboot_instances, InstanceIds=[instance.id]) == "IncorrectState"
    ec2.modify_instance_attribute(**resize)
    ec2.modify_instance_attribute(InstanceId=instance.id, UserData={"Value": b"password-changed"})
    [change] = ec2.start_instances(InstanceIds=[instance.id])["StartingInstances"]
    assert (change["PreviousState"]["Name"], change["CurrentState"]["Name"]) == ("stopped", "pending")
    description = instance.wait_for_state("running").describe()
    assert (description["InstanceType"], description["PrivateIpAddress"]) == ("t2.micro", address)
    assert description["PublicIpAddress"]
    assert base64.b64decode(attribute(instance, "userData")) == b"password-changed"


def test_options_of_a_running_instance_are_changed(ec2, lab, instance):
    named = {"InstanceId": instance.id}
    ec2.modify_instance_attribute(SourceDestCheck={"Value": False}, **named)
    assert attribute(instance, "sourceDestCheck") is False
    ec2.reset_instance_attribute(Attribute="sourceDestCheck", **named)
    assert attribute(instance, "sourceDestCheck") is True
    groups = {lab.group_id, lab.create_group()}
    ec2.modify_instance_attribute(Groups=list(groups), **named)
    ec2.modify_instance_attribute(BlockDeviceMappings=[{"DeviceName": "/dev/sdf", "Ebs": {"DeleteOnTermination": True}}], **named)
    ec2.modify_instance_metadata_options(HttpPutResponseHopLimit=3, **named)
    ec2.monitor_instances(InstanceIds=[instance.id])
    description = instance.describe()
    assert {group["GroupId"] for group in description["SecurityGroups"]} == groups
    assert all(mapping["Ebs"]["DeleteOnTermination"] for mapping in description["BlockDeviceMappings"])
    options = description["MetadataOptions"]
    assert (options["HttpPutResponseHopLimit"], options["HttpTokens"]) == (3, "required")
    assert description["Monitoring"]["State"] == "enabled"
    ec2.unmonitor_instances(InstanceIds=[instance.id])
    assert instance.describe()["Monitoring"]["State"] == "disabled"
    assert outcome(ec2.modify_instance_attribute, **named) == "InvalidParameterCombination"


def test_a_credit_specification_is_changed_for_each_instance_that_exists(ec2, instance):
    def cpu_credits():
        response = ec2.describe_instance_credit_specifications(InstanceIds=[instance.id])
        return response["InstanceCreditSpecifications"][0]["CpuCredits"]

    assert cpu_credits() == "unlimited"
    changes = [{"InstanceId": one, "CpuCredits": "standard"} for one in (instance.id, "i-0123456789abcdef0")]
    response = ec2.modify_instance_credit_specification(InstanceCreditSpecifications=changes)
    assert [one["Error"]["Code"] for one in response["UnsuccessfulInstanceCreditSpecifications"]] == [
        "InvalidInstanceID.NotFound"
    ]
    assert cpu_credits() == "standard"


def test_a_profile_is_replaced_removed_and_associated(ec2, instance):
    def associations():
        filters = [{"Name": "instance-id", "Values": [instance.id]}]
        return ec2.describe_iam_instance_profile_associations(Filters=filters)["IamInstanceProfileAssociations"]

    first, second = ({"IamInstanceProfile": {"Name": profile}} for profile in ("first", "second"))
    assert outcome(ec2.associate_iam_instance_profile, InstanceId=instance.id, **second) == "IncorrectState"
    old = associations()[0]["AssociationId"]
    ec2.replace_iam_instance_profile_association(AssociationId=old, **second)
    assert instance.describe()["IamInstanceProfile"]["Arn"].endswith("/second")
    assert outcome(ec2.disassociate_iam_instance_profile, AssociationId=old) == "InvalidAssociationID.NotFound"
    ec2.disassociate_iam_instance_profile(AssociationId=associations()[0]["AssociationId"])
    assert associations() == []
    ec2.associate_iam_instance_profile(InstanceId=instance.id, **first)
    assert [one["State"] for one in associations()] == ["associated"]


def test_policies_restrict_what_is_launched(account, profiles):
    def dry_runs(user, *requests):
        return [outcome(user.client("ec2").run_instances, **(ONE | request), DryRun=True) for request in requests]

    denied_then_allowed = ["UnauthorizedOperation", "DryRunOperation"]
    user = user_denied(account, "iam:PassRole", resource=profiles["first"])
    assert dry_runs(user, *({"IamInstanceProfile": {"Name": one}} for one in ("first", "second"))) == denied_then_allowed
    user = user_denied(account, "ec2:RunInstances", {"StringNotLike": {"ec2:InstanceType": "t3.*"}}, "arn:aws:ec2:*:*:instance/*")
    assert dry_runs(user, {"InstanceType": "m5.large"}, {}) == denied_then_allowed
    user = user_denied(account, "ec2:RunInstances", {"Bool": {"ec2:Encrypted": "false"}})
    encrypted = {"BlockDeviceMappings": [{"DeviceName": "/dev/xvda", "Ebs": {"Encrypted": True}}]}
    assert dry_runs(user, {}, encrypted) == denied_then_allowed


def test_a_denial_by_an_instance_s_profile_covers_every_call_on_the_instance(account, ec2, instance):
    condition = {"ArnLike": {"ec2:InstanceProfile": "arn:aws:iam::*:instance-profile/*"}}
    [interface] = ec2.describe_network_interfaces(Filters=[{"Name": "attachment.instance-id", "Values": [instance.id]}])[
        "NetworkInterfaces"
    ]
    named = {"InstanceId": instance.id}
    calls = {
        "attach_volume": named | {"VolumeId": "vol-0123", "Device": "/dev/sdg"},
        "associate_address": named | {"AllocationId": "eipalloc-0123"},
        "create_image": named | {"Name": "copy"},
        "create_replace_root_volume_task": named,
        "create_snapshots": {"InstanceSpecification": named},
        "create_tags": {"Resources": [instance.id], "Tags": [{"Key": "team", "Value": "shop"}]},
        "modify_network_interface_attribute": {"NetworkInterfaceId": interface["NetworkInterfaceId"], "Groups": ["sg-0123"]},
    }
    denied = user_denied(account, "ec2:*", condition).client("ec2")
    for client, expected in [(denied, "UnauthorizedOperation"), (ec2, "DryRunOperation")]:
        outcomes = {call: outcome(getattr(client, call), **members, DryRun=True) for call, members in calls.items()}
        assert outcomes == dict.fromkeys(calls, expected)


def test_deletion_on_termination_needs_permission_for_the_volume(account, ec2, instance):
    denied = user_denied(account, "ec2:*", resource="arn:aws:ec2:*:*:volume/*").client("ec2")
    mappings = [{"DeviceName": "/dev/sda1", "Ebs": {"DeleteOnTermination": True}}]
    outcomes = [
        outcome(one.modify_instance_attribute, InstanceId=instance.id, BlockDeviceMappings=mappings) for one in (denied, ec2)
    ]
    assert outcomes == ["UnauthorizedOperation", "OK"]


def test_a_policy_restricts_the_owner_of_an_image(account):
    ec2 = user_denied(account, "ec2:RunInstances", {"StringEquals": {"ec2:Owner": "amazon"}}).client("ec2")
    assert outcome(ec2.run_instances, **ONE, DryRun=True) == "UnauthorizedOperation"


def test_instances_are_found_by_their_launch_time(ec2, instance):
    launched = ec2.describe_instances(InstanceIds=[instance.id])["Reservations"][0]["Instances"][0]["LaunchTime"]
    assert instance.id in ids_where(ec2, **{"launch-time": f"{launched.astimezone(datetime.UTC):%Y-%m-%dT%H}:*Z"})
    assert ids_where(ec2, **{"launch-time": "2001-*"}) == set()


def test_a_policy_tells_the_credentials_of_both_versions_of_the_metadata_service_apart(account, lab, profiles):
    role = profiles["second"].split("/")[-1]
    statement = ALLOW_ALL | {"Condition": {"NumericGreaterThan": {"ec2:RoleDelivery": "1.0"}}}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    account.client("iam").put_role_policy(RoleName=role, PolicyName="imdsv2", PolicyDocument=policy)
    instance = lab.launch(IamInstanceProfile={"Name": "second"}, MetadataOptions={"HttpTokens": "optional"})
    curl, url = "curl -sSf --retry 5 --noproxy '*'", "http://169.254.169.254/latest"

    def client(options):
        session = json.loads(instance.run(f"{curl} {options} {url}/meta-data/iam/security-credentials/{role}"))
        keys = boto3.Session(session["AccessKeyId"], session["SecretAccessKey"], session["Token"], lab.ec2.meta.region_name)
        return keys.client("ec2", endpoint_url=lab.ec2.meta.endpoint_url)

    token = instance.run(f"{curl} -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 600' {url}/api/token")
    with_token = client(f"-H 'X-aws-ec2-metadata-token: {token}'")
    poll("the role's policy to apply", lambda: outcome(with_token.describe_vpcs) == "OK")
    assert outcome(client("").describe_vpcs) == "UnauthorizedOperation"


def test_a_policy_restricts_the_value_of_an_attribute(account, instance):
    ec2 = user_denied(account, "ec2:*", {"StringEquals": {"ec2:Attribute/HttpTokens": "optional"}}).client("ec2")
    assert outcome(ec2.modify_instance_metadata_options, InstanceId=instance.id, HttpTokens="optional") == "UnauthorizedOperation"
    assert outcome(ec2.modify_instance_metadata_options, InstanceId=instance.id, HttpTokens="required") == "OK"


def test_types_are_described_and_offered_in_each_zone(ec2):
    [micro] = ec2.describe_instance_types(InstanceTypes=["t3.micro"])["InstanceTypes"]
    assert (micro["VCpuInfo"]["DefaultVCpus"], micro["MemoryInfo"]["SizeInMiB"]) == (2, 1024)
    assert micro["BurstablePerformanceSupported"]
    assert outcome(ec2.describe_instance_types, InstanceTypes=["p5.48xlarge"]) == "InvalidInstanceType"
    filters = [{"Name": "instance-type", "Values": ["m1.small"]}]
    offerings = ec2.describe_instance_type_offerings(LocationType="availability-zone", Filters=filters)["InstanceTypeOfferings"]
    assert [one["Location"] for one in offerings] == ["us-east-1a", "us-east-1b", "us-east-1c"]


@pytest.mark.parametrize("key_type", ["rsa", "ed25519"])
def test_openssh_reads_a_created_key_and_fingerprints_are_those_of_aws(ec2, tmp_path, key_type):
    created = ec2.create_key_pair(KeyName=key_type, KeyType=key_type)
    private = tmp_path / "key"
    private.touch(mode=0o600)
    private.write_text(created["KeyMaterial"])
    public = run("ssh-keygen", "-y", "-f", private)
    [described] = ec2.describe_key_pairs(KeyNames=[key_type], IncludePublicKey=True)["KeyPairs"]
    assert (described["PublicKey"].split(), described["KeyType"]) == ([*public.decode().split()[:2], key_type], key_type)
    if key_type == "rsa":
        expected = colon_hex(hashlib.sha1(run("openssl", "pkcs8", "-topk8", "-nocrypt", "-outform", "DER", "-in", private)))
        expected_imported = colon_hex(hashlib.md5(run("openssl", "rsa", "-pubout", "-outform", "DER", "-in", private)))
    else:
        expected = expected_imported = base64.b64encode(hashlib.sha256(base64.b64decode(public.split()[1])).digest()).decode()
    assert created["KeyFingerprint"] == described["KeyFingerprint"] == expected

    assert outcome(ec2.import_key_pair, KeyName=key_type, PublicKeyMaterial=public) == "InvalidKeyPair.Duplicate"
    for material in (public, run("ssh-keygen", "-e", "-f", private)):
        ec2.delete_key_pair(KeyName=key_type)
        imported = ec2.import_key_pair(KeyName=key_type, PublicKeyMaterial=material)
        assert imported["KeyFingerprint"] == expected_imported
    ec2.delete_key_pair(KeyPairId=imported["KeyPairId"])
    assert outcome(ec2.describe_key_pairs, KeyNames=[key_type]) == "InvalidKeyPair.NotFound"


def test_a_bad_key_pair_is_refused(ec2):
    assert outcome(ec2.import_key_pair, KeyName="bad", PublicKeyMaterial=b"ssh-rsa AAAA") == "InvalidKey.Format"
    assert outcome(ec2.create_key_pair, KeyName="two\nlines") == "InvalidParameterValue"


def test_audit_events_have_neither_private_keys_nor_user_data(account, ec2, instance):
    def wait_for_events(operation, part):
        def read():
            attributes = [{"AttributeKey": "EventName", "AttributeValue": operation}]
            events = account.client("cloudtrail").lookup_events(LookupAttributes=attributes)["Events"]
            text = "".join(event["CloudTrailEvent"] for event in events)
            return text if part in text else None

        return poll(f"the event of {operation}", read)

    ec2.create_key_pair(KeyName="audited", KeyType="ed25519")
    outcome(ec2.modify_instance_attribute, InstanceId=instance.id, UserData={"Value": USER_DATA.encode()})
    encoded = base64.b64encode(USER_DATA.encode()).decode()
    outcome(ec2.modify_instance_attribute, InstanceId=instance.id, Attribute="userData", Value=encoded)
    for text in (
        wait_for_events("CreateKeyPair", "audited"),
        wait_for_events("RunInstances", instance.id),
        wait_for_events("ModifyInstanceAttribute", "IncorrectInstanceState"),
    ):
        assert "PRIVATE KEY" not in text
        assert encoded not in text


def put_alarm(cloudwatch, instance, action):
    alarm = name("alarm")
    cloudwatch.put_metric_alarm(
        AlarmName=alarm,
        Namespace="AWS/EC2",
        MetricName="StatusCheckFailed_System",
        Statistic="Maximum",
        Period=60,
        Dimensions=[{"Name": "InstanceId", "Value": instance.id}],
        EvaluationPeriods=1,
        Threshold=1,
        ComparisonOperator="GreaterThanOrEqualToThreshold",
        AlarmActions=[f"arn:aws:automate:us-east-1:ec2:{action}"],
    )
    return alarm


def action_results(cloudwatch, alarm):
    items = cloudwatch.describe_alarm_history(AlarmName=alarm, HistoryItemType="Action")["AlarmHistoryItems"]
    return [json.loads(item["HistoryData"]) for item in items]


def fire(cloudwatch, instance, action):
    alarm = put_alarm(cloudwatch, instance, action)
    cloudwatch.set_alarm_state(AlarmName=alarm, StateValue="ALARM", StateReason="test")
    [result] = action_results(cloudwatch, alarm)
    cloudwatch.delete_alarms(AlarmNames=[alarm])
    return result


def test_an_alarm_needs_the_permission_for_its_action(account, instance):
    is_tagged = {"StringEquals": {"aws:ResourceTag/Name": "instance"}}
    cloudwatch = user_denied(account, "ec2:StopInstances", is_tagged).client("cloudwatch")
    with pytest.raises(ClientError, match="AccessDenied.*ec2:StopInstances"):
        put_alarm(cloudwatch, instance, "stop")
    cloudwatch.delete_alarms(AlarmNames=[put_alarm(cloudwatch, instance, "reboot")])


def test_alarms_reboot_stop_and_terminate_an_instance(account, lab):
    cloudwatch, instance = account.client("cloudwatch"), lab.launch(DisableApiTermination=True)
    started = "stat -c %y /run/systemd/system"
    first_boot = instance.run(started)
    assert fire(cloudwatch, instance, "recover")["actionState"] == "Succeeded"
    poll("the next boot", lambda: instance.ssh(started).stdout.strip() not in ("", first_boot))
    assert "disableApiTermination" in fire(cloudwatch, instance, "terminate")["error"]
    lab.ec2.modify_instance_attribute(InstanceId=instance.id, DisableApiTermination={"Value": False})
    fire(cloudwatch, instance, "stop")
    instance.wait_for_state("stopped")
    assert fire(cloudwatch, instance, "reboot")["actionState"] == "Failed"
    fire(cloudwatch, instance, "terminate")
    instance.wait_for_state("terminated")


def test_a_running_instance_passes_its_checks(account, instance):
    def minimums(metric):
        now, span = datetime.datetime.now(datetime.UTC), datetime.timedelta(hours=1)
        points = account.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/EC2",
            MetricName=metric,
            Dimensions=[{"Name": "InstanceId", "Value": instance.id}],
            StartTime=now - span,
            EndTime=now + span,
            Period=60,
            Statistics=["Minimum"],
        )["Datapoints"]
        return {point["Minimum"] for point in points}

    poll("the status checks", lambda: checks(instance) == ("ok", "ok"))
    for metric in ("StatusCheckFailed", "StatusCheckFailed_Instance", "StatusCheckFailed_System"):
        poll(metric, lambda metric=metric: 0 in minimums(metric))


@pytest.mark.long
def test_a_dead_host_fails_checks_gets_no_instances_and_blocks_no_stop(account, ec2, lab):
    cloudwatch = account.client("cloudwatch")
    recovered, stopped, terminated = (one.wait_for_state("running") for one in lab.run_instances(3, "us-east-1c"))
    alarm = put_alarm(cloudwatch, recovered, "recover")
    with killed(recovered.host):
        assert checks(recovered) == ("impaired", "impaired")
        assert outcome(ec2.run_instances, **ONE, Placement={"AvailabilityZone": "us-east-1c"}) == "InsufficientInstanceCapacity"
        assert "us-east-1c" not in {one.zone for one in lab.run_instances(3, InstanceType="t3.nano")}
        ec2.stop_instances(InstanceIds=[stopped.id])
        terminated.terminate()
        stopped.wait_for_state("stopped")
        assert outcome(ec2.start_instances, InstanceIds=[stopped.id]) == "InsufficientInstanceCapacity"
        assert poll("the alarm's action", lambda: action_results(cloudwatch, alarm), 240)[0]["actionState"] == "Succeeded"
    poll("the recovery", lambda: checks(recovered) == ("ok", "ok"))
    stopped.start()
