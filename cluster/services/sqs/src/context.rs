//! The state that the operations and tasks share.

use crate::Settings;
use crate::errors::{invalid, no_queue, unexpected_response};
use crate::record::{Address, PREFIX, QUEUE, Queue};
use breakwater_aws::{Arn, Authorizer, AwsError, Call};
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_metrics::{MetricName, MetricSender, Minute, Unit, publish};
use breakwater_rehearsal::Rehearsals;
use breakwater_resources::service_group::ServiceGroup;
use breakwater_resources::{Api, Change, Location, Paging, Platform, ResourceKind, ServiceContext, Tagging, Tags};
use breakwater_service_keys::{DataKeyCache, Keys, ServiceKeys};
use breakwater_sqs_store::{
    self as store, Action, Counts, Outcome, QueueMachine, QueueRef, QueueService, Request, Response,
};
use breakwater_types::{Formats, Region, SharedClock};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);

pub const API: Api = Api {
    invalid: |message| invalid(message),
    conflict: || AwsError::unavailable("the queue was modified concurrently"),
    tagging: Tagging { add: "TagQueue", remove: "UntagQueue", list: "ListQueueTags", is_map: true, ..Tagging::DEFAULT },
    paging: Paging { size_max: 1_000, ..Paging::DEFAULT },
    ..Api::new("sqs")
};

pub struct Context {
    pub(crate) meta: MetaClient,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) group: Arc<ServiceGroup<QueueService>>,
    pub(crate) region: Region,
    pub(crate) clock: SharedClock,
    pub(crate) formats: Arc<Formats>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) rehearsals: Arc<Rehearsals>,
    pub(crate) keys: ServiceKeys,
    pub(crate) data_keys: DataKeyCache,
    metrics: Arc<Minute>,
    url: String,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[QUEUE];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn data_plane_mirror(&self) -> Option<&Mirror> {
        Some(&self.mirror)
    }

    fn kind_of(_url: &str) -> Result<ResourceKind, AwsError> {
        Ok(QUEUE)
    }

    /// Text that names no queue gets a key that no queue has. Its handler returns the error.
    fn locate<'c>(
        &'c self,
        call: &'c Call,
        _: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        let address = Address::parse(&call.scope, name)
            .unwrap_or_else(|_| Address { account: call.scope.account.clone(), name: "*" });
        let arn = Arn::raw(format!("arn:aws:sqs:{}:{}:{}", self.region, address.account, address.name));
        Box::pin(std::future::ready(Ok(Location { key: address.key(), arn })))
    }

    fn admit_tags<'c>(&'c self, call: &'c Call, url: &'c str, _: &'c Tags) -> BoxFuture<'c, Result<(), AwsError>> {
        Box::pin(std::future::ready(check_owner(call, url)))
    }
}

/// As at AWS, no policy lets another account change a queue.
pub fn check_owner(call: &Call, url: &str) -> Result<(), AwsError> {
    if Address::parse(&call.scope, url)?.account == call.scope.account {
        return Ok(());
    }
    Err(AwsError::access_denied("Only the account that owns a queue can perform this action."))
}

impl Context {
    pub(crate) fn start(platform: &Platform, settings: Settings, keys: Arc<Keys>) -> Context {
        let clock = platform.clock.clone();
        let (formats, bytes_max) = (platform.formats.clone(), settings.bytes_max);
        let service = QueueService { machine: Arc::default(), clock: clock.clone(), formats, bytes_max };
        let metrics = Arc::<Minute>::default();
        publish(
            MetricSender::new(platform.transport.clone(), platform.control_nodes.clone()),
            clock.clone(),
            metrics.clone(),
        );
        let keys = ServiceKeys::new(platform, keys, "sqs.amazonaws.com");
        Context {
            meta: platform.meta.clone(),
            mirror: platform.mirror(PREFIX.as_bytes()),
            group: ServiceGroup::start(platform, service),
            region: platform.region.clone(),
            clock,
            formats: platform.formats.clone(),
            authorizer: platform.authorizer.clone(),
            rehearsals: platform.rehearsals.clone(),
            data_keys: DataKeyCache::new(keys.clone()),
            keys,
            metrics,
            url: settings.url,
        }
    }

    pub(crate) fn url_of(&self, call: &Call, queue: &Queue) -> String {
        let path = format!("{}/{}", queue.scope.account, queue.name);
        match call.provenance.host.as_ref().and_then(|host| host.to_str().ok()) {
            Some(host) => format!("{}://{host}/{path}", if call.secure { "https" } else { "http" }),
            None => format!("{}/{path}", self.url.trim_end_matches('/')),
        }
    }

    /// Reads the mirror, and the control store only for a queue that the mirror lacks.
    pub(crate) async fn find_cached(
        &self,
        address: &Address<'_>,
        deadline: Instant,
    ) -> Result<Option<Queue>, AwsError> {
        let key = address.key();
        let stored = match self.mirror.get(&key) {
            Some(entry) => Some(entry.value.clone()),
            None => self.meta.get(&key, deadline).await.map_err(AwsError::unavailable)?.map(|entry| entry.value),
        };
        stored.map(|stored| from_stored(&stored).map_err(AwsError::internal)).transpose()
    }

    /// For operations on messages.
    pub(crate) async fn cached(&self, call: &Call, url: &str) -> Result<Queue, AwsError> {
        self.find_cached(&Address::parse(&call.scope, url)?, call.deadline).await?.ok_or_else(no_queue)
    }

    /// Like [`ServiceContext::commit`]. It also waits for the mirror, so that the caller's next message on this node sees the change.
    pub(crate) async fn commit_and_mirror<'p, F>(
        &self,
        call: &Call,
        plan: impl FnMut() -> F + Send,
    ) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        let (response, revision) = self.store().commit(call, plan).await?;
        self.mirror.wait_for(revision, Instant::now() + MIRROR_TIMEOUT).await;
        Ok(response)
    }

    /// This node's replica, which may lag.
    pub(crate) fn machine(&self) -> &QueueMachine {
        &self.group.service.machine
    }

    pub(crate) async fn change(&self, queue: QueueRef, action: Action, deadline: Instant) -> Result<Outcome, AwsError> {
        match self
            .group
            .call(&Request::Change(store::Change { request: rand::random(), queue, action }), deadline)
            .await?
        {
            Response::Changed(outcome) => Ok(outcome),
            Response::Full => {
                let message = "The queues have reached their quota of bytes. Delete messages, and retry the request.";
                Err(AwsError::new("RequestThrottled", 403, message))
            }
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) async fn counts(&self, queue: &Queue, deadline: Instant) -> Result<Counts, AwsError> {
        match self.group.call(&Request::Counts { queue: queue.id }, deadline).await? {
            Response::Counts(counts) => Ok(counts),
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) fn measure(&self, queue: &Queue, name: &str, unit: Unit, value: usize) {
        let metric = MetricName::new(&queue.scope.account, "AWS/SQS", name, &[("QueueName", &queue.name)]);
        self.metrics.add(metric, unit, value as f64);
    }
}
