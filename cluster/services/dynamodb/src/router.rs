//! From a table's partition to the replica that answers, through elections, restarts and cuts.
//!
//! Every call may be repeated: reads change nothing, and a write carries a request id that the partition remembers.
//! So a router goes on until the deadline, and tells apart at its end what was certainly not done from what may have
//! been.

use crate::affinity::Affinity;
use crate::node::Replicas;
use crate::recent_writes::RecentWrites;
use crate::rpc::{
    self, ItemWrite, PartitionAnswer, PartitionCall, PartitionError, PartitionRequest, PartitionResponse,
};
use crate::tables::{PartitionRecord, TableRecord};
use breakwater_build::boxed;
use breakwater_items::key::PrimaryKey;
use breakwater_meta::Mirror;
use breakwater_meta::records::{LeaderRecord, from_stored, leader_key};
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::{BootInstant, GroupId, NodeName, Zone};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// One attempt's share, so that a node that fell silent doesn't use up the whole time.
const ATTEMPT: Duration = Duration::from_millis(2_000);
/// A paused node would cost every read of its zone an attempt.
const SILENT: Duration = Duration::from_secs(2);
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(20);

pub struct Router {
    transport: Arc<Transport>,
    zone: Option<Zone>,
    leaders: Arc<Mirror>,
    /// This node's own replicas, asked without a detour over bytes.
    local: OnceLock<Arc<Replicas>>,
    learnt: RwLock<HashMap<GroupId, NodeName>>,
    /// Nodes that didn't answer a read lately, and since when: asked last for a while.
    silent: RwLock<HashMap<NodeName, Instant>>,
    recent: RecentWrites,
    affinity: Affinity,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    /// The partition's own answer.
    #[error("{0}")]
    Partition(PartitionError),
    /// Nobody answered in time; nothing was done.
    #[error("{0}")]
    Unavailable(String),
    /// It may have been done.
    #[error("{0}")]
    Unknown(String),
}

impl Router {
    pub fn new(transport: Arc<Transport>, zone: Option<Zone>, leaders: Arc<Mirror>) -> Self {
        Router {
            transport,
            zone,
            leaders,
            local: OnceLock::new(),
            learnt: RwLock::default(),
            silent: RwLock::default(),
            recent: RecentWrites::new(),
            affinity: Affinity::default(),
        }
    }

    /// From now on calls to this node itself go to these replicas.
    pub fn serve_locally(&self, replicas: Arc<Replicas>) {
        // Set once, at start: a node has one set of replicas.
        let _ = self.local.set(replicas);
    }

    fn leader_of(&self, partition: &PartitionRecord) -> Option<NodeName> {
        if let Some(node) = self.learnt.read().get(&partition.group) {
            return Some(node.clone());
        }
        self.reported_leader(partition)
    }

    fn reported_leader(&self, partition: &PartitionRecord) -> Option<NodeName> {
        let entry = self.leaders.get(&leader_key(partition.group))?;
        from_stored::<LeaderRecord>(&entry.value).ok().map(|record| record.node)
    }

    /// Returns the reported leader if this record doesn't name it. All replicas of an outdated record may have moved.
    fn moved_leader(&self, partition: &PartitionRecord) -> Option<NodeName> {
        self.reported_leader(partition).filter(|leader| partition.replicas.iter().all(|r| r.node != *leader))
    }

    /// Returns the node to try when the previous one named no leader.
    fn next_in_turn(&self, partition: &PartitionRecord, turn: usize) -> Option<NodeName> {
        let moved = self.moved_leader(partition);
        let count = partition.replicas.len() + usize::from(moved.is_some());
        partition.replicas.get(turn % count.max(1)).map(|replica| replica.node.clone()).or(moved)
    }

    fn learn(&self, group: GroupId, leader: Option<NodeName>) {
        let known = self.learnt.read().get(&group).cloned();
        if known == leader {
            return;
        }
        let mut learnt = self.learnt.write();
        match leader {
            Some(node) => learnt.insert(group, node),
            None => learnt.remove(&group),
        };
    }

    /// The groups whose leaders it has learnt of.
    pub fn learnt(&self) -> Vec<GroupId> {
        self.learnt.read().keys().copied().collect()
    }

    /// Lets go of what was learnt of groups that are gone.
    pub fn retain(&self, is_there: impl Fn(GroupId) -> bool) {
        self.learnt.write().retain(|group, _| is_there(*group));
    }

    /// Returns the other node to which this one is forwarding all requests of its clients, if they are many.
    pub fn preferred_node(&self) -> Option<NodeName> {
        self.affinity.preferred(Instant::now()).filter(|node| node != self.transport.name())
    }

    /// The name of this node.
    pub(crate) fn node(&self) -> &NodeName {
        self.transport.name()
    }

    /// Sends a call to one node, once.
    pub(crate) async fn ask(
        &self,
        node: &NodeName,
        group: GroupId,
        call: &PartitionCall,
        deadline: Instant,
    ) -> Result<PartitionAnswer, CallError> {
        if let Some(local) = self.local.get()
            && node == self.transport.name()
        {
            // The transport does the same for other nodes.
            let deadline = deadline + breakwater_runtime::slowdown::grace();
            return tokio::time::timeout_at(deadline, local.answer(group, call, deadline))
                .await
                .map_err(|_| CallError::Unknown("no answer in time".to_owned()));
        }
        let payload = rpc::encode(call).map_err(|e| CallError::NotSent(e.to_string()))?;
        let answer = self.transport.call(node, Kind::Item, group.0, payload, deadline).await?;
        rpc::decode(&answer).map_err(|e| CallError::Unknown(e.to_string()))
    }

    /// Asks the leader: for writes and for consistent reads.
    #[boxed]
    pub async fn leader(
        &self,
        table: &TableRecord,
        partition: &PartitionRecord,
        request: PartitionRequest,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        let mut call = PartitionCall { table_id: table.id, request };
        let response = self.ask_leader(partition, &mut call, deadline).await?;
        if let Some(leader) = self.learnt.read().get(&partition.group) {
            self.affinity.record(leader, Instant::now());
        }
        self.recent.record(table, partition.group, &call.request);
        Ok(response)
    }

    /// Says what a transaction wrote, so that reads right after it see it.
    pub fn wrote(&self, partition: &PartitionRecord, key: &PrimaryKey) {
        self.recent.record_item(partition.group, &key.hash);
    }

    /// As [`Router::leader`], for a partition of a global index, or for what is no write of items.
    #[boxed]
    pub async fn leader_by_id(
        &self,
        id: Uuid,
        partition: &PartitionRecord,
        request: PartitionRequest,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        self.ask_leader(partition, &mut PartitionCall { table_id: id, request }, deadline).await
    }

    /// As [`Router::leader_by_id`], but never sends what may have been done a second time.
    #[boxed]
    pub async fn leader_once(
        &self,
        id: Uuid,
        partition: &PartitionRecord,
        request: PartitionRequest,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        let call = PartitionCall { table_id: id, request };
        let mut turn = 0;
        loop {
            let replica = partition.replicas.get(turn % partition.replicas.len().max(1)).map(|r| r.node.clone());
            let Some(node) = self.leader_of(partition).or(replica) else {
                return Err(RouteError::Unavailable("no replica is known".to_owned()));
            };
            turn += 1;
            // Nothing was done, in all of these.
            let (why, next) = match self.ask(&node, partition.group, &call, deadline).await {
                Ok(Ok(response)) => {
                    self.learn(partition.group, Some(node));
                    return Ok(response);
                }
                Ok(Err(PartitionError::NotLeader { leader, .. })) => {
                    (format!("{node} doesn't lead"), leader.filter(|leader| *leader != node))
                }
                Ok(Err(PartitionError::NotApplied(why))) => (why, Some(node)),
                Err(CallError::NotSent(why)) => (why, None),
                Ok(Err(PartitionError::Unknown(why) | PartitionError::Stopped(why))) => {
                    return Err(RouteError::Unknown(why));
                }
                Ok(Err(e)) => return Err(RouteError::Partition(e)),
                Err(e) => return Err(RouteError::Unknown(e.to_string())),
            };
            self.learn(partition.group, next.or_else(|| self.next_in_turn(partition, turn)));
            if Instant::now() + PAUSE_MAX >= deadline {
                return Err(RouteError::Unavailable(why));
            }
            tokio::time::sleep(PAUSE_MIN).await;
        }
    }

    async fn ask_leader(
        &self,
        partition: &PartitionRecord,
        call: &mut PartitionCall,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        let began = BootInstant::now();
        let is_write = matches!(
            call.request,
            PartitionRequest::Write(_) | PartitionRequest::BatchWrite(_) | PartitionRequest::Finish { .. }
        );
        let older_ms = age_of(&call.request);
        let mut unknown: Option<String> = None;
        let mut why = "no replica is known".to_owned();
        let mut pause = PAUSE_MIN;
        let mut turn = 0;
        loop {
            let node = match self.leader_of(partition) {
                Some(node) => node,
                None => match partition.replicas.get(turn % partition.replicas.len().max(1)) {
                    Some(replica) => replica.node.clone(),
                    None => return Err(RouteError::Unavailable(why)),
                },
            };
            turn += 1;
            let attempt = deadline.min(Instant::now() + ATTEMPT);
            let mut next = None;
            match self.ask(&node, partition.group, call, attempt).await {
                Ok(Ok(mut response)) => {
                    self.learn(partition.group, Some(node));
                    if unknown.is_some()
                        && let PartitionResponse::BatchWrite(answers) = &mut response
                    {
                        // An earlier attempt may still do what this one was too busy for.
                        for answer in answers.iter_mut().filter(|a| a.as_ref().is_err_and(PartitionError::is_throttled))
                        {
                            *answer = Err(PartitionError::Unknown("throttled after an unknown outcome".to_owned()));
                        }
                    }
                    return Ok(response);
                }
                Ok(Err(PartitionError::NotLeader { leader, .. })) => {
                    why = format!("{node} doesn't lead");
                    next = leader.filter(|l| *l != node);
                }
                Ok(Err(PartitionError::NotApplied(text))) => {
                    why = text;
                    next = Some(node);
                }
                Ok(Err(PartitionError::Stopped(text))) => why = text,
                Ok(Err(PartitionError::Unknown(text))) => unknown = Some(text),
                // An earlier attempt may have been done: that this one wasn't is no answer.
                Ok(Err(e)) if e.is_throttled() && unknown.is_some() => why = e.to_string(),
                // The partition's last word. A condition that fails after an attempt of unknown outcome may have been
                // made false by that attempt itself only if the request were not remembered: it is.
                Ok(Err(
                    e @ (PartitionError::WrongPartition
                    | PartitionError::ConditionalCheckFailed { .. }
                    | PartitionError::Validation(_)
                    | PartitionError::ItemCollectionSizeLimitExceeded
                    | PartitionError::Trimmed
                    | PartitionError::Locked { .. }
                    | PartitionError::Throttled
                    | PartitionError::Exceeded(_)),
                )) => return Err(RouteError::Partition(e)),
                Err(CallError::NotSent(text)) => why = text,
                // The handler ended badly, perhaps after the write was proposed.
                Err(CallError::Refused(Refusal::Failed, text)) if is_write => unknown = Some(text),
                Err(CallError::Refused(Refusal::Overloaded, _)) if unknown.is_none() => {
                    return Err(RouteError::Partition(PartitionError::Throttled));
                }
                Err(CallError::Refused(_, text)) => why = text,
                Err(CallError::Unknown(text)) => {
                    if is_write {
                        unknown = Some(text);
                    } else {
                        why = text;
                    }
                }
            }
            let redirected = next.is_some();
            self.learn(partition.group, next);
            if !redirected {
                // What the control store says of the leader may be what just failed: the replicas in turn, then.
                self.learn(partition.group, self.next_in_turn(partition, turn));
            }
            if Instant::now() + pause >= deadline {
                return Err(match unknown {
                    Some(text) => RouteError::Unknown(text),
                    None => RouteError::Unavailable(why),
                });
            }
            tokio::time::sleep(breakwater_runtime::slowdown::stretch(pause)).await;
            pause = (pause * 3 / 2).min(PAUSE_MAX);
            if unknown.is_some() || older_ms > 0 {
                age(&mut call.request, older_ms, began);
            }
        }
    }

    /// Asks any replica, the own zone's first: for eventually consistent reads.
    #[boxed]
    pub async fn any(
        &self,
        id: Uuid,
        partition: &PartitionRecord,
        request: PartitionRequest,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        let call = PartitionCall { table_id: id, request };
        let mut nodes: Vec<_> = partition.replicas.iter().collect();
        {
            let silent = self.silent.read();
            let is_silent = |node| silent.get(node).is_some_and(|since| since.elapsed() < SILENT);
            // A local replica that is cut off may be stale: it is asked last.
            let me = self.transport.name();
            let cut_off = self.local.get().is_some_and(|local| !local.in_touch(partition.group));
            nodes.sort_by_key(|r| (r.node == *me && cut_off, is_silent(&r.node), Some(&r.zone) != self.zone.as_ref()));
        }
        let mut why = "no replica is known".to_owned();
        let mut pause = PAUSE_MIN;
        let is_recent = self.recent.affect(partition.group, &call.request);
        let mut leader = if is_recent { self.leader_of(partition) } else { None };
        // Replicas that were behind in this round: not asked again when another one names them as the leader.
        let mut refused: Vec<NodeName> = Vec::new();
        loop {
            let mut next = nodes.iter().map(|replica| &replica.node);
            while let Some(node) = leader.take().or_else(|| next.next().cloned()) {
                let attempt = deadline.min(Instant::now() + ATTEMPT / 2);
                match self.ask(&node, partition.group, &call, attempt).await {
                    Ok(Ok(response)) => return Ok(response),
                    // It knows of a write that it hasn't applied.
                    Ok(Err(PartitionError::NotLeader { leader: Some(named), .. })) if named != node => {
                        why = format!("{node} is behind");
                        leader = (!refused.contains(&named)).then_some(named);
                        refused.push(node);
                    }
                    Ok(Err(
                        e @ (PartitionError::Validation(_)
                        | PartitionError::WrongPartition
                        | PartitionError::Trimmed
                        | PartitionError::Locked { .. }
                        | PartitionError::Throttled
                        | PartitionError::Exceeded(_)),
                    )) => {
                        return Err(RouteError::Partition(e));
                    }
                    Ok(Err(e)) => why = e.to_string(),
                    Err(e) => {
                        // Who refuses isn't silent.
                        if !matches!(e, CallError::Refused(..)) {
                            self.silent.write().insert(node.clone(), Instant::now());
                        }
                        why = e.to_string();
                    }
                }
            }
            if Instant::now() + pause >= deadline {
                return Err(RouteError::Unavailable(why));
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 3 / 2).min(PAUSE_MAX);
            refused.clear();
            leader = self.moved_leader(partition);
        }
    }

    #[boxed]
    pub async fn read(
        &self,
        table: &TableRecord,
        partition: &PartitionRecord,
        consistent: bool,
        request: PartitionRequest,
        deadline: Instant,
    ) -> Result<PartitionResponse, RouteError> {
        if consistent {
            self.leader(table, partition, request, deadline).await
        } else {
            self.any(table.id, partition, request, deadline).await
        }
    }
}

impl Router {
    /// Waits until an index has what this front door wrote to the table just now: at AWS that takes some milliseconds too, but
    /// hardly a program asks so soon.
    #[boxed]
    pub async fn await_index(&self, table: &TableRecord, index: u32, deadline: Instant) {
        let written = table.partitions.iter().filter(|partition| self.recent.is_written(partition.group));
        let wait = |partition| self.leader_by_id(table.id, partition, PartitionRequest::AwaitIndex(index), deadline);
        // An index that lags longer is read as it is.
        futures::future::join_all(written.map(wait)).await;
    }

    /// Waits until all partitions of the table feed what its record asks for: from then on nothing that is written is missed.
    #[boxed]
    pub async fn await_config(&self, table: &TableRecord, deadline: Instant) -> Result<(), RouteError> {
        let wait =
            |partition| self.leader_by_id(table.id, partition, PartitionRequest::AwaitConfig(table.feeds), deadline);
        futures::future::try_join_all(table.partitions.iter().map(wait)).await.map(drop)
    }
}

/// How long ago its oldest write was first sent, before the router got it.
fn age_of(request: &PartitionRequest) -> u32 {
    match request {
        PartitionRequest::Write(write) => write.age_ms,
        PartitionRequest::BatchWrite(writes) => writes.iter().map(|w| w.age_ms).max().unwrap_or(0),
        _ => 0,
    }
}

/// A repeated write says how long ago it was first sent.
fn age(request: &mut PartitionRequest, older_ms: u32, began: BootInstant) {
    let age_ms = u32::try_from(began.elapsed().as_millis()).unwrap_or(u32::MAX).max(1).saturating_add(older_ms);
    let set = |write: &mut ItemWrite| write.age_ms = age_ms;
    match request {
        PartitionRequest::Write(write) => set(write),
        PartitionRequest::BatchWrite(writes) => writes.iter_mut().for_each(set),
        _ => {}
    }
}
