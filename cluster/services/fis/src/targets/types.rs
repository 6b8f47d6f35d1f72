//! The types of resources that actions act on.

use crate::parameters::{Format, Parameter, optional, required};
use crate::prelude::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ResourceType {
    Instance,
    Subnet,
    Volume,
    AutoScalingGroup,
    Database,
    DatabaseCluster,
    ReplicationGroup,
    Role,
    Table,
    Host,
    Zone,
}

pub const ZONE: &str = "availabilityZoneIdentifier";
pub const ZONES: &str = "availabilityZoneIdentifiers";

const SUBNET_PARAMETERS: &[Parameter] = &[
    optional(ZONE, Format::Text, "The name or id of the subnets' zone."),
    optional("vpc", Format::Text, "The id of the subnets' VPC."),
];
const DATABASE_PARAMETERS: &[Parameter] =
    &[optional(ZONES, Format::Text, "The zones of the primaries, separated by commas, or all.")];
const CLUSTER_PARAMETERS: &[Parameter] =
    &[optional("writerAvailabilityZoneIdentifiers", Format::Text, "The zones of the writers, separated by commas.")];
const VOLUME_PARAMETERS: &[Parameter] = &[optional(ZONE, Format::Text, "The name or id of the volumes' zone.")];
const CACHE_PARAMETERS: &[Parameter] = &[required(ZONE, Format::Text, "The name or id of the nodes' zone.")];

impl ResourceType {
    pub const ALL: [ResourceType; 11] = [
        Self::Instance,
        Self::Subnet,
        Self::Volume,
        Self::AutoScalingGroup,
        Self::Database,
        Self::DatabaseCluster,
        Self::ReplicationGroup,
        Self::Role,
        Self::Table,
        Self::Host,
        Self::Zone,
    ];

    /// Also knows AWS's earlier name of replication groups.
    pub fn find(name: &str) -> Option<ResourceType> {
        let renamed = (name == "aws:elasticache:redis-replicationgroup").then_some(Self::ReplicationGroup);
        Self::ALL.into_iter().find(|one| one.name() == name).or(renamed)
    }

    /// The name, the key in an action's `targets`, and a description.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Instance => ("aws:ec2:instance", "Instances", "An EC2 instance."),
            Self::Subnet => ("aws:ec2:subnet", "Subnets", "A subnet of a VPC."),
            Self::Volume => ("aws:ec2:ebs-volume", "Volumes", "An EBS volume."),
            Self::AutoScalingGroup => ("aws:ec2:autoscaling-group", "AutoScalingGroups", "An Auto Scaling group."),
            Self::DatabaseCluster => ("aws:rds:cluster", "Clusters", "A DB cluster. The region has none."),
            Self::Database => ("aws:rds:db", "DBInstances", "An RDS DB instance."),
            Self::ReplicationGroup => {
                ("aws:elasticache:replicationgroup", "ReplicationGroups", "An ElastiCache replication group.")
            }
            Self::Role => ("aws:iam:role", "Roles", "An IAM role."),
            Self::Table => ("aws:dynamodb:table", "Tables", "A DynamoDB table."),
            Self::Host => ("aws:breakwater:host", "Hosts", "A host of the region."),
            Self::Zone => ("aws:breakwater:zone", "Zones", "A zone of the region, with all its hosts."),
        }
    }

    pub fn name(self) -> &'static str {
        self.words().0
    }

    pub fn key(self) -> &'static str {
        self.words().1
    }

    pub fn description(self) -> &'static str {
        self.words().2
    }

    pub fn is_infrastructure(self) -> bool {
        matches!(self, Self::Host | Self::Zone)
    }

    /// Terraform accepts only AWS's keys, so `Instances` stands in for ours.
    pub fn accepts_key(self, key: &str) -> bool {
        key == self.key() || (self.is_infrastructure() && key == Self::Instance.key())
    }

    pub fn parameters(self) -> &'static [Parameter] {
        match self {
            Self::Subnet => SUBNET_PARAMETERS,
            Self::Database => DATABASE_PARAMETERS,
            Self::ReplicationGroup => CACHE_PARAMETERS,
            Self::DatabaseCluster => CLUSTER_PARAMETERS,
            Self::Volume => VOLUME_PARAMETERS,
            Self::Instance | Self::AutoScalingGroup | Self::Role | Self::Table | Self::Host | Self::Zone => &[],
        }
    }

    /// What the ARNs of an account's resources begin with.
    pub fn arn_prefix(self, scope: &Scope) -> String {
        let (service, resource) = match self {
            Self::Role => return format!("arn:aws:iam::{}:role/", scope.account),
            Self::Instance => ("ec2", "instance/"),
            Self::Subnet => ("ec2", "subnet/"),
            Self::Volume => ("ec2", "volume/"),
            Self::AutoScalingGroup => ("autoscaling", "autoScalingGroup:"),
            Self::Database => ("rds", "db:"),
            Self::DatabaseCluster => ("rds", "cluster:"),
            Self::ReplicationGroup => ("elasticache", "replicationgroup:"),
            Self::Table => ("dynamodb", "table/"),
            Self::Host => ("breakwater", "host/"),
            Self::Zone => ("breakwater", "zone/"),
        };
        Arn::new(scope, service, resource).as_str().to_owned()
    }
}
