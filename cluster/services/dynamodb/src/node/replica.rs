//! One replica of a partition: the way of a request from the transport through latches, evaluation and Raft.

use super::commits::{Commits, Evaluated, Work};
use super::context::Context;
use super::feeds::Feeds;
use super::load::Load;
use super::read_lag::ReadLag;
use super::rounds::Rounds;
use super::split_parent::Splits;
use super::stale_reads::StaleSnapshots;
use crate::partition::feed::Step;
use crate::partition::{Guard, Partition, Settings, closed, reconfigured};
use crate::rpc::{ItemWrite, PartitionCall, PartitionError, PartitionRequest, PartitionResponse, WriteDone};
use breakwater_consensus::{Group, Lead, ReadError};
use breakwater_types::SharedClock;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Writes of one partition under way at the same time; more are throttled before anything is done.
const WRITES_MAX: usize = 2_048;
/// What these writes may hold of memory; a leader without a quorum keeps them until it knows their outcome.
const WRITES_BYTES_MAX: usize = 64 << 20;
const READS_MAX: usize = 1_024;
/// Entries that an eventually consistent read looks through. A replica that lags by more sends it to the leader.
const UNAPPLIED_MAX: u64 = 64;

pub struct Replica {
    pub partition: Partition,
    pub group: Arc<Group>,
    pub(super) clock: SharedClock,
    /// The leadership that was confirmed last. Good for evaluating: what is proposed under it when it has ended is
    /// refused. Never good for an answer that proposes nothing.
    lead: Mutex<Option<Lead>>,
    writes: Arc<Semaphore>,
    write_bytes: Arc<Semaphore>,
    pub(super) commits: Commits,
    reads: Semaphore,
    /// Only where reads lag on purpose.
    pub(super) past: Mutex<Option<StaleSnapshots>>,
    pub(super) read_lag: ReadLag,
    pub(super) feeds: Feeds,
    pub(super) splits: Splits,
    pub(super) load: Load,
    /// For asking other partitions, where the node does so.
    pub(super) context: OnceLock<Weak<Context>>,
}

pub(super) fn read_error(e: ReadError) -> PartitionError {
    match e {
        ReadError::NotLeader(hint) => PartitionError::NotLeader { leader: hint.leader, term: hint.term },
        // Without a quorum it may lead no more: somebody else may.
        ReadError::NotConfirmed(_) => PartitionError::NotLeader { leader: None, term: 0 },
        ReadError::Stopped(why) => PartitionError::Stopped(why),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, PartitionError> + Send + 'static,
) -> Result<T, PartitionError> {
    let done = tokio::task::spawn_blocking(read).await;
    done.map_err(|e| PartitionError::NotApplied(format!("a read ended badly: {e}")))?
}

impl Replica {
    pub fn new(partition: Partition, group: Arc<Group>, clock: SharedClock, rounds: Arc<Rounds>) -> Arc<Self> {
        Arc::new(Replica {
            partition,
            group,
            clock,
            lead: Mutex::new(None),
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            write_bytes: Arc::new(Semaphore::new(WRITES_BYTES_MAX)),
            commits: Commits::new(rounds),
            reads: Semaphore::new(READS_MAX),
            past: Mutex::new(None),
            read_lag: ReadLag::default(),
            feeds: Feeds::default(),
            splits: Splits::default(),
            load: Load::default(),
            context: OnceLock::new(),
        })
    }

    pub fn settings() -> Settings {
        Settings::default()
    }

    /// Answers a call from this partition's own state.
    pub async fn answer(
        self: &Arc<Self>,
        call: &PartitionCall,
        deadline: Instant,
    ) -> Result<PartitionResponse, PartitionError> {
        match &call.request {
            PartitionRequest::Write(write) => self.write(write, deadline).await.map(PartitionResponse::Write),
            PartitionRequest::BatchWrite(writes) => {
                // The whole batch is told at once, so that the router goes on to the leader.
                self.must_lead()?;
                let all = writes.iter().map(|write| self.write(write, deadline));
                Ok(PartitionResponse::BatchWrite(futures::future::join_all(all).await))
            }
            PartitionRequest::Feed(part) => self.apply_feed(part, deadline).await.map(PartitionResponse::Fed),
            PartitionRequest::Stream(number) => self.stream(*number).await.map(PartitionResponse::Stream),
            PartitionRequest::Records(read) => self.records(read).await.map(PartitionResponse::Records),
            PartitionRequest::Prepare(part) => self.prepare(part, deadline).await.map(PartitionResponse::Prepared),
            PartitionRequest::Finish { id, commit } => {
                self.finish(*id, *commit, deadline).await.map(|()| PartitionResponse::Finished)
            }
            PartitionRequest::Observe(keys) | PartitionRequest::Recheck(keys) => {
                self.observe(keys).await.map(PartitionResponse::Observed)
            }
            // The node answers it, before it looks for a replica.
            PartitionRequest::Debit(_) => Err(PartitionError::WrongPartition),
            PartitionRequest::AwaitConfig(number) => {
                self.configured(*number, deadline).await.map(PartitionResponse::Fed)
            }
            PartitionRequest::AwaitIndex(number) => self.drained(*number, deadline).await.map(PartitionResponse::Fed),
            PartitionRequest::Fill(page) => self.fill(page, deadline).await.map(PartitionResponse::Filled),
            PartitionRequest::Open(handover) => self.open_child(handover).await.map(PartitionResponse::Filled),
            PartitionRequest::Children => {
                self.group.lead().await.map_err(read_error)?;
                Ok(PartitionResponse::Children(self.children().map(Vec::from).unwrap_or_default()))
            }
            PartitionRequest::Dump { start } => self.dump(start.clone()).await.map(PartitionResponse::Dump),
            PartitionRequest::ReadArchive { number, after } => {
                self.read_archive(*number, *after).await.map(PartitionResponse::Archive)
            }
            PartitionRequest::HasKey => Ok(PartitionResponse::HasKey(self.partition.machine().has_key())),
            PartitionRequest::Encrypt => self.encrypt_next().await.map(PartitionResponse::Encrypted),
            // A read of no keys checks that the group has a quorum, in any phase of a split.
            request @ PartitionRequest::Get(get) if get.keys.is_empty() => self.read(request).await,
            request @ (PartitionRequest::Get(_)
            | PartitionRequest::Query(_)
            | PartitionRequest::Scan(_)
            | PartitionRequest::QueryIndex(_)
            | PartitionRequest::ScanIndex(_)) => self.unless_closed(self.read(request).await),
        }
    }

    /// Discards what was read if a split has closed the partition by now: the items may have been outdated or deleted.
    pub(super) fn unless_closed<T>(&self, read: Result<T, PartitionError>) -> Result<T, PartitionError> {
        match read {
            Err(PartitionError::NotLeader { .. }) => read,
            _ if self.partition.machine().is_serving_at(self.group.prefix()) => read,
            _ => Err(closed()),
        }
    }

    async fn read(self: &Arc<Self>, request: &PartitionRequest) -> Result<PartitionResponse, PartitionError> {
        let Ok(_permit) = self.reads.try_acquire() else { return Err(PartitionError::Throttled) };
        let consistent = match request {
            PartitionRequest::Get(get) => get.consistent,
            PartitionRequest::Query(query) => query.consistent,
            PartitionRequest::Scan(scan) => scan.consistent,
            PartitionRequest::QueryIndex(_) | PartitionRequest::ScanIndex(_) => false,
            _ => true,
        };
        if !consistent && !self.group.is_voter() {
            // What it has not learnt yet it would call absent, however long ago it was written: that isn't staleness.
            return Err(PartitionError::NotLeader { leader: None, term: 0 });
        }
        let past = match consistent {
            true => None,
            false => self.past.lock().as_ref().and_then(StaleSnapshots::moment).or_else(|| self.read_lag.snapshot()),
        };
        if let Some(past) = past {
            let (this, asked) = (self.clone(), request.clone());
            let answer = blocking(move || this.partition.read_past(&past, &asked)).await;
            // An engine may keep what was overwritten for less long: then it reads as ever.
            if !matches!(answer, Err(PartitionError::NotApplied(_))) {
                return answer;
            }
        }
        if !consistent && !self.group.is_leader() && self.group.in_touch() && self.lacks(request) {
            let hint = self.group.leader();
            return Err(PartitionError::NotLeader { leader: hint.leader, term: hint.term });
        }
        if consistent && !cfg!(feature = "broken-follower-reads") {
            self.group.lead().await.map_err(read_error)?;
        }
        let small = matches!(request, PartitionRequest::Get(get) if get.keys.len() <= 4);
        if small {
            // A look-up or two: cheaper here than on another thread.
            return self.partition.read(|| self.group.prefix(), request);
        }
        let (this, request) = (self.clone(), request.clone());
        blocking(move || this.partition.read(|| this.group.prefix(), &request)).await
    }

    /// Whether a write of what is read may have been acknowledged and isn't applied here. A follower learns of a commit some
    /// milliseconds late; AWS's replicas lag so rarely that programs, and their tests, rely on it.
    fn lacks(&self, request: &PartitionRequest) -> bool {
        match self.group.unapplied(UNAPPLIED_MAX) {
            Some(commands) => commands.iter().any(|command| self.partition.is_changed_by(request, command)),
            None => true,
        }
    }

    /// From the proposal on a write goes on also when its caller has gone: latch and permit go with it.
    async fn write(self: &Arc<Self>, write: &ItemWrite, deadline: Instant) -> Result<WriteDone, PartitionError> {
        self.write_by(write, deadline, false).await
    }

    /// `by_service`: because the item expired.
    pub(super) async fn write_by(
        self: &Arc<Self>,
        write: &ItemWrite,
        deadline: Instant,
        by_service: bool,
    ) -> Result<WriteDone, PartitionError> {
        let Ok(permit) = self.writes.clone().try_acquire_owned() else { return Err(PartitionError::Throttled) };
        self.must_lead()?;
        let key = self.partition.latch_key(write)?;
        self.wait_for_indexes().await;
        let latch = self.latch(&[key], deadline).await?;
        let lead = self.lead().await?;
        let machine = self.partition.machine();
        // A retry of a write that was applied gets its remembered answer, even where a transaction has locked the item since.
        if let Some(held) = latch.keys().find_map(|key| machine.holder(key))
            && machine.remembered(write.request_id).is_none()
        {
            self.confirm(lead).await?;
            return Err(PartitionError::Locked { token: held.lock.token.clone() });
        }
        self.configure().await?;
        let evaluated = match self.feeds.evaluating() {
            Some(_open) => self.partition.evaluate_by(&self.group.prefix(), write, self.clock.unix_ms(), by_service),
            None => return Err(reconfigured()),
        };
        let (done, effects, config) = match evaluated {
            Ok(evaluated) => match evaluated.effects {
                Some(effects) => (evaluated.done, effects, evaluated.config),
                None => {
                    self.confirm(lead).await?;
                    return Ok(evaluated.done);
                }
            },
            // Each of these may come from the item as it was read.
            Err(
                e @ (PartitionError::ConditionalCheckFailed { .. }
                | PartitionError::Validation(_)
                | PartitionError::ItemCollectionSizeLimitExceeded),
            ) => {
                self.confirm(lead).await?;
                return Err(e);
            }
            Err(e) => return Err(e),
        };
        if let Some(fed) = &effects.fed {
            self.feeds.admit(fed, self.partition.machine().feed_bytes())?;
        }
        let permits = [permit, self.room(effects.encoded_bytes_max())?];
        let answer = cfg!(feature = "broken-ack-before-quorum").then(|| done.clone());
        let work = Work::Write { request_id: write.request_id, effects: Box::new(effects), done, config };
        let committed = Commits::commit(self, Evaluated { work, lead, latch, permits });
        if let Some(answer) = answer {
            tokio::spawn(committed);
            return Ok(answer);
        }
        committed.await
    }

    /// Commits a step of an index partition, as [`Replica::write`] does a write.
    pub(super) async fn commit_step(
        self: &Arc<Self>,
        step: Step,
        (lead, latch): (Lead, Guard),
    ) -> Result<(), PartitionError> {
        let Ok(permit) = self.writes.clone().try_acquire_owned() else { return Err(PartitionError::Throttled) };
        let permits = [permit, self.room(step.bytes())?];
        Commits::commit(self, Evaluated { work: Work::Step(step), lead, latch, permits }).await.map(|_| ())
    }

    fn room(&self, bytes: usize) -> Result<OwnedSemaphorePermit, PartitionError> {
        let bytes = u32::try_from(bytes).map_err(|_| PartitionError::Throttled)?;
        self.write_bytes.clone().try_acquire_many_owned(bytes).map_err(|_| PartitionError::Throttled)
    }

    pub(super) fn must_lead(&self) -> Result<(), PartitionError> {
        if self.group.is_leader() {
            return Ok(());
        }
        self.group.touch();
        let hint = self.group.leader();
        Err(PartitionError::NotLeader { leader: hint.leader, term: hint.term })
    }

    pub(super) async fn latch(&self, keys: &[Bytes], deadline: Instant) -> Result<Guard, PartitionError> {
        if let Some(latch) = self.partition.latches().try_lock(keys) {
            return Ok(latch);
        }
        let waited = tokio::time::timeout_at(deadline, self.partition.latches().lock(keys)).await;
        waited.map_err(|_| PartitionError::NotApplied("the item was busy until the deadline".to_owned()))
    }

    /// The leadership that was confirmed last, or a new confirmation.
    pub(super) async fn lead(&self) -> Result<Lead, PartitionError> {
        let known = *self.lead.lock();
        if let Some(lead) = known {
            return Ok(lead);
        }
        let lead = self.group.lead().await.map_err(read_error)?;
        *self.lead.lock() = Some(lead);
        Ok(lead)
    }

    pub(super) fn forget(&self, lead: Lead) {
        let mut known = self.lead.lock();
        if *known == Some(lead) {
            *known = None;
        }
    }

    /// An answer that proposes nothing is a read: it holds only if the leadership under which it was evaluated is
    /// still the one now.
    pub(super) async fn confirm(&self, evaluated_under: Lead) -> Result<(), PartitionError> {
        let now = self.group.lead().await.map_err(|e| {
            self.forget(evaluated_under);
            read_error(e)
        })?;
        if now == evaluated_under {
            return self.unless_closed(Ok(()));
        }
        *self.lead.lock() = Some(now);
        Err(PartitionError::NotApplied("leadership changed meanwhile".to_owned()))
    }
}
