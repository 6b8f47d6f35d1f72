//! Makes the tasks that send logs in batches send them now, as before the node stops.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// With the time for running calls of functions, it is shorter than the agent's wait for a node that stops.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);

/// A task drops it when it has sent all that it had when it received it.
pub type FlushRequest = oneshot::Sender<()>;
pub type FlushRequests = mpsc::UnboundedReceiver<FlushRequest>;

#[derive(Clone, PartialEq, Eq)]
pub enum LogSource {
    Flows,
    Function,
    /// With its id.
    Balancer(String),
}

#[derive(Default)]
pub struct Flushes(Mutex<Vec<(LogSource, mpsc::UnboundedSender<FlushRequest>)>>);

impl Flushes {
    /// Flushes wait for the calling task until it drops the result.
    pub fn subscribe(&self, source: LogSource) -> FlushRequests {
        let (sender, requests) = mpsc::unbounded_channel();
        let mut tasks = self.0.lock();
        tasks.retain(|(_, task)| !task.is_closed());
        tasks.push((source, sender));
        requests
    }

    /// Flushes the logs of one source, or of all.
    pub async fn run(&self, only: Option<LogSource>) {
        let mut completions = Vec::new();
        for (source, task) in self.0.lock().iter() {
            let (request, completion) = oneshot::channel();
            if only.as_ref().is_none_or(|only| only == source) && task.send(request).is_ok() {
                completions.push(completion);
            }
        }
        if tokio::time::timeout(FLUSH_TIMEOUT, futures::future::join_all(completions)).await.is_err() {
            tracing::warn!("timed out flushing logs, some of their records may be lost");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn a_flush_waits_for_the_running_tasks_of_its_source() {
        let flushes = Flushes::default();
        let mut flows = flushes.subscribe(LogSource::Flows);
        let mut function = flushes.subscribe(LogSource::Function);
        drop(flushes.subscribe(LogSource::Flows));
        let mut flush = pin!(flushes.run(Some(LogSource::Flows)));
        assert!(flush.as_mut().now_or_never().is_none());
        assert!(function.try_recv().is_err());
        drop(flows.try_recv().unwrap());
        assert!(flush.now_or_never().is_some());
    }
}
