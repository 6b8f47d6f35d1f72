//! A service's own Raft group on the control nodes, for data that grows with users' load.
//!
//! The service implements [`GroupService`], whose `serve` runs on the group's leader. [`ServiceGroup::call`] finds that leader from
//! any control node, and repeats a request whose outcome is unknown. So each request must be idempotent, or have an id under which
//! the state machine stores its result: see [`Results`].

mod results;

pub use breakwater_consensus::{Applying, Group, KeyPrefix, StateMachine};
pub use results::Results;

use crate::Platform;
use breakwater_aws::AwsError;
use breakwater_consensus::{Lead, ProposeError, ReadError};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_runtime::slowdown;
use breakwater_storage::StorageError;
use breakwater_transport::{CallError, Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{BootInstant, GroupId, NodeKind, NodeName};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(10);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(200);
/// No attempt begins with less time, so that a caller learns that nothing was done before its own deadline passes.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(300);

/// This node's replica, once it has started.
pub type ReplicaCell = Arc<OnceLock<Arc<Group>>>;

/// The node that runs the replicas.
pub trait GroupHost: Send + Sync + 'static {
    /// Starts the replica as soon as every node knows the group, and maintains its members.
    fn host(&self, id: GroupId, first_format: u32, machine: Arc<dyn StateMachine>) -> ReplicaCell;
}

/// Why an attempt has no response. It is sent between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub enum AttemptError {
    NotLeader(Option<NodeName>),
    NotApplied(String),
    Unknown(String),
}

impl From<StorageError> for AttemptError {
    fn from(error: StorageError) -> Self {
        AttemptError::Unknown(error.to_string())
    }
}

/// A replica whose leadership was just confirmed, so it has applied everything that was acknowledged.
pub struct Leader<'g> {
    pub group: &'g Group,
    lead: Lead,
}

impl Leader<'_> {
    /// Returns the result of applying the command.
    pub async fn propose<R: DeserializeOwned>(&self, command: &(impl Serialize + Sync)) -> Result<R, AttemptError> {
        let command = to_stored(command).map_err(AttemptError::NotApplied)?;
        match self.group.propose(self.lead, command.into()).await {
            Ok(result) => from_stored(&result).map_err(AttemptError::Unknown),
            Err(ProposeError::NotLeader(hint)) => Err(AttemptError::NotLeader(hint.leader)),
            Err(ProposeError::Unknown(reason)) => Err(AttemptError::Unknown(reason)),
            Err(e @ (ProposeError::Stopped(_) | ProposeError::TooLarge(_))) => {
                Err(AttemptError::NotApplied(e.to_string()))
            }
        }
    }
}

pub trait GroupService: Send + Sync + 'static {
    const GROUP: GroupId;
    const KIND: Kind;
    const FIRST_FORMAT: u32;
    type Request: Serialize + DeserializeOwned + Send + Sync;
    type Response: Serialize + DeserializeOwned + Send;

    fn machine(&self) -> Arc<dyn StateMachine>;

    fn serve(
        &self,
        leader: Leader<'_>,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Self::Response, AttemptError>> + Send;
}

pub struct ServiceGroup<S> {
    pub service: S,
    replica: ReplicaCell,
    transport: Arc<Transport>,
    nodes: Vec<NodeName>,
}

impl<S: GroupService> ServiceGroup<S> {
    pub fn start(platform: &Platform, service: S) -> Arc<Self> {
        let group = Arc::new(ServiceGroup {
            replica: platform.groups.host(S::GROUP, S::FIRST_FORMAT, service.machine()),
            service,
            transport: platform.transport.clone(),
            nodes: platform.control_nodes.clone(),
        });
        platform.transport.register(S::KIND, &[NodeKind::Control], group.clone());
        group
    }

    pub fn replica(&self) -> Option<&Arc<Group>> {
        self.replica.get()
    }

    /// Has the leader serve a request. After a status of 503 nothing was changed; after 500 that is unknown.
    pub async fn call(&self, request: &S::Request, deadline: Instant) -> Result<S::Response, AwsError> {
        let mut hint = None;
        let mut delay = RETRY_DELAY;
        let mut may_have_applied = false;
        let mut attempts = 0;
        // After a suspension, the group may no longer have the result of an earlier attempt.
        let expires = BootInstant::now() + deadline.saturating_duration_since(Instant::now());
        loop {
            // A replica that is being rebuilt knows no leader, and one that is cut off may know a former one.
            let current = self.replica().filter(|_| attempts % 2 == 0).and_then(|group| group.leader().leader);
            let node = hint.take().or(current).or_else(|| self.nodes.iter().cycle().nth(attempts / 2).cloned());
            let node = node.ok_or_else(|| AwsError::unavailable("no control node is known"))?;
            let reason = match self.attempt(&node, request, deadline.min(Instant::now() + ATTEMPT_TIMEOUT)).await {
                Ok(response) => return Ok(response),
                Err(AttemptError::NotLeader(leader)) => {
                    hint = leader.filter(|leader| *leader != node);
                    "it is not the leader".to_owned()
                }
                Err(AttemptError::NotApplied(reason)) => reason,
                Err(AttemptError::Unknown(reason)) => {
                    may_have_applied = true;
                    reason
                }
            };
            if Instant::now() + delay + ATTEMPT_TIME_MIN >= deadline || BootInstant::now() >= expires {
                let cause = format!("{node}: {reason}");
                return Err(if may_have_applied { AwsError::internal(cause) } else { AwsError::unavailable(cause) });
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY_MAX);
            attempts += 1;
        }
    }

    async fn attempt(
        &self,
        node: &NodeName,
        request: &S::Request,
        until: Instant,
    ) -> Result<S::Response, AttemptError> {
        if node == self.transport.name() {
            let served = tokio::time::timeout_at(until + slowdown::grace(), self.serve_here(request)).await;
            return served.unwrap_or_else(|_| Err(AttemptError::Unknown("no quorum responded in time".to_owned())));
        }
        let payload = to_stored(request).map_err(AttemptError::NotApplied)?;
        match self.transport.call(node, S::KIND, S::GROUP.0, payload.into(), until).await {
            Ok(response) => from_stored(&response).map_err(AttemptError::Unknown)?,
            Err(e @ (CallError::Unknown(_) | CallError::Refused(Refusal::Failed, _))) => {
                Err(AttemptError::Unknown(e.to_string()))
            }
            Err(e @ (CallError::NotSent(_) | CallError::Refused(..))) => Err(AttemptError::NotApplied(e.to_string())),
        }
    }

    async fn serve_here(&self, request: &S::Request) -> Result<S::Response, AttemptError> {
        let group = self.replica().ok_or_else(|| AttemptError::NotApplied("its replica has not started".to_owned()))?;
        match group.lead().await {
            Ok(lead) => self.service.serve(Leader { group, lead }, request).await,
            Err(ReadError::NotLeader(hint)) => Err(AttemptError::NotLeader(hint.leader)),
            Err(ReadError::NotConfirmed(reason) | ReadError::Stopped(reason)) => Err(AttemptError::NotApplied(reason)),
        }
    }
}

impl<S: GroupService> Handler for ServiceGroup<S> {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: S::Request = from_stored(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let response = self.serve_here(&request).await;
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// The error for a key or a record of a group's state that can't be read.
pub fn corrupt(what: impl Into<String>) -> StorageError {
    StorageError::Corrupt { place: "a service's group".to_owned(), what: what.into() }
}
