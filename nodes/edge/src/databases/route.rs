//! The route of an endpoint, and what it means for the endpoint's connections. Pure: no clock, no network.

use breakwater_outages::{Admission, RouteFaults, Slowness};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The address and port that an endpoint listens on.
pub type ListenAddress = (Option<IpAddr>, u16);

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Route {
    /// The endpoint's own address, or None for the shared one.
    #[serde(default)]
    pub at: Option<IpAddr>,
    pub port: u16,
    /// None during a failover.
    pub to: Option<SocketAddr>,
    pub generation: u64,
    /// Present in rehearsal mode.
    #[serde(default)]
    pub rehearsal: Option<RouteFaults>,
    /// The hosts in slow zones.
    #[serde(default)]
    pub slow: BTreeMap<IpAddr, Slowness>,
    /// The endpoint's name has moved to another address, so new connections to this one hang.
    #[serde(default)]
    pub is_retired: bool,
}

/// What a connection remembers of the route by which it was opened.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    generation: u64,
    silenced_unix_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Open,
    /// The primary has changed, for a cause that isn't known yet.
    Undecided,
    Closed,
    Silent,
}

impl Route {
    pub fn faults(&self) -> RouteFaults {
        self.rehearsal.unwrap_or_default()
    }

    pub fn admission(&self) -> Admission {
        if self.is_retired { Admission::Drop } else { self.faults().admission }
    }

    /// The server that gets new connections.
    pub fn target(&self) -> Option<SocketAddr> {
        self.to.filter(|_| self.admission() == Admission::Accept && !self.faults().is_pending)
    }

    /// Only a proxy can delay data, or withhold what a dying server still sends.
    pub fn needs_proxy(&self) -> bool {
        self.rehearsal.is_some() || !self.slow.is_empty()
    }

    /// The router of an instance in a slow zone already delays its traffic.
    pub fn slowness(&self, client: IpAddr, server: IpAddr) -> Slowness {
        self.slow.get(&server).filter(|_| !self.slow.contains_key(&client)).copied().unwrap_or_default()
    }

    pub fn origin(&self) -> Origin {
        Origin { generation: self.generation, silenced_unix_ms: self.faults().silenced_unix_ms }
    }

    pub fn fate(&self, origin: Origin) -> Fate {
        let faults = self.faults();
        if faults.silenced_unix_ms > origin.silenced_unix_ms {
            Fate::Silent
        } else if self.generation == origin.generation {
            Fate::Open
        } else if faults.is_pending {
            Fate::Undecided
        } else if faults.keeps_connections {
            Fate::Open
        } else {
            Fate::Closed
        }
    }
}

pub fn read(status: &Value) -> Option<Vec<Route>> {
    // A control node of an earlier build, or one that is starting, reports no routes.
    Deserialize::deserialize(status.get("databases")?).ok()
}

/// Merges the responses of the control nodes, using the newest route of each endpoint.
pub fn newest(responses: Vec<Vec<Route>>) -> BTreeMap<ListenAddress, Route> {
    let mut all: BTreeMap<ListenAddress, Vec<Route>> = BTreeMap::new();
    for route in responses.into_iter().flatten() {
        all.entry((route.at, route.port)).or_default().push(route);
    }
    let choose = |routes: Vec<Route>| {
        let rank = |route: &&Route| {
            // Faults that have ended leave no version. The majority decides, because a node that is cut off retains them.
            let agrees = |other: &&Route| {
                other.rehearsal.is_some() == route.rehearsal.is_some()
                    && other.is_retired == route.is_retired
                    && other.slow == route.slow
            };
            let faults = route.faults();
            let progress = (faults.version, faults.is_pending, faults.expects_silence);
            (route.generation, routes.iter().filter(agrees).count(), progress, route.to.is_some())
        };
        // Of equal routes, that of the first control node wins.
        routes.iter().rev().max_by_key(rank).cloned()
    };
    all.into_iter().filter_map(|(address, routes)| Some((address, choose(routes)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status_page;

    fn route(to: Option<&str>, generation: u64) -> Route {
        Route { port: 1, to: to.map(|to| to.parse().unwrap()), generation, ..Route::default() }
    }

    fn merged(routes: &[&Route]) -> Route {
        newest(routes.iter().map(|route| vec![(*route).clone()]).collect())[&(None, 1)].clone()
    }

    #[test]
    fn the_newest_route_wins_whichever_node_reports_it() {
        let old = route(Some("127.0.0.1:1"), 1);
        let new = route(Some("127.0.0.2:1"), 2);
        let failing_over = route(None, 2);
        assert_eq!(merged(&[&old, &failing_over]), failing_over);
        assert_eq!(merged(&[&failing_over, &new, &old]), new);
        let read = |response: &[u8]| read(&status_page::parse(response)?);
        let page = br#"{"databases":[{"port":1,"to":null,"generation":2}]}"#;
        assert_eq!(read(&[b"HTTP/1.1 200 OK\r\n\r\n", &page[..]].concat()), Some(vec![failing_over]));
        assert_eq!(read(b"HTTP/1.1 200 OK\r\n\r\n{}"), None);
    }

    #[test]
    fn a_stale_control_node_prolongs_no_outage() {
        let off = route(Some("127.0.0.2:1"), 2);
        let with = |version, admission| Route {
            rehearsal: Some(RouteFaults { version, admission, ..RouteFaults::default() }),
            ..off.clone()
        };
        let stale = with(1, Admission::Drop);
        let open = with(2, Admission::Accept);
        assert_eq!(merged(&[&stale, &stale, &open]), open);
        assert_eq!(merged(&[&stale, &off, &off]), off);
    }

    #[test]
    fn a_connection_s_fate_follows_the_cause_of_the_failover() {
        let origin = route(None, 1).origin();
        let after = |faults| Route { rehearsal: Some(faults), ..route(None, 2) };
        let none = RouteFaults::default();
        assert_eq!(after(none).fate(origin), Fate::Closed);
        assert_eq!(after(RouteFaults { is_pending: true, ..none }).fate(origin), Fate::Undecided);
        assert_eq!(after(RouteFaults { keeps_connections: true, ..none }).fate(origin), Fate::Open);
        let silenced = after(RouteFaults { silenced_unix_ms: 5, ..none });
        assert_eq!([silenced.fate(origin), silenced.fate(silenced.origin())], [Fate::Silent, Fate::Open]);
    }
}
