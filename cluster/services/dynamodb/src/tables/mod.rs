//! Tables as the control store keeps them: descriptions, partitions, placement.

pub mod extensible;
mod layout_changes;
pub mod limits;
pub mod logical;
pub mod nodes;
pub mod placement;
pub mod record;

pub use layout_changes::{MoveRecord, RetiredPartition, SplitReason, SplitRecord, is_on_disk, new_member_id};
pub use record::{
    Billing, EncryptionRecord, GlobalIndexRecord, PartitionRecord, PendingChanges, Place, RecoveryRecord, Replica,
    Role, StreamRecord, TableRecord, TableStatus,
};

use breakwater_meta::{Entry, Mirror, prefix_end};
use breakwater_resources::vpcs::scope_of;
use breakwater_types::{AccountId, GroupId, Scope};
use std::sync::Arc;

/// Counts groups of partitions; its value is the next free number.
pub const NEXT_GROUP: &[u8] = b"cluster/next-group";

/// All tables of all accounts stand under this.
pub const ALL: &[u8] = b"aws/";

/// The hidden copy that an export reads is named `copy:ACCOUNT:TABLE:ID`. No other table has a colon in its name.
pub const COPY_PREFIX: &str = "copy:";

pub fn is_copy(name: &str) -> bool {
    name.starts_with(COPY_PREFIX)
}

/// The ledger and the hidden copies are stored under this account id. AWS gives it to no account, but an operator can.
pub const INTERNAL_ACCOUNT: &str = "000000000000";
/// The name of the ledger of transactions.
pub const LEDGER: &str = "transactions";

/// Whether a table belongs to the region itself. No operation lists it, reads it or changes it.
pub fn is_internal(account: &AccountId, name: &str) -> bool {
    is_copy(name) || (account.as_str() == INTERNAL_ACCOUNT && name == LEDGER)
}

/// Returns the account and the name of the table that a hidden copy was made of.
pub fn source_of_copy(name: &str) -> Option<(AccountId, &str)> {
    let mut parts = name.strip_prefix(COPY_PREFIX)?.split(':');
    Some((AccountId::new(parts.next()?).ok()?, parts.next()?))
}

pub fn prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/dynamodb/table/", scope.key_prefix()).into_bytes()
}

pub fn key(scope: &Scope, name: &str) -> Vec<u8> {
    [prefix(scope), name.as_bytes().to_vec()].concat()
}

/// Returns the tables in a mirror of [`ALL`]. It jumps from account to account, past the many records of other services.
pub fn entries(mirror: &Mirror) -> Vec<Arc<Entry>> {
    let mut entries = Vec::new();
    let mut start = ALL.to_vec();
    while let Some(key) = mirror.next_key(&start) {
        let scope = scope_of(&key);
        entries.extend(scope.iter().flat_map(|scope| mirror.scan_prefix(&prefix(scope))));
        let after_scope = scope.map(|scope| prefix_end(format!("{}/", scope.key_prefix()).as_bytes()));
        start = after_scope.unwrap_or_default().max([&key[..], &[0]].concat());
    }
    entries
}

/// Whether it is a table's key in the control store.
pub fn is_key(key: &[u8]) -> bool {
    // aws/account/region/dynamodb/table/name
    let mut parts = key.splitn(6, |b| *b == b'/');
    parts.nth(3) == Some(b"dynamodb") && parts.next() == Some(b"table")
}

/// Where a partition's leader tells which new indexes have everything of it: their numbers.
pub fn feed_key(group: GroupId) -> Vec<u8> {
    format!("cluster/feed/{:016x}", group.0).into_bytes()
}
