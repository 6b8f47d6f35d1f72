//! The background task that gives each running transfer a worker, and what the workers share.

use super::bucket::Bucket;
use super::export::{self, Export};
use super::import::{self, Import};
use super::record::{Failure, Job, RUNNING, Transfer, key_of_marker};
use super::turns::Turns;
use crate::backups::loader::with_cause;
use crate::backups::record::read_record;
use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, Mirror, Op, Txn};
use breakwater_resources::{Gateway, Leadership, Pass, Platform, Task, TaskError};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How soon a worker that had to wait is started again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the task on a control node.
pub fn start(platform: &Platform, context: Arc<Context>) {
    let (gateway, leadership) = (platform.gateway.clone(), platform.tasks.leadership().clone());
    let node = Arc::new(Node { context, gateway, leadership, turns: Turns::default() });
    platform.tasks.spawn(TransferTask { node, markers: platform.mirror(RUNNING.as_bytes()) });
}

/// Why a worker stops before its transfer is complete.
#[derive(Debug)]
pub enum Stop {
    /// It waits for something, or another worker has taken over. It continues from the stored progress.
    Paused,
    /// The same after an error, which is logged.
    Retry(String),
    Failed(Failure),
}

impl Stop {
    pub fn retry(cause: impl std::fmt::Display) -> Stop {
        Stop::Retry(cause.to_string())
    }
}

impl From<AwsError> for Stop {
    fn from(error: AwsError) -> Stop {
        Stop::Retry(with_cause(&error))
    }
}

impl From<String> for Stop {
    fn from(cause: String) -> Stop {
        Stop::Retry(cause)
    }
}

pub struct Node {
    pub context: Arc<Context>,
    pub turns: Turns,
    gateway: Arc<dyn Gateway>,
    leadership: Leadership,
}

/// A transfer that this node works on.
pub struct Worker<J> {
    pub transfer: Transfer<J>,
    pub bucket: Bucket,
    /// The revision of the stored record.
    revision: u64,
}

impl<J: Job> Worker<J> {
    /// Stores the transfer, unless another worker has changed it, or it was deleted with its account.
    pub async fn save(&mut self, node: &Node, mut compares: Vec<Compare>, mut ops: Vec<Op>) -> Result<(), Stop> {
        if !node.leadership.is_leader() {
            return Err(Stop::Paused);
        }
        compares.push(Compare::ModRevision(self.transfer.key(), self.revision));
        ops.push(self.transfer.put()?);
        let txn = Txn { compares, success: ops, failure: vec![] };
        let outcome = node.context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(Stop::retry)?;
        if !outcome.succeeded {
            return Err(Stop::Paused);
        }
        self.revision = outcome.revision;
        Ok(())
    }

    /// Makes the transfer COMPLETED, or FAILED if it has a failure.
    pub async fn end(&mut self, node: &Node, unix_ms: i64, mut ops: Vec<Op>) -> Result<(), Stop> {
        self.transfer.ended_unix_ms = Some(unix_ms);
        ops.push(self.transfer.delete_marker());
        self.save(node, vec![], ops).await?;
        let failure = self.transfer.failure.as_ref().map(|failure| &failure.code);
        tracing::info!(arn = self.transfer.arn(), status = self.transfer.status(), failure, "transfer ended");
        Ok(())
    }
}

type Run<J> = for<'n> fn(&'n Node, Worker<J>) -> BoxFuture<'n, Result<(), Stop>>;

struct TransferTask {
    node: Arc<Node>,
    markers: Arc<Mirror>,
}

impl TransferTask {
    /// Does nothing if the marker is of another kind, or has a worker.
    fn spawn<J: Job>(&self, pass: &Pass, marker: &Entry, run: Run<J>) {
        let Some(key) = key_of_marker::<J>(&marker.key) else { return };
        let node = self.node.clone();
        pass.spawn_worker("task.table_transfer", (&marker.key, marker.mod_revision), async move {
            let result = match read_worker(&node, &key).await {
                Ok(Some(worker)) => run(&node, worker).await,
                Ok(None) => Ok(()),
                Err(cause) => Err(Stop::Retry(cause)),
            };
            let cause = match result {
                Ok(()) | Err(Stop::Paused) => return Ok(()),
                Err(Stop::Retry(cause)) => cause,
                Err(Stop::Failed(failure)) => failure.code,
            };
            tokio::time::sleep(RETRY_DELAY).await;
            Err(TaskError::Other(cause))
        });
    }
}

async fn read_worker<J: Job>(node: &Node, key: &[u8]) -> Result<Option<Worker<J>>, String> {
    let Some(entry) = read_record(&node.context, key).await? else { return Ok(None) };
    let transfer: Transfer<J> = from_stored(&entry.value)?;
    let bucket = Bucket { gateway: node.gateway.clone(), location: transfer.location.clone() };
    Ok(transfer.ended_unix_ms.is_none().then_some(Worker { transfer, bucket, revision: entry.mod_revision }))
}

impl Task for TransferTask {
    const NAME: &'static str = "dynamodb.transfers";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.markers)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for marker in self.markers.scan_prefix(RUNNING.as_bytes()) {
            self.spawn::<Import>(pass, &marker, |node, worker| import::run(node, worker).boxed());
            self.spawn::<Export>(pass, &marker, |node, worker| export::run(node, worker).boxed());
            pass.run_again_in(POLL_INTERVAL);
        }
        Ok(())
    }
}
