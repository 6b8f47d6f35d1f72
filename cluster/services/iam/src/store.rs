//! IAM's access to the control store. Operations read, validate, and write only if nothing changed in between.

use super::errors::{self, conflict};
use crate::issuers::Issuers;
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_guard::records::{self, Kind};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::Store;
pub use breakwater_resources::{Change, Versioned, put};
use breakwater_signatures::SecretKeys;
use breakwater_types::formats::Formats;
use breakwater_types::{AccountId, SharedClock};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub struct Context {
    pub meta: MetaClient,
    /// The mirror of [`records::PREFIX`] that this node's guard uses.
    pub mirror: Arc<Mirror>,
    pub clock: SharedClock,
    /// Includes the keys that seal session tokens.
    pub keys: Arc<SecretKeys>,
    /// The storage format that all nodes support.
    pub formats: Arc<Formats>,
    /// Keys of identity providers.
    pub issuers: Arc<Issuers>,
}

/// How long a write waits to appear in this node's mirror.
const MIRROR_TIMEOUT: Duration = Duration::from_millis(500);

impl Context {
    pub fn now(&self) -> i64 {
        self.clock.unix_s()
    }

    /// Rejects a request that needs a format which some nodes do not yet support, as during an upgrade.
    pub fn needs_format(&self, format: u32) -> Result<(), AwsError> {
        match self.formats.active() >= format {
            true => Ok(()),
            false => Err(errors::unavailable("the region still has nodes of an older build")),
        }
    }

    fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    /// Reads a record. The read is linearizable.
    pub async fn find<T: DeserializeOwned>(&self, call: &Call, key: Vec<u8>) -> Result<Option<Versioned<T>>, AwsError> {
        self.store().find(call, key).await
    }

    pub async fn named<T: DeserializeOwned>(
        &self,
        call: &Call,
        kind: Kind,
        name: &str,
    ) -> Result<Versioned<T>, AwsError> {
        let key = records::key(&call.principal.account, kind, name);
        self.find(call, key).await?.ok_or_else(|| errors::no_such(kind, name))
    }

    /// All records under a prefix, in the order of their keys; linearizable page by page.
    pub async fn all<T: DeserializeOwned>(&self, call: &Call, prefix: &[u8]) -> Result<Vec<T>, AwsError> {
        self.store().all(call, prefix).await
    }

    /// Like [`Self::all`], with the part of each key after the prefix.
    pub async fn all_with_names<T: DeserializeOwned>(
        &self,
        call: &Call,
        prefix: &[u8],
    ) -> Result<Vec<(String, T)>, AwsError> {
        self.store().all_with_names(call, prefix).await
    }

    /// Commits the change that `plan` returns, retrying on conflict. Then waits until this node's mirror has it.
    pub async fn change<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        let (response, revision) = self.commit(call, plan).await?;
        self.wait_for_mirror(call, revision).await;
        Ok(response)
    }

    /// Gives read-your-writes to a client that stays on this node. Other nodes receive the change asynchronously.
    #[boxed]
    async fn wait_for_mirror(&self, call: &Call, revision: u64) {
        self.mirror.wait_for(revision, call.deadline.min(Instant::now() + MIRROR_TIMEOUT)).await;
    }

    /// Like [`Self::change`], without waiting, for records that the guard does not read. The call's audit event is
    /// committed in the same transaction.
    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<(Value, u64), AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await
    }

    /// Commits a side effect without the call's audit event, such as marking an MFA code as used.
    pub async fn commit_side_effect<R, F>(&self, call: &Call, plan: impl FnMut() -> F) -> Result<(R, u64), AwsError>
    where
        F: Future<Output = Result<Change<R>, AwsError>>,
    {
        self.store().note(call, plan).await
    }
}

/// One page of an IAM list.
pub struct Page<T> {
    pub items: Vec<T>,
    pub marker: Option<String>,
}

/// Returns at most `max` items after `marker`. The marker is the last name returned, so names must be unique.
pub fn page<T>(all: Vec<T>, name: impl Fn(&T) -> String, marker: Option<&str>, max: Option<usize>) -> Page<T> {
    let max = max.unwrap_or(100);
    let order = |name: String| (name.to_lowercase(), name);
    let mut all = all;
    all.sort_by_cached_key(|item| order(name(item)));
    let after = marker.map(|marker| order(marker.to_owned()));
    let mut rest = all.into_iter().filter(|item| after.as_ref().is_none_or(|after| order(name(item)) > *after));
    let items: Vec<T> = rest.by_ref().take(max).collect();
    let marker = if rest.next().is_some() { items.last().map(&name) } else { None };
    Page { items, marker }
}

impl<T> Page<T> {
    /// Builds the response, with the items under `name`.
    pub fn into_json(self, name: &str, shape: impl Fn(T) -> serde_json::Value) -> serde_json::Value {
        page_response(name, self.items.into_iter().map(shape).collect(), self.marker)
    }
}

fn page_response(name: &str, items: Vec<Value>, marker: Option<String>) -> Value {
    let mut response = serde_json::Map::new();
    response.insert("IsTruncated".to_owned(), marker.is_some().into());
    if let Some(marker) = marker {
        response.insert("Marker".to_owned(), marker.into());
    }
    response.insert(name.to_owned(), items.into());
    response.into()
}

/// The key prefix of one kind of record in the caller's account.
pub fn prefix(call: &Call, kind: Kind) -> Vec<u8> {
    records::prefix(&call.principal.account, kind)
}

/// Members of a group: `iam/aws/111122223333/member/GROUP/USER`.
pub fn member_prefix(account: &AccountId, group: &str) -> Vec<u8> {
    format!("iam/aws/{account}/member/{}/", group.to_lowercase()).into_bytes()
}

pub fn member_key(account: &AccountId, group: &str, user: &str) -> Vec<u8> {
    [&member_prefix(account, group)[..], user.to_lowercase().as_bytes()].concat()
}

/// A user's MFA devices: `iam/aws/111122223333/user-mfa/USER/DEVICE`.
pub fn user_mfa_prefix(account: &AccountId, user: &str) -> Vec<u8> {
    format!("iam/aws/{account}/user-mfa/{}/", user.to_lowercase()).into_bytes()
}

pub fn user_mfa_key(account: &AccountId, user: &str, device: &str) -> Vec<u8> {
    [&user_mfa_prefix(account, user)[..], device.to_lowercase().as_bytes()].concat()
}

/// The instance profiles that have a role: `iam/aws/111122223333/role-profile/ROLE/PROFILE`.
pub fn role_profile_prefix(account: &AccountId, role: &str) -> Vec<u8> {
    format!("iam/aws/{account}/role-profile/{}/", role.to_lowercase()).into_bytes()
}

pub fn role_profile_key(account: &AccountId, role: &str, profile: &str) -> Vec<u8> {
    [&role_profile_prefix(account, role)[..], profile.to_lowercase().as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_go_on_where_they_ended() {
        let names = || ["b", "A", "c", "D"].map(str::to_owned).to_vec();
        let first = page(names(), String::clone, None, Some(3));
        assert_eq!(first.items, ["A", "b", "c"]);
        let second = page(names(), String::clone, first.marker.as_deref(), Some(3));
        assert_eq!((second.items, second.marker), (vec!["D".to_owned()], None));
        assert_eq!(page(names(), String::clone, Some("zz"), None).items.len(), 0);
        // The names of a user's inline policies may differ only in case.
        let cases = || ["a", "A"].map(str::to_owned).to_vec();
        let first = page(cases(), String::clone, None, Some(1));
        let second = page(cases(), String::clone, first.marker.as_deref(), Some(1));
        assert_eq!((first.items, second.items, second.marker), (vec!["A".to_owned()], vec!["a".to_owned()], None));
    }
}
