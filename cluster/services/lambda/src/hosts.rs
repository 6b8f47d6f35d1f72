//! Chooses the compute-node for a call.
//!
//! Rendezvous hashing gives each function an order of the hosts, on which all control nodes agree. The first reachable
//! one is its home: it has the warm environments, and counts the reserved concurrency. A call moves to the next host only
//! if it is certain that its handler hasn't started.

use crate::errors::{invalid, throttled};
use crate::record::Version;
use breakwater_aws::AwsError;
use breakwater_lambda_contract::{
    Completion, Invocation, NodeRequest, Outcome, Readiness, Response, START_TIMEOUT, Setup,
};
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_message, to_stored};
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_resources::{Platform, TaskError};
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::{NodeKind, NodeName};
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub const RESERVED_LIMIT: &str = "ReservedFunctionConcurrentInvocationLimitExceeded";
/// For the requests to which a host responds at once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// An unreachable host is tried last for this time, so that few calls wait for its connection.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

type MakeSetup<'s> = dyn Fn() -> BoxFuture<'s, Result<Setup, AwsError>> + Sync + 's;

enum HostError {
    /// The request had no effect, and may succeed later.
    NotApplied(String),
    /// The request had no effect, and this host will refuse it again.
    Rejected(String),
    Unknown(String),
}

pub struct Hosts {
    transport: Arc<Transport>,
    nodes: Arc<Mirror>,
    unreachable: Mutex<HashMap<NodeName, Instant>>,
}

fn prepare_request(version: &Version) -> NodeRequest {
    NodeRequest::Prepare { runtime: version.runtime.clone(), architecture: version.architecture.clone() }
}

/// Combines the responses of the hosts, with None for an unreachable one. A function waits for every host that is
/// installing, because its home may be among them.
fn combine(responses: Vec<Option<Readiness>>) -> Readiness {
    let precedence = |response: &Option<Readiness>| match response {
        Some(Readiness::Installing(_)) => 0,
        Some(Readiness::Ready) => 1,
        Some(Readiness::Failed(_)) => 2,
        None => 3,
        Some(Readiness::Unavailable(_)) => 4,
    };
    match responses.into_iter().min_by_key(precedence) {
        Some(Some(readiness)) => readiness,
        Some(None) => Readiness::Installing("waiting for a compute-node".to_owned()),
        None => Readiness::Unavailable("there is no compute-node for it".to_owned()),
    }
}

pub fn cannot_run(reason: &str) -> AwsError {
    invalid(format!("This Region can't run the function: {reason}"))
}

impl Hosts {
    pub fn new(platform: &Platform) -> Hosts {
        Hosts { transport: platform.transport.clone(), nodes: platform.nodes.clone(), unreachable: Mutex::default() }
    }

    fn all(&self) -> impl Iterator<Item = NodeRecord> {
        NodeRecord::of_kind(&self.nodes, NodeKind::Compute).into_iter()
    }

    /// A function in a VPC runs only in the zones of its subnets.
    fn eligible(&self, version: &Version) -> Vec<NodeName> {
        let has_subnet = |node: &NodeRecord| {
            version.vpc.as_ref().is_none_or(|vpc| node.zone.as_ref().is_some_and(|zone| vpc.zones.contains(zone)))
        };
        let hosts = if version.vpc.is_some() {
            NodeRecord::zonal_hosts(&self.nodes)
        } else {
            self.all().filter(|node| !node.is_draining).collect()
        };
        hosts.into_iter().filter(has_subnet).map(|node| node.name).collect()
    }

    fn ranked(&self, key: &str, version: &Version) -> Vec<NodeName> {
        let seed = xxh3_64(key.as_bytes());
        let mut hosts = self.eligible(version);
        hosts.sort_by_cached_key(|host| {
            let has_failed = self.unreachable.lock().get(host).is_some_and(|since| since.elapsed() < RECONNECT_DELAY);
            (has_failed && !self.transport.is_connected(host), xxh3_64_with_seed(host.as_str().as_bytes(), seed))
        });
        hosts
    }

    async fn call<T: DeserializeOwned>(
        &self,
        host: &NodeName,
        request: &NodeRequest,
        timeout: Duration,
    ) -> Result<T, HostError> {
        let payload = to_stored(request).map_err(HostError::Rejected)?.into();
        let sent = self.transport.call(host, Kind::Functions, 0, payload, Instant::now() + timeout).await;
        let response = sent.map_err(|error| {
            self.unreachable.lock().insert(host.clone(), Instant::now());
            let reason = format!("{host}: {error}");
            match error {
                CallError::Unknown(_) | CallError::Refused(Refusal::Failed, _) => HostError::Unknown(reason),
                CallError::NotSent(_) | CallError::Refused(..) => HostError::NotApplied(reason),
            }
        })?;
        match from_message::<Response>(&response).map_err(HostError::Unknown)? {
            Ok(value) => from_message(&value).map_err(HostError::Unknown),
            Err(failure) if failure.is_retryable => Err(HostError::NotApplied(failure.message)),
            Err(failure) => Err(HostError::Rejected(failure.message)),
        }
    }

    /// Starts the installation of a version's runtime on the hosts that lack it.
    pub async fn prepare(&self, version: &Version) -> Readiness {
        let request = prepare_request(version);
        let hosts = self.eligible(version);
        let results = join_all(hosts.iter().map(|host| self.call(host, &request, REQUEST_TIMEOUT))).await;
        let responses = results.into_iter().map(|result| match result {
            Ok(readiness) => Some(readiness),
            Err(HostError::Rejected(reason)) => Some(Readiness::Unavailable(reason)),
            Err(HostError::NotApplied(_) | HostError::Unknown(_)) => None,
        });
        combine(responses.collect())
    }

    /// Sends a request that may be lost to all hosts, in the background.
    pub fn broadcast(self: &Arc<Self>, request: NodeRequest) {
        let hosts = self.clone();
        tokio::spawn(async move {
            let nodes = Vec::from_iter(hosts.all());
            join_all(nodes.iter().map(|node| hosts.call::<()>(&node.name, &request, REQUEST_TIMEOUT))).await;
        });
    }

    async fn invoke(&self, host: &NodeName, version: &Version, invocation: &Invocation) -> Result<Outcome, HostError> {
        // An invocation has too long a deadline to wait for a connection.
        if !self.transport.is_connected(host)
            && let Err(HostError::NotApplied(reason) | HostError::Unknown(reason)) =
                self.call::<Readiness>(host, &prepare_request(version), REQUEST_TIMEOUT).await
        {
            return Err(HostError::NotApplied(reason));
        }
        let timeout = START_TIMEOUT + Duration::from_secs(version.timeout_s.into());
        self.call(host, &NodeRequest::Invoke(Box::new(invocation.clone())), timeout).await
    }

    /// Runs a call on the first host that accepts it. `key` decides their order. `setup` is called at most once.
    pub async fn run(
        &self,
        key: &str,
        version: &Version,
        mut invocation: Invocation,
        setup: &MakeSetup<'_>,
    ) -> Result<Completion, AwsError> {
        let mut errors = Vec::new();
        for host in self.ranked(key, version) {
            let mut outcome = self.invoke(&host, version, &invocation).await;
            if matches!(outcome, Ok(Outcome::NeedsSetup)) {
                invocation.setup = Some(Box::new(setup().await?));
                outcome = self.invoke(&host, version, &invocation).await;
            }
            let no_room = || throttled("ConcurrentInvocationLimitExceeded");
            errors.push(match outcome {
                Ok(Outcome::Completed(completion)) => return Ok(completion),
                Ok(Outcome::Throttled) => return Err(throttled(RESERVED_LIMIT)),
                // Another host would count from zero.
                Ok(Outcome::HostFull) if invocation.concurrency_max.is_some() => return Err(no_room()),
                Ok(Outcome::InvalidCode(reason)) => {
                    let message = format!("Lambda could not unzip the deployment package: {reason}");
                    return Err(AwsError::new("InvalidZipFileException", 502, message));
                }
                Err(HostError::Unknown(reason)) => {
                    let message = "The connection to the function's host was lost. The function may have run.";
                    return Err(AwsError::new("ServiceException", 500, message).with_cause(reason));
                }
                Ok(Outcome::HostFull) => no_room(),
                Ok(Outcome::NeedsSetup) => AwsError::unavailable("a host ignored the setup"),
                Ok(Outcome::Installing(step)) => {
                    AwsError::new("ResourceNotReadyException", 502, format!("The runtime is being installed: {step}"))
                }
                Err(HostError::Rejected(reason)) => AwsError::new("InvalidRuntimeException", 502, reason),
                Err(HostError::NotApplied(reason)) => AwsError::unavailable(reason),
            });
        }
        // A host that responded explains more than an unreachable one.
        let error = errors.into_iter().min_by_key(|error| error.status);
        Err(error.unwrap_or_else(|| AwsError::unavailable("there is no compute-node for the function")))
    }
}

/// Stops the environments of an account that is reset or deleted.
pub struct RetireEnvironments(pub Arc<Hosts>);

impl AccountCleanup for RetireEnvironments {
    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        self.0.broadcast(NodeRequest::Retire { account: purge.account().clone(), function: None });
        Box::pin(std::future::ready(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use super::Readiness::{Failed, Installing, Ready, Unavailable};
    use super::combine;

    #[test]
    fn a_function_is_refused_only_if_every_host_refuses_it() {
        let unavailable = || Some(Unavailable(String::new()));
        assert!(matches!(combine(vec![]), Unavailable(_)));
        assert!(matches!(combine(vec![unavailable(), unavailable()]), Unavailable(_)));
        assert!(matches!(combine(vec![unavailable(), None]), Installing(_)));
        assert!(matches!(combine(vec![Some(Ready), Some(Installing(String::new()))]), Installing(_)));
        assert_eq!(combine(vec![None, unavailable(), Some(Failed(String::new())), Some(Ready)]), Ready);
    }
}
