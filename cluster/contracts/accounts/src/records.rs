//! The records of an account's life. They are among IAM's, which every front door mirrors, and are written from the format
//! `INTEGRITY` on. New fields go at the end of a record.

use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The prefix of all these records. The sweep of an account skips it.
pub const PREFIX: &str = "iam/account/";
/// The account's id follows each of these.
pub const REQUESTS: &str = "iam/account/request/";
pub const EPOCHS: &str = "iam/account/epoch/";
pub const TOMBSTONES: &str = "iam/account/deleted/";

pub fn key(prefix: &str, account: &AccountId) -> Vec<u8> {
    format!("{prefix}{account}").into_bytes()
}

pub fn account_in(prefix: &str, key: &[u8]) -> Option<AccountId> {
    AccountId::new(std::str::from_utf8(key).ok()?.strip_prefix(prefix)?).ok()
}

/// A reset or a deletion that isn't complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub phase: Phase,
    pub requested_unix_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Front doors refuse the account's calls in this phase and the next.
    Resetting,
    Deleting,
    /// The account is empty, and some front door may not know yet.
    Reopening,
}

/// The span of an account's life since its creation or its last reset. The stores of audit events and of metrics can't
/// delete one account's data at once, so they use this record to leave out what is older.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// The event history begins here. It includes the event of the reset.
    pub history_from_unix_ms: i64,
    /// Measurements up to this time may be of resources that are gone.
    pub emptied_unix_ms: i64,
}

impl Epoch {
    /// Returns the epoch's number, which is the revision that began it, and its record. `identities` is a mirror of IAM's
    /// records. An account from before the format `INTEGRITY` is in epoch 0 until it is reset.
    pub fn of(identities: &Mirror, account: &AccountId) -> (u64, Epoch) {
        let Some(entry) = identities.get(&key(EPOCHS, account)) else { return (0, Epoch::default()) };
        (entry.mod_revision, from_stored(&entry.value).unwrap_or_default())
    }
}

/// It exists for about an hour after an account's deletion, while its root user's sessions haven't expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    pub deleted_unix_ms: i64,
}
