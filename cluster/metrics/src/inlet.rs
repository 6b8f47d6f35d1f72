//! Takes values that somebody waits for, and sends those that came meanwhile together.

use crate::courier::{Failed, MetricSender};
use crate::datum::Datum;
use breakwater_build::boxed;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Requests that wait at most; then more are refused.
const WAITING_MAX: usize = 4_096;
/// One parcel is one entry of the group's log.
const DATA_MAX: usize = 10_000;
const BYTES_MAX: usize = 1 << 20;
const DEADLINE: Duration = Duration::from_secs(8);

/// Why values weren't taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubmitError {
    /// There are too many series already.
    Full,
    /// For now. Whether they were kept isn't known.
    Unavailable(String),
}

struct Waiting {
    data: Vec<Datum>,
    answer: oneshot::Sender<Result<(), SubmitError>>,
}

#[derive(Clone)]
pub struct Batcher(mpsc::Sender<Waiting>);

impl Batcher {
    pub fn start(courier: MetricSender) -> Batcher {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        tokio::spawn(forward(courier, waiting));
        Batcher(queue)
    }

    /// A quorum has them when it returns.
    #[boxed]
    pub async fn submit(&self, data: Vec<Datum>) -> Result<(), SubmitError> {
        let (answer, answered) = oneshot::channel();
        let full = |_| SubmitError::Unavailable("too many requests wait".to_owned());
        self.0.try_send(Waiting { data, answer }).map_err(full)?;
        answered.await.unwrap_or_else(|_| Err(SubmitError::Unavailable("this node ends".to_owned())))
    }
}

async fn forward(mut courier: MetricSender, mut waiting: mpsc::Receiver<Waiting>) {
    let mut next = None;
    loop {
        let first = match next.take() {
            Some(first) => first,
            None => match waiting.recv().await {
                Some(first) => first,
                None => return,
            },
        };
        let (mut data, mut answers) = (first.data, vec![first.answer]);
        let mut bytes: usize = data.iter().map(Datum::bytes).sum();
        while let Ok(more) = waiting.try_recv() {
            let more_bytes = more.data.iter().map(Datum::bytes).sum::<usize>();
            if data.len() + more.data.len() > DATA_MAX || bytes + more_bytes > BYTES_MAX {
                next = Some(more);
                break;
            }
            bytes += more_bytes;
            data.extend(more.data);
            answers.push(more.answer);
        }
        let outcome = match courier.bring(data, Instant::now() + DEADLINE).await {
            Ok(()) => Ok(()),
            Err(Failed::Full) => Err(SubmitError::Full),
            Err(Failed::Away(why)) => Err(SubmitError::Unavailable(why)),
        };
        for answer in answers {
            // Its caller may have left.
            let _ = answer.send(outcome.clone());
        }
    }
}
