//! What DAX's API has: `aws/ACCOUNT/REGION/dax/KIND/NAME`. What a cluster's nodes need of it is in a record of its own
//! ([`breakwater_dax_contract::ClusterRecord`]).

use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRecord {
    /// In lower case.
    pub name: String,
    /// Of its nodes' record.
    pub id: String,
    pub description: String,
    pub node_type: String,
    pub created_unix_ms: i64,
    pub maintenance_window: String,
    pub parameter_group: String,
    pub subnet_group: String,
    pub is_encrypted: bool,
    pub tags: BTreeMap<String, String>,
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

pub fn prefix(scope: &Scope, kind: &str) -> Vec<u8> {
    format!("{}/dax/{kind}/", scope.key_prefix()).into_bytes()
}

/// Names are kept in lower case.
pub fn key(scope: &Scope, kind: &str, name: &str) -> Vec<u8> {
    [prefix(scope, kind), name.to_lowercase().into_bytes()].concat()
}

pub const CLUSTER: &str = "cluster";
pub const PARAMETER_GROUP: &str = "parameter-group";
pub const SUBNET_GROUP: &str = "subnet-group";
