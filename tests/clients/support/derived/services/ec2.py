from typing import Any

from ec2_lab import poll

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAG_KEY, TAGS, Fixtures, Members, Resource

NAME = "tagged"
ZONE = "us-east-1a"
OWN_TAG = "ec2:ResourceTag/${TagKey}"
SNAPSHOT_KEYS = ("ec2:Encrypted", "ec2:VolumeSize")
VOLUME_KEYS = (*SNAPSHOT_KEYS, "ec2:VolumeType")
IMAGE_KEYS = ("ec2:ImageID", "ec2:Owner", "ec2:Public")
INSTANCE_KEYS = (
    "ec2:AvailabilityZone",
    "ec2:InstanceID",
    "ec2:InstanceProfile",
    "ec2:InstanceType",
    "ec2:MetadataHttpEndpoint",
    "ec2:MetadataHttpPutResponseHopLimit",
    "ec2:MetadataHttpTokens",
)
# It starts the base image, and has no tags.
OTHER_IMAGE = "ami-0123456789abcdef0"
CREATED_TYPES = """dhcp-options elastic-ip image import-image-task instance internet-gateway key-pair launch-template
natgateway network-acl network-interface replace-root-volume-task route-table security-group security-group-rule snapshot subnet
volume vpc vpc-flow-log egress-only-internet-gateway prefix-list vpc-endpoint vpc-peering-connection""".split()
# All services share the account, and IAM's own fixtures have the usual name.
PROFILE = "of-instances"


def tagged(kind: str) -> Members:
    return {"TagSpecifications": [{"ResourceType": kind, "Tags": TAGS}]}


def resource(account: Account, kind: str, resource_id: str, names: Members, *also_in: str, **names_in: Members) -> Resource:
    """`also_in` are the operations of other resource types that are authorized on it, and have the same `names`."""
    arn = account.arn("ec2", f"{kind}/{names.get('KeyName', resource_id)}")
    if kind in ("image", "snapshot"):
        arn = arn.replace(account.id, "")
    first_name = dict([next(iter(names.items()))])
    tagging = {operation: {"Resources": [resource_id]} for operation in ("CreateTags", "DeleteTags")}
    by_id = account.arn("ec2", f"{kind}/{resource_id}") if kind == "key-pair" else None
    return Resource(kind, arn, names, tagging | dict.fromkeys(also_in, first_name) | names_in, tagging_arn=by_id)


def flow_log_of(kind: str, resource_id: str) -> Members:
    return {"ResourceType": kind, "ResourceIds": [resource_id]}


def flow_log_role(account: Account) -> Members:
    return {"DeliverLogsPermissionArn": f"arn:aws:iam::{account.id}:role/flows"}


def create_connections(account: Account, ec2: Any, vpc: str) -> list[Resource]:
    kind = "egress-only-internet-gateway"
    gateway = ec2.create_egress_only_internet_gateway(VpcId=vpc, **tagged(kind))["EgressOnlyInternetGateway"]
    gateway = gateway["EgressOnlyInternetGatewayId"]
    blocks = ec2.create_managed_prefix_list(PrefixListName=NAME, AddressFamily="IPv4", MaxEntries=1, **tagged("prefix-list"))
    blocks = blocks["PrefixList"]["PrefixListId"]
    endpoint = ec2.create_vpc_endpoint(VpcId=vpc, ServiceName="com.amazonaws.us-east-1.s3", **tagged("vpc-endpoint"))
    endpoint = endpoint["VpcEndpoint"]["VpcEndpointId"]
    in_list = {"VpcEndpointIds": [endpoint]}
    peering = ec2.create_vpc_peering_connection(VpcId=vpc, PeerVpcId=default_vpc(ec2), **tagged("vpc-peering-connection"))
    peering = peering["VpcPeeringConnection"]["VpcPeeringConnectionId"]
    return [
        resource(account, kind, gateway, {"EgressOnlyInternetGatewayId": gateway}),
        resource(account, "prefix-list", blocks, {"PrefixListId": blocks}),
        resource(account, "vpc-endpoint", endpoint, {"VpcEndpointId": endpoint}, DeleteVpcEndpoints=in_list),
        resource(account, "vpc-peering-connection", peering, {"VpcPeeringConnectionId": peering}),
    ]


def default_vpc(ec2: Any) -> str:
    return ec2.describe_vpcs(Filters=[{"Name": "is-default", "Values": ["true"]}])["Vpcs"][0]["VpcId"]


def create_network(account: Account, ec2: Any) -> list[Resource]:
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16", **tagged("vpc"))["Vpc"]["VpcId"]
    block = ec2.associate_vpc_cidr_block(VpcId=vpc, CidrBlock="10.1.0.0/16")["CidrBlockAssociation"]["AssociationId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24", **tagged("subnet"))["Subnet"]["SubnetId"]
    plain_subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.1.0/24")["Subnet"]["SubnetId"]
    gateway = ec2.create_internet_gateway(**tagged("internet-gateway"))["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    table = ec2.create_route_table(VpcId=vpc, **tagged("route-table"))["RouteTable"]["RouteTableId"]
    routing = ec2.associate_route_table(RouteTableId=table, SubnetId=plain_subnet)["AssociationId"]
    acl = ec2.create_network_acl(VpcId=vpc, **tagged("network-acl"))["NetworkAcl"]["NetworkAclId"]
    group = ec2.create_security_group(GroupName=NAME, Description=NAME, VpcId=vpc, **tagged("security-group"))["GroupId"]
    interface = ec2.create_network_interface(SubnetId=plain_subnet, **tagged("network-interface"))["NetworkInterface"]
    interface = interface["NetworkInterfaceId"]
    plain_interface = ec2.create_network_interface(SubnetId=plain_subnet)["NetworkInterface"]["NetworkInterfaceId"]
    address = ec2.allocate_address(**tagged("elastic-ip"))["AllocationId"]
    addressing = ec2.associate_address(AllocationId=address, NetworkInterfaceId=plain_interface)["AssociationId"]
    nat = ec2.create_nat_gateway(
        SubnetId=plain_subnet, AllocationId=ec2.allocate_address()["AllocationId"], **tagged("natgateway")
    )
    nat = nat["NatGateway"]["NatGatewayId"]
    options = ec2.create_dhcp_options(DhcpConfigurations=[{"Key": "domain-name", "Values": ["test"]}], **tagged("dhcp-options"))
    options = options["DhcpOptions"]["DhcpOptionsId"]
    delivery = {"TrafficType": "ALL", "LogGroupName": "flows", **flow_log_role(account)}
    [flow_log] = ec2.create_flow_logs(**flow_log_of("VPC", vpc), **delivery, **tagged("vpc-flow-log"))["FlowLogIds"]
    ipv6 = ec2.associate_vpc_cidr_block(VpcId=vpc, AmazonProvidedIpv6CidrBlock=True)["Ipv6CidrBlockAssociation"]["Ipv6CidrBlock"]
    subnet_block = ec2.associate_subnet_cidr_block(SubnetId=subnet, Ipv6CidrBlock=ipv6)["Ipv6CidrBlockAssociation"]
    by_subnet_block = {"AssociationId": subnet_block["AssociationId"]}
    return [
        *create_connections(account, ec2, vpc),
        resource(
            account,
            "vpc",
            vpc,
            {"VpcId": vpc},
            "AttachInternetGateway",
            "DetachInternetGateway",
            DisassociateVpcCidrBlock={"AssociationId": block},
            CreateFlowLogs=flow_log_of("VPC", vpc),
        ),
        resource(
            account,
            "subnet",
            subnet,
            {"SubnetId": subnet},
            "AssociateRouteTable",
            "RunInstances",
            DisassociateSubnetCidrBlock=by_subnet_block,
        ),
        resource(account, "internet-gateway", gateway, {"InternetGatewayId": gateway}),
        resource(account, "route-table", table, {"RouteTableId": table}, DisassociateRouteTable={"AssociationId": routing}),
        resource(account, "network-acl", acl, {"NetworkAclId": acl}),
        resource(
            account,
            "security-group",
            group,
            {"GroupId": group},
            RunInstances={"SubnetId": plain_subnet, "SecurityGroupIds": [group]},
            CreateNetworkInterface={"SubnetId": plain_subnet, "Groups": [group]},
            ModifyNetworkInterfaceAttribute={"NetworkInterfaceId": plain_interface, "Groups": [group]},
            ModifyInstanceAttribute={"Groups": [group]},
        ),
        resource(
            account,
            "network-interface",
            interface,
            {"NetworkInterfaceId": interface},
            RunInstances={"NetworkInterfaces": [{"DeviceIndex": 0, "NetworkInterfaceId": interface}]},
        ),
        resource(
            account,
            "elastic-ip",
            address,
            {"AllocationId": address},
            DisassociateAddress={"AssociationId": addressing},
            AssociateAddress={"AllocationId": address, "NetworkInterfaceId": plain_interface},
        ),
        resource(account, "vpc-flow-log", flow_log, {"FlowLogIds": [flow_log]}),
        resource(account, "natgateway", nat, {"NatGatewayId": nat}),
        resource(account, "dhcp-options", options, {"DhcpOptionsId": options}, "AssociateDhcpOptions"),
    ]


def launch(account: Account, ec2: Any, profile: Members) -> Resource:
    """The instance needn't finish booting."""
    launched = ec2.run_instances(
        ImageId=OTHER_IMAGE, InstanceType="t3.nano", MinCount=1, MaxCount=1, **profile, **tagged("instance")
    )
    instance = launched["Instances"][0]["InstanceId"]
    of_instance = [{"Name": "instance-id", "Values": [instance]}]
    [association] = ec2.describe_iam_instance_profile_associations(Filters=of_instance)["IamInstanceProfileAssociations"]
    by_association = {"AssociationId": association["AssociationId"]}
    return resource(
        account,
        "instance",
        instance,
        {"InstanceId": instance, "InstanceIds": [instance]},
        "AttachVolume",
        CreateSnapshots={"InstanceSpecification": {"InstanceId": instance}},
        DisassociateIamInstanceProfile=by_association,
        ReplaceIamInstanceProfileAssociation=by_association,
        ModifyInstanceCreditSpecification={"InstanceCreditSpecifications": [{"InstanceId": instance}]},
    )


def create_profile(account: Account) -> Members:
    iam = account.client("iam")
    iam.create_instance_profile(InstanceProfileName=PROFILE)
    iam.add_role_to_instance_profile(InstanceProfileName=PROFILE, RoleName=account.create_service_role("ec2").split("/")[-1])
    account.create_user({"Effect": "Allow", "Action": "*", "Resource": "*"}).wait_until_allowed()
    return {"IamInstanceProfile": {"Name": PROFILE}}


def related_resources(ec2: Any, instance_id: str, image: str) -> dict[str | tuple[str, str], Members]:
    """The members for keys that an operation sets only if its request also names a resource of another type."""
    [instance] = ec2.describe_instances(InstanceIds=[instance_id])["Reservations"][0]["Instances"]
    interface = instance["NetworkInterfaces"][0]["NetworkInterfaceId"]
    root, groups = instance["BlockDeviceMappings"][0]["Ebs"]["VolumeId"], [instance["SecurityGroups"][0]["GroupId"]]
    mappings = [{"DeviceName": instance["RootDeviceName"], "Ebs": {"DeleteOnTermination": True}}]
    requests: list[tuple[str, tuple[str, ...], Members]] = [
        ("AssociateAddress", INSTANCE_KEYS, {"InstanceId": instance_id, "NetworkInterfaceId": None}),
        ("AttachVolume", INSTANCE_KEYS, {"InstanceId": instance_id}),
        ("CreateFlowLogs", ("ec2:Vpc",), flow_log_of("NetworkInterface", interface)),
        ("CreateVpcEndpoint", ("ec2:Vpc",), {"SecurityGroupIds": groups}),
        ("CreateVpcPeeringConnection", ("ec2:AccepterVpc", "ec2:RequesterVpc"), {"PeerVpcId": default_vpc(ec2)}),
        ("ModifyVpcEndpoint", ("ec2:Vpc",), {"AddSecurityGroupIds": groups}),
        ("CreateReplaceRootVolumeTask", IMAGE_KEYS, {"ImageId": image}),
        ("CreateTags", INSTANCE_KEYS, {"Resources": [instance_id]}),
        ("CreateTags", VOLUME_KEYS, {"Resources": [root]}),
        ("CreateTags", IMAGE_KEYS, {"Resources": [image]}),
        ("CreateTags", ("ec2:Vpc",), {"Resources": groups}),
        ("DetachVolume", INSTANCE_KEYS, {"VolumeId": root}),
        ("ModifyInstanceAttribute", VOLUME_KEYS, {"BlockDeviceMappings": mappings}),
        ("ModifyInstanceAttribute", ("ec2:Vpc",), {"Groups": groups}),
        ("ModifyNetworkInterfaceAttribute", INSTANCE_KEYS, {"NetworkInterfaceId": interface, "Groups": groups}),
    ]
    return {(operation, key): members for operation, keys, members in requests for key in keys}


def create(account: Account) -> Fixtures:
    ec2, profile = account.client("ec2"), create_profile(account)
    volume = ec2.create_volume(AvailabilityZone=ZONE, Size=1, **tagged("volume"))["VolumeId"]
    poll("the volume", lambda: ec2.describe_volumes(VolumeIds=[volume])["Volumes"][0]["State"] == "available")
    snapshot = ec2.create_snapshot(VolumeId=volume, **tagged("snapshot"))["SnapshotId"]
    key = ec2.create_key_pair(KeyName=NAME, KeyType="ed25519", **tagged("key-pair"))["KeyPairId"]
    from_snapshot = {"BlockDeviceMappings": [{"DeviceName": "/dev/sdf", "Ebs": {"SnapshotId": snapshot}}]}
    as_root = {"BlockDeviceMappings": [{"DeviceName": "/dev/xvda", "Ebs": {"SnapshotId": snapshot}}]}
    poll("the snapshot", lambda: ec2.describe_snapshots(SnapshotIds=[snapshot])["Snapshots"][0]["State"] == "completed")
    image = ec2.register_image(Name=NAME, **as_root, **tagged("image"))["ImageId"]
    request_tags = [{"Key": TAG_KEY, "Value": "other"}]
    with_tags = {
        "Tags": request_tags,
        "TagSpecifications": [{"ResourceType": kind, "Tags": request_tags} for kind in CREATED_TYPES],
    }
    instance = launch(account, ec2, profile)
    data = {"LaunchTemplateData": {"ImageId": OTHER_IMAGE}}
    template = ec2.create_launch_template(LaunchTemplateName=NAME, **data, **tagged("launch-template"))["LaunchTemplate"]
    template = template["LaunchTemplateId"]
    from_template = {"LaunchTemplate": {"LaunchTemplateName": NAME}}
    return Fixtures(
        [
            instance,
            *create_network(account, ec2),
            resource(account, "volume", volume, {"VolumeId": volume}),
            resource(
                account,
                "snapshot",
                snapshot,
                {"SnapshotId": snapshot},
                "CreateVolume",
                RunInstances=from_snapshot,
                CreateImage=from_snapshot,
                RegisterImage=as_root,
                CopySnapshot={"SourceSnapshotId": snapshot},
            ),
            resource(account, "key-pair", key, {"KeyName": NAME}, "RunInstances"),
            resource(account, "image", image, {"ImageId": image}, "RunInstances"),
            resource(account, "launch-template", template, {"LaunchTemplateId": template}, RunInstances=from_template),
        ],
        values={"SourceRegion": "us-east-1", **data},
        overrides={
            "RunInstances": {"ImageId": OTHER_IMAGE, "InstanceType": "t3.nano"},
            "ModifyInstanceAttribute": {"Value": None},
            # An empty structure isn't sent.
            "AssociateIamInstanceProfile": {"IamInstanceProfile": {"Name": "missing"}},
            "ReplaceIamInstanceProfileAssociation": {"IamInstanceProfile": {"Name": "missing"}},
            "CreateVolume": {"AvailabilityZone": ZONE, "Size": 1},
        },
        key_members={
            **dict.fromkeys(("aws:RequestTag/${TagKey}", "aws:TagKeys", "ec2:CreateAction"), with_tags),
            **dict.fromkeys(("ec2:InstanceProfile", "ec2:NewInstanceProfile"), profile),
            **dict.fromkeys(("iam:AssociatedResourceArn", "iam:PassedToService"), profile),
            **{
                (operation, tag): {"KeyName": NAME, "SnapshotId": snapshot}
                for operation in ("RunInstances", "CreateVolume")
                for tag in (RESOURCE_TAG, OWN_TAG)
            },
            **{("CreateImage", key): from_snapshot for key in SNAPSHOT_KEYS},
            **{("DeregisterImage", key): {"DeleteAssociatedSnapshots": True} for key in SNAPSHOT_KEYS},
            **related_resources(ec2, instance.names["InstanceId"], image),
            "ec2:Attribute": {"DisableApiStop": {"Value": False}, "HttpTokens": "required"},
            **dict.fromkeys(("ec2:IsLaunchTemplateResource", "ec2:LaunchTemplate"), from_template),
            ("CreateFlowLogs", "iam:PassedToService"): flow_log_role(account),
            ("RunInstances", "ec2:KeyPairName"): {"KeyName": NAME},
            ("RunInstances", "ec2:ParentSnapshot"): from_snapshot,
        },
        denied_as_further_action=("DeregisterImage", "ec2:CreateAction", "iam:AssociatedResourceArn", "iam:PassedToService"),
    )
