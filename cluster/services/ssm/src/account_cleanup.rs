//! Retains the region's hosts, which are managed nodes of its first account, when that account is reset.

use breakwater_commands_contract::inventory;
use breakwater_commands_contract::nodes::{self, ManagedNode};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, Op};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};

/// What an agent reports by itself. The node's id is the last part of each key.
const REPORTS: [&str; 3] = [nodes::PREFIX, inventory::PREFIX, inventory::ADVISORIES_PREFIX];

pub struct SsmCleanup;

impl AccountCleanup for SsmCleanup {
    fn replace(&self, purge: &Purge, entry: &Entry) -> Result<Option<Vec<Op>>, TaskError> {
        if !REPORTS.iter().any(|prefix| entry.key.starts_with(prefix.as_bytes())) {
            return Ok(None);
        }
        let key = String::from_utf8_lossy(&entry.key);
        let node = purge.get(&nodes::key(purge.account(), key.rsplit('/').next().unwrap_or_default()))?;
        let node = node.and_then(|node| from_stored::<ManagedNode>(&node.value).ok());
        Ok(node.is_some_and(|node| node.host.is_some()).then(Vec::new))
    }
}
