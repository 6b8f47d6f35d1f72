//! The records of DAX's API, stored at `aws/ACCOUNT/REGION/dax/KIND/NAME`. What a cluster's nodes need is in a separate
//! record ([`breakwater_dax_contract::ClusterRecord`]).

use crate::kinds::{CLUSTER, PARAMETER_GROUP, SUBNET_GROUP};
use breakwater_resources::{Record, ResourceKind, Tagged, Tags};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// The name is in lower case.
    pub name: String,
    /// The id of the nodes' record.
    pub id: String,
    pub description: String,
    pub node_type: String,
    pub created_unix_ms: i64,
    pub maintenance_window: String,
    pub parameter_group: String,
    pub subnet_group: String,
    pub is_encrypted: bool,
    pub tags: Tags,
    /// It was created with a zone such as `us-east-1a`. Only builds of format 8 read this.
    pub uses_aws_zone_names: bool,
    /// An ARN, or empty. It is only stored and returned, as is the network type.
    pub notification_topic: String,
    pub is_topic_inactive: bool,
    pub network_type: Option<String>,
    /// Empty for the default group of its VPC. Set from format 8 on.
    pub security_groups: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParameterGroupRecord {
    pub name: String,
    pub description: String,
    pub values: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubnetGroupRecord {
    pub name: String,
    pub description: String,
    pub subnets: Vec<String>,
}

impl Record for ParameterGroupRecord {
    const KIND: ResourceKind = PARAMETER_GROUP;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Record for SubnetGroupRecord {
    const KIND: ResourceKind = SUBNET_GROUP;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Record for ClusterConfig {
    const KIND: ResourceKind = CLUSTER;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for ClusterConfig {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}
