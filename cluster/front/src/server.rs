//! HTTP/1.1 on a listener: connections within bounds, slow clients cut, a drain that ends.

use crate::body::BodyError;
use crate::connection::{Connection, Noting, Phase};
use crate::front::Front;
use breakwater_aws::audit::Tls;
use breakwater_build::boxed;
use breakwater_handover::{ConnectionReceiver, ReceivedConnection, give_back};
use breakwater_net::{Listener, Stream, proxy};
use breakwater_types::NodeName;
use http::{HeaderValue, header};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Open,
    /// The health page says no, so that nobody new comes; who comes is served.
    Lame,
    /// No new connections, and those that are open end after the request that they are at.
    Closing,
}

type PreferredNode = Box<dyn Fn() -> Option<NodeName> + Send + Sync>;

struct Shared {
    preferred_node: OnceLock<PreferredNode>,
    front: Arc<Front>,
    proxies: Vec<IpAddr>,
    tls: Option<TlsAcceptor>,
    connections: Mutex<HashMap<u64, Arc<Connection>>>,
    stage: watch::Sender<Stage>,
}

/// A listening front door.
pub struct Server {
    local_addr: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
    watching: JoinHandle<()>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("local_addr", &self.local_addr).finish_non_exhaustive()
    }
}

impl Server {
    /// Serves until drained. With `tls`, a client that begins with a TLS handshake gets HTTPS, any other HTTP, on the
    /// same port.
    pub fn start(listener: Listener, front: Arc<Front>, tls: Option<Arc<rustls::ServerConfig>>) -> io::Result<Server> {
        Self::start_behind(Vec::new(), listener, front, tls)
    }

    /// The same behind forwarders, which tell by the PROXY protocol whose a connection is. Who comes from another address
    /// is believed nothing.
    pub fn start_behind(
        proxies: Vec<IpAddr>,
        listener: Listener,
        front: Arc<Front>,
        tls: Option<Arc<rustls::ServerConfig>>,
    ) -> io::Result<Server> {
        let local_addr = listener.local_addr()?;
        let shared = Arc::new(Shared {
            preferred_node: OnceLock::new(),
            front,
            proxies,
            tls: tls.map(TlsAcceptor::from),
            connections: Mutex::new(HashMap::new()),
            stage: watch::Sender::new(Stage::Open),
        });
        // Fatal, like a port that is in use: another process with this name would receive client connections.
        let taker = ConnectionReceiver::bind(&breakwater_handover::name(local_addr))?;
        let accepting = tokio::spawn(accept(Entrance { listener, taker }, shared.clone()));
        let watching = tokio::spawn(cut_the_slow(shared.clone()));
        Ok(Server { local_addr, shared, accepting, watching })
    }

    /// While `node` names another node, connections that a forwarder has handed over move there between two requests. Those
    /// with TLS stay. The first call counts.
    pub fn prefer_node(&self, node: impl Fn() -> Option<NodeName> + Send + Sync + 'static) {
        self.shared.preferred_node.get_or_init(|| Box::new(node));
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    pub fn connections(&self) -> usize {
        self.shared.connections.lock().len()
    }

    /// Ends in an orderly way: for `lame` the health page says no, no connection is accepted, and each answer closes
    /// its connection; then idle connections end; at `bound` after that the rest is cut. Returns how many were cut.
    #[boxed]
    pub async fn drain(self, lame: Duration, bound: Duration) -> usize {
        self.shared.front.start_draining();
        self.shared.stage.send_replace(Stage::Lame);
        let _ = tokio::time::timeout(lame, self.empty()).await;
        self.shared.stage.send_replace(Stage::Closing);
        let in_time = tokio::time::timeout(bound, self.empty()).await.is_ok();
        let left: Vec<_> = self.shared.connections.lock().values().cloned().collect();
        for connection in &left {
            connection.cut();
        }
        self.watching.abort();
        self.accepting.abort();
        if in_time { 0 } else { left.len() }
    }

    async fn empty(&self) {
        while self.connections() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

struct Entrance {
    listener: Listener,
    /// Receives connections that a forwarder on this host has accepted.
    taker: ConnectionReceiver,
}

struct Accepted {
    stream: Stream,
    source: SocketAddr,
    /// Closed together with a handed-over connection, so that the forwarder notices its end.
    lifeline: Option<OwnedFd>,
    is_returnable: bool,
}

impl Entrance {
    async fn next(&self) -> io::Result<Accepted> {
        loop {
            let ReceivedConnection { client, lifeline, is_returnable } = tokio::select! {
                accepted = self.listener.accept() => {
                    return accepted.map(|(stream, source)| Accepted { stream, source, lifeline: None, is_returnable: false });
                }
                taken = self.taker.recv() => taken?,
            };
            // Fails if the client has disconnected.
            if let Ok(source) = client.peer_addr()
                && let Ok(stream) = Stream::from_tcp(client)
            {
                return Ok(Accepted { stream, source, lifeline: Some(lifeline), is_returnable });
            }
        }
    }
}

async fn accept(entrance: Entrance, shared: Arc<Shared>) {
    let limits = shared.front.limits().clone();
    let permits = Arc::new(Semaphore::new(limits.connections_max));
    let mut stage = shared.stage.subscribe();
    let mut next_id = 0u64;
    loop {
        let accepted = tokio::select! {
            accepted = entrance.next() => accepted,
            () = until(&mut stage, |s| s == Stage::Closing) => return,
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(e) => {
                // Out of descriptors, mostly: connections must end before the next try is of use.
                tracing::warn!(error = %e, "accepting a connection failed");
                evict_longest_idle(&shared);
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
        };
        if permits.available_permits() == 0 {
            evict_longest_idle(&shared);
        }
        let permit = tokio::select! {
            // The semaphore is never closed.
            permit = permits.clone().acquire_owned() => permit.ok(),
            () = until(&mut stage, |s| s == Stage::Closing) => return,
        };
        let Some(permit) = permit else { return };
        next_id += 1;
        spawn_connection(&shared, next_id, accepted, permit);
    }
}

/// A sender that is gone counts as the stage reached.
async fn until(stage: &mut watch::Receiver<Stage>, reached: impl Fn(Stage) -> bool) {
    let _ = stage.wait_for(|s| reached(*s)).await;
}

fn evict_longest_idle(shared: &Shared) {
    let connections = shared.connections.lock();
    let longest = connections.values().filter_map(|c| Some((c.idle_for()?, c))).max_by_key(|(idle, _)| *idle);
    if let Some((_, connection)) = longest {
        shared.front.metrics().cut("evicted");
        connection.cut();
    }
}

/// Takes a connection off the books however its task ends.
struct Entry {
    shared: Arc<Shared>,
    id: u64,
    _permit: OwnedSemaphorePermit,
    lifeline: Option<OwnedFd>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.shared.connections.lock().remove(&self.id);
        self.shared.front.metrics().connections.dec();
    }
}

fn spawn_connection(shared: &Arc<Shared>, id: u64, accepted: Accepted, permit: OwnedSemaphorePermit) {
    let Accepted { stream, source, lifeline, is_returnable } = accepted;
    let is_given = lifeline.is_some();
    let connection = Connection::new();
    shared.connections.lock().insert(id, connection.clone());
    shared.front.metrics().connections.inc();
    let entry = Entry { shared: shared.clone(), id, _permit: permit, lifeline };
    let task = tokio::spawn({
        let connection = connection.clone();
        async move {
            let shared = &entry.shared;
            let mut stream = stream;
            let origin = match is_given {
                // The peer is the client, even if its address is the forwarder's.
                true => Some(Origin { source, of_proxy: false }),
                false => origin(shared, &mut stream, source).await,
            };
            let Some(origin) = origin else { return };
            let source = origin.source;
            if read_vpc_source(shared, &mut stream, &connection).await.is_none() {
                return;
            }
            // The next front door wouldn't get the header.
            let returnable = entry.lifeline.as_ref().filter(|_| is_returnable && connection.vpc_source.get().is_none());
            match &shared.tls {
                None => serve_plain(shared, stream, origin, connection, returnable).await,
                Some(acceptor) => {
                    match first_byte(shared, &stream).await {
                        Some(HANDSHAKE_RECORD) => {}
                        Some(_) => return serve_plain(shared, stream, origin, connection, returnable).await,
                        None => return,
                    }
                    let bound = shared.front.limits().tls_handshake_timeout;
                    match tokio::time::timeout(bound, acceptor.accept(stream)).await {
                        Ok(Ok(stream)) => {
                            // Fails only if it were set already.
                            let _ = connection.tls.set(tls_of(stream.get_ref().1));
                            serve(shared, Noting::new(stream, connection.clone()), origin, &connection, None).await;
                        }
                        Ok(Err(e)) => tracing::debug!(%source, error = %e, "TLS handshake failed"),
                        Err(_) => shared.front.metrics().cut("handshake"),
                    }
                }
            }
        }
    });
    // Fails only if it were set already.
    let _ = connection.abort.set(task.abort_handle());
}

/// In the words of audit events.
fn tls_of(session: &rustls::ServerConnection) -> Tls {
    let version = session.protocol_version().and_then(|v| v.as_str()).unwrap_or_default().replace('_', ".");
    let cipher = session.negotiated_cipher_suite().and_then(|s| s.suite().as_str()).unwrap_or_default();
    Tls { version, cipher: cipher.replacen("TLS13_", "TLS_", 1) }
}

/// For a forwarder's header, from its first byte.
const PROXY_HEADER: Duration = Duration::from_secs(2);

/// What a TLS record with a handshake begins with; no method of HTTP does.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Whose a connection is.
#[derive(Clone, Copy)]
struct Origin {
    source: SocketAddr,
    /// It is a forwarder's own, which learns from the answers that it may tell whose its others are.
    of_proxy: bool,
}

/// None where the forwarder's header can't be read, or doesn't come.
async fn origin(shared: &Shared, stream: &mut Stream, source: SocketAddr) -> Option<Origin> {
    let is_trusted = shared.proxies.contains(&source.ip().to_canonical());
    if !is_trusted && !breakwater_signed_proxy::is_enabled() {
        return Some(Origin { source, of_proxy: false });
    }
    if first_byte(shared, stream).await? != proxy::FIRST_BYTE {
        return Some(Origin { source, of_proxy: true });
    }
    let header = async {
        if is_trusted {
            proxy::read(stream).await
        } else {
            Ok(Some(breakwater_signed_proxy::read(stream).await?.source))
        }
    };
    match tokio::time::timeout(PROXY_HEADER, header).await {
        Ok(Ok(told)) => Some(Origin { source: told.unwrap_or(source), of_proxy: told.is_none() }),
        Ok(Err(e)) => {
            tracing::warn!(%source, error = %e, "a forwarder's connection is cut");
            shared.front.metrics().cut("proxy");
            None
        }
        Err(_) => {
            shared.front.metrics().cut("proxy");
            None
        }
    }
}

/// None if the connection has ended, or has a header that isn't valid.
async fn read_vpc_source(shared: &Shared, stream: &mut Stream, connection: &Connection) -> Option<()> {
    let Some(sources) = &shared.front.vpc_sources else { return Some(()) };
    if first_byte(shared, stream).await? != sources.first_byte() {
        return Some(());
    }
    let source = sources.read_header(stream).await.inspect_err(|error| {
        tracing::debug!(%error, "failed to verify a connection's VPC, closing it");
        shared.front.metrics().cut("vpc");
    });
    connection.vpc_source.set(source.ok()?).ok()
}

/// Unread. None where no byte comes before the end. A connection that stays silent is cut as an idle one.
async fn first_byte(shared: &Shared, stream: &Stream) -> Option<u8> {
    let mut stage = shared.stage.subscribe();
    let first = tokio::select! {
        first = stream.first_byte() => first,
        () = until(&mut stage, |s| s == Stage::Closing) => return None,
    };
    first.ok()?
}

/// Serves a connection without TLS. With a `lifeline`, it is given back to the forwarder when another node is preferred.
async fn serve_plain(
    shared: &Arc<Shared>,
    stream: Stream,
    origin: Origin,
    connection: Arc<Connection>,
    lifeline: Option<&OwnedFd>,
) {
    let mut io = Noting::new(stream, connection.clone());
    let mut preferred = shared.preferred_node.get().filter(|_| lifeline.is_some());
    while let Some((node, stopped)) = serve(shared, io, origin, &connection, preferred.take()).await {
        io = match stopped {
            // The client pipelines its requests.
            Err(io) => io,
            Ok(stream) if stream.has_delayed_data() => Noting::new(stream, connection.clone()),
            Ok(stream) => {
                let Ok(client) = stream.into_tcp() else { return };
                if lifeline.is_some_and(|lifeline| give_back(lifeline, node.as_str()).is_ok()) {
                    return;
                }
                let Ok(stream) = Stream::from_tcp(client) else { return };
                Noting::new(stream, connection.clone())
            }
        };
    }
}

/// Serves requests until the connection ends, or until it is idle and `preferred` names a node. Then it returns that node,
/// and the stream unless a part of the next request has been read.
async fn serve<S>(
    shared: &Arc<Shared>,
    io: Noting<S>,
    origin: Origin,
    connection: &Arc<Connection>,
    preferred: Option<&PreferredNode>,
) -> Option<(NodeName, Result<S, Noting<S>>)>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let front = &shared.front;
    let Origin { source, of_proxy } = origin;
    // Each receiver serves at least one request, so a connection can't move in circles.
    let has_served = AtomicBool::new(false);
    let service = service_fn(async |request: http::Request<Incoming>| {
        has_served.store(true, Ordering::Relaxed);
        // hyper sends no `100 Continue` for an empty body. botocore then misreads the connection's next response.
        let is_last = request.body().is_end_stream() && request.headers().contains_key(header::EXPECT);
        let mut response = front.serve(request, source, connection).await?;
        if is_last || connection.has_unread_body() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if of_proxy {
            response.headers_mut().insert(proxy::ACCEPTED, HeaderValue::from_static("2"));
        }
        Ok::<_, BodyError>(response)
    });
    let mut http = http1::Builder::new();
    // Phases bound the time, so hyper needs no timer of its own.
    http.header_read_timeout(None).max_header_size(front.limits().head_bytes_max);
    let mut serving = http.serve_connection(TokioIo::new(io), service);
    let is_between_requests = || connection.phase() == Phase::Idle && has_served.load(Ordering::Relaxed);
    let ended_or_moves = std::future::poll_fn(|cx| match Pin::new(&mut serving).poll(cx) {
        Poll::Ready(ended) => Poll::Ready(ended.map(|()| None)),
        Poll::Pending => match preferred.filter(|_| is_between_requests()).and_then(|node| node()) {
            Some(node) => Poll::Ready(Ok(Some(node))),
            None => Poll::Pending,
        },
    });
    let mut stage = shared.stage.subscribe();
    let ended = tokio::select! {
        biased;
        ended = ended_or_moves => ended,
        () = until(&mut stage, |s| s == Stage::Closing) => {
            Pin::new(&mut serving).graceful_shutdown();
            (&mut serving).await.map(|()| None)
        }
    };
    let node = ended.inspect_err(|e| tracing::debug!(%source, error = %e, "connection ended")).ok()??;
    let parts = serving.into_parts();
    Some((node, parts.io.into_inner().into_stream(parts.read_buf)))
}

async fn cut_the_slow(shared: Arc<Shared>) {
    let limits = shared.front.limits().clone();
    let shortest = [limits.head_timeout, limits.body_timeout, limits.idle_timeout, limits.write_timeout]
        .into_iter()
        .min()
        .unwrap_or(limits.idle_timeout);
    let tick = (shortest / 4).clamp(Duration::from_millis(10), Duration::from_secs(1));
    loop {
        tokio::time::sleep(tick).await;
        let overdue: Vec<_> = {
            let connections = shared.connections.lock();
            connections.values().filter_map(|c| Some((c.overdue(&limits)?, c.clone()))).collect()
        };
        for (phase, connection) in overdue {
            shared.front.metrics().cut(phase);
            connection.cut();
        }
    }
}
