//! Collects the traffic of instances and functions that have a flow log.
//!
//! Additional [`rules`] copy the headers of their packets to the node, which adds them up in memory and reports the
//! totals to a control node. A router that never had a flow log has no such rule, socket or task.

mod packets;

use super::acls;
use super::commands::Namespace;
use super::plan::{Member, Owner, VpcPlan, nth_address};
use super::ruleset::{chain, set};
use crate::flushes::LogSource;
use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_compute_contract::ControlRequest;
use breakwater_compute_contract::flow_logs::{FlowLog, FlowReport, FlowTotals};
use breakwater_compute_contract::networks::{METADATA_ADDRESS, RESOLVER_ADDRESS};
use packets::Packet;
use parking_lot::Mutex;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// A report that keeps failing is dropped after this time, so those of terminated instances don't accumulate.
const REPORT_AGE_MAX: Duration = Duration::from_secs(900);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// In one report.
const FLOWS_MAX: usize = 4_096;

/// The totals that haven't been sent yet.
#[derive(Default)]
pub struct Reports {
    /// By the ids of the flow log and of the interface.
    open: Mutex<BTreeMap<(String, String), FlowReport>>,
    opened: Notify,
}

impl Reports {
    /// Without a packet, it records that some were lost.
    fn add(&self, log: &FlowLog, member: &Member, packet: Option<&Packet>, unix_s: i64) {
        let mut open = self.open.lock();
        let report = open.entry((log.id.clone(), member.interface.id.clone())).or_insert_with(|| {
            self.opened.notify_one();
            let interface = member.interface.clone();
            FlowReport { flow_log_id: log.id.clone(), interface, flows: BTreeMap::new(), skipped_unix_s: None }
        });
        let fits = |packet: &&Packet| report.flows.len() < FLOWS_MAX || report.flows.contains_key(&packet.flow);
        let Some(packet) = packet.filter(fits) else {
            report.skipped_unix_s.get_or_insert((unix_s, unix_s)).1 = unix_s;
            return;
        };
        let totals =
            report.flows.entry(packet.flow).or_insert(FlowTotals { start_unix_s: unix_s, ..FlowTotals::default() });
        totals.packets += packet.segments();
        totals.bytes += u64::from(packet.bytes);
        totals.tcp_flags |= packet.tcp_flags;
        totals.end_unix_s = unix_s;
    }
}

fn logs_of<'p>(plan: &'p VpcPlan, member: &'p Member) -> impl Iterator<Item = &'p FlowLog> {
    plan.flow_logs.iter().filter(|log| !matches!(member.owner, Owner::Balancer(_)) && log.covers(&member.interface))
}

/// Returns the script that follows the router's ruleset, or None if no member has a flow log. It changes no verdict.
pub fn rules(plan: &VpcPlan) -> Option<String> {
    // As at AWS, the traffic of the metadata service and of the resolver isn't logged.
    let resolver = plan.network.blocks.first().map(|block| nth_address(*block, 2));
    let unlogged = set([METADATA_ADDRESS, RESOLVER_ADDRESS].into_iter().chain(resolver))?;
    // Accepted packets are logged with the addresses that the instance sees, outside of address translation. Rejected
    // ones are those that reach the end of the ruleset's own chains.
    let chains = [
        ("flows_egress", Some("type filter hook prerouting priority -140;"), true),
        ("flows_ingress", Some("type filter hook postrouting priority 210;"), false),
        ("egress", None, true),
        ("ingress", None, false),
        (acls::EGRESS_CHAIN, None, true),
        (acls::INGRESS_CHAIN, None, false),
    ];
    let chains = String::from_iter(chains.into_iter().filter_map(|(name, header, is_egress)| {
        let is_accepted = header.is_some();
        let members = plan.members.values().filter(|member| logs_of(plan, member).any(|log| log.records(is_accepted)));
        let links = set(members.map(|member| format!("\"{}\"", member.link_name())))?;
        let (link, peer) = if is_egress { ("iifname", "daddr") } else { ("oifname", "saddr") };
        let rule = format!("{link} {links} ip {peer} != {unlogged} {}", packets::statement(is_egress, is_accepted));
        Some(chain(name, header.map(str::to_owned).into_iter().chain([rule])))
    }));
    (!chains.is_empty()).then(|| format!("table ip vpc {{\n{chains}}}\n"))
}

/// Collects a router's packets until the result is dropped.
pub async fn start(
    host: &Arc<Host>,
    namespace: &Namespace,
    plans: watch::Receiver<Arc<VpcPlan>>,
) -> Result<JoinSet<()>> {
    let socket = namespace.run(packets::subscribe).await.context("failed to subscribe to nfnetlink_log")?;
    let mut task = JoinSet::new();
    task.spawn(collect(host.clone(), socket, plans));
    Ok(task)
}

async fn collect(host: Arc<Host>, socket: AsyncFd<OwnedFd>, plans: watch::Receiver<Arc<VpcPlan>>) {
    let reports = &host.network.flow_reports;
    let mut buffer = vec![0; packets::DATAGRAM_BYTES_MAX];
    loop {
        let received =
            socket.async_io(Interest::READABLE, |socket| Ok(rustix::io::read(socket, &mut buffer[..])?)).await;
        let plan = plans.borrow().clone();
        let unix_s = host.clock.unix_s();
        match received {
            Ok(length) => {
                for packet in packets::parse(&buffer[..length]) {
                    let own = if packet.flow.is_egress { packet.flow.source } else { packet.flow.destination };
                    let Some(member) = plan.members.get(own.ip()) else { continue };
                    for log in logs_of(&plan, member).filter(|log| log.records(packet.flow.is_accepted)) {
                        reports.add(log, member, Some(&packet), unix_s);
                    }
                }
            }
            // The kernel doesn't report whose packets didn't fit into the socket's buffer.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => {
                for member in plan.members.values() {
                    logs_of(&plan, member).for_each(|log| reports.add(log, member, None, unix_s));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to read packets for flow logs, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        // Under a flood the socket is always readable.
        tokio::task::yield_now().await;
    }
}

/// The closed reports, with the time at which each was closed.
type Unsent = BTreeMap<(String, String), (Instant, ControlRequest)>;

/// Sends reports until the node stops.
pub async fn report(host: &Host) -> Result<()> {
    let reports = &host.network.flow_reports;
    let mut flushes = host.flushes.subscribe(LogSource::Flows);
    let mut unsent = Unsent::new();
    loop {
        let is_retrying = !unsent.is_empty();
        let due = async {
            while !is_retrying && reports.open.lock().is_empty() {
                reports.opened.notified().await;
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        };
        let flush = tokio::select! {
            () = due => None,
            Some(request) = flushes.recv() => Some(request),
        };
        send(host, &mut unsent).await;
        if flush.is_some() && (is_retrying || !unsent.is_empty()) {
            // This sends the reports that failed, and those that waited behind a retry.
            send(host, &mut unsent).await;
        }
    }
}

/// Closes and sends the reports. While one is being retried, the next of its interface stays open and grows.
async fn send(host: &Host, unsent: &mut Unsent) {
    let reports = &host.network.flow_reports;
    let closed = Vec::from_iter(reports.open.lock().extract_if(.., |key, _| !unsent.contains_key(key)));
    unsent.extend(closed.into_iter().map(|(key, report)| (key, (Instant::now(), ControlRequest::Flows(report)))));
    for (key, (closed_at, request)) in std::mem::take(unsent) {
        match host.control.call::<()>(&request, REPORT_TIMEOUT).await {
            Ok(()) => {}
            Err(error) if error.is_retryable && closed_at.elapsed() < REPORT_AGE_MAX => {
                tracing::debug!(flow_log = key.0, %error, "failed to report flows, will retry");
                unsent.insert(key, (closed_at, request));
            }
            Err(error) => tracing::warn!(flow_log = key.0, %error, "failed to report flows, dropping them"),
        }
    }
}
