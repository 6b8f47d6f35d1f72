//! Records configurations, and evaluates rules by them.
//!
//! Events of management calls say which service's resources may have changed: they are looked at at once, and again a while later,
//! since a database is created long after its call. Everything is looked at now and then, whatever events say.

use crate::context::Context;
use crate::delivery;
use crate::discovery::{Caller, Seen};
use crate::kinds::{KINDS, Kind, is_global};
use crate::prelude::*;
use crate::record::{Channel, Item, RECORDER, Recorder, Status};
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, MetaError, RangeRequest, Txn};
use breakwater_resources::{Scan, crash_guard};
use breakwater_types::Scope;
use futures::StreamExt;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(2);
const ATTEMPT: Duration = Duration::from_secs(10);
/// After an event.
const LOOKS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(15), Duration::from_secs(90)];
/// After a look that failed for no lack of rights.
const AGAIN: Duration = Duration::from_secs(30);
const ALL_EVERY: Duration = Duration::from_secs(900);
/// Configurations that are kept of one resource.
const KEPT: usize = 50;
/// Of a resource that is gone.
const FORGOTTEN_MS: i64 = 30 * 86_400_000;
const PAGE: usize = 500;
/// Accounts that are looked at at the same time.
const TOGETHER: usize = 8;
const RIGHTS: &str = "iam.amazonaws.com";

/// What is to be looked at in an account, and from when on.
#[derive(Default)]
pub struct Watch {
    after: Option<u64>,
    due: Vec<(Instant, &'static str)>,
    all: Option<Instant>,
    /// The role and the recording group that resources were last looked at with.
    with: (String, String),
    /// Of types whose last look failed.
    errors: BTreeMap<&'static str, (String, String)>,
    /// What rules have yet to judge.
    pub unjudged: Vec<Item>,
    /// Whether this leader has judged everything once: one before may have stopped in between.
    pub has_judged: bool,
}

impl Watch {
    fn failed(&mut self, kind: &'static Kind, e: AwsError) {
        if e.status >= 500 {
            self.due.push((Instant::now() + AGAIN, kind.name));
        }
        self.errors.insert(kind.name, (e.code.into_owned(), e.message.into_owned()));
    }
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let mut watches: HashMap<Scope, Watch> = HashMap::new();
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            watches.clear();
            continue;
        }
        match accounts(&ctx).await {
            Ok(accounts) => watches = round(accounts, watches).await,
            Err(e) => tracing::warn!(error = %e, "recorders can't be read; it is tried again"),
        }
    }
}

/// All that record.
async fn accounts(ctx: &Arc<Context>) -> Result<Vec<Account>, MetaError> {
    let (mut scan, mut all) = (Scan::new(&ctx.meta, RECORDER), Vec::new());
    while let Some((scope, entries)) = scan.next().await? {
        for entry in entries {
            let recorder: Recorder = from_stored(&entry.value).map_err(MetaError::Invalid)?;
            if recorder.is_recording {
                all.push(Account { ctx: ctx.clone(), scope: scope.clone(), entry, recorder });
            }
        }
    }
    Ok(all)
}

async fn round(accounts: Vec<Account>, mut watches: HashMap<Scope, Watch>) -> HashMap<Scope, Watch> {
    let tended = accounts.into_iter().map(|mut account| {
        let mut watch = watches.remove(&account.scope).unwrap_or_default();
        async move {
            let (key, revision) = (account.entry.key.clone(), account.entry.mod_revision);
            if let Some(Err(e)) = crash_guard::run("task.recorder", &key, revision, account.tend(&mut watch)).await {
                let account = account.scope.account.as_str();
                tracing::warn!(error = %e, account, "configurations could not be recorded; it is tried again");
            }
            (account.scope, watch)
        }
    });
    let tended: Vec<_> = tended.collect();
    futures::stream::iter(tended).buffer_unordered(TOGETHER).collect().await
}

/// Whether a recorder wants a type.
pub fn records(group: &Value, kind: &str) -> bool {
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

pub struct Account {
    pub ctx: Arc<Context>,
    pub scope: Scope,
    entry: Entry,
    recorder: Recorder,
}

impl Account {
    #[boxed]
    async fn tend(&mut self, watch: &mut Watch) -> Result<(), MetaError> {
        let now = Instant::now();
        let with = (self.recorder.role.clone(), self.recorder.group.clone());
        if watch.with != with {
            (watch.with, watch.all) = (with, None);
            watch.errors.clear();
        }
        match self.ctx.region.news(&self.scope, watch.after).await {
            Ok(news) => {
                if news.lost {
                    watch.all = None;
                }
                let has_new_rights = news.sources.iter().any(|source| source == RIGHTS);
                for kind in KINDS {
                    let is_refused = has_new_rights && watch.errors.contains_key(kind.name);
                    if is_refused || news.sources.iter().any(|source| source == kind.source) {
                        watch.due.extend(LOOKS.map(|after| (now + after, kind.name)));
                    }
                }
                watch.after = Some(news.up_to);
            }
            Err(why) => tracing::debug!(why, "an account's events can't be read for now"),
        }
        if watch.all.is_none_or(|last| last.elapsed() > ALL_EVERY) {
            watch.all = Some(now);
            watch.due.extend(KINDS.map(|kind| (now, kind.name)));
        }
        let due: BTreeSet<&str> = watch.due.iter().filter(|(at, _)| *at <= now).map(|(_, kind)| *kind).collect();
        watch.due.retain(|(at, _)| *at > now);
        let group: Value = serde_json::from_str(&self.recorder.group).unwrap_or_default();
        let wanted = KINDS.into_iter().filter(|kind| due.contains(kind.name) && records(&group, kind.name));
        if !due.is_empty() {
            self.look(wanted.collect(), watch).await?;
            self.note(watch.errors.values().next().cloned()).await?;
        }
        self.evaluate(watch).await?;
        delivery::deliver_due(&self.ctx, &self.scope, &self.recorder.role).await
    }

    async fn look(&self, kinds: Vec<&'static Kind>, watch: &mut Watch) -> Result<(), MetaError> {
        let principal = match self.ctx.region.role(&self.scope, &self.recorder.role).await {
            Ok(principal) => principal,
            Err(e) => {
                kinds.into_iter().for_each(|kind| watch.failed(kind, e.clone()));
                return Ok(());
            }
        };
        for kind in kinds {
            let now_unix_ms = self.ctx.clock.unix_ms();
            let caller = Caller { region: &self.ctx.region, principal: &principal, now_unix_ms };
            match caller.all(kind).await {
                Ok(mut seen) => {
                    watch.errors.remove(kind.name);
                    if let Some(e) = seen.why.take().filter(|_| seen.items.is_empty()) {
                        watch.failed(kind, e);
                    }
                    self.compare(kind, seen, &mut watch.unjudged).await?;
                }
                // The others are recorded all the same.
                Err(e) => watch.failed(kind, e),
            }
        }
        Ok(())
    }

    async fn note(&mut self, error: Option<(String, String)>) -> Result<(), MetaError> {
        if error == self.recorder.error && self.recorder.looked_unix_ms.is_some() {
            return Ok(());
        }
        self.recorder.error = error;
        self.recorder.looked_unix_ms = Some(self.ctx.clock.unix_ms());
        let key = self.entry.key.to_vec();
        let value = to_stored(&self.recorder).map_err(MetaError::Invalid)?;
        self.write(vec![Compare::ModRevision(key.clone(), self.entry.mod_revision)], vec![Op::put(key, value)]).await
    }

    /// Where a comparison fails, the next look does it.
    pub async fn write(&self, compares: Vec<Compare>, success: Vec<Op>) -> Result<(), MetaError> {
        let txn = Txn { compares, success, failure: vec![] };
        self.ctx.meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ())
    }

    pub async fn entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, MetaError> {
        let (mut range, mut all) = (RangeRequest::prefix(prefix, PAGE), Vec::new());
        loop {
            let page = self.ctx.meta.range(range.clone(), Instant::now() + ATTEMPT).await?;
            let last = page.entries.last().map(|entry| entry.key.clone());
            all.extend(page.entries);
            let (true, Some(last)) = (page.more, last) else { return Ok(all) };
            range.start = [&last[..], &[0]].concat();
        }
    }

    /// The newest configuration of each resource, and the keys of all that are kept of it.
    pub async fn newest(&self, prefix: &[u8]) -> Result<HashMap<String, (Item, Vec<Vec<u8>>)>, MetaError> {
        let mut newest: HashMap<String, (Item, Vec<Vec<u8>>)> = HashMap::new();
        for entry in self.entries(prefix).await? {
            let item: Item = from_stored(&entry.value).map_err(MetaError::Invalid)?;
            newest.entry(item.place()).or_insert_with(|| (item, Vec::new())).1.push(entry.key.to_vec());
        }
        Ok(newest)
    }

    async fn compare(&self, kind: &Kind, now: Seen, changed: &mut Vec<Item>) -> Result<(), MetaError> {
        let place = Place(&self.scope);
        let mut known = self.newest(&place.items(Some(kind.name))).await?;
        let mut new = Vec::new();
        for mut item in now.items {
            let former = known.remove(&item.place());
            item.status = match &former {
                Some((former, _)) if former.status != Status::Deleted && former.is_same(&item) => continue,
                Some((former, _)) if former.status != Status::Deleted => Status::Changed,
                _ => Status::Discovered,
            };
            new.push((item, former.map(|(_, keys)| keys).unwrap_or_default()));
        }
        let now_unix_ms = self.ctx.clock.unix_ms();
        for (former, keys) in known.into_values().filter(|(former, _)| !now.refused.contains(&former.id)) {
            if former.status == Status::Deleted {
                if former.captured_unix_ms < now_unix_ms - FORGOTTEN_MS {
                    self.write(vec![], keys.into_iter().map(|key| Op::Delete { key }).collect()).await?;
                }
                continue;
            }
            let gone = Item {
                status: Status::Deleted,
                captured_unix_ms: now_unix_ms,
                configuration: String::new(),
                supplementary: BTreeMap::new(),
                ..former
            };
            new.push((gone, keys));
        }
        for (item, keys) in new {
            let key = [place.items_of(&item.kind, &item.id), item.order().into_bytes()].concat();
            let mut ops = vec![Op::put(key, to_stored(&item).map_err(MetaError::Invalid)?)];
            ops.extend(keys.into_iter().skip(KEPT - 1).map(|key| Op::Delete { key }));
            self.write(vec![], ops).await?;
            changed.push(item);
        }
        Ok(())
    }
}

/// Stored values that only the keeper and its deliveries read.
pub async fn read<T: serde::de::DeserializeOwned>(ctx: &Context, key: &[u8]) -> Result<Option<(T, u64)>, MetaError> {
    let Some(entry) = ctx.meta.get(key, Instant::now() + ATTEMPT).await? else { return Ok(None) };
    Ok(Some((from_stored(&entry.value).map_err(MetaError::Invalid)?, entry.mod_revision)))
}

/// Writes a channel, unless somebody has changed it.
pub async fn write_channel(ctx: &Context, scope: &Scope, channel: &Channel, revision: u64) -> Result<(), MetaError> {
    let key = Place(scope).channel();
    let value = to_stored(channel).map_err(MetaError::Invalid)?;
    let compares = vec![Compare::ModRevision(key.clone(), revision)];
    let txn = Txn { compares, success: vec![Op::put(key, value)], failure: vec![] };
    ctx.meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_says_which_types_are_recorded() {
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
