"""The filters of EC2's Describe operations: all that AWS documents are accepted, and they select the right resources."""

import pathlib
import re
from collections.abc import Iterator
from typing import Any

import pytest
from botocore import xform_name
from calls import outcome
from ec2_lab import BASE_IMAGE, Instance, Lab
from ec2_volumes import ZONE, temporary_account

SOURCE = pathlib.Path(__file__).parents[3] / "cluster/services/ec2/src"
DOCUMENTED_NAME = re.compile(r"<li>\s*<p>\s*<code>([^<]+)</code>")


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with temporary_account() as session, Lab(session.client("ec2")) as lab:
        yield lab


@pytest.fixture(scope="module")
def instance(lab: Lab) -> Instance:
    """An instance in a group that admits the lab's group. It need not have started."""
    group = lab.ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    lab.defer(lab.ec2.delete_security_group, GroupId=group)
    rule = {
        "IpProtocol": "tcp",
        "FromPort": 80,
        "ToPort": 81,
        "UserIdGroupPairs": [{"GroupId": lab.group_id}],
    }
    lab.ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])
    tags = [{"ResourceType": kind, "Tags": [{"Key": kind, "Value": "shop"}]} for kind in ("instance", "network-interface")]
    return lab.run_instances(
        1,
        ZONE,
        InstanceType="t3.nano",
        SecurityGroupIds=[group],
        TagSpecifications=tags,
    )[0]


def select(ec2: Any, operation: str, name: str, value: str) -> list[dict[str, Any]]:
    response = getattr(ec2, operation)(Filters=[{"Name": name, "Values": [value]}])
    (items,) = (member for member in response.values() if isinstance(member, list))
    return items


def test_every_documented_filter_is_accepted(lab: Lab) -> None:
    ec2, model = lab.ec2, lab.ec2.meta.service_model
    required = {
        "DescribeLaunchTemplateVersions": {"Versions": ["$Latest"]},
        "GetSecurityGroupsForVpc": {"VpcId": ec2.describe_vpcs()["Vpcs"][0]["VpcId"]},
    }
    source = "".join(path.read_text(encoding="utf-8") for path in SOURCE.rglob("*.rs"))
    counts = {}
    for operation in sorted(set(re.findall(r"impl Ec2Operation for (\w+)", source))):
        members = model.operation_model(operation).input_shape.members
        for member in {"Filter", "Filters"} & set(members):
            call, request = (
                getattr(ec2, xform_name(operation)),
                required.get(operation, {}),
            )
            names = [re.sub(r"^tag(:.*)?$", "tag:key", name) for name in DOCUMENTED_NAME.findall(members[member].documentation)]
            # A request has at most 50 filters.
            for start in range(0, len(names), 50):
                call(
                    **request,
                    **{member: [{"Name": name, "Values": ["x"]} for name in names[start : start + 50]]},
                )
            undocumented = {member: [{"Name": "colour", "Values": ["x"]}]}
            assert outcome(call, **request, **undocumented) == "InvalidParameterValue", operation
            counts[operation] = len(names)
    assert len(counts) >= 30 and counts["DescribeInstances"] >= 135, counts


def test_filters_select_instances(lab: Lab, instance: Instance) -> None:
    description = instance.describe()
    (interface,) = description["NetworkInterfaces"]
    (mapping,) = description["BlockDeviceMappings"]
    day = "%Y-%m-%dT*"
    matching = {
        "availability-zone": ZONE,
        "block-device-mapping.attach-time": mapping["Ebs"]["AttachTime"].strftime(day),
        "block-device-mapping.device-name": mapping["DeviceName"],
        "block-device-mapping.volume-id": mapping["Ebs"]["VolumeId"],
        "capacity-reservation-specification.capacity-reservation-preference": "open",
        "ena-support": "true",
        "enclave-options.enabled": "false",
        "hibernation-options.configured": "false",
        "hypervisor": "xen",
        "image-id": BASE_IMAGE,
        "instance-state-name": "*ing",
        "instance.group-name": "web",
        "launch-index": "0",
        "launch-time": description["LaunchTime"].strftime(day),
        "maintenance-options.auto-recovery": "default",
        "metadata-options.http-protocol-ipv4": "enabled",
        "metadata-options.http-protocol-ipv6": "disabled",
        "metadata-options.state": "applied",
        "monitoring-state": "disabled",
        "network-interface.addresses.association.ip-owner-id": "amazon",
        "network-interface.addresses.primary": "true",
        "network-interface.addresses.private-ip-address": description["PrivateIpAddress"],
        "network-interface.attachment.attachment-id": interface["Attachment"]["AttachmentId"],
        "network-interface.attachment.device-index": "0",
        "network-interface.attachment.instance-id": instance.id,
        "network-interface.availability-zone": ZONE,
        "network-interface.group-name": "web",
        "network-interface.public-dns-name": description["PublicDnsName"],
        "network-interface.requester-managed": "false",
        "network-interface.status": "in-use",
        "network-interface.tag-key": "network-interface",
        "network-interface.tag-value": "shop",
        "owner-id": interface["OwnerId"],
        "private-dns-name-options.hostname-type": "ip-name",
        "reservation-id": lab.ec2.describe_instances()["Reservations"][0]["ReservationId"],
        "tag-key": "instance",
        "tenancy": "default",
        "usage-operation": "RunInstances",
    }
    for name, value in matching.items():
        (reservation,) = select(lab.ec2, "describe_instances", name, value) or [None]
        assert reservation and [one["InstanceId"] for one in reservation["Instances"]] == [instance.id], name
        assert select(lab.ec2, "describe_instances", name, "other") == [], name
    for missing_feature in (
        "host-id",
        "ipv6-address",
        "outpost-arn",
        "product-code",
        "spot-instance-request-id",
    ):
        assert select(lab.ec2, "describe_instances", missing_feature, "*") == [], missing_feature


def test_filters_select_other_resources(lab: Lab, instance: Instance) -> None:
    ec2, description = lab.ec2, instance.describe()
    peer = ec2.describe_security_groups(GroupIds=[lab.group_id])["SecurityGroups"][0]["GroupName"]
    interface = description["NetworkInterfaces"][0]["NetworkInterfaceId"]
    for operation, name, value, member, expected in [
        (
            "describe_security_groups",
            "ip-permission.group-name",
            peer,
            "GroupName",
            ["web"],
        ),
        (
            "describe_security_groups",
            "egress.ip-permission.group-name",
            peer,
            "GroupName",
            [],
        ),
        (
            "describe_security_groups",
            "ip-permission.to-port",
            "81",
            "GroupName",
            ["web"],
        ),
        (
            "describe_network_interfaces",
            "attachment.attach-time",
            "2*Z",
            "NetworkInterfaceId",
            [interface],
        ),
        (
            "describe_network_acls",
            "entry.rule-number",
            "100",
            "VpcId",
            [description["VpcId"]],
        ),
        (
            "describe_vpcs",
            "cidr-block-association.state",
            "associated",
            "VpcId",
            [description["VpcId"]],
        ),
        (
            "describe_route_tables",
            "route.egress-only-internet-gateway-id",
            "*",
            "VpcId",
            [],
        ),
        (
            "describe_subnets",
            "availabilityZone",
            ZONE,
            "SubnetId",
            [description["SubnetId"]],
        ),
        (
            "describe_volumes",
            "attachment.instance-id",
            instance.id,
            "AvailabilityZone",
            [ZONE],
        ),
        (
            "describe_instance_types",
            "network-info.efa-supported",
            "true",
            "InstanceType",
            [],
        ),
        ("describe_tags", "tag:instance", "shop", "ResourceId", [instance.id]),
    ]:
        assert [item[member] for item in select(ec2, operation, name, value)] == expected, (operation, name)
    assert select(ec2, "describe_instance_types", "network-info.efa-supported", "false")
