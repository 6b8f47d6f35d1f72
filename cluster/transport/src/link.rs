//! The caller's side of one peer: at most one connection, made when needed, given up when silent.

use crate::batch::{Batches, FRAME_BYTES_MAX};
use crate::framing::{self, CALLS_PROTOCOL, Frames};
use crate::probe::{MEASURE_INTERVAL, RoundTrip, watch_silence};
use crate::transport::Settings;
use crate::{CallError, Kind, Refusal};
use breakwater_identity::{Credentials, Negotiated};
use breakwater_net::idle;
use breakwater_proto::transport::{Message, peer_client::PeerClient};
use breakwater_runtime::{request, slowdown, spawn_priority};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OnceCell, mpsc, oneshot, watch};
use tokio::time::Instant;
use tonic::transport::Channel;

type Answer = oneshot::Sender<Message>;

/// After attempts to connect have timed out, the timeout doubles up to this many times.
const CONNECT_DOUBLINGS_MAX: u32 = 4;
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(20);
/// The id of the pings that belong to the connection.
const PING_ID: u64 = 0;
/// A peer that is overloaded responds late, but it should respond.
const PING_DEADLINE_MS: u32 = 60_000;
/// A node that has nothing to run pings after this many times the silence limit while it only waits for changes.
const IDLE_PING_FACTOR: u32 = 5;

/// An open stream.
pub(crate) struct Connection {
    queue: mpsc::Sender<Message>,
    pending: Mutex<Pending>,
    heard: Mutex<Instant>,
    /// Wakes [`watch_silence`] for a call that must not wait for its next check.
    called: Notify,
    closed: watch::Sender<bool>,
    /// When the ping that awaits its response was sent.
    ping_sent: Mutex<Option<Instant>>,
    pub(crate) pong: Notify,
    pub(crate) round_trip: Arc<RoundTrip>,
    normal_silence_limit: Duration,
    address: SocketAddr,
    /// When this node began to connect. Calls carry their time relative to it.
    began: Instant,
    /// The first upload opens it.
    channel: OnceCell<Channel>,
}

#[derive(Default)]
struct Pending {
    calls: HashMap<u64, Answer>,
    closed: bool,
    /// Whether a call was made since the last ping.
    has_new_call: bool,
    /// Whether [`watch_silence`] sleeps for longer than a new call allows.
    is_watcher_asleep: bool,
    /// When a call last took a ping along.
    measured_at: Option<Instant>,
}

impl Connection {
    pub(crate) fn close(&self) {
        let calls = {
            let mut pending = self.pending.lock();
            pending.closed = true;
            std::mem::take(&mut pending.calls)
        };
        // Dropping the senders ends the calls as unknown.
        drop(calls);
        self.closed.send_replace(true);
    }
    fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    pub(crate) async fn closed(&self) {
        // The sender lives as long as `self`.
        let _ = self.closed.subscribe().wait_for(|closed| *closed).await;
    }

    pub(crate) fn silence_limit(&self) -> Duration {
        self.round_trip.silence_limit(self.normal_silence_limit)
    }

    /// When the last frame was received from the peer, if any call waits for it.
    pub(crate) fn heard_while_waiting(&self) -> Option<Instant> {
        let is_waiting = !self.pending.lock().calls.is_empty();
        is_waiting.then(|| *self.heard.lock())
    }

    /// Sends a ping unless one awaits its response.
    pub(crate) fn ping(&self) {
        let mut sent = self.ping_sent.lock();
        let ping =
            Message { id: PING_ID, kind: Kind::Ping as u32, deadline_ms: PING_DEADLINE_MS, ..Message::default() };
        // If the queue is full, the responses to its calls show that the peer is alive.
        if sent.is_none() && self.queue.try_send(ping).is_ok() {
            *sent = Some(Instant::now());
        }
    }

    fn receive_pong(&self, now: Instant) {
        if let Some(sent) = self.ping_sent.lock().take() {
            // Any more is a pause of this process, or the connection would have been closed.
            self.round_trip.record((now - sent).min(self.silence_limit()));
        }
        self.pong.notify_waiters();
        if self.round_trip.get() > slowdown::NORMAL_DELAY_MAX {
            self.called.notify_one();
        }
    }

    /// Returns when calls are pending and the peer has been silent for part of the limit, or when the link becomes slow.
    pub(crate) async fn wait_until_ping_is_due(&self) {
        let limit = self.normal_silence_limit;
        let was_slow = self.round_trip.get() > slowdown::NORMAL_DELAY_MAX;
        // A timer has a resolution of a millisecond, and the response to a ping takes a moment.
        let tolerance = limit / 20;
        while was_slow || self.round_trip.get() <= slowdown::NORMAL_DELAY_MAX {
            let due = {
                let mut pending = self.pending.lock();
                let delay = match (pending.has_new_call, idle::is_node_idle()) {
                    (true, _) => limit / 2,
                    (false, false) => limit * 2 / 3,
                    (false, true) => limit * IDLE_PING_FACTOR,
                };
                let due = *self.heard.lock() + delay;
                let is_due = due <= Instant::now() + tolerance;
                if is_due && !pending.calls.is_empty() {
                    (pending.has_new_call, pending.is_watcher_asleep) = (false, false);
                    return;
                }
                // The timer also runs between calls, so that a busy connection doesn't wake this task for each one.
                let due = (!is_due).then_some(due);
                pending.is_watcher_asleep = due.is_none() || !pending.has_new_call;
                due
            };
            match due {
                Some(due) => drop(tokio::time::timeout_at(due, self.called.notified()).await),
                None => self.called.notified().await,
            }
        }
    }
}

enum State {
    /// Nobody called yet, or the last connection ended well.
    Idle,
    /// Being made; `suspect` if the one before it failed, so that callers needn't wait for it.
    Connecting {
        suspect: bool,
        done: watch::Receiver<bool>,
    },
    Up(Arc<Connection>),
    /// The last attempt failed.
    Down {
        retry_at: Instant,
        why: String,
    },
}

pub(crate) struct Link {
    peer: NodeName,
    credentials: Arc<Credentials>,
    settings: Settings,
    address: Mutex<Option<SocketAddr>>,
    state: Mutex<State>,
    next_id: AtomicU64,
    /// How many attempts to connect have timed out in a row.
    connect_timeouts: AtomicU32,
    /// When the peer was last heard, for those who watch it.
    heard: watch::Sender<Option<Instant>>,
    pub(crate) round_trip: Arc<RoundTrip>,
    /// When the peer last refused a connection because this node was removed.
    pub(crate) refused_at: Mutex<Option<Instant>>,
}

impl Link {
    pub(crate) fn new(peer: NodeName, credentials: Arc<Credentials>, settings: Settings) -> Arc<Self> {
        Arc::new(Link {
            peer,
            credentials,
            settings,
            address: Mutex::new(None),
            state: Mutex::new(State::Idle),
            next_id: AtomicU64::new(1),
            connect_timeouts: AtomicU32::new(0),
            heard: watch::Sender::new(None),
            round_trip: Arc::default(),
            refused_at: Mutex::new(None),
        })
    }

    pub(crate) fn set_address(&self, address: SocketAddr) {
        let moved = self.address.lock().replace(address).is_some_and(|old| old != address);
        if moved {
            let old = std::mem::replace(&mut *self.state.lock(), State::Idle);
            if let State::Up(connection) = old {
                connection.close();
            }
        }
    }

    pub(crate) fn heard(&self) -> watch::Receiver<Option<Instant>> {
        self.heard.subscribe()
    }

    pub(crate) fn is_connected(&self) -> bool {
        matches!(&*self.state.lock(), State::Up(connection) if !connection.is_closed())
    }

    pub(crate) async fn call(
        self: &Arc<Self>,
        kind: Kind,
        group: u64,
        payload: Bytes,
        traceparent: String,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        if matches!(kind, Kind::Raft | Kind::Meta | Kind::Item) {
            self.round_trip.is_essential.store(true, Ordering::Relaxed);
        }
        let grace = slowdown::grace_at(slowdown::factor().max(slowdown::factor_of(self.round_trip.get())));
        let deadline = request::extend(deadline) + grace;
        let connection = self.connection(deadline).await?;
        let now = Instant::now();
        // The handler must finish in time for its response to travel back.
        let left = deadline.saturating_duration_since(now).saturating_sub(grace / 4);
        if left.is_zero() {
            return Err(CallError::NotSent("the deadline has passed".to_owned()));
        }
        if payload.len() > FRAME_BYTES_MAX {
            return Err(CallError::NotSent(format!("a call of {} bytes", payload.len())));
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        let measures = {
            let mut pending = connection.pending.lock();
            if pending.closed {
                return Err(CallError::NotSent(format!("the connection to {} has ended", self.peer)));
            }
            if pending.calls.is_empty() {
                // Silence counts from the first call that waits.
                *connection.heard.lock() = Instant::now();
            }
            pending.calls.insert(id, answer);
            pending.has_new_call = true;
            if std::mem::take(&mut pending.is_watcher_asleep) {
                connection.called.notify_one();
            }
            let is_due = kind.has_priority() && pending.measured_at.is_none_or(|at| now - at >= MEASURE_INTERVAL);
            if is_due {
                pending.measured_at = Some(now);
            }
            is_due
        };
        if measures {
            // It shares the call's frame. The call itself may time out before its response shows how slow the link is.
            connection.ping();
        }
        let message = Message {
            id,
            kind: kind as u32,
            group,
            status: 0,
            payload,
            traceparent,
            deadline_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1),
            sent_ms: (now - connection.began).as_millis() as u64 + 1,
        };
        let forget = Forget { connection: &connection, id };
        if let Err(e) = connection.queue.try_send(message) {
            drop(forget);
            return Err(CallError::NotSent(match e {
                mpsc::error::TrySendError::Full(_) => format!("the queue to {} is full", self.peer),
                mpsc::error::TrySendError::Closed(_) => format!("the connection to {} has ended", self.peer),
            }));
        }
        match tokio::time::timeout_at(deadline, answered).await {
            Ok(Ok(message)) if message.status == 0 => Ok(message.payload),
            Ok(Ok(message)) => Err(CallError::Refused(
                Refusal::from_wire(message.status),
                String::from_utf8_lossy(&message.payload).into_owned(),
            )),
            Ok(Err(_)) => Err(CallError::Unknown(format!("the connection to {} ended", self.peer))),
            Err(_) => Err(CallError::Unknown(format!("{} did not answer in time", self.peer))),
        }
    }

    /// The open connection, or a new one. Waits for one that is being made for the first time; where the peer
    /// was lost, it doesn't wait.
    pub(crate) async fn connection(self: &Arc<Self>, deadline: Instant) -> Result<Arc<Connection>, CallError> {
        loop {
            let mut done = {
                let mut state = self.state.lock();
                match &*state {
                    State::Up(connection) if !connection.is_closed() => return Ok(connection.clone()),
                    State::Connecting { suspect: true, .. } => {
                        return Err(CallError::NotSent(format!("{} is not reachable", self.peer)));
                    }
                    State::Connecting { suspect: false, done } => done.clone(),
                    State::Down { retry_at, why } if Instant::now() < *retry_at => {
                        return Err(CallError::NotSent(format!("{} is not reachable: {why}", self.peer)));
                    }
                    previous @ (State::Idle | State::Up(_) | State::Down { .. }) => {
                        let suspect = !matches!(previous, State::Idle);
                        let (tx, rx) = watch::channel(false);
                        *state = State::Connecting { suspect, done: rx.clone() };
                        let link = self.clone();
                        spawn_priority(async move { link.connect(tx).await });
                        // The one that starts it waits for it, suspect or not.
                        rx
                    }
                }
            };
            // The attempt may go on for longer, but the caller should try another peer.
            let deadline = deadline.min(Instant::now() + self.connect_timeout());
            match tokio::time::timeout_at(deadline, done.wait_for(|d| *d)).await {
                Ok(Ok(_)) => {}
                Ok(Err(_)) => return Err(CallError::NotSent("shutting down".to_owned())),
                Err(_) => return Err(CallError::NotSent(format!("no connection to {} in time", self.peer))),
            }
            if let State::Down { why, .. } = &*self.state.lock() {
                return Err(CallError::NotSent(format!("{} is not reachable: {why}", self.peer)));
            }
        }
    }

    fn connect_timeout(&self) -> Duration {
        slowdown::stretch(Duration::from_millis(self.settings.connect_ms_max))
    }

    async fn connect(self: Arc<Self>, done: watch::Sender<bool>) {
        let address = *self.address.lock();
        let outcome = match address {
            None => Err("its address is not known".to_owned()),
            Some(address) => {
                // On a slow network or an overloaded peer, equally short attempts would all fail and add to the load.
                let doublings = self.connect_timeouts.load(Ordering::Relaxed).min(CONNECT_DOUBLINGS_MAX);
                let timeout = (self.connect_timeout() * (1 << doublings)).min(CONNECT_TIMEOUT_MAX);
                let opened = tokio::time::timeout(timeout, self.open(address)).await;
                self.connect_timeouts.store(if opened.is_ok() { 0 } else { doublings + 1 }, Ordering::Relaxed);
                opened.unwrap_or_else(|_| Err("connecting took too long".to_owned()))
            }
        };
        if address.is_some() && address != *self.address.lock() {
            // The peer has moved meanwhile, and the state belongs to its new address.
            outcome.iter().for_each(|connection| connection.close());
        } else {
            let mut state = self.state.lock();
            *state = match outcome {
                Ok(connection) => {
                    self.heard.send_replace(Some(Instant::now()));
                    State::Up(connection)
                }
                Err(why) => {
                    tracing::debug!(peer = %self.peer, why, "no connection");
                    State::Down { retry_at: Instant::now() + Duration::from_millis(self.settings.reconnect_ms), why }
                }
            };
        }
        done.send_replace(true);
    }

    /// A gRPC connection for uploads, which is replaced together with that of the calls.
    pub(crate) async fn channel(self: &Arc<Self>, deadline: Instant) -> Result<Channel, CallError> {
        let connection = self.connection(deadline).await?;
        let open = || breakwater_identity::channel(&self.credentials, connection.address, &self.peer);
        match tokio::time::timeout_at(deadline, connection.channel.get_or_try_init(open)).await {
            Ok(opened) => opened.cloned().map_err(|error| CallError::NotSent(error.to_string())),
            Err(_) => Err(CallError::NotSent(format!("no connection to {} in time", self.peer))),
        }
    }

    /// Returns the peer's frames, and a future that has to be polled for `outbound` to be sent. None if the peer refuses this node.
    async fn exchange(
        &self,
        address: SocketAddr,
        outbound: Batches,
    ) -> Result<Option<(Frames, BoxFuture<'static, ()>)>, String> {
        let negotiated = breakwater_identity::negotiate(&self.credentials, address, &self.peer, CALLS_PROTOCOL).await;
        match negotiated.map_err(|error| format!("{error:#}"))? {
            Negotiated::Offered(mut connection) => {
                let is_admitted = framing::read_admission(&mut connection).await.map_err(|error| error.to_string())?;
                let (frames, sending) = framing::exchange(*connection, outbound);
                Ok(is_admitted.then(|| (frames, sending.boxed())))
            }
            Negotiated::Grpc(channel) => {
                let mut client = PeerClient::new(channel)
                    .max_decoding_message_size(2 * FRAME_BYTES_MAX)
                    .max_encoding_message_size(2 * FRAME_BYTES_MAX);
                let frames = match client.exchange(outbound).await {
                    Ok(response) => response.into_inner().map_err(|status| status.to_string()),
                    Err(status) if status.code() == tonic::Code::PermissionDenied => return Ok(None),
                    Err(status) => return Err(status.to_string()),
                };
                // The channel's own task sends.
                Ok(Some((frames.boxed(), std::future::pending().map(move |()| drop(client)).boxed())))
            }
        }
    }

    async fn open(self: &Arc<Self>, address: SocketAddr) -> Result<Arc<Connection>, String> {
        let began = Instant::now();
        let (queue, outbound) = mpsc::channel(self.settings.queue_max);
        let connection = Arc::new(Connection {
            queue,
            pending: Mutex::default(),
            heard: Mutex::new(Instant::now()),
            called: Notify::new(),
            closed: watch::Sender::new(false),
            ping_sent: Mutex::new(None),
            pong: Notify::new(),
            round_trip: self.round_trip.clone(),
            normal_silence_limit: Duration::from_millis(self.settings.silence_ms_max),
            address,
            began,
            channel: OnceCell::new(),
        });
        let opened = self.exchange(address, Batches::new(outbound)).await?;
        *self.refused_at.lock() = opened.is_none().then(Instant::now);
        let (mut inbound, mut sending) = opened.ok_or("this node was removed from the region")?;
        // The handshake and the opening of the stream take a round trip each. A ping corrects a slow estimate.
        self.round_trip.set(began.elapsed() / 2);
        if self.round_trip.get() > slowdown::NORMAL_DELAY_MAX {
            connection.ping();
        }
        let weak = Arc::downgrade(&connection);
        let link = self.clone();
        let mut closed = connection.closed.subscribe();
        tokio::spawn(async move {
            let why = loop {
                let frame = tokio::select! {
                    frame = inbound.try_next() => frame,
                    () = &mut sending => break "failed to send".to_owned(),
                    _ = closed.wait_for(|c| *c) => break "closed here".to_owned(),
                };
                let Some(connection) = weak.upgrade() else { break "dropped".to_owned() };
                match frame {
                    Ok(Some(frame)) => {
                        let now = Instant::now();
                        *connection.heard.lock() = now;
                        link.heard.send_replace(Some(now));
                        if frame.messages.iter().any(|message| message.id == PING_ID) {
                            connection.receive_pong(now);
                        }
                        let mut pending = connection.pending.lock();
                        for message in frame.messages {
                            if let Some(answer) = pending.calls.remove(&message.id) {
                                // The caller may have stopped waiting.
                                let _ = answer.send(message);
                            }
                        }
                    }
                    Ok(None) => break "closed by the peer".to_owned(),
                    Err(error) => break error,
                }
            };
            if let Some(connection) = weak.upgrade() {
                tracing::debug!(peer = %link.peer, why, "connection ended");
                connection.close();
            }
        });
        tokio::spawn(watch_silence(connection.clone(), self.peer.clone()));
        Ok(connection)
    }
}

/// Takes a call out of the pending ones when its caller stops waiting.
struct Forget<'a> {
    connection: &'a Connection,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.connection.pending.lock().calls.remove(&self.id);
    }
}
