//! What a backup's manifest states besides its streams. It is stored, so new fields need defaults.

use crate::Settings;
use crate::region::{create_folder, write_private};
use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use breakwater_backup_contract::Pending;
use breakwater_identity::RegionKeys;
use breakwater_membership::Roster;
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Component, Path};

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
    /// Only a region on several machines has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roster: Option<Roster>,
}

impl Description {
    pub fn write_files(&self, root: &Path) -> Result<()> {
        for (name, contents) in &self.files {
            let is_relative = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
            ensure!(is_relative, "the backup has a file outside the region's folder");
            let path = root.join(name);
            path.parent().map_or(Ok(()), create_folder)?;
            write_private(&path, &BASE64_STANDARD.decode(contents)?)?;
        }
        Ok(())
    }
}
