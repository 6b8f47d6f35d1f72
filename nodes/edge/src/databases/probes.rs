//! Distinguishes a server's own close of a connection from the death of its host, whose kernel closes connections too.

use super::ATTEMPT_TIMEOUT;
use crate::status_page;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use tokio::sync::watch;
use tokio::time::Instant;

/// The probes that accompany one poll of the routes.
pub struct Round {
    started: Instant,
    alive: BTreeSet<IpAddr>,
}

/// Only hosts for which a connection waits are probed, once per poll.
pub struct Probes {
    /// A host is alive if a status page responds at any of them.
    status_ports: BTreeSet<u16>,
    requested: Mutex<BTreeSet<IpAddr>>,
    latest: watch::Sender<Round>,
}

impl Probes {
    pub fn new(status_ports: BTreeSet<u16>) -> Probes {
        let latest = watch::Sender::new(Round { started: Instant::now(), alive: BTreeSet::new() });
        Probes { status_ports, requested: Mutex::default(), latest }
    }

    /// Returns once the host has responded to a new probe, and the routes have been polled again.
    pub async fn confirm_alive(&self, host: IpAddr) {
        let since = Instant::now();
        let mut latest = self.latest.subscribe();
        loop {
            self.requested.lock().insert(host);
            // The sender lives as long as `self`.
            let _ = latest.changed().await;
            let round = latest.borrow_and_update();
            if round.started >= since && round.alive.contains(&host) {
                return;
            }
        }
    }

    /// `started` is the start of the poll. Returns None if no connection waits.
    pub async fn run(&self, started: Instant) -> Option<Round> {
        let hosts = std::mem::take(&mut *self.requested.lock());
        if hosts.is_empty() {
            return None;
        }
        let probe = |(host, port): (IpAddr, u16)| async move {
            let page = status_page::fetch(SocketAddr::new(host, port), "/status?host");
            let page = tokio::time::timeout(ATTEMPT_TIMEOUT, page).await.ok()?.ok()?;
            (page["cut"] != true).then_some(host)
        };
        let pages = Vec::from_iter(hosts.iter().flat_map(|host| self.status_ports.iter().map(|port| (*host, *port))));
        Some(Round { started, alive: join_all(pages.into_iter().map(probe)).await.into_iter().flatten().collect() })
    }

    /// Called after the routes of the same poll have been applied. Without current routes, the round confirms nothing.
    pub fn publish(&self, mut round: Round, are_routes_current: bool) {
        if !are_routes_current {
            round.alive.clear();
        }
        self.latest.send_replace(round);
    }
}
