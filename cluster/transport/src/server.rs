//! The answering side: reads frames, runs handlers, batches answers.

use crate::batch::{Batches, FRAME_BYTES_MAX};
use crate::framing::{self, CALLS_PROTOCOL, DATAGRAMS_PROTOCOL, Frames};
use crate::transit::TransitTimes;
use crate::transport::{Registry, Transport};
use crate::{Kind, Refusal, datagrams};
use breakwater_identity::{PeerIdentity, Verified};
use breakwater_proto::transport::peer_server::{Peer, PeerServer};
use breakwater_proto::transport::{Chunk, Frame, Message, UploadReply};
use breakwater_runtime::stuck::{self, Work};
use breakwater_runtime::{run_on_workers, spawn_worker};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

/// A call as a handler gets it.
#[derive(Debug)]
pub struct Inbound {
    pub from: PeerIdentity,
    pub group: u64,
    pub payload: Bytes,
    /// When the caller made the call, by this node's clock. It leaves out the usual latency of the connection.
    pub sent: Instant,
    pub deadline: Instant,
}

/// Answers the calls of one kind.
pub trait Handler: Send + Sync + 'static {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>>;
}

/// An upload as a handler gets it: checked chunks, an error where it broke off.
pub struct Upload {
    pub from: PeerIdentity,
    pub group: u64,
    pub header: Bytes,
    pub data: Pin<Box<dyn Stream<Item = Result<Bytes, String>> + Send>>,
}

pub trait UploadHandler: Send + Sync + 'static {
    fn upload(self: Arc<Self>, upload: Upload) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>>;
}

/// Calls of one peer that run at the same time; more are refused as overloaded.
const CONCURRENT_MAX: usize = 4_096;
/// Larger calls get a task of their own at once: reading them would keep those behind waiting.
const INLINE_BYTES_MAX: usize = 64 << 10;
const ANSWERS_QUEUED_MAX: usize = 8_192;
/// A call may be in transit this long, or until its deadline. Services remember the ids of requests for longer.
const DELAY_MAX: Duration = Duration::from_secs(5);

pub(crate) struct PeerService {
    transport: Arc<Transport>,
}

pub(crate) fn service(transport: Arc<Transport>) -> PeerServer<PeerService> {
    PeerServer::new(PeerService { transport })
        .max_decoding_message_size(2 * FRAME_BYTES_MAX)
        .max_encoding_message_size(2 * FRAME_BYTES_MAX)
}

fn refused(id: u64, refusal: Refusal, text: String) -> Message {
    Message { id, status: refusal as u32, payload: text.into(), ..Message::default() }
}

/// Finds the handler and checks who asks.
pub(crate) fn route(
    registry: &Registry,
    from: &PeerIdentity,
    kind: u32,
) -> Result<(Kind, Arc<dyn Handler>), (Refusal, String)> {
    let kind = Kind::from_wire(kind).ok_or_else(|| (Refusal::Unhandled, format!("kind {kind} is not known")))?;
    let (allowed, handler) =
        registry.handlers.get(&kind).ok_or_else(|| (Refusal::Unhandled, format!("{kind:?} is not handled here")))?;
    if !allowed.contains(&from.kind) {
        return Err((Refusal::Forbidden, format!("{} may not call {kind:?}", from.kind)));
    }
    Ok((kind, handler.clone()))
}

/// Refuses a node that was removed from the region.
fn admit<T>(transport: &Transport, request: &Request<T>) -> Result<PeerIdentity, Status> {
    let from = breakwater_identity::peer(request)?;
    if !transport.admits(from) {
        return Err(Status::permission_denied("this node was removed from the region"));
    }
    Ok(from.clone())
}

/// Serves a connection of plain frames in a task of its own, and returns any other.
pub(crate) fn serve_unless_grpc(transport: &Arc<Transport>, connection: Verified) -> Option<Verified> {
    let from = connection.peer()?.clone();
    let transport = transport.clone();
    match connection.protocol() {
        Some(CALLS_PROTOCOL) => tokio::spawn(serve_frames(transport, from, connection)),
        Some(DATAGRAMS_PROTOCOL) => spawn_worker(async move {
            if let Err(error) = datagrams::receive(&transport, &from, connection).await {
                tracing::debug!(peer = %from.name, %error, "connection of datagrams ended");
            }
        }),
        _ => return Some(connection),
    };
    None
}

async fn serve_frames(transport: Arc<Transport>, from: PeerIdentity, mut connection: Verified) {
    let is_admitted = transport.admits(&from);
    if framing::send_admission(&mut connection, is_admitted).await.is_ok() && is_admitted {
        let (responses, outbound) = mpsc::channel(ANSWERS_QUEUED_MAX);
        let (inbound, sending) = framing::exchange(connection, Batches::new(outbound));
        futures::future::select(Box::pin(serve_calls(transport, from, inbound, responses)), Box::pin(sending)).await;
    }
}

async fn serve_calls(
    transport: Arc<Transport>,
    from: PeerIdentity,
    mut inbound: Frames,
    answers: mpsc::Sender<Message>,
) {
    let running = Arc::new(Semaphore::new(CONCURRENT_MAX));
    let running_priority = Arc::new(Semaphore::new(CONCURRENT_MAX));
    let mut transit_times = TransitTimes::new(Instant::now());
    loop {
        let frame = tokio::select! {
            frame = inbound.try_next() => frame,
            _ = answers.closed() => return,
        };
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(status) => {
                tracing::debug!(peer = %from.name, %status, "stream ended");
                return;
            }
        };
        let registry = transport.registry();
        if registry.refused.contains(&from.name) {
            return;
        }
        for message in frame.messages {
            let id = message.id;
            let (kind, handler) = match route(&registry, &from, message.kind) {
                Ok(routed) => routed,
                Err((refusal, text)) => {
                    if answers.send(refused(id, refusal, text)).await.is_err() {
                        return;
                    }
                    continue;
                }
            };
            let (now, timeout) = (Instant::now(), Duration::from_millis(u64::from(message.deadline_ms)));
            let delay = transit_times.delay(message.sent_ms, now);
            if !kind.has_priority() && delay > timeout.max(DELAY_MAX) {
                // If the caller's clock has stopped for a while, all its calls seem late until it connects again.
                tracing::info!(peer = %from.name, ?delay, "a call arrived too late, closing the connection");
                return;
            }
            // Calls that wait for stuck workers must not use up the places of heartbeats.
            let running = if kind.has_priority() { &running_priority } else { &running };
            let Ok(permit) = running.clone().try_acquire_owned() else {
                let text = "too many calls at once".to_owned();
                if answers.send(refused(id, Refusal::Overloaded, text)).await.is_err() {
                    return;
                }
                continue;
            };
            let (sent, deadline) = (now.checked_sub(delay).unwrap_or(now), now + timeout);
            let span = crate::transport::span_of(&message);
            let call = Inbound { from: from.clone(), group: message.group, payload: message.payload, sent, deadline };
            let small = call.payload.len() <= INLINE_BYTES_MAX;
            let run = async move {
                let handled = tokio::time::timeout_at(deadline, handler.handle(call));
                // A handler that panics ends its call, not the stream.
                let Ok(handled) = AssertUnwindSafe(handled).catch_unwind().await else {
                    return Some(refused(id, Refusal::Failed, "the handler panicked".to_owned()));
                };
                let answer = match handled {
                    Ok(Ok(payload)) if payload.len() > FRAME_BYTES_MAX => {
                        // Sent, it would end the stream and all else on it.
                        refused(id, Refusal::Failed, format!("an answer of {} bytes", payload.len()))
                    }
                    Ok(Ok(payload)) => Message { id, payload, ..Message::default() },
                    Ok(Err((refusal, text))) => refused(id, refusal, text),
                    // The caller doesn't wait any more.
                    Err(_) => return None,
                };
                drop(permit);
                Some(answer)
            };
            let mut run = Box::pin(run.instrument(span));
            if !kind.has_priority() {
                let answers = answers.clone();
                spawn_worker(async move {
                    if let Some(answer) = stuck::named(Work::Call(kind.name()), run).await {
                        // The stream may have ended.
                        let _ = answers.send(answer).await;
                    }
                });
                continue;
            }
            // Many calls are answered from memory: those need no task of their own.
            let answer = if small { futures::poll!(run.as_mut()) } else { Poll::Pending };
            match answer {
                Poll::Ready(Some(answer)) => {
                    if answers.send(answer).await.is_err() {
                        return;
                    }
                }
                Poll::Ready(None) => {}
                Poll::Pending => {
                    let answers = answers.clone();
                    tokio::spawn(async move {
                        if let Some(answer) = run.await {
                            // The receiver is gone if the stream has ended.
                            let _ = answers.send(answer).await;
                        }
                    });
                }
            }
        }
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

    async fn exchange(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::ExchangeStream>, Status> {
        let from = admit(&self.transport, &request)?;
        let transport = self.transport.clone();
        let (answers, outbound) = mpsc::channel::<Message>(ANSWERS_QUEUED_MAX);
        let inbound = request.into_inner().map_err(|status| status.to_string()).boxed();
        tokio::spawn(serve_calls(transport, from, inbound, answers));
        Ok(Response::new(Box::pin(Batches::new(outbound).map(Ok))))
    }

    async fn upload(&self, request: Request<Streaming<Chunk>>) -> Result<Response<UploadReply>, Status> {
        let from = admit(&self.transport, &request)?;
        let mut inbound = request.into_inner();
        let first = inbound.message().await?.ok_or_else(|| Status::invalid_argument("an upload with no chunk"))?;
        let registry = self.transport.registry();
        let kind = Kind::from_wire(first.kind).ok_or_else(|| Status::unimplemented("unknown kind"))?;
        let (allowed, handler) =
            registry.uploads.get(&kind).ok_or_else(|| Status::unimplemented("not handled here"))?.clone();
        if !allowed.contains(&from.kind) {
            return Err(Status::permission_denied(format!("{} may not upload {kind:?}", from.kind)));
        }
        let (group, header) = (first.group, first.header.clone());
        let data = futures::stream::unfold((Some(first), inbound, false), |(first, mut inbound, ended)| async move {
            if ended {
                return None;
            }
            let chunk = match first {
                Some(chunk) => Ok(chunk),
                None => match inbound.message().await {
                    Ok(Some(chunk)) => Ok(chunk),
                    Ok(None) => Err("the upload broke off".to_owned()),
                    Err(status) => Err(status.to_string()),
                },
            };
            let checked = chunk.and_then(|c| {
                if crc32fast::hash(&c.data) == c.crc32 { Ok(c) } else { Err("a chunk's checksum is wrong".to_owned()) }
            });
            match checked {
                Ok(chunk) => Some((Ok(chunk.data), (None, inbound, chunk.last))),
                Err(why) => Some((Err(why), (None, inbound, true))),
            }
        });
        let upload = handler.upload(Upload { from, group, header, data: Box::pin(data) });
        match run_on_workers(upload).await.map_err(|e| Status::internal(e.to_string()))? {
            Ok(payload) => Ok(Response::new(UploadReply { payload })),
            Err((refusal, text)) => Err(Status::aborted(format!("{refusal:?}: {text}"))),
        }
    }
}
