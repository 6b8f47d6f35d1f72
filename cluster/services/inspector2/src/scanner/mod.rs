//! The task that scans a node whenever its inventory, its advisories or the feed change.
//!
//! A scan writes the changed pages of findings, and last its [`Scan`] record. Each write compares the records that the
//! scan read, so a stale mirror or a previous leader changes nothing, and an interrupted scan is repeated.

mod matching;
mod plan;

use crate::accounts::{self, EnabledAccount};
use crate::feed::Manifest;
use crate::findings::{Node, bus_events, record};
use crate::prelude::*;
use crate::scans::{self, Inputs, Outcome, Resource, Scan};
use crate::store::{self, deadline};
use breakwater_commands_contract::inventory::{self, Advisories, Inventory};
use breakwater_commands_contract::nodes::{self, ManagedNode};
use breakwater_meta::{Entry, Mirror};
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use matching::FeedCache;
use plan::Observed;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How often the revisions of the mirrors are compared while an account is enabled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// A pass ends after this time, so that it doesn't time out when a new feed concerns many nodes.
const PASS_DURATION_MAX: Duration = Duration::from_secs(60);
/// Larger transactions would hold up the control store's other writes.
const TRANSACTION_BYTES_MAX: usize = 256 << 10;

pub struct Scanner(pub Arc<Context>);

/// Inventories are large, so only the leader mirrors them, and only while an account is enabled.
pub struct Sources {
    nodes: Arc<Mirror>,
    inventories: Arc<Mirror>,
    advisories: Arc<Mirror>,
    cache: FeedCache,
    /// The mirrors' revisions at the start of the last complete pass.
    revisions: [u64; 4],
    /// When a pass is needed although nothing has changed.
    due_unix_ms: i64,
}

/// The records that the scan of one node reads.
struct Job {
    account: AccountId,
    id: String,
    account_unchanged: Compare,
    scan: Option<Arc<Entry>>,
    node: Option<Arc<Entry>>,
    inventory: Option<Arc<Entry>>,
    advisories: Option<Arc<Entry>>,
    feed: Option<Arc<Entry>>,
}

impl Job {
    fn inputs(&self) -> Inputs {
        let revision = |entry: &Option<Arc<Entry>>| entry.as_ref().map_or(0, |entry| entry.mod_revision);
        match (&self.node, &self.feed) {
            (None, _) => Inputs::default(),
            (Some(node), feed) => Inputs {
                node: node.mod_revision,
                inventory: revision(&self.inventory),
                advisories: if feed.is_some() { 0 } else { revision(&self.advisories) },
                feed: revision(feed),
            },
        }
    }

    fn compares(&self) -> Vec<Compare> {
        let unchanged = |prefix, entry: &Option<Arc<Entry>>| {
            store::unchanged(store::key(prefix, &self.account, &self.id), entry.as_deref())
        };
        vec![
            self.account_unchanged.clone(),
            store::unchanged(store::FEED.to_vec(), self.feed.as_deref()),
            unchanged(store::SCANS, &self.scan),
            unchanged(nodes::PREFIX, &self.node),
            unchanged(inventory::PREFIX, &self.inventory),
            unchanged(inventory::ADVISORIES_PREFIX, &self.advisories),
        ]
    }
}

fn decode<T: serde::de::DeserializeOwned>(entry: Option<&Arc<Entry>>) -> Result<Option<T>, AwsError> {
    entry.map(|entry| store::decode(entry)).transpose()
}

/// The message of a server error is meant for clients, and doesn't say what failed.
fn with_cause(error: AwsError) -> TaskError {
    TaskError::other(error.cause.as_deref().unwrap_or(&error.message))
}

impl Task for Scanner {
    const NAME: &'static str = "inspector2.scan";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = Option<Sources>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.state)
    }

    async fn run_once(&self, pass: &Pass, sources: &mut Option<Sources>) -> Result<(), TaskError> {
        let ctx = &*self.0;
        if ctx.state.count_prefix(store::ACCOUNTS.as_bytes()) == 0 {
            *sources = None;
            return Ok(());
        }
        let sources = sources.get_or_insert_with(|| Sources {
            nodes: ctx.platform.mirror(nodes::PREFIX.as_bytes()),
            inventories: ctx.platform.mirror(inventory::PREFIX.as_bytes()),
            advisories: ctx.platform.mirror(inventory::ADVISORIES_PREFIX.as_bytes()),
            cache: FeedCache::default(),
            revisions: [0; 4],
            due_unix_ms: 0,
        });
        pass.run_again_in(POLL_INTERVAL);
        let mirrors = [&ctx.state, &sources.nodes, &sources.inventories, &sources.advisories];
        let revisions = mirrors.map(|mirror| mirror.revision());
        if revisions.contains(&0) || (revisions == sources.revisions && ctx.now_ms() < sources.due_unix_ms) {
            return Ok(());
        }
        let (started, mut due_unix_ms) = (Instant::now(), i64::MAX);
        for account in pass.decode_all::<EnabledAccount>(&ctx.state.scan_prefix(store::ACCOUNTS.as_bytes())) {
            if self.update_wants_advisories(&account).await? {
                // The change wakes the task again.
                continue;
            }
            for id in self.node_ids(sources, &account.record.account) {
                if started.elapsed() > PASS_DURATION_MAX || !pass.leadership().is_leader() {
                    return Ok(());
                }
                let job = self.job(sources, &account, id);
                let previous = job.scan.as_ref().and_then(|entry| pass.decode::<Scan>(entry)).map(|scan| scan.record);
                let expiry = previous.as_ref().and_then(|scan| scan.next_expiry_unix_ms).unwrap_or(i64::MAX);
                if previous.as_ref().is_some_and(|scan| scan.inputs == job.inputs()) && ctx.now_ms() < expiry {
                    due_unix_ms = due_unix_ms.min(expiry);
                    continue;
                }
                let (key, inputs) = (scans::key(&job.account, &job.id), job.inputs());
                let revision = inputs.inventory.max(inputs.advisories).max(inputs.feed);
                let scan = async { self.scan(&mut sources.cache, job, previous).await.map_err(with_cause) };
                if !pass.process("task.scan", (&key, revision), scan).await {
                    due_unix_ms = due_unix_ms.min(ctx.now_ms() + RETRY_DELAY.as_millis() as i64);
                }
            }
        }
        (sources.revisions, sources.due_unix_ms) = (revisions, due_unix_ms);
        Ok(())
    }
}

impl Scanner {
    /// Agents read changelogs only while no feed is imported. Returns whether the account's record was outdated.
    async fn update_wants_advisories(&self, stored: &Versioned<EnabledAccount>) -> Result<bool, AwsError> {
        let (account, wants_advisories) = (&stored.record.account, self.0.state.get(store::FEED).is_none());
        if stored.record.wants_advisories == wants_advisories {
            return Ok(false);
        }
        let key = accounts::wants_advisories_key(account);
        let ops = vec![
            put(stored.key.clone(), &EnabledAccount { account: account.clone(), wants_advisories })?,
            if wants_advisories { put(key, &())? } else { Op::Delete { key } },
        ];
        self.0.write(vec![stored.unchanged()], ops).await.map(|_| true)
    }

    /// The nodes that exist or have findings.
    fn node_ids(&self, sources: &Sources, account: &AccountId) -> BTreeSet<String> {
        let entries = sources.nodes.scan_prefix(&nodes::key(account, ""));
        let entries = entries.into_iter().chain(self.0.state.scan_prefix(&scans::key(account, "")));
        entries.filter_map(|entry| Some(str::from_utf8(&entry.key).ok()?.rsplit('/').next()?.to_owned())).collect()
    }

    fn job(&self, sources: &Sources, stored: &Versioned<EnabledAccount>, id: String) -> Job {
        let account = stored.record.account.clone();
        Job {
            account_unchanged: stored.unchanged(),
            scan: self.0.state.get(&scans::key(&account, &id)),
            node: sources.nodes.get(&nodes::key(&account, &id)),
            inventory: sources.inventories.get(&store::key(inventory::PREFIX, &account, &id)),
            advisories: sources.advisories.get(&store::key(inventory::ADVISORIES_PREFIX, &account, &id)),
            feed: self.0.state.get(store::FEED),
            account,
            id,
        }
    }

    async fn observe(&self, cache: &mut FeedCache, job: &Job, node: &ManagedNode) -> Result<Observed, AwsError> {
        let Some(Inventory { packages, .. }) = decode(job.inventory.as_ref())? else {
            return Ok(Observed::NoInventory);
        };
        let Some(feed) = decode::<Manifest>(job.feed.as_ref())? else {
            return Ok(Observed::Changelogs { packages, advisories: decode::<Advisories>(job.advisories.as_ref())? });
        };
        Ok(match cache.matches(&self.0, &feed, &node.facts, &packages).await? {
            Some(matches) => Observed::Feed { packages, matches },
            None => Observed::UnknownRelease,
        })
    }

    async fn scan(&self, cache: &mut FeedCache, job: Job, previous: Option<Scan>) -> Result<(), AwsError> {
        let (ctx, now_ms) = (&*self.0, self.0.now_ms());
        let was_scanned = previous.as_ref().is_some_and(|scan| scan.outcome == Outcome::Scanned);
        let (observed, resource) = match decode::<ManagedNode>(job.node.as_ref())? {
            Some(node) => (self.observe(cache, &job, &node).await?, Resource::of_node(ctx, &node)),
            None => (Observed::NodeGone, previous.map(|scan| scan.resource).unwrap_or_default()),
        };
        let (account, digits) = (job.account.clone(), record::node_digits(&job.account, &job.id));
        let pages = ctx.read_entries(&record::key(&account, &digits)).await?;
        let resource = Resource { id: job.id.clone(), ..resource };
        let for_events = ctx.platform.events.has_rules(&account).then(|| {
            let scope = Scope::new(account.clone(), ctx.platform.region.clone());
            (Node { scope, resource: resource.clone(), scanned_unix_ms: now_ms, digits: digits.clone() }, pages.clone())
        });
        let planning = tokio::task::spawn_blocking(move || plan::plan(&account, &digits, &pages, observed, now_ms));
        let plan::Plan { mut ops, outcome, next_expiry_unix_ms } = planning.await.map_err(AwsError::internal)??;
        let key = scans::key(&job.account, &job.id);
        ops.push(if outcome == Outcome::NodeGone && next_expiry_unix_ms.is_none() {
            Op::Delete { key }
        } else {
            let account = job.account.clone();
            let inputs = job.inputs();
            put(key, &Scan { account, resource, inputs, outcome, scanned_unix_ms: now_ms, next_expiry_unix_ms })?
        });
        let mut revision = 0;
        let mut is_initial_scan = !was_scanned && outcome == Outcome::Scanned;
        for batch in batches(ops) {
            // If a comparison fails, a mirror is about to change, which starts another scan.
            let Some(written) = ctx.write(job.compares(), batch).await? else {
                is_initial_scan = false;
                break;
            };
            revision = written;
        }
        ctx.state.wait_for(revision, deadline()).await;
        if let Some((node, pages)) = for_events.filter(|_| revision > 0)
            && let Err(error) = bus_events::publish(ctx, node, &pages, is_initial_scan).await
        {
            ctx.platform.drops.record(&job.account, "inspector2", "events", 1, &error);
        }
        Ok(())
    }
}

fn batches(ops: Vec<Op>) -> Vec<Vec<Op>> {
    let (mut batches, mut bytes) = (Vec::<Vec<Op>>::new(), 0);
    for op in ops {
        let size = if let Op::Put { value, .. } = &op { value.len() } else { 0 };
        bytes += size;
        match batches.last_mut().filter(|_| bytes <= TRANSACTION_BYTES_MAX) {
            Some(batch) => batch.push(op),
            None => {
                batches.push(vec![op]);
                bytes = size;
            }
        }
    }
    batches
}
