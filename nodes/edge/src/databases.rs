//! Endpoints of databases: each is a port, which leads to the server that takes writes now. Control nodes say which there are.
//!
//! A server on this host gets the connections themselves; what is said to others passes through here.
//!
//! Invariant: a connection ends as soon as another server leads, so that nobody goes on talking to the former one. Where this node
//! dies before that, the server's own host ends it.

use crate::handover::{hand_over, supervise};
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
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// While there are databases, so that a new primary is found soon; and else.
const EVERY: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_millis(400);
const PAUSE: Duration = Duration::from_millis(50);
/// How long a client waits while no server takes its connection: a failover takes less.
const SEARCH_MAX: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: u64 = 4 << 20;
const BUFFER_BYTES: usize = 32 << 10;
const QUESTION: &[u8] = b"GET /status HTTP/1.1\r\nHost: control\r\nConnection: close\r\n\r\n";

/// Where an endpoint leads. None while a new primary is on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
struct Route {
    /// An address of its own. None: that of all endpoints.
    #[serde(default)]
    at: Option<IpAddr>,
    port: u16,
    to: Option<SocketAddr>,
    generation: u64,
}

pub struct Databases {
    /// Where the endpoints are published.
    pub address: IpAddr,
    /// The pages of control nodes.
    pub controls: Vec<Named>,
    /// All their connections.
    pub open_max: usize,
    pub stopping: watch::Receiver<bool>,
}

/// What a control node knows, or none where it doesn't answer.
async fn ask(control: SocketAddr) -> Option<Vec<Route>> {
    let asked = async {
        let mut stream = breakwater_net::connect(control).await.ok()?;
        stream.write_all(QUESTION).await.ok()?;
        let mut answer = Vec::new();
        stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await.ok()?;
        read(&answer)
    };
    tokio::time::timeout(PATIENCE, asked).await.ok()?
}

fn read(answer: &[u8]) -> Option<Vec<Route>> {
    let body = answer.windows(4).position(|end| end == b"\r\n\r\n")? + 4;
    let status: Value = serde_json::from_slice(&answer[body..]).ok()?;
    // A control node of an earlier build, or one that starts, knows of none.
    serde_json::from_value(status.get("databases")?.clone()).ok()
}

/// Where clients come in.
type Place = (Option<IpAddr>, u16);

/// The newest of what several say.
fn newest(answers: Vec<Vec<Route>>) -> BTreeMap<Place, Route> {
    let mut all: BTreeMap<Place, Route> = BTreeMap::new();
    for route in answers.into_iter().flatten() {
        let known = all.entry((route.at, route.port)).or_insert(route);
        if (route.generation, route.to.is_some()) > (known.generation, known.to.is_some()) {
            *known = route;
        }
    }
    all
}

impl Databases {
    /// Follows the control nodes until this node stops.
    pub async fn run(self) {
        let mut open: BTreeMap<Place, watch::Sender<Route>> = BTreeMap::new();
        let connections = Arc::new(Semaphore::new(self.open_max));
        let mut stopping = self.stopping.clone();
        loop {
            let answers = join_all(self.controls.iter().map(|control| ask(control.address))).await;
            let answers: Vec<Vec<Route>> = answers.into_iter().flatten().collect();
            // Where nobody answers, all stays as it is.
            if !answers.is_empty() {
                let routes = newest(answers);
                open.retain(|place, _| routes.contains_key(place));
                for (place, route) in routes {
                    match open.get(&place) {
                        Some(known) => drop(known.send_if_modified(|known| std::mem::replace(known, route) != route)),
                        None => match Listener::bind(SocketAddr::new(place.0.unwrap_or(self.address), place.1)).await {
                            Ok(listener) => {
                                let (sender, receiver) = watch::channel(route);
                                tokio::spawn(serve(listener, receiver, connections.clone()));
                                open.insert(place, sender);
                            }
                            Err(e) => {
                                tracing::warn!(port = place.1, error = %e, "a database's endpoint can't be listened on")
                            }
                        },
                    }
                }
            }
            let pause = if open.is_empty() { IDLE } else { EVERY };
            if tokio::time::timeout(pause, stopping.wait_for(|stopping| *stopping)).await.is_ok() {
                return;
            }
        }
    }
}

/// Until the endpoint is gone.
async fn serve(listener: Listener, route: watch::Receiver<Route>, connections: Arc<Semaphore>) {
    let mut gone = route.clone();
    let gone = async { while gone.changed().await.is_ok() {} };
    let take = async {
        loop {
            // Meanwhile further clients wait in the kernel's queue.
            let Ok(place) = connections.clone().acquire_owned().await else { return };
            match listener.accept().await {
                Ok((client, _)) => {
                    let route = route.clone();
                    tokio::spawn(async move {
                        forward(client, route).await;
                        drop(place);
                    });
                }
                Err(e) => {
                    tracing::warn!(error = %e, "can't accept connections");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    };
    tokio::select! {
        () = gone => {}
        () = take => {}
    }
}

/// A client's way to a server.
enum Way {
    /// The server has its connection.
    HandedOver(SentConnection, IpAddr),
    Copied(Stream, Stream),
}

/// One attempt. The client's connection comes back where it fails.
async fn reach(to: SocketAddr, client: TcpStream) -> Result<Way, TcpStream> {
    let client = match hand_over(to, client).await {
        Ok(given) => return Ok(Way::HandedOver(given, to.ip())),
        Err(client) => client,
    };
    let Ok(Ok(server)) = tokio::time::timeout(PATIENCE, breakwater_net::connect(to)).await else { return Err(client) };
    let copy = client.try_clone().and_then(Stream::from_tcp);
    copy.map(|client| Way::Copied(client, server)).map_err(|_| client)
}

async fn connect(route: &mut watch::Receiver<Route>, mut client: TcpStream) -> Option<(Way, u64)> {
    let until = Instant::now() + SEARCH_MAX;
    while Instant::now() < until && route.has_changed().is_ok() {
        let Route { to, generation, .. } = *route.borrow_and_update();
        if let Some(to) = to {
            client = match reach(to, client).await {
                Ok(way) => return Some((way, generation)),
                Err(client) => client,
            };
        }
        let _ = tokio::time::timeout(PAUSE, route.changed()).await;
    }
    None
}

async fn forward(client: Stream, mut route: watch::Receiver<Route>) {
    let (Ok(source), Ok(client)) = (client.peer_addr(), client.into_tcp()) else { return };
    let Some((way, generation)) = connect(&mut route, client).await else { return };
    // Also where the endpoint is gone.
    let moved = async { drop(route.wait_for(|route| route.generation != generation).await) };
    match way {
        Way::HandedOver(mut given, to) => {
            supervise(&mut given, source.ip(), to, moved).await;
        }
        Way::Copied(mut client, mut server) => tokio::select! {
            ended = tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES) => {
                if let Err(e) = ended {
                    tracing::debug!(error = %e, "a connection ended");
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
    fn the_newest_primary_counts_whoever_says_it() {
        let route = |port, to: Option<&str>, generation| Route {
            at: None,
            port,
            to: to.map(|to| to.parse().unwrap()),
            generation,
        };
        let (old, new) = (route(1, Some("127.0.0.1:1"), 1), route(1, Some("127.0.0.2:1"), 2));
        let on_its_way = route(1, None, 2);
        assert_eq!(newest(vec![vec![old], vec![on_its_way]])[&(None, 1)], on_its_way);
        assert_eq!(newest(vec![vec![on_its_way], vec![new], vec![old]])[&(None, 1)], new);
        let page = br#"{"databases":[{"port":1,"to":null,"generation":2}]}"#;
        assert_eq!(read(&[b"HTTP/1.1 200 OK\r\n\r\n", &page[..]].concat()), Some(vec![on_its_way]));
        assert_eq!(read(b"HTTP/1.1 200 OK\r\n\r\n{}"), None);
    }
}
