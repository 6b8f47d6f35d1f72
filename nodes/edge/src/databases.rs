//! Database endpoints: each is a port that routes to the current primary. The routes come from the control nodes.
//!
//! A server on this host receives the connection itself; connections to other hosts are proxied.
//!
//! Invariant: a connection is closed as soon as the primary changes, so that no client stays connected to the previous
//! one. If this node dies first, the server's host closes the connection.

use crate::handover::{hand_over, supervise};
use crate::{names, status_page};
use breakwater_balancer_contract::routes::Routes;
use breakwater_handover::SentConnection;
use breakwater_net::{Listener, Stream};
use breakwater_node::Named;
use futures::future::join_all;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// Routes are polled often while databases or names exist, so that a failover is noticed quickly.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a client waits for a server to accept its connection. A failover takes less.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);
const BUFFER_BYTES: usize = 32 << 10;

/// The route of an endpoint. `to` is None during a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
struct Route {
    /// The endpoint's own address, or None for the shared one.
    #[serde(default)]
    at: Option<IpAddr>,
    port: u16,
    to: Option<SocketAddr>,
    generation: u64,
}

pub struct Databases {
    /// Where the endpoints are published.
    pub address: IpAddr,
    /// The status pages of the control nodes.
    pub controls: Vec<Named>,
    /// The maximum number of connections across all endpoints.
    pub open_max: usize,
    /// The same pages have the routes of DNS names, which are passed on here.
    pub names: watch::Sender<Routes>,
    pub stopping: watch::Receiver<bool>,
}

/// Returns None if the control node doesn't respond.
async fn fetch_status(control: SocketAddr) -> Option<Value> {
    tokio::time::timeout(ATTEMPT_TIMEOUT, status_page::fetch(control, "/status?routes")).await.ok()?.ok()
}

fn read(status: &Value) -> Option<Vec<Route>> {
    // A control node of an earlier build, or one that is starting, reports no routes.
    Deserialize::deserialize(status.get("databases")?).ok()
}

/// The address and port that an endpoint listens on.
type ListenAddress = (Option<IpAddr>, u16);

/// Merges the responses of the control nodes, using the newest route of each endpoint.
fn newest(responses: Vec<Vec<Route>>) -> BTreeMap<ListenAddress, Route> {
    let mut all: BTreeMap<ListenAddress, Route> = BTreeMap::new();
    for route in responses.into_iter().flatten() {
        let current = all.entry((route.at, route.port)).or_insert(route);
        if (route.generation, route.to.is_some()) > (current.generation, current.to.is_some()) {
            *current = route;
        }
    }
    all
}

impl Databases {
    /// Polls the control nodes and updates the listeners until this node stops.
    pub async fn run(self) {
        let mut open: BTreeMap<ListenAddress, watch::Sender<Route>> = BTreeMap::new();
        let connections = Arc::new(Semaphore::new(self.open_max));
        let mut stopping = self.stopping.clone();
        loop {
            let pages = join_all(self.controls.iter().map(|control| fetch_status(control.address))).await;
            self.names.send_if_modified(|routes| names::update_routes(routes, &pages));
            let responses: Vec<Vec<Route>> = pages.iter().flatten().filter_map(read).collect();
            // If no control node responds, the current routes stay in effect.
            if !responses.is_empty() {
                let routes = newest(responses);
                open.retain(|address, _| routes.contains_key(address));
                for (address, route) in routes {
                    match open.get(&address) {
                        Some(current) => {
                            current.send_if_modified(|current| std::mem::replace(current, route) != route);
                        }
                        None => {
                            match Listener::bind(SocketAddr::new(address.0.unwrap_or(self.address), address.1)).await {
                                Ok(listener) => {
                                    let (sender, receiver) = watch::channel(route);
                                    tokio::spawn(serve(listener, receiver, connections.clone()));
                                    open.insert(address, sender);
                                }
                                Err(e) => {
                                    tracing::warn!(port = address.1, error = %e, "failed to listen on database endpoint, will retry")
                                }
                            }
                        }
                    }
                }
            }
            let is_idle = open.is_empty() && self.names.borrow().routes.is_empty();
            let interval = if is_idle { IDLE_POLL_INTERVAL } else { POLL_INTERVAL };
            if tokio::time::timeout(interval, stopping.wait_for(|stopping| *stopping)).await.is_ok() {
                return;
            }
        }
    }
}

/// Accepts connections until the endpoint is removed.
async fn serve(listener: Listener, route: watch::Receiver<Route>, connections: Arc<Semaphore>) {
    let mut gone = route.clone();
    let gone = async { while gone.changed().await.is_ok() {} };
    let take = async {
        loop {
            // At the limit, further clients wait in the kernel's backlog.
            let Ok(permit) = connections.clone().acquire_owned().await else { return };
            match listener.accept().await {
                Ok((client, _)) => {
                    let route = route.clone();
                    tokio::spawn(async move {
                        forward(client, route).await;
                        drop(permit);
                    });
                }
                Err(e) => {
                    tracing::warn!(error = %e, "failed to accept connection, will retry");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    };
    tokio::select! {
        () = gone => {}
        () = take => {}
    }
}

/// How a client is connected to its server.
enum Link {
    /// The connection was handed over to the server.
    HandedOver(SentConnection, IpAddr),
    Proxied(Stream, Stream),
}

/// Makes one attempt to connect the client, and returns its connection on failure.
async fn try_connect(to: SocketAddr, client: TcpStream) -> Result<Link, TcpStream> {
    let client = match hand_over(to, client).await {
        Ok(given) => return Ok(Link::HandedOver(given, to.ip())),
        Err(client) => client,
    };
    let Ok(Ok(server)) = tokio::time::timeout(ATTEMPT_TIMEOUT, breakwater_net::connect(to)).await else {
        return Err(client);
    };
    let copy = client.try_clone().and_then(Stream::from_tcp);
    copy.map(|client| Link::Proxied(client, server)).map_err(|_| client)
}

async fn connect(route: &mut watch::Receiver<Route>, mut client: TcpStream) -> Option<(Link, u64)> {
    let until = Instant::now() + FAILOVER_TIMEOUT;
    while Instant::now() < until && route.has_changed().is_ok() {
        let Route { to, generation, .. } = *route.borrow_and_update();
        if let Some(to) = to {
            client = match try_connect(to, client).await {
                Ok(link) => return Some((link, generation)),
                Err(client) => client,
            };
        }
        let _ = tokio::time::timeout(RETRY_DELAY, route.changed()).await;
    }
    None
}

async fn forward(client: Stream, mut route: watch::Receiver<Route>) {
    let (Ok(source), Ok(client)) = (client.peer_addr(), client.into_tcp()) else { return };
    let Some((link, generation)) = connect(&mut route, client).await else { return };
    // This also resolves when the endpoint is removed.
    let moved = async { drop(route.wait_for(|route| route.generation != generation).await) };
    match link {
        Link::HandedOver(mut given, to) => {
            supervise(&mut given, source.ip(), to, moved).await;
        }
        Link::Proxied(mut client, mut server) => tokio::select! {
            ended = tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES) => {
                if let Err(e) = ended {
                    tracing::debug!(error = %e, "database connection failed");
                }
            }
            () = moved => {}
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_route_wins_whichever_node_reports_it() {
        let route = |port, to: Option<&str>, generation| Route {
            at: None,
            port,
            to: to.map(|to| to.parse().unwrap()),
            generation,
        };
        let (old, new) = (route(1, Some("127.0.0.1:1"), 1), route(1, Some("127.0.0.2:1"), 2));
        let failing_over = route(1, None, 2);
        assert_eq!(newest(vec![vec![old], vec![failing_over]])[&(None, 1)], failing_over);
        assert_eq!(newest(vec![vec![failing_over], vec![new], vec![old]])[&(None, 1)], new);
        let read = |response: &[u8]| read(&status_page::parse(response)?);
        let page = br#"{"databases":[{"port":1,"to":null,"generation":2}]}"#;
        assert_eq!(read(&[b"HTTP/1.1 200 OK\r\n\r\n", &page[..]].concat()), Some(vec![failing_over]));
        assert_eq!(read(b"HTTP/1.1 200 OK\r\n\r\n{}"), None);
    }
}
