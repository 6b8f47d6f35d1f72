//! A worker's wait for signals.

use super::Address;
use super::inbox::{self, Inbox, Signal};
use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::stack::Stop;
use serde::Serialize;

/// The state of a resource's latest wait, from which the next leader resumes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// What is waited for, in which phase of which operation.
    pub step: String,
    pub deadline_unix_ms: i64,
    /// The number of signals that have an event.
    pub reported: usize,
    /// These belong to the request of a custom resource.
    pub request_id: String,
    pub secret: String,
    pub is_sent: bool,
}

pub enum Outcome {
    Succeeded(Vec<Signal>),
    Failed(Signal),
    TimedOut { received: usize },
}

impl Worker {
    /// Identifies a step in the current phase of the current operation.
    pub fn step(&self, purpose: &str) -> String {
        let stack = &self.stack;
        format!("{purpose}/{}/{}/{}", stack.status, stack.started_unix_ms, stack.update.continuations)
    }

    /// Returns false if the wait has begun before. The caller stores the resource.
    pub fn begin_wait(&mut self, purpose: &str, timeout_s: u32) -> bool {
        let step = self.step(purpose);
        let is_new = self.details.wait.step != step;
        if is_new {
            let deadline_unix_ms = self.ctx.clock.unix_ms() + i64::from(timeout_s) * 1_000;
            self.details.wait = Wait { step, deadline_unix_ms, ..Wait::default() };
        }
        is_new
    }

    /// Makes a URL accept messages.
    pub async fn open_url(&self, address: &Address) -> Result<(), Stop> {
        let create = put(address.key(), &Inbox::default()).map_err(|_| Stop::Retry)?;
        let compares = vec![Compare::Absent(address.key()), Compare::Exists(self.stack.key())];
        inbox::write(&self.ctx, compares, vec![create]).await.map(drop).map_err(|_| Stop::Retry)
    }

    pub async fn close_url(&self, address: &Address) -> Result<(), Stop> {
        let delete = Op::Delete { key: address.key() };
        inbox::write(&self.ctx, vec![], vec![delete]).await.map(drop).map_err(|_| Stop::Retry)
    }

    /// Returns None if the inbox doesn't exist.
    pub async fn signals(&self, key: &[u8]) -> Result<Option<Vec<Signal>>, Stop> {
        let stored = inbox::read::<Inbox>(&self.ctx, key).await.map_err(|_| Stop::Retry)?;
        Ok(stored.map(|stored| stored.record.signals))
    }

    /// Polls an inbox until it has `count` successes or one failure, or the deadline of the wait has passed.
    pub async fn wait_for_signals(&mut self, key: &[u8], count: usize, has_events: bool) -> Result<Outcome, Stop> {
        loop {
            // The clock is read first, so that a signal that was accepted in time counts.
            let is_late = self.ctx.clock.unix_ms() >= self.details.wait.deadline_unix_ms;
            let mut signals = self.signals(key).await?.unwrap_or_default();
            signals.truncate(count);
            for (index, signal) in signals.iter().enumerate() {
                if !signal.is_success {
                    return Ok(Outcome::Failed(signal.clone()));
                }
                if has_events && index >= self.details.wait.reported {
                    self.details.wait.reported = index + 1;
                    let reason = format!("Received SUCCESS signal with UniqueId {}", signal.unique_id);
                    self.set_status("CREATE_IN_PROGRESS", reason).await?;
                }
            }
            match signals.len() {
                received if received == count => return Ok(Outcome::Succeeded(signals)),
                received if is_late => return Ok(Outcome::TimedOut { received }),
                _ => self.pause().await?,
            }
        }
    }
}
