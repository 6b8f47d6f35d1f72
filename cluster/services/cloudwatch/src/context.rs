//! What the operations share, and CloudWatch's errors.

use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_metrics::{Batcher, MetricName};
use breakwater_metrics_store::{MetricsService, NamePage, Point, Range};
use breakwater_resources::Store;
use breakwater_storage::StorageError;
use breakwater_types::{AccountId, SharedClock};
use std::future::Future;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// Requests that compute metrics at the same time on one node. Each can hold the memory of a [`crate::math::Budget`].
pub const COMPUTATIONS_MAX: usize = 8;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub series: Arc<MetricsService>,
    pub batcher: Batcher,
    /// Of alarms: [`crate::alarms::record::ALARMS`].
    pub alarms: Arc<Mirror>,
    pub sns: Arc<breakwater_sns::Context>,
    /// With [`COMPUTATIONS_MAX`] permits.
    pub computations: Arc<Semaphore>,
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValueException", message.into())
}

pub fn combination(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterCombinationException", message.into())
}

pub fn missing(parameter: &str) -> AwsError {
    AwsError::client("MissingRequiredParameterException", format!("The parameter {parameter} is required."))
}

fn conflict() -> AwsError {
    AwsError::new("ConcurrentModificationException", 429, "Others change the same all the time. Please retry.")
}

/// Reads metrics from this node's replica. Its questions block.
#[derive(Clone)]
pub struct Reader {
    series: Arc<MetricsService>,
    pub account: AccountId,
    pub now_s: i64,
}

impl Reader {
    /// The same, of another account's metrics.
    pub fn of(&self, account: &AccountId) -> Reader {
        Reader { account: account.clone(), ..self.clone() }
    }

    pub fn read(&self, metrics: &[MetricName], range: Range) -> Result<Vec<Vec<Point>>, StorageError> {
        let ids: Vec<_> = metrics.iter().map(MetricName::id).collect();
        self.series.read(&ids, range)
    }

    pub fn list(
        &self,
        namespace: Option<&str>,
        after: Option<&[u8]>,
        limit: usize,
        accepts: &dyn Fn(&MetricName) -> bool,
    ) -> Result<NamePage, StorageError> {
        self.series.list(&self.account, namespace, after, limit, accepts)
    }
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    pub fn now_s(&self) -> i64 {
        self.clock.unix_ms().div_euclid(1_000)
    }

    /// Waits a little for this node's replica: it may be out of touch for a moment, as when a new one leads.
    #[boxed]
    pub async fn reader(&self, account: &AccountId) -> Result<Reader, AwsError> {
        let limit = Instant::now() + PATIENCE;
        while !self.series.is_current() {
            if Instant::now() > limit {
                return Err(AwsError::unavailable("this node's replica of the metrics is behind"));
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(Reader { series: self.series.clone(), account: account.clone(), now_s: self.now_s() })
    }

    /// Answers a question about metrics on a thread that may block.
    pub async fn ask<T: Send + 'static>(
        &self,
        call: &Call,
        question: impl FnOnce(&Reader) -> Result<T, AwsError> + Send + 'static,
    ) -> Result<T, AwsError> {
        let reader = self.reader(&call.scope.account).await?;
        answered(tokio::task::spawn_blocking(move || question(&reader)).await)
    }

    /// Like [`Context::ask`], for work that may need much memory: it waits for its turn.
    pub async fn compute<T: Send + 'static>(
        &self,
        call: &Call,
        work: impl FnOnce(&Reader) -> Result<T, AwsError> + Send + 'static,
    ) -> Result<T, AwsError> {
        let permit = self.computations.clone().acquire_owned().await.map_err(AwsError::internal)?;
        // The thread holds the permit, because it goes on after the call has timed out.
        self.ask(call, move |reader| {
            let _permit = permit;
            work(reader)
        })
        .await
    }

    #[boxed]
    pub async fn take(&self, data: Vec<breakwater_metrics::Datum>) -> Result<(), AwsError> {
        match self.batcher.submit(data).await {
            Ok(()) => Ok(()),
            Err(breakwater_metrics::SubmitError::Full) => {
                Err(AwsError::client("LimitExceededFault", "The region keeps as many metrics as it can."))
            }
            Err(breakwater_metrics::SubmitError::Unavailable(why)) => Err(AwsError::unavailable(why)),
        }
    }
}

fn answered<T>(done: Result<Result<T, AwsError>, tokio::task::JoinError>) -> Result<T, AwsError> {
    done.unwrap_or_else(|e| Err(AwsError::internal(e)))
}
