//! What operations share on a node that mounts DynamoDB.

use super::load::Stats;
pub(super) use super::load::stats_key;
use crate::router::Router;
use crate::tables::{self, TableRecord};
use breakwater_build::boxed;
use breakwater_kms_contract::Keys;
use breakwater_meta::records::{LEADERS, LeaderRecord, NODES, NodeRecord, from_stored, leader_key};
use breakwater_meta::{MetaClient, MetaError, Mirror};
use breakwater_metrics::Minute;
use breakwater_rehearsal::Rehearsals;
use breakwater_storage::Engine;
use breakwater_transport::Transport;
use breakwater_types::{AccountId, Formats, NodeKind, NodeName, Region, Scope, SharedClock, Zone};
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone)]
pub struct FrontSettings {
    pub scope: Arc<Scope>,
    pub zone: Option<Zone>,
    /// Partitions of a new table at least.
    pub partitions_min: u32,
    pub scaling: breakwater_types::TableScaling,
    /// How long data nodes keep items after their time to live is over.
    pub expiry_delay: Duration,
    pub clock: SharedClock,
    /// Tables with global indexes need a certain one.
    pub formats: Arc<Formats>,
    /// Where the mirrors keep themselves, on nodes that have to start without the control store.
    pub kept: Option<Arc<dyn Engine>>,
    pub rehearsals: Arc<Rehearsals>,
}

type Decoded = (u64, Arc<TableRecord>);

pub struct Context {
    pub settings: FrontSettings,
    pub meta: MetaClient,
    pub tables: Arc<Mirror>,
    pub nodes: Arc<Mirror>,
    pub transport: Arc<Transport>,
    pub router: Router,
    pub stats: Stats,
    /// The way to KMS, which control nodes have.
    pub keys: OnceLock<Arc<Keys>>,
    /// Collects this node's metrics for CloudWatch.
    pub minute: OnceLock<Arc<Minute>>,
    leaders: Arc<Mirror>,
    /// Decoded records by key, with the revision that they were decoded from.
    decoded: RwLock<HashMap<Vec<u8>, Decoded>>,
}

/// How long a table that isn't in the mirror is looked for in the control store.
const LOOK_UP: Duration = Duration::from_secs(2);

impl Context {
    fn decode(&self, key: &[u8], revision: u64, value: &[u8]) -> Option<Arc<TableRecord>> {
        if let Some((known, table)) = self.decoded.read().get(key)
            && *known == revision
        {
            return Some(table.clone());
        }
        match TableRecord::from_stored(value) {
            Ok(table) => {
                let table = Arc::new(table);
                self.decoded.write().insert(key.to_vec(), (revision, table.clone()));
                Some(table)
            }
            Err(e) => {
                tracing::error!(error = e, "a table's record can't be read");
                None
            }
        }
    }

    /// The table as the mirror has it: maybe old, but there when the control plane isn't.
    pub fn known_table(&self, scope: &Scope, name: &str) -> Option<Arc<TableRecord>> {
        let key = tables::key(scope, name);
        let entry = self.tables.get(&key)?;
        self.decode(&key, entry.mod_revision, &entry.value)
    }

    /// All tables of all accounts as the mirror has them, each with its revision.
    pub fn all_tables(&self) -> Vec<(u64, Arc<TableRecord>)> {
        let all = tables::entries(&self.tables);
        all.iter().filter_map(|e| Some((e.mod_revision, self.decode(&e.key, e.mod_revision, &e.value)?))).collect()
    }

    /// The tags of the table that an ARN names, also as part of it, as this node has heard of them.
    pub fn tags_of(&self, arn: &str) -> Option<BTreeMap<String, String>> {
        let mut parts = arn.strip_prefix("arn:aws:dynamodb:")?.splitn(3, ':');
        let (region, account) = (Region::new(parts.next()?).ok()?, AccountId::new(parts.next()?).ok()?);
        let name = parts.next()?.strip_prefix("table/")?.split('/').next()?;
        self.known_table(&Scope::new(account, region), name).map(|table| table.tags.clone())
    }

    /// The table, asking the control store where the mirror doesn't know it.
    #[boxed]
    pub async fn table(&self, scope: &Scope, name: &str) -> Result<Option<Arc<TableRecord>>, MetaError> {
        match self.known_table(scope, name) {
            Some(table) => Ok(Some(table)),
            None => Ok(self.table_now(scope, name).await?.map(|(table, _)| table)),
        }
    }

    /// The table as it is in the control store now, with its revision.
    #[boxed]
    pub async fn table_now(&self, scope: &Scope, name: &str) -> Result<Option<(Arc<TableRecord>, u64)>, MetaError> {
        let key = tables::key(scope, name);
        let entry = self.meta.get(&key, Instant::now() + LOOK_UP).await?;
        Ok(entry.and_then(|e| Some((self.decode(&key, e.mod_revision, &e.value)?, e.mod_revision))))
    }

    /// Whether a group has ever told who leads it.
    pub fn has_leader(&self, group: breakwater_types::GroupId) -> bool {
        self.leaders.get(&leader_key(group)).is_some()
    }

    /// Returns the node that last reported leading a group.
    pub fn leader_of(&self, group: breakwater_types::GroupId) -> Option<NodeName> {
        from_stored::<LeaderRecord>(&self.leaders.get(&leader_key(group))?.value).ok().map(|leader| leader.node)
    }

    /// What this node mirrors of the control store, for its metrics.
    pub fn mirrors(&self) -> Vec<(&'static str, Arc<Mirror>)> {
        vec![("tables", self.tables.clone()), ("nodes", self.nodes.clone()), ("leaders", self.leaders.clone())]
    }

    /// Tells when leaders changed.
    pub fn leaders_changed(&self) -> tokio::sync::watch::Receiver<u64> {
        self.leaders.changed()
    }

    /// How many tables' records are kept decoded.
    pub fn decoded_tables(&self) -> usize {
        self.decoded.read().len()
    }

    /// Lets go of what was learnt of tables and groups that are gone.
    fn forget_gone(&self) {
        self.decoded.write().retain(|key, _| self.tables.get(key).is_some());
        self.router.retain(|group| self.has_leader(group));
    }

    /// What is known here of the control store, for people: its revision, and when it was last heard.
    pub fn mirror_status(&self) -> Value {
        json!({"revision": self.tables.revision(), "age_ms": self.tables.age_ms(), "silent_ms": self.tables.silent_ms(),
               "fresh": self.tables.is_fresh()})
    }

    /// The nodes that can hold replicas.
    pub fn dynamo_nodes(&self) -> Vec<NodeRecord> {
        let decode = |entry: &Arc<breakwater_meta::Entry>| from_stored::<NodeRecord>(&entry.value).ok();
        let nodes = self.nodes.scan_prefix(NODES);
        nodes.iter().filter_map(decode).filter(|n| n.kind == NodeKind::Dynamo).collect()
    }
}

/// DynamoDB's side of a front door.
#[derive(Clone)]
pub struct Front {
    context: Arc<Context>,
}

impl Front {
    /// Begins to follow tables, nodes and leaders; ends when the first answer of the control store is there.
    #[boxed]
    pub async fn start(settings: FrontSettings, transport: Arc<Transport>, meta: MetaClient) -> Front {
        let prefix = format!("{}/", settings.scope.partition).into_bytes();
        let mirror = |prefix: Vec<u8>| match &settings.kept {
            Some(store) => Mirror::start_kept(meta.clone(), prefix, store.clone(), settings.clock.clone()),
            None => Mirror::start(meta.clone(), prefix),
        };
        let (tables, nodes, leaders) = (mirror(prefix), mirror(NODES.to_vec()), mirror(LEADERS.to_vec()));
        let stats = Stats::start(meta.clone(), transport.name(), settings.clock.clone(), &settings.scaling);
        let far = Instant::now() + Duration::from_secs(3_600);
        for mirror in [&tables, &nodes, &leaders] {
            mirror.filled(far).await;
        }
        tokio::spawn(follow_addresses(transport.clone(), Arc::downgrade(&nodes)));
        let router = Router::new(transport.clone(), settings.zone.clone(), leaders.clone());
        let context = Arc::new(Context {
            settings,
            meta,
            tables,
            nodes,
            transport,
            router,
            stats,
            keys: OnceLock::new(),
            minute: OnceLock::new(),
            leaders,
            decoded: RwLock::default(),
        });
        tokio::spawn(forget(Arc::downgrade(&context)));
        Front { context }
    }

    /// What this front door's audit events tell of calls to items.
    pub fn data_calls(&self) -> breakwater_audit::Describe {
        let context = self.context();
        Arc::new(move |call, pending| crate::data_calls::describe(&context, call, pending))
    }

    pub fn context(&self) -> Arc<Context> {
        self.context.clone()
    }
}

/// At most so often: it looks at everything that is known.
const FORGET_EVERY: Duration = Duration::from_secs(2);

async fn forget(context: Weak<Context>) {
    let Some(mut changed) = context.upgrade().map(|c| c.tables.changed()) else { return };
    while changed.changed().await.is_ok() {
        tokio::time::sleep(FORGET_EVERY).await;
        let Some(context) = context.upgrade() else { return };
        context.forget_gone();
    }
}

/// Passes the recorded addresses of nodes to the transport. Control nodes keep those of the settings: after a restore
/// their records are outdated at first, and a node that used them could never read the new ones.
async fn follow_addresses(transport: Arc<Transport>, nodes: Weak<Mirror>) {
    let Some(mut changed) = nodes.upgrade().map(|n| n.changed()) else { return };
    loop {
        let Some(mirror) = nodes.upgrade() else { return };
        for entry in mirror.scan_prefix(NODES) {
            match from_stored::<NodeRecord>(&entry.value) {
                Ok(node) if node.kind == NodeKind::Control || node.name == *transport.name() => {}
                Ok(node) => transport.set_address(&node.name, node.rpc),
                Err(e) => tracing::error!(error = e, "a node's record can't be read"),
            }
        }
        drop(mirror);
        if changed.changed().await.is_err() {
            return;
        }
    }
}
