//! What rehearsal mode and scenarios do to the traffic of one VPC on this host, and the nftables chains for that.

use super::plan::{VpcKey, VpcPlan, ipv4};
use super::ruleset::{chain, set};
use super::services::PROXY;
use super::sockets::{RESET_MARK, SILENT_MARK};
use crate::host::{Host, RunningInstance};
use breakwater_faults_contract::impairments::{self, Impairment, ImpairmentRecord};
use breakwater_meta::records::NodeRecord;
use breakwater_outages::{Admission, EndpointRecord};
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_types::{NodeName, Zone};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::time::Duration;

/// From the VPC guide's page on troubleshooting NAT gateways.
const NAT_IDLE_TIMEOUT: Duration = Duration::from_secs(350);
const DELAY_MAX: Duration = Duration::from_secs(10);
/// The behaviours that can silence a server which instances reach through the proxy.
const SILENCING: [Behaviour; 7] = [
    Behaviour::RdsSockets,
    Behaviour::RdsAddress,
    Behaviour::CacheNodeLoss,
    Behaviour::CacheAddress,
    Behaviour::AlbDeadTarget,
    Behaviour::AlbAddresses,
    Behaviour::InstanceSockets,
];
/// Nothing listens at this port of the proxy's address.
const CLOSED_PORT: u16 = 2;
const IS_SYN: &str = "tcp flags & (syn | ack) == syn";

/// It applies in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slowdown {
    pub delay: Duration,
    /// A packet is lost if a random `u32` is below this.
    pub loss: u32,
}

impl Slowdown {
    fn new(delay_ms: u64, loss_percent: f64) -> Slowdown {
        let loss = (loss_percent / 100.0 * f64::from(u32::MAX)) as u32;
        Slowdown { delay: Duration::from_millis(delay_ms).min(DELAY_MAX), loss }
    }

    fn then(self, other: Slowdown) -> Slowdown {
        let passes = u64::from(!self.loss) * u64::from(!other.loss) / u64::from(u32::MAX);
        Slowdown { delay: (self.delay + other.delay).min(DELAY_MAX), loss: !(passes as u32) }
    }
}

/// The default value changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Whether the proxy's connections can go silent. When this ends, the silent ones are reset.
    pub has_silence: bool,
    /// The links of instances that are paused, or have lost their power.
    pub silent_links: BTreeSet<String>,
    /// Connections to these endpoints hang.
    pub dropped_endpoints: BTreeSet<SocketAddrV4>,
    pub refused_endpoints: BTreeSet<SocketAddrV4>,
    /// When each endpoint last went silent. The connections that were open then stay silent.
    pub silenced_unix_ms: BTreeMap<SocketAddrV4, i64>,
    pub nat_idle_timeout: Option<Duration>,
    /// For the connections of this host's instances to the VPC's endpoints.
    pub endpoint_slowdown: Option<Slowdown>,
    /// For the tunnel, by the other host.
    pub host_slowdowns: BTreeMap<NodeName, Slowdown>,
    /// When these faults become outdated although no record changes.
    pub expires_unix_ms: Option<i64>,
}

impl Faults {
    /// `previous` is the endpoint's entry in `silenced_unix_ms` from when the connection was opened.
    pub fn silences(&self, endpoint: SocketAddrV4, previous: Option<i64>) -> bool {
        self.dropped_endpoints.contains(&endpoint) || self.silenced_unix_ms.get(&endpoint).copied() > previous
    }

    fn expire_at(&mut self, unix_ms: Option<i64>) {
        self.expires_unix_ms = self.expires_unix_ms.into_iter().chain(unix_ms).min();
    }
}

/// What the faults of all VPCs are derived from.
pub struct FaultSources<'a> {
    rehearsals: &'a Rehearsals,
    impairments: Vec<ImpairmentRecord>,
    endpoints: Vec<EndpointRecord>,
    lost_instances: &'a [RunningInstance],
    host_zones: Vec<(&'a NodeName, &'a Zone)>,
    now_unix_ms: i64,
}

impl<'a> FaultSources<'a> {
    /// `hosts` are the compute-nodes.
    pub fn read(host: &'a Host, hosts: &'a [NodeRecord], lost_instances: &'a [RunningInstance]) -> FaultSources<'a> {
        FaultSources {
            rehearsals: &host.rehearsals,
            impairments: host.rehearsals.records(impairments::PREFIX),
            endpoints: EndpointRecord::all(&host.rehearsals),
            lost_instances,
            host_zones: hosts.iter().filter_map(|node| Some((&node.name, node.zone.as_ref()?))).collect(),
            now_unix_ms: host.clock.unix_ms(),
        }
    }

    pub fn faults(&self, key: &VpcKey, plan: &VpcPlan) -> Faults {
        let mut faults = Faults::default();
        // All members on one host are in its zone.
        let Some(zone) = plan.members.values().next().map(|member| &member.interface.zone) else { return faults };
        self.add_slowdowns(key, zone, &mut faults);
        let Some(rehearsal) = self.rehearsals.of(&key.account) else { return faults };
        let is_on = |behaviour| rehearsal.behaviours.contains(behaviour);
        faults.nat_idle_timeout = is_on(Behaviour::NatIdleTimeout).then(|| rehearsal.scaled(NAT_IDLE_TIMEOUT));
        faults.has_silence = SILENCING.into_iter().any(is_on);
        self.add_outages(key, plan, &mut faults);
        if is_on(Behaviour::InstanceSockets) {
            self.add_silent_links(key, zone, plan, &mut faults);
        }
        faults
    }

    fn add_slowdowns(&self, key: &VpcKey, own_zone: &Zone, faults: &mut Faults) {
        let mut slow_zones = Vec::new();
        for record in self.impairments.iter().filter(|record| record.applies(&key.account, self.now_unix_ms)) {
            if let Impairment::SlowZone { zone, delay_ms, loss_percent } = &record.impairment {
                slow_zones.push((zone.as_str(), Slowdown::new(*delay_ms, *loss_percent)));
                faults.expire_at(record.ends_unix_ms);
            }
        }
        let slowdown_in = |zones: &[&Zone]| {
            let passed = slow_zones.iter().filter(|(slow, _)| zones.iter().any(|zone| zone.as_str() == *slow));
            passed.map(|(_, slowdown)| *slowdown).reduce(Slowdown::then)
        };
        faults.endpoint_slowdown = slowdown_in(&[own_zone]);
        for (name, zone) in self.host_zones.iter().filter(|(_, zone)| *zone != own_zone) {
            faults.host_slowdowns.extend(slowdown_in(&[own_zone, zone]).map(|slowdown| ((*name).clone(), slowdown)));
        }
    }

    fn add_outages(&self, key: &VpcKey, plan: &VpcPlan, faults: &mut Faults) {
        let records = self.endpoints.iter().filter(|record| record.account == key.account);
        for (record, primary) in records.flat_map(|record| record.addresses.iter().map(move |to| (record, to))) {
            // The addresses of an endpoint's members, to which its name points, have the primary's port.
            let endpoints = plan.network.endpoints.iter().filter(|endpoint| endpoint.addresses.contains(primary));
            let addresses = endpoints.flat_map(|endpoint| &endpoint.addresses).filter_map(ipv4);
            for address in addresses.filter(|address| address.port() == primary.port()) {
                match record.admission() {
                    // The record may lag behind the switch.
                    Admission::Drop if faults.has_silence => faults.dropped_endpoints.insert(address),
                    Admission::Drop | Admission::Refuse => faults.refused_endpoints.insert(address),
                    Admission::Accept => false,
                };
                if faults.has_silence && record.silenced_unix_ms > 0 {
                    faults.silenced_unix_ms.insert(address, record.silenced_unix_ms);
                }
            }
            // The connections to the previous primary's address stay silent after the name has moved.
            let retired = plan.retired_aliases.iter().filter(|(_, constant)| constant == primary);
            if faults.has_silence && record.silenced_unix_ms > 0 {
                let silenced = retired.filter_map(|(alias, _)| Some((ipv4(alias)?, record.silenced_unix_ms)));
                faults.silenced_unix_ms.extend(silenced);
            }
        }
    }

    fn add_silent_links(&self, key: &VpcKey, zone: &Zone, plan: &VpcPlan, faults: &mut Faults) {
        let mut has_power = true;
        for record in &self.impairments {
            if let Impairment::PowerInterruption { outage_ms, .. } = &record.impairment
                && record.interrupts_power(&key.account, zone.as_str(), self.now_unix_ms)
            {
                has_power = false;
                faults.expire_at(Some(record.started_unix_ms.saturating_add_unsigned(*outage_ms)));
                faults.expire_at(record.ends_unix_ms);
            }
        }
        for member in plan.members.values() {
            if member.owner.instance().is_some_and(|instance| !has_power || self.lost_instances.contains(instance)) {
                faults.silent_links.insert(member.link_name());
            }
        }
    }
}

/// All chains see the addresses that instances see. Each one without a rule is left out.
pub fn chains(plan: &VpcPlan) -> Vec<String> {
    let faults = &plan.faults;
    let (mut untracked, mut tracked, mut leaving) = (Vec::new(), Vec::new(), Vec::new());
    if let Some(links) = set(faults.silent_links.iter().map(|link| format!("\"{link}\""))) {
        untracked.push(format!("iifname {links} drop"));
        leaving.push(format!("oifname {links} drop"));
    }
    if let Some(endpoints) = address_set(faults.dropped_endpoints.iter().copied()) {
        untracked.push(format!("ip daddr . tcp dport {endpoints} {IS_SYN} drop"));
    }
    let refused = address_set(faults.refused_endpoints.iter().copied())
        .map(|endpoints| format!("ip daddr . tcp dport {endpoints} dnat to {}:{CLOSED_PORT}", PROXY.ip()));
    if faults.has_silence {
        // A SYN starts a new connection from the same port.
        tracked.push(format!("ct mark {SILENT_MARK} {IS_SYN} ct mark set 0"));
        tracked.push(format!("ct mark {SILENT_MARK} drop"));
        leaving.insert(0, format!("meta mark {SILENT_MARK} ct mark set {SILENT_MARK}"));
        leaving.push(format!("meta mark {RESET_MARK} ct mark set 0"));
        leaving.push(format!("ct mark {SILENT_MARK} drop"));
    }
    if let Some(Slowdown { loss: loss @ 1.., .. }) = faults.endpoint_slowdown
        && let Some(endpoints) = address_set(plan.endpoint_addresses())
    {
        untracked.push(format!("ip daddr . tcp dport {endpoints} meta random < {loss} drop"));
        leaving.push(format!("ip saddr . tcp sport {endpoints} meta random < {loss} drop"));
    }
    let all = [
        ("faults_untracked", "type filter hook prerouting priority -260;", untracked),
        ("faults_tracked", "type filter hook prerouting priority -160;", tracked),
        ("faults_refused", "type nat hook prerouting priority -110;", Vec::from_iter(refused)),
        ("faults_leaving", "type filter hook postrouting priority 190;", leaving),
    ];
    let used = all.into_iter().filter(|(.., rules)| !rules.is_empty());
    used.map(|(name, header, rules)| chain(name, [header.to_owned()].into_iter().chain(rules))).collect()
}

fn address_set(addresses: impl Iterator<Item = SocketAddrV4>) -> Option<String> {
    set(addresses.map(|address| format!("{} . {}", address.ip(), address.port())))
}

#[cfg(test)]
mod tests;
