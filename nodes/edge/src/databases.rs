//! Database endpoints: each is a port that routes to the current primary. The routes come from the control nodes.
//!
//! A server on this host receives the connection itself; connections to other hosts are proxied.
//!
//! Invariant: a connection is closed as soon as the primary changes, so that no client stays connected to the previous
//! one. If this node dies first, the server's host closes the connection. In rehearsal mode the connection may instead
//! go silent, or stay with a primary that has become a replica.

mod connection;
mod listener;
mod probes;
mod proxy;
mod route;
#[cfg(test)]
mod tests;

use crate::names::{self, ZonesOffer};
use crate::status_page;
use breakwater_balancer_contract::routes::Routes;
use futures::future::join_all;
use listener::Endpoint;
use probes::Probes;
use route::{ListenAddress, Route, newest, read};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// Routes are polled often while databases, names or public zones exist, so that a failover is noticed quickly.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// For this long after the last response of a control node, a withheld close waits for new routes.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Databases {
    /// Where the endpoints are published.
    pub address: IpAddr,
    pub peers: watch::Receiver<crate::Peers>,
    /// The ports of the status pages of sql-nodes and cache-nodes.
    pub status_ports: BTreeSet<u16>,
    /// The maximum number of connections across all endpoints.
    pub open_max: usize,
    /// The same pages have the routes of DNS names, which are passed on here.
    pub names: watch::Sender<Routes>,
    /// They also have the version of the public zones.
    pub zones: watch::Sender<Option<ZonesOffer>>,
    /// The switches of rehearsal mode that the routes reflect. None while there are no routes.
    pub switches: watch::Sender<Option<Value>>,
    pub stopping: watch::Receiver<bool>,
}

/// Returns None if the control node doesn't respond.
async fn fetch_status(control: SocketAddr) -> Option<Value> {
    tokio::time::timeout(ATTEMPT_TIMEOUT, status_page::fetch(control, "/status?routes")).await.ok()?.ok()
}

/// The switches of rehearsal mode that most control nodes report, as their routes win.
fn agreed_switches(pages: &[Option<Value>]) -> Option<Value> {
    let all = || pages.iter().flatten().filter_map(|page| page.get("switches"));
    all().max_by_key(|switches| all().filter(|other| other == switches).count()).cloned()
}

impl Databases {
    /// Polls the control nodes and updates the listeners until this node stops.
    pub async fn run(self) {
        let mut open: BTreeMap<ListenAddress, watch::Sender<Route>> = BTreeMap::new();
        let connections = Arc::new(Semaphore::new(self.open_max));
        let mut stopping = self.stopping.clone();
        let probes = Arc::new(Probes::new(self.status_ports.clone()));
        let mut last_response = Instant::now();
        loop {
            let started = Instant::now();
            let controls = self.peers.borrow().controls.clone();
            let pages = join_all(controls.iter().map(|control| fetch_status(control.address)));
            let (pages, round) = tokio::join!(pages, probes.run(started));
            self.names.send_if_modified(|routes| names::update_routes(routes, &pages));
            self.zones.send_if_modified(|offer| ZonesOffer::update(offer, &controls, &pages));
            let responses: Vec<Vec<Route>> = pages.iter().flatten().filter_map(read).collect();
            // If no control node responds, the current routes stay in effect.
            if !responses.is_empty() {
                last_response = started;
                let routes = newest(responses);
                open.retain(|address, _| routes.contains_key(address));
                for (address, route) in routes {
                    let sender = open.entry(address).or_insert_with(|| {
                        let (sender, route) = watch::channel(route.clone());
                        let address = SocketAddr::new(address.0.unwrap_or(self.address), address.1);
                        let endpoint =
                            Endpoint { address, route, connections: connections.clone(), probes: probes.clone() };
                        tokio::spawn(endpoint.serve());
                        sender
                    });
                    sender.send_if_modified(|current| {
                        let is_changed = *current != route;
                        *current = route;
                        is_changed
                    });
                }
            }
            if let Some(round) = round {
                probes.publish(round, last_response == started || last_response.elapsed() > CONTROL_TIMEOUT);
            }
            let is_idle = open.is_empty() && self.names.borrow().routes.is_empty();
            self.switches.send_replace(agreed_switches(&pages).filter(|_| !is_idle));
            let has_zones = self.zones.borrow().is_some_and(|offer| offer.version.fingerprint.is_some());
            let interval = if is_idle && !has_zones { IDLE_POLL_INTERVAL } else { POLL_INTERVAL };
            if tokio::time::timeout(interval, stopping.wait_for(|stopping| *stopping)).await.is_ok() {
                return;
            }
        }
    }
}
