//! KMS's background tasks.

mod delete_keys;
mod rotate_keys;

pub use delete_keys::DeleteKeys;
pub use rotate_keys::RotateKeys;

use crate::context::Context;
use breakwater_kms_contract::record::{self, KeyRecord};
use breakwater_resources::{Pass, Versioned};
use breakwater_types::AccountId;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the keys of all accounts that `is_due` accepts.
fn due_keys(ctx: &Context, pass: &Pass, is_due: impl Fn(&KeyRecord) -> bool) -> Vec<(AccountId, Versioned<KeyRecord>)> {
    let entries = ctx.keys.mirror.scan_prefix(record::PREFIX);
    let keys = entries.iter().filter_map(|entry| Some((record::account_of_key(&entry.key)?, pass.decode(entry)?)));
    keys.filter(|(_, key)| is_due(&key.record)).collect()
}
