//! Records the configurations of resources, and evaluates rules against them.
//!
//! Management events show which service's resources may have changed. Those are scanned at once, and again later,
//! because a database is created long after its call. All resources are also scanned periodically, regardless of
//! events.

use super::events;
use crate::discovery::{Discovered, Scanner};
use crate::prelude::*;
use crate::record::{Item, RECORDER_KEY, Recorder, Status};
use crate::resource_types::{RESOURCE_TYPES, ResourceType, is_global};
use breakwater_audit::AuditService;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use futures::StreamExt;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::Instant;

/// The times of the scans after an event.
const SCAN_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(15), Duration::from_secs(90)];
/// The delay after a scan that failed with a server error.
const RETRY_DELAY: Duration = Duration::from_secs(30);
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(900);
/// The number of items that are retained for each resource.
const ITEMS_MAX: usize = 50;
/// How long the items of a deleted resource are retained.
const RETENTION_MS: i64 = 30 * 86_400_000;
/// The number of accounts that are scanned at once.
const CONCURRENCY_MAX: usize = 8;
const IAM_SOURCE: &str = "iam.amazonaws.com";

/// The scans and evaluations that are pending in one account.
#[derive(Default)]
pub struct AccountState {
    event_position: Option<u64>,
    /// Resource types, each with the time at which it is to be scanned.
    due: Vec<(Instant, &'static str)>,
    last_full_scan: Option<Instant>,
    /// The role and the recording group of the last scan.
    settings: (String, String),
    /// The code and message for each type whose last scan failed.
    errors: BTreeMap<&'static str, (String, String)>,
    /// The new items that rules haven't evaluated yet.
    pub unevaluated: Vec<Item>,
    /// Whether this leader has evaluated all resources once. The previous leader may have left some unevaluated.
    pub has_evaluated_all: bool,
}

impl AccountState {
    fn record_failure(&mut self, kind: &'static ResourceType, e: AwsError) {
        if e.status >= 500 {
            self.due.push((Instant::now() + RETRY_DELAY, kind.name));
        }
        self.errors.insert(kind.name, (e.code.into_owned(), e.message.into_owned()));
    }
}

pub struct RecordResources {
    pub ctx: Arc<Context>,
    pub audit: Arc<AuditService>,
}

impl Task for RecordResources {
    const NAME: &'static str = "config.record_resources";
    const INTERVAL: Duration = Duration::from_secs(2);
    /// A full scan makes several calls for each resource, and starts again if it is dropped.
    const TIMEOUT: Duration = Duration::from_secs(4 * 3_600);
    type State = HashMap<Scope, AccountState>;

    async fn run_once(&self, pass: &Pass, states: &mut Self::State) -> Result<(), TaskError> {
        let (mut recorders, mut running) = (pass.scan::<Recorder>(RECORDER_KEY), Vec::new());
        while let Some((scope, recorder)) = recorders.next().await? {
            if recorder.record.is_recording {
                running.push(Account { ctx: &self.ctx, pass, scope, recorder });
            }
        }
        let mut work = Vec::new();
        for account in running {
            let mut state = states.remove(&account.scope).unwrap_or_default();
            work.push(async move {
                pass.process("task.recorder", account.recorder.id(), account.reconcile(&self.audit, &mut state)).await;
                (account.scope, state)
            });
        }
        *states = futures::stream::iter(work).buffer_unordered(CONCURRENCY_MAX).collect().await;
        Ok(())
    }
}

/// Whether a recording group includes a resource type.
fn records(group: &Value, kind: &str) -> bool {
    let named = |list: &Value| list.as_array().is_some_and(|all| all.iter().any(|one| one == kind));
    let excluded = &group["exclusionByResourceTypes"]["resourceTypes"];
    match group["recordingStrategy"]["useOnly"].as_str() {
        Some("EXCLUSION_BY_RESOURCE_TYPES") => return !named(excluded),
        Some("INCLUSION_BY_RESOURCE_TYPES") => return named(&group["resourceTypes"]),
        _ => {}
    }
    let is_all = group["allSupported"] == true;
    is_all && (!is_global(kind) || group["includeGlobalResourceTypes"] == true) || named(&group["resourceTypes"])
}

/// The work of one pass in one account.
pub struct Account<'p> {
    pub ctx: &'p Context,
    pub pass: &'p Pass,
    pub scope: Scope,
    recorder: Versioned<Recorder>,
}

impl Account<'_> {
    async fn reconcile(&self, audit: &Arc<AuditService>, state: &mut AccountState) -> Result<(), TaskError> {
        let (now, recorder) = (Instant::now(), &self.recorder.record);
        let settings = (recorder.role.clone(), recorder.group.clone());
        if state.settings != settings {
            (state.settings, state.last_full_scan) = (settings, None);
            state.errors.clear();
        }
        match events::read(audit, &self.scope.account, state.event_position, self.ctx.clock.unix_ms()).await {
            Ok(changes) => {
                if changes.has_gap {
                    state.last_full_scan = None;
                }
                for kind in RESOURCE_TYPES {
                    // A change in IAM may have granted the permissions that the last scan lacked.
                    let may_succeed = changes.sources.contains(IAM_SOURCE) && state.errors.contains_key(kind.name);
                    if may_succeed || changes.sources.contains(kind.source) {
                        state.due.extend(SCAN_DELAYS.map(|delay| (now + delay, kind.name)));
                    }
                }
                state.event_position = Some(changes.position);
            }
            Err(e) => {
                tracing::debug!(error = %e, account = self.scope.account.as_str(), "failed to read events, will retry")
            }
        }
        if state.last_full_scan.is_none_or(|last| last.elapsed() > FULL_SCAN_INTERVAL) {
            state.last_full_scan = Some(now);
            state.due.extend(RESOURCE_TYPES.map(|kind| (now, kind.name)));
        }
        let due: BTreeSet<&str> = state.due.iter().filter(|(at, _)| *at <= now).map(|(_, kind)| *kind).collect();
        state.due.retain(|(at, _)| *at > now);
        let group: Value = serde_json::from_str(&recorder.group).unwrap_or_default();
        let kinds = RESOURCE_TYPES.into_iter().filter(|kind| due.contains(kind.name) && records(&group, kind.name));
        if !due.is_empty() {
            self.scan(kinds.collect(), state).await?;
            self.set_status(state.errors.values().next().cloned()).await?;
        }
        self.evaluate(state).await
    }

    async fn scan(&self, kinds: Vec<&'static ResourceType>, state: &mut AccountState) -> Result<(), TaskError> {
        let client = match self.ctx.client(&self.scope, &self.recorder.record.role).await {
            Ok(client) => client,
            Err(e) => {
                kinds.into_iter().for_each(|kind| state.record_failure(kind, e.clone()));
                return Ok(());
            }
        };
        for kind in kinds {
            let (scope, formats, now_unix_ms) = (&self.scope, &*self.ctx.formats, self.ctx.clock.unix_ms());
            let scanner = Scanner { client: &client, scope, formats, now_unix_ms };
            match scanner.scan(kind).await {
                Ok(mut discovered) => {
                    state.errors.remove(kind.name);
                    if let Some(e) = discovered.error.take().filter(|_| discovered.items.is_empty()) {
                        state.record_failure(kind, e);
                    }
                    self.store_changes(kind, discovered, &mut state.unevaluated).await?;
                }
                // The other types are still recorded.
                Err(e) => state.record_failure(kind, e),
            }
        }
        Ok(())
    }

    async fn set_status(&self, error: Option<(String, String)>) -> Result<(), TaskError> {
        let Versioned { key, record, .. } = &self.recorder;
        if error == record.error && record.scanned_unix_ms.is_some() {
            return Ok(());
        }
        let recorder = Recorder { error, scanned_unix_ms: Some(self.ctx.clock.unix_ms()), ..record.clone() };
        Ok(self.ctx.write(vec![self.recorder.unchanged()], vec![put(key.clone(), &recorder)?]).await?)
    }

    /// Returns the newest item of each resource, with the keys of all its items.
    pub async fn newest(&self, prefix: &[u8]) -> Result<HashMap<String, (Item, Vec<Vec<u8>>)>, TaskError> {
        let mut newest: HashMap<String, (Item, Vec<Vec<u8>>)> = HashMap::new();
        for entry in self.ctx.entries(prefix).await? {
            let Some(Versioned { key, record, .. }) = self.pass.decode::<Item>(&entry) else { continue };
            newest.entry(record.resource_key()).or_insert_with(|| (record, Vec::new())).1.push(key);
        }
        Ok(newest)
    }

    /// Stores an item for each resource that is new, changed or deleted, and adds those items to `changed`.
    async fn store_changes(
        &self,
        kind: &ResourceType,
        discovered: Discovered,
        changed: &mut Vec<Item>,
    ) -> Result<(), TaskError> {
        let mut stored = self.newest(&Keys(&self.scope).items(Some(kind.name))).await?;
        let mut new = Vec::new();
        for mut item in discovered.items {
            let previous = stored.remove(&item.resource_key());
            item.status = match &previous {
                Some((previous, _)) if previous.status != Status::Deleted && previous.is_same(&item) => continue,
                Some((previous, _)) if previous.status != Status::Deleted => Status::Changed,
                _ => Status::Discovered,
            };
            new.push((item, previous.map(|(_, keys)| keys).unwrap_or_default()));
        }
        let now_unix_ms = self.ctx.clock.unix_ms();
        for (previous, keys) in stored.into_values().filter(|(previous, _)| !discovered.denied.contains(&previous.id)) {
            if previous.status == Status::Deleted {
                if previous.captured_unix_ms < now_unix_ms - RETENTION_MS {
                    self.ctx.write(vec![], keys.into_iter().map(|key| Op::Delete { key }).collect()).await?;
                }
                continue;
            }
            let deleted = Item {
                status: Status::Deleted,
                captured_unix_ms: now_unix_ms,
                configuration: String::new(),
                supplementary: BTreeMap::new(),
                ..previous
            };
            new.push((deleted, keys));
        }
        for (item, keys) in new {
            let key = [Keys(&self.scope).items_of(&item.kind, &item.id), item.order().into_bytes()].concat();
            let mut ops = vec![put(key, &item)?];
            ops.extend(keys.into_iter().skip(ITEMS_MAX - 1).map(|key| Op::Delete { key }));
            self.ctx.write(vec![], ops).await?;
            changed.push(item);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recording_group_selects_resource_types() {
        let (bucket, user) = ("AWS::S3::Bucket", "AWS::IAM::User");
        let records = |group: Value| (super::records(&group, bucket), super::records(&group, user));
        assert_eq!(records(json!({"allSupported": true})), (true, false));
        assert_eq!(records(json!({"allSupported": true, "includeGlobalResourceTypes": true})), (true, true));
        assert_eq!(records(json!({"allSupported": false, "resourceTypes": [user]})), (false, true));
        let excluded = json!({"recordingStrategy": {"useOnly": "EXCLUSION_BY_RESOURCE_TYPES"},
            "exclusionByResourceTypes": {"resourceTypes": [bucket]}});
        assert_eq!(records(excluded), (false, true));
    }
}
