//! An instance as RDS knows it: `aws/ACCOUNT/REGION/rds/db/NAME`. Its database, which sql-nodes run, has a record of its own
//! ([`breakwater_sql_contract::DatabaseRecord`]).

use crate::resource::INSTANCE;
use breakwater_aws::Arn;
use breakwater_resources::{Kind, Resource};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRecord {
    /// In lower case.
    pub name: String,
    /// Of the database.
    pub id: String,
    pub class: String,
    pub storage_gb: u32,
    pub storage_type: String,
    pub created_unix_ms: i64,
    pub multi_az: bool,
    pub deletion_protection: bool,
    pub backup_days: u32,
    pub backup_window: String,
    pub maintenance_window: String,
    pub auto_minor: bool,
    pub copies_tags: bool,
    pub is_public: bool,
    /// The name of the instance that it is a read replica of.
    pub source: Option<String>,
    pub tags: BTreeMap<String, String>,
    /// Somebody has asked for its end.
    pub is_deleted: bool,
    /// Empty: the default one.
    pub parameter_group: String,
    /// Parameters that count from its next start on.
    pub has_pending: bool,
    pub subnet_group: String,
}

impl Resource for InstanceRecord {
    const KIND: Kind = INSTANCE;

    fn tags(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.tags
    }
}

pub fn arn_of(scope: &Scope, name: &str) -> Arn {
    INSTANCE.arn(scope, name)
}

pub fn instance_key(scope: &Scope, named: &str) -> Vec<u8> {
    INSTANCE.key(scope, named)
}
