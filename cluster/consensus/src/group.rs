//! One replica of one group, as its node sees it.

use crate::elections::Elections;
use crate::fitness::Fitness;
use crate::keys::KeyPrefix;
use crate::log::GroupLog;
use crate::machine::State;
use crate::network::{Request, encode};
use crate::repair::{self, Seen, Step};
use crate::types::{Command, LeaderId, Member, Raft, TypeConfig};
use crate::upload::RateLimit;
use breakwater_build::boxed;
use breakwater_runtime::slowdown;
use breakwater_storage::Engine;
use breakwater_transport::Transport;
use breakwater_types::{GroupId, NodeName};
use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::AppendEntriesResponse;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A leader that no quorum has acknowledged for so many leases is cut off.
const IN_TOUCH_LEASES: u32 = 3;
/// Of a log for followers that lag; more where the state is larger.
const LOG_BYTES_KEPT: u64 = 32 << 20;

/// A replica that has applied nothing for so long, though entries are committed, is reported.
pub(crate) const STALLED: Duration = Duration::from_secs(30);
pub(crate) const NEVER: u64 = u64::MAX;
/// A node whose groups rest is asked for a sign of life every quarter of a second.
const SILENT: Duration = Duration::from_millis(1_500);

/// Who leads, as far as this replica knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: Option<NodeName>,
    pub term: u64,
}

/// A leadership that was confirmed by a quorum, with everything before it applied here. Commands proposed under it
/// are appended by it or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lead {
    pub(crate) id: LeaderId,
}

impl Lead {
    pub fn term(&self) -> u64 {
        self.id.term
    }
}

/// What fits into a message between nodes, with room for what stands around it. An entry that doesn't fit would stop its
/// group for ever: no follower could be brought it.
pub const ENTRY_BYTES_MAX: usize = 12 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was appended.
    #[error("not the leader: {0:?}")]
    NotLeader(LeaderHint),
    /// It may or may not come to be applied.
    #[error("the outcome is not known: {0}")]
    Unknown(String),
    /// This replica has stopped; nothing was appended.
    #[error("the replica has stopped: {0}")]
    Stopped(String),
    /// It could not be brought to the other replicas; nothing was appended.
    #[error("{0} bytes are more than an entry may have")]
    TooLarge(usize),
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("not the leader: {0:?}")]
    NotLeader(LeaderHint),
    /// No quorum confirmed in time that this is still the leader.
    #[error("leadership was not confirmed: {0}")]
    NotConfirmed(String),
    #[error("the replica has stopped: {0}")]
    Stopped(String),
}

/// For people and for metrics.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    pub group: GroupId,
    /// `leader`, `follower`, `candidate`, `learner`, `resting` or `stopped`.
    pub role: &'static str,
    pub leader: Option<NodeName>,
    pub term: u64,
    pub applied: u64,
    pub last_log: u64,
    /// Why it has stopped.
    pub stopped: Option<String>,
    pub members: Vec<MemberStatus>,
}

/// A member of a group, as the replica that was asked sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub node: NodeName,
    pub raft_id: u64,
    pub voter: bool,
    /// It answered lately and has nearly everything; known to a leader that doesn't rest.
    pub healthy: Option<bool>,
}

/// Without a quorum a change would wait for ever.
const CHANGE_MAX: Duration = Duration::from_secs(10);
/// A member that lags by no more has caught up: the rest comes with the next message or two.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 100;
/// A member that was heard within this time is up: more than a few heartbeats, and a pause of the scheduler.
const HEARD_LATELY: Duration = Duration::from_millis(1_500);
/// What a member has to answer before it is handed leadership.
const SIGN_OF_LIFE: Duration = Duration::from_millis(200);
/// A leader that must step down accepts a successor that lags by this many entries: under load none has them all.
const SUCCESSOR_LAG_MAX: u64 = 4;

pub struct Group {
    pub(crate) id: GroupId,
    /// This replica's Raft id.
    pub(crate) member: u64,
    pub(crate) is_removed: AtomicBool,
    pub(crate) raft: Raft,
    pub(crate) state: Arc<State>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) resting: AtomicBool,
    /// Milliseconds since `born` when somebody last wanted something of this group.
    pub(crate) touched_ms: AtomicU64,
    pub(crate) born: Instant,
    /// Milliseconds since `born` when this replica last accepted a message of its leader; [`NEVER`] before the first.
    pub(crate) heard_ms: AtomicU64,
    pub(crate) progress: Progress,
    pub(crate) log: GroupLog,
    pub(crate) read_wait: Duration,
    pub(crate) metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    /// For so long after its sending a heartbeat that a quorum answered excludes other leaders: shorter than what the
    /// followers keep, because no two clocks run alike.
    pub(crate) lease: Duration,
    /// The last term whose leadership this replica wanted to hand on.
    pub(crate) handed_over: AtomicU64,
    pub(crate) staged: AtomicU64,
    /// Held while a snapshot is received and installed, and while the group is removed: one at a time.
    pub(crate) uploading: Arc<tokio::sync::Mutex<()>>,
    /// Whose leadership this group rests under. Held while resting and ticking change together.
    pub(crate) rests_under: parking_lot::Mutex<Option<NodeName>>,
    /// Whether this replica had a log when it was started: then it may have granted a lease before.
    pub(crate) had_log: bool,
    /// Of all groups of the process.
    pub(crate) proposals: Arc<AtomicU64>,
    pub(crate) elections: Arc<Elections>,
    /// Whether no quorum has acknowledged this leader in time.
    pub(crate) lacks_quorum: Arc<AtomicBool>,
    pub(crate) fitness: Arc<Fitness>,
    /// Starts the process's heartbeat timer.
    pub(crate) woken: Arc<tokio::sync::Notify>,
}

/// How far a replica has applied its log, looked at from time to time.
#[derive(Default)]
pub(crate) struct Progress(parking_lot::Mutex<Option<(u64, Instant)>>);

impl Progress {
    /// For how long nothing was applied, though more is committed.
    fn stalled(&self, applied: u64, committed: u64) -> Option<Duration> {
        let mut last = self.0.lock();
        match *last {
            Some((then, since)) if then == applied && committed > applied => Some(since.elapsed()),
            _ => {
                *last = Some((applied, Instant::now()));
                None
            }
        }
    }
}

impl Group {
    /// Drops old entries where the log has grown far beyond the state. A follower that lacks them gets a snapshot, which is
    /// then no longer than they were.
    pub(crate) async fn shorten_log(&self) {
        let Some(state_bytes) = self.state.app.state_bytes() else { return };
        let Some(last) = self.log.beyond(state_bytes.max(LOG_BYTES_KEPT)) else { return };
        let snapshot = self.metrics.borrow_watched().snapshot.as_ref().map(|id| id.index);
        let asked = match snapshot {
            Some(snapshot) if snapshot >= last => self.raft.trigger().purge_log(last).await,
            // What isn't in a snapshot stays: the next look drops it.
            _ => self.raft.trigger().snapshot().await,
        };
        if let Err(e) = asked {
            tracing::debug!(group = %self.id, error = %e, "the log can't be shortened");
        }
    }

    /// For how long this replica has applied nothing, though entries are committed that it has.
    pub fn stalled(&self) -> Option<Duration> {
        let metrics = self.metrics.borrow_watched();
        let index = |id: &Option<crate::types::LogId>| id.as_ref().map_or(0, |id| id.index);
        self.progress.stalled(index(&metrics.last_applied), index(&metrics.local_committed))
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    /// This replica's Raft id.
    pub fn member_id(&self) -> u64 {
        self.member
    }

    /// Whether the removal of this replica has begun. If so, what was just read from its store may be incomplete.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::SeqCst)
    }

    /// Limits the rate of snapshots to one member, in place of the member that was limited before.
    pub fn limit_snapshots(&self, member: u64, limit: Arc<RateLimit>) {
        self.state.uploads.limit(member, limit);
    }

    pub fn store(&self) -> &Arc<dyn Engine> {
        &self.state.store
    }

    /// Where this replica's state stands now; moves when a snapshot is installed.
    pub fn prefix(&self) -> KeyPrefix {
        self.state.prefix()
    }

    fn hint_of(&self, leader: Option<&Member>) -> LeaderHint {
        let metrics = self.raft.metrics().borrow_watched().clone();
        LeaderHint { leader: leader.map(|m| m.name.clone()), term: metrics.current_term }
    }

    /// Who leads, as far as this replica knows.
    pub fn leader(&self) -> LeaderHint {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let leader = metrics
            .current_leader
            .and_then(|id| metrics.membership_config.membership().get_node(&id).map(|member| member.name.clone()));
        LeaderHint { leader, term: metrics.current_term }
    }

    pub fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    /// Whether this replica belongs to a quorum that works, as far as it can know: one that was cut off finds out
    /// within a few election timeouts. A leader was acknowledged by a quorum lately; a follower accepted a message of its
    /// leader lately. While the group rests, the nodes answer for it.
    pub fn in_touch(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let acked = || metrics.last_quorum_acked.map(|acked| openraft::Instant::elapsed(&acked.into_inner()));
        let recent = IN_TOUCH_LEASES * self.lease;
        match (metrics.state, self.is_awake()) {
            // Nobody acknowledges anything to a member that is alone.
            (ServerState::Leader, true) => {
                acked().is_some_and(|ago| ago < recent)
                    || metrics.membership_config.membership().voter_ids().all(|id| id == metrics.id)
            }
            (ServerState::Leader, false) => self.reaches_quorum(&metrics),
            (_, true) => {
                let heard = self.heard_ms.load(Ordering::Relaxed);
                heard != NEVER && self.born.elapsed() < Duration::from_millis(heard) + slowdown::stretch(recent)
            }
            (_, false) => self.rests_under.lock().as_ref().is_some_and(|leader| self.answers(leader)),
        }
    }

    /// Whether the nodes of a quorum have responded to anything lately.
    fn reaches_quorum(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        let membership = metrics.membership_config.membership();
        let up = |id: &u64| match *id == metrics.id {
            true => true,
            false => membership.get_node(id).is_some_and(|member| self.answers(&member.name)),
        };
        let configs = membership.get_joint_config();
        configs.iter().all(|voters| voters.iter().filter(|id| up(id)).count() * 2 > voters.len())
    }

    pub(crate) fn apply_election_backoff(&self) {
        self.raft.runtime_config().elect(self.elections.is_allowed());
    }

    /// The commands that this replica has in its log and hasn't applied: what they change may have been acknowledged. None
    /// where they are more than `most`, or can't be read.
    pub fn unapplied(&self, most: u64) -> Option<Vec<Bytes>> {
        let applied = self.state.applied_end();
        self.log.commands_after(applied, most).unwrap_or_else(|e| {
            tracing::warn!(group = %self.id, error = %e, "unapplied entries can't be read");
            None
        })
    }

    /// Whether a node gave a sign of life lately.
    fn answers(&self, node: &NodeName) -> bool {
        self.transport.heard(node).borrow().is_some_and(|at| at.elapsed() < slowdown::stretch(SILENT))
    }

    /// Ends when leader or term differ from `seen`, or this replica stops.
    #[boxed]
    pub async fn leader_changed(&self, seen: &LeaderHint) -> LeaderHint {
        let mut metrics = self.raft.server_metrics();
        loop {
            let now = self.leader();
            if now != *seen {
                return now;
            }
            if metrics.changed().await.is_err() {
                // The replica has stopped: there will be no change any more.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Confirms that this replica leads and has applied all that was acknowledged before: the condition for a
    /// strongly consistent read, and for evaluating a write. Costs no log entry; while the lease that a quorum
    /// granted lasts, no message either.
    #[boxed]
    pub async fn lead(&self) -> Result<Lead, ReadError> {
        self.touch();
        if let Some(lead) = self.lead_by_lease() {
            return Ok(lead);
        }
        // openraft would measure the lease on the slowed clock, so it has to wait for a new heartbeat.
        let option = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(self.read_wait);
        let linearizer = match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => linearizer,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                return Err(ReadError::NotLeader(self.hint_of(forward.leader_node.as_ref())));
            }
            Err(RaftError::APIError(other)) => return Err(ReadError::NotConfirmed(other.to_string())),
            Err(RaftError::Fatal(fatal)) => return Err(ReadError::Stopped(fatal.to_string())),
        };
        let id = *linearizer.read_log_id().committed_leader_id();
        match linearizer.try_await_ready(&self.raft, Some(self.read_wait)).await {
            Ok(Ok(_)) => Ok(Lead { id }),
            Ok(Err(state)) => Err(ReadError::NotConfirmed(format!("not applied yet: {state}"))),
            Err(fatal) => Err(ReadError::Stopped(fatal.to_string())),
        }
    }

    /// The leadership that the lease alone confirms, without a word to Raft's own task: no other leader can have been
    /// elected while it lasts, and all that this one acknowledged it had applied before.
    fn lead_by_lease(&self) -> Option<Lead> {
        // One borrow: what it says was true at one moment.
        let metrics = self.metrics.borrow_watched();
        let acked = metrics.last_quorum_acked.filter(|_| metrics.state == ServerState::Leader)?;
        if acked.into_inner().real_elapsed() >= self.lease
            || metrics.current_term <= self.handed_over.load(Ordering::SeqCst)
        {
            return None;
        }
        // Something of its own term is applied, so everything of earlier ones is.
        let id = *metrics.last_applied.as_ref()?.committed_leader_id();
        (id.term == metrics.current_term && id.node_id == metrics.id).then_some(Lead { id })
    }

    /// Appends a command under a confirmed leadership, and waits until it is applied here.
    #[boxed]
    pub async fn propose(&self, lead: Lead, data: Bytes) -> Result<Bytes, ProposeError> {
        if data.len() > ENTRY_BYTES_MAX {
            return Err(ProposeError::TooLarge(data.len()));
        }
        self.touch();
        self.proposals.fetch_add(1, Ordering::Relaxed);
        let (responder, done) = ProgressResponder::complete_only();
        let command = Command { traceparent: breakwater_transport::current_traceparent(), data };
        let stopped = |fatal: Fatal<TypeConfig>| ProposeError::Stopped(fatal.to_string());
        self.raft.write(command).with_leader(lead.id).responder(responder).await.map_err(stopped)?;
        match done.await {
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader(self.hint_of(forward.leader_node.as_ref())))
            }
            Ok(Err(ClientWriteError::PreconditionFailed(_))) => Err(ProposeError::NotLeader(self.leader())),
            Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(ProposeError::Unknown("the leader changed".to_owned()))
            }
            Ok(Err(ClientWriteError::ChangeMembershipError(e))) => Err(ProposeError::Unknown(e.to_string())),
            Err(_) => Err(ProposeError::Unknown("the replica has stopped".to_owned())),
        }
    }

    fn member_statuses(&self) -> Vec<MemberStatus> {
        let seen = self.seen().filter(|_| self.is_awake());
        let voters = self.voters();
        let healthy = |id: u64| seen.as_ref().map(|s| id == s.me || s.up.contains(&id) && s.caught_up.contains(&id));
        let all = self.member_ids().into_iter();
        all.map(|(id, node)| MemberStatus { node, raft_id: id, voter: voters.contains_key(&id), healthy: healthy(id) })
            .collect()
    }

    pub fn status(&self) -> GroupStatus {
        let hint = self.leader();
        let members = self.member_statuses();
        let stalled = self.stalled().filter(|stalled| *stalled > STALLED);
        // No second look while this one lasts: between the two Raft's task may wait to write, and both for ever.
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let stalled = stalled.map(|stalled| format!("has applied nothing for {} s", stalled.as_secs()));
        let stopped = metrics.running_state.as_ref().err().map(ToString::to_string).or(stalled);
        let role = match metrics.state {
            _ if stopped.is_some() => "stopped",
            _ if self.resting.load(Ordering::Relaxed) => "resting",
            ServerState::Leader => "leader",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "learner",
            ServerState::Shutdown => "stopped",
        };
        GroupStatus {
            group: self.id,
            role,
            leader: hint.leader,
            term: hint.term,
            applied: metrics.last_applied.as_ref().map_or(0, |id| id.index),
            last_log: metrics.last_log_index.unwrap_or(0),
            stopped,
            members,
        }
    }

    /// How many committed entries each follower lacks. Only a leader knows, so the list is empty elsewhere.
    pub fn follower_lags(&self) -> Vec<(NodeName, u64)> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let applied = metrics.last_applied.as_ref().map_or(0, |id| id.index);
        let followers = metrics.replication.iter().flatten().filter(|(id, _)| **id != metrics.id);
        let lags = followers.filter_map(|(id, matched)| {
            let node = metrics.membership_config.membership().get_node(id)?.name.clone();
            Some((node, applied.saturating_sub(matched.as_ref()?.index)))
        });
        lags.collect()
    }

    /// The voters by name, in no particular order.
    pub fn members(&self) -> Vec<NodeName> {
        self.voters().into_values().collect()
    }

    /// As [`Group::members`], by their Raft ids.
    pub fn voters(&self) -> BTreeMap<u64, NodeName> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let membership = metrics.membership_config.membership();
        let named = |id: u64| Some((id, membership.get_node(&id)?.name.clone()));
        membership.voter_ids().filter_map(named).collect()
    }

    /// Whether this replica is one of the voters, as far as it knows: one that only learns may know nothing yet.
    pub fn is_voter(&self) -> bool {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        metrics.membership_config.membership().voter_ids().any(|id| id == metrics.id)
    }

    /// All members by their Raft ids, learners too.
    pub fn member_ids(&self) -> BTreeMap<u64, NodeName> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        metrics.membership_config.membership().nodes().map(|(id, member)| (*id, member.name.clone())).collect()
    }

    /// The members, as a leader that ticks sees them; none from anybody else.
    pub fn seen(&self) -> Option<Seen> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.state != ServerState::Leader || metrics.running_state.is_err() {
            return None;
        }
        let membership = metrics.membership_config.membership();
        let last = metrics.last_log_index.unwrap_or(0);
        let near = |matched: &Option<crate::types::LogId>| {
            matched.as_ref().is_some_and(|id| id.index + CAUGHT_UP_ENTRIES >= last)
        };
        let heard = metrics.heartbeat.iter().flatten();
        let lately = heard.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < HEARD_LATELY));
        Some(Seen {
            me: metrics.id,
            configs: membership.get_joint_config().clone(),
            names: membership.nodes().map(|(id, member)| (*id, member.name.clone())).collect(),
            committed: metrics.membership_config.log_id() == metrics.committed_membership_config.log_id(),
            up: lately.map(|(id, _)| *id).chain([metrics.id]).collect(),
            caught_up: metrics.replication.iter().flatten().filter(|(_, m)| near(m)).map(|(id, _)| *id).collect(),
        })
    }

    /// Whether the voters are others than these. A group that rests is woken, so that its leader can change them.
    pub fn differs(&self, wanted: &BTreeMap<u64, NodeName>) -> bool {
        let voters = self.voters();
        let differs = voters != *wanted && !voters.is_empty();
        if differs {
            self.touch();
        }
        differs
    }

    async fn repair(&self, wanted: &BTreeMap<u64, NodeName>) -> Result<Step, String> {
        self.touch();
        let Some(seen) = self.seen() else { return Err("this replica doesn't lead".to_owned()) };
        let step = repair::plan(&seen, wanted);
        let done = match &step {
            Step::Settled | Step::Wait(_) | Step::Learning(_) => return Ok(step),
            Step::AddLearner(id, name) => self.raft.add_learner(*id, Member { name: name.clone() }, false).await,
            Step::RemoveLearner(id) => {
                self.raft.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([*id])), false).await
            }
            Step::SetVoters(voters) => self.raft.change_membership(voters.clone(), false).await,
        };
        done.map_err(|e| e.to_string())?;
        tracing::info!(group = %self.id, ?step, "members changed");
        Ok(step)
    }

    /// On the leader: makes these the voters, step by step, as long as each step is safe. To be tried again where it
    /// fails: what was done until then stays, and is gone on with.
    pub async fn settle(&self, wanted: &BTreeMap<u64, NodeName>) -> Result<(), String> {
        self.settle_while(wanted, &|| true).await
    }

    /// Like [`Group::settle`], but fails before the next step once `is_current` returns false.
    #[boxed]
    pub async fn settle_while(
        &self,
        wanted: &BTreeMap<u64, NodeName>,
        is_current: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), String> {
        let mut moved = Instant::now();
        loop {
            if !is_current() {
                return Err("the desired members or the leader changed".to_owned());
            }
            let step = tokio::time::timeout(CHANGE_MAX + slowdown::grace(), self.repair(wanted)).await;
            match step.map_err(|_| "a change of members got no quorum in time".to_owned())?? {
                Step::Settled => return Ok(()),
                // A moment ago it may not have been seen yet that the last step was done.
                Step::Wait(why) if moved.elapsed() > slowdown::stretch(HEARD_LATELY * 2) => return Err(why),
                Step::Wait(_) => {}
                // However long that takes: it answers, and what it lacks is on the way.
                Step::Learning(_) | Step::AddLearner(..) | Step::RemoveLearner(_) | Step::SetVoters(_) => {
                    moved = Instant::now();
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Hands leadership to a member, if it is caught up.
    pub async fn transfer_leader(&self, to: &NodeName) -> Result<(), String> {
        self.transfer(to, 0).await
    }

    /// Transfers leadership to the first of these nodes that is reachable and has nearly caught up.
    #[boxed]
    pub async fn step_down(&self, successors: &[NodeName]) -> Result<(), String> {
        let mut result = Err("there is no successor".to_owned());
        for successor in successors {
            result = self.transfer(successor, SUCCESSOR_LAG_MAX).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    #[boxed]
    pub(crate) async fn transfer(&self, to: &NodeName, lag_max: u64) -> Result<(), String> {
        self.wake();
        let id = self
            .voters()
            .into_iter()
            .find_map(|(id, name)| (name == *to).then_some(id))
            .ok_or_else(|| format!("{to} is not a member"))?;
        let caught_up = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let last = metrics.last_log_index;
            metrics.replication.as_ref().and_then(|r| r.get(&id)?.as_ref().map(|l| l.index + lag_max)) >= last
        };
        if !caught_up {
            return Err(format!("{to} is not caught up"));
        }
        // Who hands over to a node that has just died leaves the group without a leader for an election's time.
        if !self.is_member_fit(id, to, SIGN_OF_LIFE).await.map_err(|e| format!("{to} doesn't answer: {e}"))? {
            return Err(format!("{to} has a damaged store or stuck workers"));
        }
        // The lease is given away with it: followers that hear of the transfer vote at once.
        let term = self.raft.metrics().borrow_watched().current_term;
        self.handed_over.fetch_max(term, Ordering::SeqCst);
        self.raft.trigger().transfer_leader(id).await.map_err(|e| e.to_string())
    }

    pub(crate) async fn answer(&self, request: Request) -> Result<Bytes, String> {
        fn shaped<T: serde::Serialize, E: std::fmt::Display>(answer: Result<T, E>) -> Result<Bytes, String> {
            answer.map_err(|e| e.to_string()).and_then(|a| encode(&a))
        }
        match request {
            Request::Append(append) => {
                if !append.entries.is_empty() {
                    self.touch_locally();
                }
                let answer = self.raft.append_entries(append).await;
                if matches!(&answer, Ok(answer) if !matches!(answer, AppendEntriesResponse::HigherVote(_))) {
                    self.heard_ms.store(self.born.elapsed().as_millis() as u64, Ordering::Relaxed);
                    self.elections.record_leader();
                }
                shaped(answer)
            }
            Request::Vote(_) | Request::PreVote(_) if self.had_log && self.born.elapsed() < self.read_wait => {
                // openraft forgets at a restart which lease it granted: until the longest one has passed, no vote.
                Err("just started: a lease granted before may be alive".to_owned())
            }
            Request::Vote(vote) => {
                self.wake();
                shaped(self.raft.vote(vote).await)
            }
            Request::PreVote(vote) => {
                self.wake();
                match self.elections.is_postponed() {
                    true => Err("the leader is waking".to_owned()),
                    false => shaped(self.raft.pre_vote(vote).await),
                }
            }
            Request::TransferLeader(transfer) => {
                self.wake();
                shaped(self.raft.handle_transfer_leader(transfer).await)
            }
            Request::HasFastQuorum => encode(&self.has_fast_quorum().await),
            Request::IsFit => encode(&self.fitness.is_fit()),
            Request::Wake => {
                self.touch_locally();
                encode(&())
            }
            Request::Rest { term, last_index } => {
                let have = self.raft.metrics().borrow_watched().last_log_index;
                let agreed = self.leader().term == term && !self.is_leader() && have == Some(last_index);
                if agreed {
                    self.rest();
                }
                encode(&agreed)
            }
        }
    }
}
