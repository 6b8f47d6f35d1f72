//! EC2's instances and volumes.

use super::networks::{ADDRESS, ADDRESSES, GROUP, INTERFACE, SUBNET, VPC};
use super::sources::{ALARMS, Query, joined, keep_if, link, only, query};
use super::ssm::INVENTORY;
use super::{DEFAULT, ResourceType, Source, Target};
use serde_json::json;

pub const INSTANCE: &str = "AWS::EC2::Instance";
const VOLUME: &str = "AWS::EC2::Volume";

/// EC2 lists a terminated instance for a while, but to AWS Config it is deleted.
pub const INSTANCES: Query = query("ec2", "DescribeInstances", "/Reservations/*/Instances/*")
    .map(|instance| keep_if(instance["State"]["Name"] != "terminated", instance));

const AGENTS: Source = Source::Join(
    query("ssm", "DescribeInstanceInformation", "/InstanceInformationList/*")
        .map(|node| only(&node, &["InstanceId", "PingStatus"])),
    "/InstanceId",
    "/InstanceId",
);

const IMAGE_TAGS: Query = query("ec2", "DescribeTags", "/Tags/*")
    .with(|_| json!({"Filters": [{"Name": "resource-type", "Values": ["image"]}]}));

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: INSTANCE,
        list: Some(INSTANCES),
        affected_by: &["ssm", "monitoring"],
        id: "/InstanceId",
        arn: "",
        arn_prefix: "instance/",
        created: "/LaunchTime",
        zone: "/Placement/AvailabilityZone",
        extras: &[
            (Target::Entry("InstanceInformation"), AGENTS),
            (Target::Entry("ImageTags"), Source::Join(IMAGE_TAGS, "/ResourceId", "/ImageId")),
            (Target::Entry("Alarms"), Source::Join(ALARMS, "/Dimensions/*/Value", "/InstanceId")),
        ],
        links: &[
            link("Contains NetworkInterface", INTERFACE, "/NetworkInterfaces/*/NetworkInterfaceId"),
            link("Is associated with SecurityGroup", GROUP, "/SecurityGroups/*/GroupId"),
            link("Is attached to Volume", VOLUME, "/BlockDeviceMappings/*/Ebs/VolumeId"),
            link("Is contained in Subnet", SUBNET, "/SubnetId"),
            link("Is contained in Vpc", VPC, "/VpcId"),
            joined(
                "Is attached to ElasticIp",
                ADDRESS,
                Source::Join(ADDRESSES, "/InstanceId", "/InstanceId"),
                "/AllocationId",
            ),
            joined("Is associated with ManagedInstanceInventory", INVENTORY, AGENTS, "/InstanceId"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: VOLUME,
        list: Some(query("ec2", "DescribeVolumes", "/Volumes/*")),
        affected_by: &["monitoring"],
        id: "/VolumeId",
        arn: "",
        arn_prefix: "volume/",
        created: "/CreateTime",
        zone: "/AvailabilityZone",
        extras: &[(Target::Entry("Alarms"), Source::Join(ALARMS, "/Dimensions/*/Value", "/VolumeId"))],
        links: &[link("Is attached to Instance", INSTANCE, "/Attachments/*/InstanceId")],
        ..DEFAULT
    },
];
