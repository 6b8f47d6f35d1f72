//! Compute hosts: their capacity, whether they respond, and where new instances go.

use super::types::InstanceType;
use crate::context::Context;
use crate::handler::{Caller, failure, respond};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_compute_contract::instances::{HOSTS, HostReport, Instance, InstanceQuery, InstanceState};
use breakwater_compute_contract::volumes::Volume;
use breakwater_compute_contract::{Failure, NodeRequest, Response};
use breakwater_meta::Txn;
use breakwater_meta::records::{NodeRecord, from_stored, node_key};
use breakwater_resources::put;
use breakwater_types::{NodeName, Zone};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether each running instance of a host passes its status check.
pub type Health = BTreeMap<String, bool>;

pub async fn on_host_report(ctx: &Arc<Context>, caller: &Caller, report: HostReport) -> Response {
    let write = put([HOSTS, caller.host.as_str().as_bytes()].concat(), &report).map_err(failure)?;
    let txn = Txn { compares: Vec::new(), success: vec![write], failure: Vec::new() };
    ctx.platform.meta.txn(txn, caller.deadline).await.map_err(Failure::retryable)?;
    respond(&())
}

/// Calls the hosts concurrently. Those that don't respond are missing from the result.
pub async fn probe(ctx: &Context, hosts: BTreeSet<NodeName>) -> BTreeMap<NodeName, Health> {
    let (request, deadline) = (&NodeRequest::Instance(InstanceQuery::Health), Instant::now() + PROBE_TIMEOUT);
    let calls = hosts.into_iter().map(|host| async move {
        let health = ctx.call_node::<Health>(&host, request, deadline).await;
        health.inspect_err(|error| tracing::debug!(%host, %error, "failed to probe host")).ok().map(|ok| (host, ok))
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}

/// A host that has reported, with what its instances use.
#[derive(Clone, Debug)]
pub struct Host {
    pub name: NodeName,
    pub zone: Zone,
    pub is_draining: bool,
    report: HostReport,
    used_memory_mib: u64,
    used_vcpus: u32,
}

impl Host {
    fn fits(&self, size: InstanceType, (used_memory_mib, used_vcpus): (u64, u32)) -> bool {
        used_memory_mib + size.memory_mib <= self.report.memory_mib && used_vcpus + size.vcpus <= self.report.vcpus
    }
}

fn reported(ctx: &Context) -> Vec<Host> {
    let host = |key: &[u8], value: &[u8]| {
        let name: NodeName = std::str::from_utf8(key.strip_prefix(HOSTS)?).ok()?.parse().ok()?;
        let node: NodeRecord = from_stored(&ctx.platform.nodes.get(&node_key(&name))?.value).ok()?;
        Some(Host {
            name,
            zone: node.zone?,
            is_draining: node.is_draining,
            report: from_stored(value).ok()?,
            used_memory_mib: 0,
            used_vcpus: 0,
        })
    };
    ctx.view.mirror.scan_prefix(HOSTS).iter().filter_map(|entry| host(&entry.key, &entry.value)).collect()
}

impl Context {
    /// Returns every host with its zone, and with the status checks of its instances if it responds.
    #[boxed]
    pub async fn probe_hosts(&self) -> Vec<(NodeName, Zone, Option<BTreeMap<String, bool>>)> {
        let hosts = reported(self);
        let mut reachable = probe(self, hosts.iter().map(|host| host.name.clone()).collect()).await;
        hosts.into_iter().map(|host| (host.name.clone(), host.zone, reachable.remove(&host.name))).collect()
    }
}

/// Clients retry it.
pub fn no_capacity(message: String) -> AwsError {
    AwsError::new("InsufficientInstanceCapacity", 500, message)
}

/// The hosts that can run instances. Fails if there is none, with an error that clients don't retry if the machine
/// lacks something.
fn usable(mut hosts: Vec<Host>) -> Result<Vec<Host>, AwsError> {
    let problem = hosts.iter().find_map(|host| host.report.problem.clone());
    hosts.retain(|host| host.report.problem.is_none());
    match problem {
        _ if !hosts.is_empty() => Ok(hosts),
        Some(problem) => Err(AwsError::client("Unsupported", format!("This machine can't run instances: {problem}"))),
        None => Err(no_capacity("No compute host has started in the requested Availability Zone.".to_owned())),
    }
}

/// The zone's compute host with the least storage in use, for a new volume.
/// Fails with the reason if the zone has none that works.
pub fn host_in(store: &Store<'_>, zone: &Zone) -> Result<NodeName, AwsError> {
    let hosts = reported(store.context()).into_iter().filter(|host| host.zone == *zone).collect();
    let mut hosts = usable(hosts)?;
    if hosts.len() > 1 {
        let volumes = store.all_in_region::<Volume>()?;
        let used_gib = |host: &Host| {
            volumes.iter().filter(|it| it.host == host.name).map(|it| u64::from(it.size_gib)).sum::<u64>()
        };
        let transport = &store.context().platform.transport;
        hosts.sort_by_cached_key(|host| (host.is_draining, !transport.is_connected(&host.name), used_gib(host)));
    }
    Ok(hosts.swap_remove(0).name)
}

/// The hosts that a request may use, and their load.
pub struct Capacity(Vec<Host>);

impl Capacity {
    pub fn of(store: &Store<'_>, is_candidate: impl Fn(&Host) -> bool) -> Result<Capacity, AwsError> {
        let mut hosts = usable(reported(store.context()).into_iter().filter(is_candidate).collect())?;
        for instance in store.all_in_region::<Instance>()? {
            let host = hosts.iter_mut().find(|host| host.name == instance.host);
            if let Some(host) = host
                && !matches!(instance.state, InstanceState::Stopped | InstanceState::Terminated)
            {
                host.used_memory_mib += instance.memory_mib;
                host.used_vcpus += instance.vcpus;
            }
        }
        Ok(Capacity(hosts))
    }

    pub fn names(&self) -> BTreeSet<NodeName> {
        self.0.iter().map(|host| host.name.clone()).collect()
    }

    pub fn has_room(&self, size: InstanceType) -> bool {
        self.0.iter().any(|host| host.fits(size, (host.used_memory_mib, host.used_vcpus)))
    }

    /// Reserves room on the reachable host whose instances use the least memory.
    pub fn take(&mut self, size: InstanceType, reachable: &BTreeMap<NodeName, Health>) -> Result<Host, AwsError> {
        let name = size.name();
        if !self.0.iter().any(|host| host.fits(size, (0, 0))) {
            let message = format!("No host is large enough for the instance type {name}. Choose a smaller type.");
            return Err(AwsError::client("InsufficientInstanceCapacity", message));
        }
        if !self.0.iter().any(|host| reachable.contains_key(&host.name)) {
            return Err(no_capacity("The compute host of the requested Availability Zone is unreachable.".to_owned()));
        }
        let has_room = |host: &Host| host.fits(size, (host.used_memory_mib, host.used_vcpus));
        let hosts = self.0.iter_mut().filter(|host| reachable.contains_key(&host.name) && has_room(host));
        let host = hosts.min_by_key(|host| (host.is_draining, host.used_memory_mib)).ok_or_else(|| {
            no_capacity(format!(
                "We currently do not have sufficient {name} capacity in the Availability Zone you requested."
            ))
        })?;
        host.used_memory_mib += size.memory_mib;
        host.used_vcpus += size.vcpus;
        Ok(host.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(letter: char, problem: Option<&str>) -> Host {
        Host {
            name: format!("compute-{letter}").parse().unwrap(),
            zone: format!("az-{letter}").parse().unwrap(),
            is_draining: false,
            report: HostReport { memory_mib: 2_048, vcpus: 16, problem: problem.map(str::to_owned) },
            used_memory_mib: 0,
            used_vcpus: 0,
        }
    }

    #[test]
    fn instances_spread_over_reachable_hosts_until_they_are_full() {
        let mut capacity = Capacity(vec![host('a', None), host('b', None), host('c', None)]);
        let reachable = ['a', 'c'].map(|letter| (host(letter, None).name, Health::new())).into();
        let mut take = |name| capacity.take(InstanceType::named(name).unwrap(), &reachable);
        assert_eq!([(); 4].map(|()| take("t3.micro").unwrap().zone.to_string()), ["az-a", "az-c", "az-a", "az-c"]);
        assert_eq!(take("t3.nano").unwrap_err().status, 500);
        // No retry can succeed.
        assert_eq!(take("t3.large").unwrap_err().status, 400);
    }

    #[test]
    fn a_machine_that_forbids_instances_is_not_retried() {
        let error = usable(vec![host('a', Some("no user namespaces"))]).unwrap_err();
        assert!(error.status == 400 && error.message.ends_with("no user namespaces"), "{error}");
        assert_eq!(usable(vec![host('a', Some("no loop devices")), host('b', None)]).unwrap().len(), 1);
        assert_eq!(usable(Vec::new()).unwrap_err().code, "InsufficientInstanceCapacity");
    }
}
