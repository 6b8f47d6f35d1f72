//! All replicas of a data node: started and removed as the tables say, and called by routers.

use super::cache_invalidation::WritesHandler;
use super::consumption::Consumption;
use super::context::Context;
use super::replica::Replica;
use super::rounds::Rounds;
use super::table_keys::TableKeys;
use super::{configuration, feeder, load, read_lag, repair, split_parent, supervisor};
use crate::partition::{Machine, Partition};
use crate::rpc::{self, PartitionCall, PartitionRequest};
use crate::tables::{self, Place, Role, TableRecord, TableStatus, is_on_disk};
use breakwater_consensus::{Group, Groups, MemberStatus};
use breakwater_meta::records::{LeaderRecord, NodeRecord, leader_key, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_metrics::Minute;
use breakwater_transport::{Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{Formats, GroupId, NodeKind, NodeName, RaftNodeId, SharedClock};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long replicas are erased without interruption.
const ERASE_TURN: Duration = Duration::from_millis(200);

pub struct Replicas {
    me: NodeName,
    groups: Arc<Groups>,
    meta: MetaClient,
    clock: SharedClock,
    formats: Arc<Formats>,
    /// For what partitions send to those of indexes.
    pub(super) context: Weak<Context>,
    keys: TableKeys,
    replicas: RwLock<HashMap<GroupId, Arc<Replica>>>,
    rounds: Arc<Rounds>,
    pub(super) consumption: Arc<Consumption>,
    pub(super) ended_moves: repair::EndedMoves,
}

/// The groups of a node as `/status` shows them.
pub fn status_of(groups: &Groups, what: impl Fn(GroupId) -> String) -> Value {
    describe(groups, what, &[])
}

/// A member's `raft_id` is that of its disk, so that it equals its host's unless the host has lost the replica.
fn describe(groups: &Groups, what: impl Fn(GroupId) -> String, nodes: &[NodeRecord]) -> Value {
    let all = groups.statuses();
    let member = |m: &MemberStatus| {
        let disk = nodes.iter().find(|node| node.name == m.node && is_on_disk(m.raft_id, node.raft_id));
        json!({"node": m.node, "raft_id": disk.map_or(m.raft_id, |node| node.raft_id), "member_id": m.raft_id,
               "voter": m.voter, "healthy": m.healthy})
    };
    let groups: Vec<Value> = all
        .into_iter()
        .map(|s| {
            json!({"group": s.group.0, "what": what(s.group), "role": s.role, "leader": s.leader, "term": s.term,
                   "applied": s.applied, "log_last": s.last_log, "stopped": s.stopped,
                   "members": s.members.iter().map(member).collect::<Vec<_>>()})
        })
        .collect();
    json!({ "groups": groups })
}

impl Replicas {
    /// Follows the tables and nodes of the control store from now on.
    pub fn start(
        groups: Arc<Groups>,
        transport: &Arc<Transport>,
        meta: MetaClient,
        context: &Arc<Context>,
        clock: SharedClock,
        formats: Arc<Formats>,
    ) -> Arc<Self> {
        let me = transport.name().clone();
        let (tables, shared) = (context.tables.clone(), context.clone());
        let (context, keys) = (Arc::downgrade(context), TableKeys::new(transport.clone()));
        let replicas = RwLock::default();
        let consumption = Arc::default();
        let replicas = Arc::new(Replicas {
            me,
            groups,
            meta,
            clock,
            formats,
            context,
            keys,
            replicas,
            rounds: Arc::default(),
            consumption,
            ended_moves: repair::EndedMoves::default(),
        });
        transport.register(Kind::Item, &[NodeKind::Control, NodeKind::Dynamo], Arc::new(Calls(replicas.clone())));
        transport.register(Kind::Written, &[NodeKind::Dax], Arc::new(WritesHandler(replicas.clone())));
        let arguments = (Arc::downgrade(&replicas), shared.settings.rehearsals.clone());
        supervisor::spawn("lag_reads", arguments, |(replicas, rehearsals)| read_lag::follow(replicas, rehearsals));
        tokio::spawn(repair::follow(Arc::downgrade(&replicas), shared, replicas.ended_moves.clone()));
        tokio::spawn(configuration::follow(Arc::downgrade(&replicas), tables.clone()));
        tokio::spawn(replicas.clone().follow(tables));
        replicas
    }

    pub(super) fn me(&self) -> &NodeName {
        &self.me
    }

    pub(super) fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.replicas.read().get(&id).map(|replica| replica.group.clone())
    }

    pub(super) fn get(&self, id: GroupId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&id).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// The replicas of all accounts' tables of this name.
    pub(super) fn of_table(&self, name: &str) -> Vec<Arc<Replica>> {
        let replicas = self.replicas.read();
        replicas.values().filter(|replica| replica.partition.descriptor().table_name == name).cloned().collect()
    }

    /// Whether this node's replica of a group belongs to a quorum that works; true where it has none.
    pub fn in_touch(&self, id: GroupId) -> bool {
        self.replicas.read().get(&id).is_none_or(|replica| replica.group.in_touch())
    }

    pub fn status(&self) -> Value {
        let tables = self.context.upgrade().map(|context| context.all_tables()).unwrap_or_default();
        let places =
            tables.iter().flat_map(|(_, table)| table.places().map(move |(place, p)| (p.group, (table, place))));
        let places: HashMap<_, _> = places.collect();
        let nodes = self.context.upgrade().map(|context| context.dynamo_nodes()).unwrap_or_default();
        let what = |id: GroupId| {
            let Some((table, place)) = places.get(&id) else { return format!("group {}", id.0) };
            let index = place.index.and_then(|number| table.global_index(number));
            let index = index.map(|index| format!(" index {}", index.definition.name)).unwrap_or_default();
            match place.role {
                Role::Serving => format!("table {}{index} partition {}", table.name, place.ordinal),
                Role::Child => format!("table {}{index} new group {}", table.name, id.0),
                Role::Retired => format!("table {}{index} retired group {}", table.name, id.0),
            }
        };
        describe(&self.groups, what, &nodes)
    }

    /// Reports the capacity that this node's replicas consume to CloudWatch.
    pub fn report_consumption(&self, minute: Arc<Minute>) {
        tokio::spawn(self.consumption.clone().run(self.context.clone(), minute));
    }

    async fn follow(self: Arc<Self>, tables: Arc<Mirror>) {
        let mut changed = tables.changed();
        // What this process didn't start may lie on the disk from before: looked for once.
        let mut swept = false;
        loop {
            if tables.filled(Instant::now() + Duration::from_secs(3_600)).await {
                changed.mark_unchanged();
                match wanted(&tables, &self.me) {
                    Ok(wanted) => {
                        self.remove_moved(&wanted).await;
                        self.open_wanted(&wanted).await;
                        let mut stale: BTreeSet<GroupId> =
                            self.groups.all().iter().map(|g| g.id()).filter(|id| !wanted.contains_key(id)).collect();
                        for id in &stale {
                            // It serves nobody any more; what it stored stays until the control store has confirmed.
                            self.replicas.write().remove(id);
                        }
                        if !swept {
                            match self.stored().await {
                                Ok(stored) => stale.extend(stored.into_iter().filter(|id| !wanted.contains_key(id))),
                                Err(e) => tracing::error!(error = e, "the store can't be searched"),
                            }
                        }
                        swept |= self.remove_stale(stale, &tables, &changed).await;
                    }
                    // Written by a newer version: what it says isn't known, so nothing is started or removed.
                    Err(e) => tracing::error!(error = e, "a table's record can't be read"),
                }
            }
            tokio::select! {
                more = changed.changed() => if more.is_err() { return },
                // Where something failed, it is tried again.
                () = tokio::time::sleep(Duration::from_secs(5)) => {}
            }
        }
    }

    fn member_id(&self, table: &TableRecord, group: GroupId) -> Option<RaftNodeId> {
        table.member_id(table.find(group)?.1, &self.me, self.groups.me())
    }

    /// Stops and erases the replicas that have moved away, including those whose successor has already moved here.
    async fn remove_moved(&self, wanted: &Wanted) {
        let Some(context) = self.context.upgrade() else { return };
        let is_wanted = |group: &Group| {
            let member = |(table, place): &(Arc<TableRecord>, Place)| {
                table.member_id(table.partition(*place)?, &self.me, self.groups.me())
            };
            wanted.get(&group.id()).and_then(member) == Some(group.member_id())
        };
        let mut moved = Vec::new();
        for replica in self.all().into_iter().filter(|replica| !is_wanted(&replica.group)) {
            let (id, descriptor) = (replica.group.id(), replica.partition.descriptor());
            let table = context.known_table(&descriptor.scope, &descriptor.table_name);
            if let Some(table) = table.filter(|table| table.find(id).is_some())
                && self.member_id(&table, id) != Some(replica.group.member_id())
            {
                self.replicas.write().remove(&id);
                moved.push((table, id, replica.group.member_id()));
            }
        }
        for (table, id, member) in moved {
            if let Err(error) = self.erase_member(&context, &table, id, member).await {
                tracing::warn!(group = %id, error, "failed to erase moved replica, will retry");
                return;
            }
        }
    }

    /// Erases a member's data, once the control store has confirmed that the table's record no longer names it. A
    /// member is recorded before it stores anything and never returns, so the group can't count on it any more.
    async fn erase_member(
        &self,
        context: &Context,
        table: &TableRecord,
        group: GroupId,
        member: RaftNodeId,
    ) -> Result<(), String> {
        let current = context.table_now(&table.scope, &table.name).await.map_err(|e| e.to_string())?;
        if current.and_then(|(table, _)| self.member_id(&table, group)) == Some(member) {
            return Err("the mirror of the table's record is outdated".to_owned());
        }
        self.groups.remove(group).await.map_err(|e| e.to_string())?;
        tracing::info!(%group, "erased replica that moved to another node");
        Ok(())
    }

    async fn open_wanted(self: &Arc<Self>, wanted: &Wanted) {
        for (id, (table, place)) in wanted {
            if table.encryption.is_some()
                && let Err(error) = self.supply_key(table, *id).await
            {
                tracing::warn!(group = %id, error, "failed to give a replica its table's data key, will retry");
            }
            if !self.replicas.read().contains_key(id)
                && let Err(e) = self.open(table, *place).await
            {
                tracing::error!(group = %id, error = e, "a replica could not be started");
            }
            if let Some(replica) = self.get(*id) {
                if place.index.is_none() {
                    replica.feeds.set_desired(table.feed_config());
                }
                replica.splits.follow_record(table, *id);
            }
        }
    }

    /// Gives a replica the key that its table got after the replica started. One that has stopped for lack of the key
    /// is closed, so that it is opened again.
    async fn supply_key(&self, table: &TableRecord, group: GroupId) -> Result<(), String> {
        let (Some(replica), Some(context)) = (self.get(group), self.context.upgrade()) else { return Ok(()) };
        let machine = replica.partition.machine();
        if machine.has_missed_key() {
            tracing::info!(%group, "restarting replica with its table's data key");
            self.replicas.write().remove(&group);
            self.groups.stop(group).await;
        } else if !machine.has_key()
            && let Some(cipher) = self.keys.of(&context, table).await?
        {
            machine.add_key(cipher);
        }
        Ok(())
    }

    async fn stored(&self) -> Result<BTreeSet<GroupId>, String> {
        let groups = self.groups.clone();
        let found = tokio::task::spawn_blocking(move || groups.stored()).await.map_err(|e| e.to_string())?;
        let found = found.map_err(|e| e.to_string())?;
        Ok(found.into_iter().filter(|id| *id >= GroupId::FIRST_PARTITION).collect())
    }

    /// Removes what these groups stored here. A group's record is there before anything of it is, and its number is
    /// never used again: so a group that isn't recorded for this node now, read linearizably, was deleted or has moved.
    /// A mirror alone may be old, and proves nothing. False where it could not be confirmed, or a removal failed.
    /// It also stops early when the tables change, so that new replicas don't wait until a large table is erased.
    async fn remove_stale(&self, stale: BTreeSet<GroupId>, tables: &Mirror, changed: &watch::Receiver<u64>) -> bool {
        if stale.is_empty() {
            return true;
        }
        let revision = match self.meta.revision(Instant::now() + Duration::from_secs(2)).await {
            Ok(revision) => revision,
            Err(e) => {
                tracing::debug!(error = %e, "removing waits for the control store");
                return false;
            }
        };
        // A watch answers at least every ten seconds.
        let caught_up = tables.wait_for(revision, Instant::now() + Duration::from_secs(15)).await;
        let Ok(wanted) = wanted(tables, &self.me) else { return false };
        if !caught_up || !tables.is_fresh() {
            return false;
        }
        let mut all = true;
        let yield_after = Instant::now() + ERASE_TURN;
        for id in stale.into_iter().filter(|id| !wanted.contains_key(id)) {
            if Instant::now() > yield_after && changed.has_changed().is_ok_and(|has_changed| has_changed) {
                return false;
            }
            self.replicas.write().remove(&id);
            match self.groups.remove(id).await {
                Ok(()) => tracing::info!(group = %id, "replica is removed with its table"),
                Err(e) => {
                    tracing::error!(group = %id, error = %e, "a replica could not be removed");
                    all = false;
                }
            }
        }
        all
    }

    async fn open(self: &Arc<Self>, table: &TableRecord, place: Place) -> Result<(), String> {
        let (Some(descriptor), Some(record), Some((_, status))) =
            (table.descriptor(place), table.partition(place), table.status_of(place))
        else {
            return Err("no such partition".to_owned());
        };
        let Some(context) = self.context.upgrade() else { return Ok(()) };
        // The target of a move has no id if its disk was wiped since. The control plane cancels that move.
        let Some(member) = table.member_id(record, &self.me, self.groups.me()) else { return Ok(()) };
        match self.groups.stored_member(record.group).map_err(|e| e.to_string())? {
            Some(stored) if stored != member => self.erase_member(&context, table, record.group, stored).await?,
            // A mirror from before the restart may name a member that was erased here, and that must never vote again.
            None if !context.tables.is_fresh() => return Ok(()),
            _ => {}
        }
        let cipher = self.keys.of(&context, table).await?;
        // While the table is being encrypted, other replicas may lack the key. The log then decides when sealing starts.
        let sealing = cipher.clone().filter(|_| !table.is_encrypting);
        let machine = Arc::new(Machine::new(self.groups.store().clone(), self.clock.clone(), sealing));
        if let Some(cipher) = cipher {
            machine.add_key(cipher);
        }
        // Once it is active the group exists: a member without a log waits for its leader rather than found it again
        // with members that may be others by now.
        let is_new = place.role == Role::Child || status == TableStatus::Creating && !descriptor.is_child;
        // A replica moves only after its group has reported a leader, and has an id other than its disk's.
        let is_founder = is_new && member == self.groups.me() && !context.has_leader(record.group);
        let founders: BTreeMap<u64, NodeName> = match is_founder {
            true => record.replicas.iter().map(|r| (r.raft_id, r.node.clone())).collect(),
            false => BTreeMap::new(),
        };
        let group = self.groups.start_as(record.group, member, machine.clone(), founders).await;
        let group = group.map_err(|e| e.to_string())?;
        let partition = Partition::new(descriptor, machine, Replica::settings(), self.formats.clone());
        let replica = Replica::new(partition, group.clone(), self.clock.clone(), self.rounds.clone());
        // Set once, at start.
        let _ = replica.context.set(self.context.clone());
        let handles = || (Arc::downgrade(&replica), self.context.clone());
        supervisor::spawn("report_load", handles(), |(replica, context)| load::report(replica, context));
        supervisor::spawn("split", handles(), |(replica, context)| split_parent::run(replica, context));
        supervisor::spawn("collect_split_garbage", Arc::downgrade(&replica), split_parent::collect_garbage);
        if place.index.is_none() {
            replica.feeds.set_desired(table.feed_config());
            supervisor::spawn("maintain_feeds", handles(), |(replica, context)| feeder::maintain(replica, context));
        }
        supervisor::spawn("prefer_leader", handles(), |(replica, context)| prefer_leader(replica, context));
        self.replicas.write().insert(record.group, replica);
        tokio::spawn(report_leader(Arc::downgrade(&group), self.me.clone(), self.meta.clone()));
        Ok(())
    }
}

/// The replicas that a node should have: the table and the partition's place there, by group.
pub(super) type Wanted = HashMap<GroupId, (Arc<TableRecord>, Place)>;

/// An error where one record can't be read: then nothing is known of any group that isn't found.
pub(super) fn wanted(tables: &Mirror, me: &NodeName) -> Result<Wanted, String> {
    let mut wanted = HashMap::new();
    for entry in tables.scan_prefix(tables::ALL).iter().filter(|entry| tables::is_key(&entry.key)) {
        let table = Arc::new(TableRecord::from_stored(&entry.value)?);
        for (place, partition) in table.places() {
            if table.has_replicas(place) && table.holders(partition).any(|r| r.node == *me) {
                wanted.insert(partition.group, (table.clone(), place));
            }
        }
    }
    Ok(wanted)
}

/// Returns whether the record was stored. The comparison keeps a delayed write from replacing that of the next leader.
async fn store_leader(group: &Group, term: u64, record: Vec<u8>, meta: &MetaClient) -> Result<bool, MetaError> {
    let (key, deadline) = (leader_key(group.id()), Instant::now() + Duration::from_secs(2));
    let unchanged = match meta.get(&key, deadline).await? {
        Some(entry) => Compare::ModRevision(key.clone(), entry.mod_revision),
        None => Compare::Absent(key.clone()),
    };
    if group.leader().term != term {
        return Ok(false);
    }
    let txn = Txn { compares: vec![unchanged], success: vec![Op::put(key, record)], failure: Vec::new() };
    Ok(meta.txn(txn, deadline).await?.succeeded)
}

/// Tells the control store when this node leads a group, for routers and for people.
async fn report_leader(group: std::sync::Weak<Group>, me: NodeName, meta: MetaClient) {
    let mut reported_term = None;
    loop {
        let Some(group) = group.upgrade().filter(|group| !group.is_removed()) else { return };
        let hint = group.leader();
        if hint.leader.as_ref() == Some(&me) && reported_term != Some(hint.term) {
            let record = LeaderRecord { group: group.id(), node: me.clone(), term: hint.term };
            if let Ok(value) = to_stored(&record) {
                match store_leader(&group, hint.term, value, &meta).await {
                    Ok(is_stored) => reported_term = is_stored.then_some(hint.term),
                    Err(e) => tracing::debug!(error = %e, "the leader could not be reported"),
                }
            }
            if reported_term != Some(hint.term) {
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            }
        }
        let weak = Arc::downgrade(&group);
        tokio::select! {
            _ = group.leader_changed(&hint) => {}
            // A group that is removed must not be kept alive by this.
            () = tokio::time::sleep(Duration::from_secs(30)) => {}
        }
        drop(group);
        if weak.strong_count() == 0 {
            return;
        }
    }
}

/// Gives leadership back to the preferred replica when that is there again, so that leaders stay spread over zones.
async fn prefer_leader(replica: Weak<Replica>, context: Weak<Context>) {
    loop {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let (Some(replica), Some(context)) = (replica.upgrade(), context.upgrade()) else { return };
        let (group, descriptor) = (&replica.group, replica.partition.descriptor());
        if group.is_leader()
            && group.is_awake()
            && let Some(table) = context.known_table(&descriptor.scope, &descriptor.table_name)
            // A new leader would start the move's snapshot again.
            && table.move_of(group.id()).is_none()
            && let Some(preferred) = table.find(group.id()).and_then(|(_, p)| Some(p.replicas.first()?.node.clone()))
            && preferred != *context.transport.name()
        {
            match group.transfer_leader(&preferred).await {
                Ok(()) => {
                    tracing::info!(group = %group.id(), to = %preferred, "leadership handed to the preferred replica")
                }
                Err(e) => tracing::debug!(group = %group.id(), error = e, "leadership stays"),
            }
        }
    }
}

/// Marks the writes of a call that a retry may have overtaken. A router pauses before each retry.
fn mark_if_delayed(request: &mut PartitionRequest, sent: Instant) {
    let delayed_since = (sent.elapsed() >= crate::router::PAUSE_MIN).then(|| sent.into_std());
    match request {
        PartitionRequest::Write(write) => write.delayed_since = delayed_since,
        PartitionRequest::BatchWrite(writes) => writes.iter_mut().for_each(|write| write.delayed_since = delayed_since),
        _ => {}
    }
}

struct Calls(Arc<Replicas>);

impl Handler for Calls {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let mut request: PartitionCall =
                rpc::decode(&call.payload).map_err(|e| (Refusal::Malformed, e.to_string()))?;
            mark_if_delayed(&mut request.request, call.sent);
            let answer = self.0.answer(GroupId(call.group), &request, call.deadline).await;
            rpc::encode(&answer).map_err(|e| (Refusal::Failed, e.to_string()))
        })
    }
}
