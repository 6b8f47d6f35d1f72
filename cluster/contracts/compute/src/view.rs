//! The keys of EC2's records, and typed reads from a mirror of them.

use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, Mirror};
use breakwater_types::AccountId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Records are stored under `ec2/KIND/ACCOUNT/ID`, so that a node can scan one kind across all accounts.
pub const PREFIX: &[u8] = b"ec2/";

/// A record that belongs to an account. New fields go at its end.
pub trait Resource: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// AWS's resource type, as `security-group`.
    const KIND: &'static str;

    fn id(&self) -> &str;
    fn account(&self) -> &AccountId;
}

/// Implements [`Resource`] for a struct with the fields `id` and `account`.
#[macro_export]
macro_rules! resource {
    ($record:ty, $kind:literal) => {
        impl $crate::Resource for $record {
            const KIND: &'static str = $kind;

            fn id(&self) -> &str {
                &self.id
            }

            fn account(&self) -> &breakwater_types::AccountId {
                &self.account
            }
        }
    };
}

/// The prefix of a kind's records in one account, or in all.
pub fn prefix(kind: &str, account: Option<&AccountId>) -> Vec<u8> {
    match account {
        Some(account) => format!("ec2/{kind}/{account}/").into_bytes(),
        None => format!("ec2/{kind}/").into_bytes(),
    }
}

pub fn key(kind: &str, account: &AccountId, id: &str) -> Vec<u8> {
    [prefix(kind, Some(account)).as_slice(), id.as_bytes()].concat()
}

/// Reads records from a mirror of [`PREFIX`]. A record that can't be decoded is logged and skipped, so use
/// [`View::exists`] before deleting what belongs to one.
#[derive(Clone)]
pub struct View {
    pub mirror: Arc<Mirror>,
}

impl View {
    pub fn get<R: Resource>(&self, account: &AccountId, id: &str) -> Option<R> {
        decode(&*self.mirror.get(&key(R::KIND, account, id))?)
    }

    pub fn exists<R: Resource>(&self, account: &AccountId, id: &str) -> bool {
        self.mirror.get(&key(R::KIND, account, id)).is_some()
    }

    /// The records of all accounts.
    pub fn all<R: Resource>(&self) -> Vec<R> {
        self.scan(None)
    }

    pub fn of_account<R: Resource>(&self, account: &AccountId) -> Vec<R> {
        self.scan(Some(account))
    }

    fn scan<R: Resource>(&self, account: Option<&AccountId>) -> Vec<R> {
        self.mirror.scan_prefix(&prefix(R::KIND, account)).iter().filter_map(|entry| decode(entry)).collect()
    }
}

fn decode<R: Resource>(entry: &Entry) -> Option<R> {
    let key = String::from_utf8_lossy(&entry.key);
    from_stored(&entry.value)
        .inspect_err(|error| tracing::warn!(%key, error, "failed to decode record, skipping it"))
        .ok()
}
