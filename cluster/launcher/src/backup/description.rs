//! What a backup's manifest states besides its streams. It is stored, so new fields need defaults.

use crate::Settings;
use breakwater_backup_contract::Pending;
use breakwater_identity::RegionKeys;
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize)]
pub struct Description {
    pub began_unix_ms: i64,
    /// The region's storage format.
    pub format: u32,
    pub settings: Settings,
    pub has_public_addresses: bool,
    pub keys: RegionKeys,
    /// Contents in Base64, by path within the region's folder.
    pub files: BTreeMap<String, String>,
    /// What each host imports. A stream has its item's name.
    pub imports: BTreeMap<NodeName, Vec<Pending>>,
    /// How users know the databases, caches and volumes, by item.
    #[serde(default)]
    pub resources: BTreeMap<String, String>,
    /// What the backup lacks, and why.
    pub omissions: Vec<String>,
}
