//! The agent of Systems Manager, on hosts and in instances.
//!
//! [`Agent::run`] polls for orders. Each command has an [`entry`] in the [`journal`], and an [`execution`] that takes it
//! through its steps. A step's script is the child of a [`runner`], a process that outlives the agent.
//!
//! Invariants:
//! - The start of a step is on disk before the step runs. A step whose result is lost fails, and never runs again.
//! - A command is in the journal from its first step until well after its final report was acknowledged.

mod entry;
mod execution;
mod facts;
pub mod host;
pub mod instance;
mod journal;
pub mod link;
mod output;
pub mod runner;
mod script;

use crate::packages;
use breakwater_commands_contract::AgentRequest;
use breakwater_commands_contract::nodes::NodeFacts;
use breakwater_commands_contract::orders::{Poll, Work};
use execution::Execution;
use journal::{Journal, Log};
use link::Link;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, Semaphore, watch};
use tokio::time::Instant;

/// The steps that run at once, each of another command.
const CONCURRENCY_MAX: u32 = 16;
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);
/// The least time between two polls that bring no new work.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeType {
    Instance,
    Host,
}

struct Agent {
    node_type: NodeType,
    link: Link,
    journal: Journal,
    facts: NodeFacts,
    accepts_commands: watch::Receiver<bool>,
    /// The commands whose final report hasn't been acknowledged, each with whether it is cancelled.
    active: Mutex<BTreeMap<String, watch::Sender<bool>>>,
    running_steps: Semaphore,
    /// A command that reboots the instance holds it for writing, so that no step starts.
    reboot: RwLock<()>,
}

struct Backoff(Duration);

impl Backoff {
    fn new() -> Backoff {
        Backoff(RETRY_DELAY_MIN)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = (self.0 * 2).min(RETRY_DELAY_MAX);
    }
}

impl Agent {
    fn new(
        node_type: NodeType,
        link: Link,
        journal: PathBuf,
        facts: NodeFacts,
        accepts_commands: watch::Receiver<bool>,
    ) -> Arc<Agent> {
        Arc::new(Agent {
            node_type,
            link,
            journal: Journal::new(journal),
            facts,
            accepts_commands,
            active: Mutex::default(),
            running_steps: Semaphore::new(CONCURRENCY_MAX as usize),
            reboot: RwLock::default(),
        })
    }

    /// Never returns.
    async fn run(self: Arc<Self>, may_run_apt: bool) {
        let recovered = self.recover().await;
        let recovered: Vec<Execution> = recovered.into_iter().map(|log| self.register(log)).collect();
        let (wants_advisories, receiver) = watch::channel(false);
        // The journal may come from a snapshot, so its commands go on only when those to be cancelled are known.
        let mut work = self.poll(false, true).await;
        self.cancel(&work.cancel);
        for execution in recovered {
            tokio::spawn(execution.run());
        }
        wants_advisories.send_replace(work.wants_advisories);
        tokio::spawn(packages::run(self.link.clone(), may_run_apt, receiver));
        let mut next_poll = Instant::now();
        loop {
            let wants = work.wants_advisories;
            wants_advisories.send_if_modified(|current| std::mem::replace(current, wants) != wants);
            if !self.accept(work) {
                tokio::time::sleep_until(next_poll).await;
            }
            next_poll = Instant::now() + POLL_INTERVAL_MIN;
            work = self.poll(wants, false).await;
        }
    }

    /// Without its journal the agent could run a command twice, so it waits until it can read it.
    async fn recover(&self) -> Vec<Log> {
        loop {
            match self.journal.recover() {
                Ok(logs) => return logs,
                Err(error) => tracing::warn!(%error, "failed to read the journal of commands, will retry"),
            }
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
    }

    /// Retries until a control node responds.
    async fn poll(&self, wants_advisories: bool, is_first: bool) -> Work {
        let (mut backoff, mut accepts_commands) = (Backoff::new(), self.accepts_commands.clone());
        let mut is_refused = false;
        loop {
            let facts = NodeFacts { accepts_commands: *accepts_commands.borrow_and_update(), ..self.facts.clone() };
            let (active, cancelling) = {
                let active = self.active.lock();
                let cancelled = active.iter().filter(|(_, is_cancelled)| *is_cancelled.borrow());
                (active.keys().cloned().collect(), cancelled.map(|(id, _)| id.clone()).collect())
            };
            let request = AgentRequest::Poll(Poll { facts, active, cancelling, wants_advisories, is_first });
            let failure = tokio::select! {
                response = self.link.call(request) => match response {
                    Ok(work) => return work,
                    Err(failure) => failure,
                },
                Ok(()) = accepts_commands.changed() => continue,
            };
            if failure.is_retryable || std::mem::replace(&mut is_refused, true) {
                tracing::debug!(%failure, "failed to poll for commands, will retry");
            } else {
                tracing::info!(%failure, "Systems Manager refused this node, will retry");
            }
            backoff.wait().await;
        }
    }

    /// Returns whether any command was new.
    fn accept(self: &Arc<Self>, work: Work) -> bool {
        let mut has_new = false;
        for order in work.orders {
            let id = &order.command_id;
            if !journal::is_valid_id(id) {
                tracing::warn!("ignoring a command with a malformed id");
            } else if !self.active.lock().contains_key(id) && !self.journal.is_finished(id) {
                tracing::info!(command = id, "received command");
                tokio::spawn(self.register(self.journal.begin(order)).run());
                has_new = true;
            }
        }
        self.cancel(&work.cancel);
        has_new
    }

    fn register(self: &Arc<Self>, log: Log) -> Execution {
        let (cancel, is_cancelled) = watch::channel(false);
        self.active.lock().insert(log.entry().order.command_id.clone(), cancel);
        Execution::new(self.clone(), log, is_cancelled)
    }

    fn cancel(&self, ids: &[String]) {
        let active = self.active.lock();
        for cancel in ids.iter().filter_map(|id| active.get(id)) {
            cancel.send_replace(true);
        }
    }
}
