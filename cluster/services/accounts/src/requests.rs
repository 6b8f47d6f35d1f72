//! Creates and lists accounts, stores the requests to reset or delete them, and waits for those.

use crate::{Context, audit};
use breakwater_accounts_contract::SyncRequest;
use breakwater_accounts_contract::records::{self, EPOCHS, Epoch, Phase, REQUESTS, Request, TOMBSTONES, Tombstone};
use breakwater_audit::outbox;
use breakwater_aws::{AwsError, Call};
use breakwater_iam::accounts::{self, Credentials};
use breakwater_iam::credentials;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, MetaError, Op, RangeRequest, Txn};
use breakwater_region_api::accounts::AccountState;
use breakwater_region_api::{conflict, not_found};
use breakwater_resources::{Versioned, put};
use breakwater_types::AccountId;
use breakwater_types::formats::{INTEGRITY, TRAILS};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ATTEMPTS_MAX: usize = 20;
const PAGE_SIZE: usize = 500;
/// How long a new account's creation waits for a front door that responds, but doesn't have its key.
const KEY_TIMEOUT: Duration = Duration::from_secs(2);
/// A new account's epoch begins this early, because the first measurements have the time at which their minute began,
/// and the clocks of nodes differ. A tombstone lasts longer.
const BACKDATE_MS: i64 = 120_000;

/// An account's records at one moment.
pub struct StoredAccount {
    /// The revision of the key that exists as long as the account does.
    pub created_revision: Option<u64>,
    pub request: Option<Versioned<Request>>,
}

impl StoredAccount {
    pub fn state(&self) -> AccountState {
        match self.created_revision {
            Some(_) => state_of(self.request.as_ref().map(|request| request.record.phase)),
            None => AccountState::Deleted,
        }
    }
}

fn state_of(phase: Option<Phase>) -> AccountState {
    match phase {
        None => AccountState::Active,
        Some(Phase::Resetting | Phase::Reopening) => AccountState::Resetting,
        Some(Phase::Deleting) => AccountState::Deleting,
    }
}

fn store_error(error: MetaError) -> AwsError {
    match error {
        MetaError::NotApplied(_) | MetaError::Unknown(_) => AwsError::unavailable(error),
        MetaError::Invalid(_) => AwsError::internal(error),
    }
}

fn random_account() -> Result<AccountId, AwsError> {
    AccountId::new(rand::random_range(100_000_000_000_u64..1_000_000_000_000).to_string()).map_err(AwsError::internal)
}

impl Context {
    pub(crate) fn has_requests(&self) -> bool {
        self.platform.formats.active() >= INTEGRITY
    }

    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        key: Vec<u8>,
        deadline: Instant,
    ) -> Result<Option<Versioned<T>>, AwsError> {
        let Some(entry) = self.platform.meta.get(&key, deadline).await.map_err(store_error)? else { return Ok(None) };
        let record = from_stored(&entry.value).map_err(AwsError::internal)?;
        Ok(Some(Versioned { key, revision: entry.mod_revision, record }))
    }

    /// Returns the transaction's revision, or None if a comparison failed.
    pub(crate) async fn write(
        &self,
        compares: Vec<Compare>,
        ops: Vec<Op>,
        deadline: Instant,
    ) -> Result<Option<u64>, AwsError> {
        let txn = Txn { compares, success: ops, failure: Vec::new() };
        let outcome = self.platform.meta.txn(txn, deadline).await.map_err(store_error)?;
        Ok(outcome.succeeded.then_some(outcome.revision))
    }

    /// The request is read first, so that an account whose deletion completes in between doesn't seem active.
    pub(crate) async fn read(&self, account: &AccountId, deadline: Instant) -> Result<StoredAccount, AwsError> {
        let request = self.find(records::key(REQUESTS, account), deadline).await?;
        let mark = self.platform.meta.get(&credentials::mark(account), deadline).await.map_err(store_error)?;
        Ok(StoredAccount { created_revision: mark.map(|mark| mark.mod_revision), request })
    }

    pub(crate) async fn list(&self, deadline: Instant) -> Result<Vec<(AccountId, AccountState)>, AwsError> {
        let mut range = RangeRequest::prefix(REQUESTS.as_bytes(), PAGE_SIZE);
        let mut phases = BTreeMap::new();
        loop {
            let page = self.platform.meta.range(range.clone(), deadline).await.map_err(store_error)?;
            for entry in &page.entries {
                let request: Request = from_stored(&entry.value).map_err(AwsError::internal)?;
                phases.extend(records::account_in(REQUESTS, &entry.key).map(|account| (account, request.phase)));
            }
            let Some(last) = page.entries.last().filter(|_| page.more) else { break };
            range.start = [&last.key[..], &[0]].concat();
        }
        let ids = credentials::accounts(&self.platform.meta, deadline).await.map_err(AwsError::unavailable)?;
        let accounts = ids.into_iter().filter_map(|id| AccountId::new(id).ok());
        Ok(accounts.map(|account| (account.clone(), state_of(phases.get(&account).copied()))).collect())
    }

    /// Returns the writes that begin a new account's first epoch, which excludes an earlier account of the same id.
    async fn first_epoch(&self, account: &AccountId, deadline: Instant) -> Result<Vec<Op>, AwsError> {
        if !self.has_requests() {
            return Ok(Vec::new());
        }
        let tombstone_key = records::key(TOMBSTONES, account);
        let began_unix_ms = match self.find::<Tombstone>(tombstone_key.clone(), deadline).await? {
            Some(tombstone) => tombstone.record.deleted_unix_ms,
            None => self.platform.clock.unix_ms() - BACKDATE_MS,
        };
        let epoch = Epoch { history_from_unix_ms: began_unix_ms, emptied_unix_ms: began_unix_ms };
        Ok(vec![put(records::key(EPOCHS, account), &epoch)?, Op::Delete { key: tombstone_key }])
    }

    /// Returns once every reachable front door accepts the administrator's key.
    pub(crate) async fn create(
        &self,
        account: Option<AccountId>,
        has_root_password: bool,
        deadline: Instant,
    ) -> Result<(AccountId, Credentials), AwsError> {
        let account = account.map_or_else(random_account, Ok)?;
        let (meta, clock) = (&self.platform.meta, &self.platform.clock);
        let has_root_password = has_root_password && self.platform.formats.active() >= TRAILS;
        let ops = self.first_epoch(&account, deadline).await?;
        let Some(created) = accounts::create(meta, clock, &account, has_root_password, ops, deadline).await? else {
            return Err(conflict(format!("There is an account {account} already.")));
        };
        // The caller must get the secret key, whatever fails from here on.
        let mark = meta.get(&credentials::mark(&account), deadline).await.ok().flatten();
        let revision = mark.map_or(0, |mark| mark.mod_revision);
        let request = SyncRequest { revision, access_key_ids: vec![created.access_key_id.clone()], drained: None };
        if let Err(error) = self.sync_front_doors(&request, KEY_TIMEOUT).await {
            tracing::warn!(%account, error, "failed to confirm a new account; that front door will accept its key late");
        }
        Ok((account, created))
    }

    /// Stores a request together with the call's audit event, and waits for it until `wait_deadline`. A request joins one
    /// of its kind that is in progress, and a deletion replaces a reset.
    pub(crate) async fn request(
        self: &Arc<Self>,
        call: &Call,
        account: &AccountId,
        phase: Phase,
        wait_deadline: Instant,
    ) -> Result<AccountState, AwsError> {
        if phase == Phase::Deleting && *account == self.first_account {
            return Err(conflict(format!("{account} is the region's first account: it can't be deleted.")));
        }
        if phase == Phase::Resetting && !self.has_requests() {
            return Err(conflict("The region still has nodes of an older build: finish the upgrade first."));
        }
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.read(account, call.deadline).await?;
            let created_revision =
                stored.created_revision.ok_or_else(|| not_found(format!("There is no account {account}.")))?;
            if !self.has_requests() {
                return self.delete_without_request(account, created_revision, wait_deadline).await;
            }
            let key = records::key(REQUESTS, account);
            let mut compares = vec![
                Compare::ModRevision(credentials::mark(account), created_revision),
                Compare::ModRevision(key.clone(), stored.request.as_ref().map_or(0, |request| request.revision)),
            ];
            compares.extend(outbox::no_receipt(call));
            let state = state_of(Some(phase));
            audit::share_event(call, [account, &self.first_account]);
            let mut ops = outbox::ops(call, &json!({"State": state}))?;
            let mut revision = None;
            match stored.request {
                Some(current) if current.record.phase == phase => revision = Some(current.revision),
                Some(current) if current.record.phase == Phase::Deleting => {
                    return Err(conflict(format!("The account {account} is being deleted.")));
                }
                _ => ops.push(put(key.clone(), &Request { phase, requested_unix_ms: call.received_unix_ms })?),
            }
            let Some(written) = self.write(compares, ops, call.deadline).await? else { continue };
            outbox::committed(call);
            let is_complete = self.wait(&key, revision.unwrap_or(written), wait_deadline).await;
            return Ok(match phase {
                _ if !is_complete => state,
                Phase::Deleting => AccountState::Deleted,
                // A deletion may have replaced the request.
                Phase::Resetting | Phase::Reopening => self.read(account, call.deadline).await?.state(),
            });
        }
        Err(conflict("The account was modified concurrently. Retry the request."))
    }

    /// Returns whether a request that was stored at `revision` is complete by the deadline.
    pub(crate) async fn wait(&self, key: &[u8], revision: u64, deadline: Instant) -> bool {
        let is_complete =
            || (self.identities.revision() >= revision && self.identities.get(key).is_none()).then_some(());
        self.identities.until(deadline, is_complete).await.is_some()
    }

    /// Before the format `INTEGRITY`, this node deletes the account, and the caller must repeat its call if the node dies.
    pub(crate) async fn delete_without_request(
        self: &Arc<Self>,
        account: &AccountId,
        created_revision: u64,
        wait_deadline: Instant,
    ) -> Result<AccountState, AwsError> {
        let (ctx, account) = (self.clone(), account.clone());
        let deletion = tokio::spawn(async move {
            let mark = credentials::mark(&account);
            if ctx.purge(&account, true, (&mark, created_revision)).await.map_err(AwsError::unavailable)? {
                let unchanged = Compare::ModRevision(mark.clone(), created_revision);
                ctx.write(vec![unchanged], vec![Op::Delete { key: mark }], crate::deadline()).await?;
            }
            Ok(AccountState::Deleted)
        });
        match tokio::time::timeout_at(wait_deadline, deletion).await {
            Ok(result) => result.map_err(AwsError::internal)?,
            Err(_) => Ok(AccountState::Deleting),
        }
    }
}
