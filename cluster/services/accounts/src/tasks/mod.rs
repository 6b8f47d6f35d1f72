//! The background tasks of the leading control node.

mod expire_tombstones;
mod purge_accounts;

pub use expire_tombstones::ExpireTombstones;
pub use purge_accounts::PurgeAccounts;

/// The fault point of the work on an account.
const ACCOUNT_POINT: &str = "task.account";
