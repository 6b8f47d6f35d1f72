//! Group commit: writes that are evaluated while a log entry is on its way share the next one.
//!
//! Nobody waits for company: a write that finds nothing under way on its node leaves at once, alone if need be. Under load each
//! entry carries what came while the one before it was replicated, so the cost of an entry (three syncs, two
//! messages, Raft's own work: about a millisecond of CPU, a hundred times what one more write adds) is divided among
//! as many writes as there are waiting. One entry at a time: two halve the company and so double the cost.

use super::replica::Replica;
use super::rounds::Rounds;
use crate::partition::command::Effects;
use crate::partition::feed::Step;
use crate::partition::{ApplyResult, Guard, closed};
use crate::rpc::{PartitionError, WriteDone};
use breakwater_consensus::{Lead, ProposeError};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tracing::{Instrument, Span};

const ENTRY_WRITES_MAX: usize = 256;
/// Above this an entry takes no more; a single write may be larger.
const ENTRY_BYTES_MAX: usize = 1 << 20;

pub(super) enum Work {
    Write {
        request_id: u128,
        effects: Box<Effects>,
        done: WriteDone,
        /// Number of the configuration under which it was evaluated.
        config: u64,
    },
    /// Of an index partition, or of a child of a split. It shares no entry with writes.
    Step(Step),
}

impl Work {
    fn bytes(&self) -> usize {
        match self {
            Work::Write { effects, .. } => effects.encoded_bytes_max(),
            Work::Step(step) => step.bytes(),
        }
    }

    fn config(&self) -> Option<u64> {
        match self {
            Work::Write { config, .. } => Some(*config),
            Work::Step(_) => None,
        }
    }
}

/// An evaluated write. Its latch and its permits are free when its outcome is known, whether or not its caller waits.
pub(super) struct Evaluated {
    pub(super) work: Work,
    pub(super) lead: Lead,
    pub(super) latch: Guard,
    /// Of their number, and of their bytes.
    pub(super) permits: [OwnedSemaphorePermit; 2],
}

struct Waiting {
    write: Evaluated,
    /// Of the request, where it is traced.
    span: Span,
    answer: oneshot::Sender<Result<WriteDone, PartitionError>>,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Waiting>,
    under_way: bool,
}

pub(super) struct Commits {
    queue: Mutex<Queue>,
    rounds: Arc<Rounds>,
}

/// The right to have an entry under way, given back also when the task that has it ends badly.
struct Turn {
    replica: Arc<Replica>,
    given_back: bool,
}

impl Drop for Turn {
    fn drop(&mut self) {
        if !self.given_back {
            self.replica.commits.queue.lock().under_way = false;
        }
    }
}

impl Queue {
    /// The next entry's writes: those at the front that were evaluated under the same leadership and configuration.
    fn next_entry(&mut self) -> Vec<Waiting> {
        let Some(first) = self.waiting.first() else { return Vec::new() };
        let (lead, config) = (first.write.lead, first.write.work.config());
        let mut bytes = 0;
        let fits = |waiting: &&Waiting| {
            let free = bytes < ENTRY_BYTES_MAX;
            bytes += waiting.write.work.bytes();
            free && waiting.write.lead == lead && waiting.write.work.config() == config
        };
        let count = self.waiting.iter().take(ENTRY_WRITES_MAX).take_while(fits).count();
        if count == self.waiting.len() {
            return std::mem::take(&mut self.waiting);
        }
        self.waiting.drain(..count).collect()
    }
}

impl Commits {
    pub(super) fn new(rounds: Arc<Rounds>) -> Self {
        Commits { queue: Mutex::default(), rounds }
    }

    /// Replicates a write with whatever others are there. From the call on it is done whether or not the answer is
    /// awaited.
    pub(super) fn commit(
        replica: &Arc<Replica>,
        write: Evaluated,
    ) -> impl Future<Output = Result<WriteDone, PartitionError>> + use<> {
        let (answer, answered) = oneshot::channel();
        let idle = {
            let mut queue = replica.commits.queue.lock();
            queue.waiting.push(Waiting { write, span: Span::current(), answer });
            !std::mem::replace(&mut queue.under_way, true)
        };
        if idle {
            tokio::spawn(drain(Turn { replica: replica.clone(), given_back: false }));
        }
        async move { answered.await.unwrap_or_else(|_| Err(PartitionError::Unknown("a write ended badly".to_owned()))) }
    }
}

fn propose_error(e: ProposeError) -> PartitionError {
    match e {
        ProposeError::NotLeader(hint) => PartitionError::NotLeader { leader: hint.leader, term: hint.term },
        ProposeError::Unknown(why) => PartitionError::Unknown(why),
        ProposeError::Stopped(why) => PartitionError::Stopped(why),
        e @ ProposeError::TooLarge(_) => PartitionError::NotApplied(e.to_string()),
    }
}

fn is_refused(applied: &bytes::Bytes) -> bool {
    ApplyResult::decode(applied).is_ok_and(|result| result.refused)
}

async fn drain(mut turn: Turn) {
    let commits = &turn.replica.commits;
    loop {
        {
            let mut queue = commits.queue.lock();
            if queue.waiting.is_empty() {
                // Under the same lock: whoever queues after this finds nothing under way.
                queue.under_way = false;
                turn.given_back = true;
                return;
            }
        }
        let _round = commits.rounds.join().await;
        let entry = commits.queue.lock().next_entry();
        turn.replica.replicate(entry).await;
    }
}

impl Replica {
    /// Replicates a step in an entry of its own. Returns false if the state machine rejected it.
    pub(super) async fn propose_step(&self, lead: Lead, step: Step) -> Result<bool, PartitionError> {
        let applied = self.group.propose(lead, self.partition.steps(vec![step])).await.map_err(|e| {
            self.forget(lead);
            propose_error(e)
        })?;
        Ok(!is_refused(&applied))
    }

    async fn replicate(&self, entry: Vec<Waiting>) {
        let Some(first) = entry.first().map(|waiting| &waiting.write) else { return };
        let (lead, config) = (first.lead, first.work.config());
        let mut steps = Vec::new();
        let mut effects = Vec::with_capacity(entry.len());
        let mut done = Vec::with_capacity(entry.len());
        // Kept until the outcome is known.
        let mut held = Vec::with_capacity(entry.len());
        let mut answers = Vec::with_capacity(entry.len());
        // An entry belongs to one trace, that of its first traced write; the others link to it.
        let mut traced = Span::none();
        for Waiting { write, span, answer } in entry {
            if traced.is_none() {
                traced = span;
            } else {
                span.follows_from(&traced);
            }
            match write.work {
                Work::Write { request_id, effects: of_write, done: answer, .. } => {
                    effects.push(*of_write);
                    done.push((request_id, answer));
                }
                Work::Step(step) => steps.push(step),
            }
            held.push((write.latch, write.permits));
            answers.push(answer);
        }
        let command = match config {
            Some(config) => self.partition.command(effects, config),
            None => self.partition.steps(steps),
        };
        let outcome = self.group.propose(lead, command).instrument(traced).await;
        let results = match outcome {
            // Steps have no answer of their own.
            Ok(applied) if done.is_empty() => {
                vec![if is_refused(&applied) { Err(closed()) } else { Ok(WriteDone::default()) }; answers.len()]
            }
            Ok(applied) => self.partition.answers(&applied, done),
            Err(e) => {
                if !matches!(e, ProposeError::Stopped(_)) {
                    self.forget(lead);
                }
                vec![Err(propose_error(e)); answers.len()]
            }
        };
        drop(held);
        for (answer, result) in answers.into_iter().zip(results) {
            // The caller may have stopped waiting.
            let _ = answer.send(result);
        }
    }
}
