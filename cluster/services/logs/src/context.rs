//! The state that the operations and tasks share.

use crate::errors::{invalid, not_found, unexpected_response};
use crate::events::SpanCache;
use crate::record::{GROUP, GROUPS, LogGroup, PREFIX, STREAM, TAGGED_GROUP, key, parse_identifier};
use breakwater_aws::{Authorizer, AwsError, Call};
use breakwater_blobs::Blobs;
use breakwater_logs_store::{
    self as store, Action, GroupRef, LogMachine, LogService, Outcome, Request, Response, View,
};
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_resources::functions::Functions;
use breakwater_resources::service_group::ServiceGroup;
use breakwater_resources::{
    Api, Change, Drops, Evaluator, Limits, Location, Paging, Platform, ResourceKind, ServiceContext, Tagging,
};
use breakwater_service_keys::{DataKeyCache, Keys, ServiceKeys};
use breakwater_types::{Formats, SharedClock};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);
/// Each evaluation gets about a megabyte of events.
pub const EVALUATOR: Evaluator =
    Evaluator::new("logs.events").with_limits(Limits { steps: 200_000_000, bytes: 1 << 30 });

pub const API: Api = Api {
    invalid,
    conflict: || {
        AwsError::client("OperationAbortedException", "The resource was modified concurrently. Retry the request.")
    },
    tagging: Tagging { member: "tags", is_map: true, too_many_code: Some("TooManyTagsException"), ..Tagging::DEFAULT },
    paging: Paging { token: "nextToken", size_max: 50, ..Paging::DEFAULT },
    ..Api::new("logs")
};

pub struct Context {
    pub(crate) meta: MetaClient,
    pub(crate) mirror: Arc<Mirror>,
    group: Arc<ServiceGroup<LogService>>,
    pub(crate) blobs: Arc<Blobs>,
    pub(crate) segment_spans: SpanCache,
    pub(crate) clock: SharedClock,
    pub(crate) formats: Arc<Formats>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) functions: Arc<Functions>,
    /// As `logs.us-east-1.amazonaws.com`.
    pub(crate) regional_principal: &'static str,
    pub(crate) keys: ServiceKeys,
    pub(crate) data_keys: DataKeyCache,
    pub(crate) drops: Arc<Drops>,
    /// The service's own metrics.
    pub(crate) metrics: Arc<Minute>,
    /// Sends those of metric filters.
    pub(crate) filter_metrics: tokio::sync::Mutex<MetricSender>,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[TAGGED_GROUP];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn data_plane_mirror(&self) -> Option<&Mirror> {
        Some(&self.mirror)
    }

    fn kind_of(arn: &str) -> Result<ResourceKind, AwsError> {
        let is_group = TAGGED_GROUP.matches(arn) && arn.split(':').count() == 7;
        if is_group { Ok(TAGGED_GROUP) } else { Err(AwsError::client("ValidationException", "Invalid resourceArn")) }
    }

    /// A query is authorized by its first log group here, and by the others in its handler.
    fn locate<'c>(
        &'c self,
        call: &'c Call,
        kind: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        Box::pin(async move {
            let of_query = crate::queries::first_group(self, call, name).await?;
            let name = of_query.as_deref().unwrap_or(name);
            let (path, group) = parse_identifier(&call.scope, name).ok_or_else(|| not_found("log group"))?;
            let arn = kind.arn(&call.scope, if kind == STREAM { path } else { group });
            Ok(Location { key: key(GROUPS, &call.scope.account, group), arn })
        })
    }
}

impl Context {
    pub(crate) fn start(platform: &Platform, bytes_max: u64, keys: Arc<Keys>) -> Context {
        let clock = platform.clock.clone();
        let sender = || MetricSender::new(platform.transport.clone(), platform.control_nodes.clone());
        let metrics = Arc::<Minute>::default();
        publish(sender(), clock.clone(), metrics.clone());
        let keys = ServiceKeys::new(platform, keys, "logs.amazonaws.com");
        Context {
            meta: platform.meta.clone(),
            mirror: platform.mirror(PREFIX.as_bytes()),
            group: ServiceGroup::start(
                platform,
                LogService { machine: Arc::default(), clock: clock.clone(), bytes_max },
            ),
            blobs: platform.blobs.clone(),
            drops: platform.drops.clone(),
            segment_spans: SpanCache::default(),
            clock,
            formats: platform.formats.clone(),
            authorizer: platform.authorizer.clone(),
            functions: platform.functions.clone(),
            regional_principal: format!("logs.{}.amazonaws.com", platform.region).leak(),
            data_keys: DataKeyCache::new(keys.clone()),
            keys,
            metrics,
            filter_metrics: sender().into(),
        }
    }

    pub(crate) async fn log_group(&self, call: &Call, identifier: &str) -> Result<LogGroup, AwsError> {
        Ok(self.get(call, identifier).await?.record)
    }

    /// Reads the mirror, and the control store only for a log group that the mirror lacks.
    pub(crate) async fn cached(&self, call: &Call, name: &str) -> Result<LogGroup, AwsError> {
        match self.mirror.get(&GROUP.key(&call.scope, name)) {
            Some(entry) => from_stored(&entry.value).map_err(AwsError::internal),
            None => self.log_group(call, name).await,
        }
    }

    /// Like [`ServiceContext::commit`]. It also waits for the mirror, so that the caller's next events on this node see the change.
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
    pub(crate) fn machine(&self) -> &LogMachine {
        &self.group.service.machine
    }

    /// Waits until this node's replica has everything that was acknowledged so far.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<(), AwsError> {
        let Response::Version(version) = self.group.call(&Request::Version, deadline).await? else {
            return Err(unexpected_response());
        };
        match self.machine().wait_for(version, deadline - Duration::from_millis(200)).await {
            true => Ok(()),
            false => Err(AwsError::unavailable("this node's replica of the logs is behind")),
        }
    }

    /// Catches up, and opens a view of a log group.
    pub(crate) async fn view(&self, group: u64, deadline: Instant) -> Result<View, AwsError> {
        self.catch_up(deadline).await?;
        let replica =
            self.group.replica().ok_or_else(|| AwsError::unavailable("the replica of the logs has not started"))?;
        View::open(replica, group).map_err(AwsError::internal)
    }

    pub(crate) async fn change(&self, group: GroupRef, action: Action, deadline: Instant) -> Result<Outcome, AwsError> {
        match self
            .group
            .call(&Request::Change(store::Change { request: rand::random(), group, action }), deadline)
            .await?
        {
            Response::Changed(outcome) => Ok(outcome),
            Response::Full => {
                let message =
                    "The logs have reached their quota of bytes. Delete log groups, or shorten their retention.";
                Err(AwsError::client("ThrottlingException", message))
            }
            Response::Version(_) => Err(unexpected_response()),
        }
    }
}
