//! Combines the data points of concurrent requests into batches.

use crate::datum::Datum;
use crate::sender::{MetricSender, SendError};
use breakwater_build::boxed;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// The maximum number of queued requests. Further requests are rejected.
const QUEUE_MAX: usize = 4_096;
/// The limits of a batch, which becomes one entry of the Raft log.
const DATA_MAX: usize = 10_000;
const BYTES_MAX: usize = 1 << 20;
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(8);

/// The reason that data points were not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubmitError {
    /// The limit on the number of series is reached.
    Full,
    /// A temporary failure. The data points may or may not have been stored.
    Unavailable(String),
}

struct QueuedRequest {
    data: Vec<Datum>,
    response: oneshot::Sender<Result<(), SubmitError>>,
}

#[derive(Clone)]
pub struct Batcher(mpsc::Sender<QueuedRequest>);

impl Batcher {
    pub fn start(sender: MetricSender) -> Batcher {
        let (queue, pending) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(forward(sender, pending));
        Batcher(queue)
    }

    /// Returns once a quorum has stored the data points.
    #[boxed]
    pub async fn submit(&self, data: Vec<Datum>) -> Result<(), SubmitError> {
        let (response, receiver) = oneshot::channel();
        let full = |_| SubmitError::Unavailable("too many requests are queued".to_owned());
        self.0.try_send(QueuedRequest { data, response }).map_err(full)?;
        receiver.await.unwrap_or_else(|_| Err(SubmitError::Unavailable("this node is shutting down".to_owned())))
    }
}

async fn forward(mut sender: MetricSender, mut pending: mpsc::Receiver<QueuedRequest>) {
    let mut next = None;
    loop {
        let first = match next.take() {
            Some(first) => first,
            None => match pending.recv().await {
                Some(first) => first,
                None => return,
            },
        };
        let (mut data, mut responses) = (first.data, vec![first.response]);
        let mut bytes: usize = data.iter().map(Datum::bytes).sum();
        while let Ok(more) = pending.try_recv() {
            let more_bytes = more.data.iter().map(Datum::bytes).sum::<usize>();
            if data.len() + more.data.len() > DATA_MAX || bytes + more_bytes > BYTES_MAX {
                next = Some(more);
                break;
            }
            bytes += more_bytes;
            data.extend(more.data);
            responses.push(more.response);
        }
        let outcome = match sender.send_batch(data, Instant::now() + SUBMIT_TIMEOUT).await {
            Ok(()) => Ok(()),
            Err(SendError::Full) => Err(SubmitError::Full),
            Err(SendError::Unavailable(reason)) => Err(SubmitError::Unavailable(reason)),
        };
        for response in responses {
            // The caller may have been cancelled.
            let _ = response.send(outcome.clone());
        }
    }
}
