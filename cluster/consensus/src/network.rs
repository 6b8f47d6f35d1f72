//! Raft's messages over the transport.

use crate::coalesce::Coalesced;
use crate::elections::Elections;
use crate::snapshot::{Snapshot, chunks};
use crate::types::{Member, SnapshotMeta, TypeConfig, Vote};
use crate::upload::Uploads;
use breakwater_runtime::slowdown;
use breakwater_transport::{CallError, Kind, Transport};
use breakwater_types::{GroupId, NodeName};
use bytes::Bytes;
use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const FORMAT: u8 = 2;

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) enum Request {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
    /// The leader has nothing to do: tick no more until something comes.
    Rest {
        term: u64,
        last_index: u64,
    },
    /// Whether the replica would be a faster leader. Builds before format 9 can't read it, which counts as no.
    HasFastQuorum,
    /// A follower of a resting group has woken and needs heartbeats. Builds before format 9 can't read it.
    Wake,
    /// Whether the node's store and workers work. Earlier builds can't read it, which counts as yes.
    IsFit,
}

/// A node that lost its disk comes back under its old name and a new id: what was meant for the old one must not be
/// answered by the new one, which has forgotten what the old one promised.
#[derive(Serialize, Deserialize)]
pub(crate) struct Addressed {
    pub(crate) to: u64,
    pub(crate) request: Request,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotHeader {
    pub(crate) to: u64,
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Bytes, String> {
    let out = postcard::to_extend(value, vec![FORMAT]).map_err(|e| e.to_string())?;
    Ok(out.into())
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|e| e.to_string()),
        _ => Err("a message of an unknown format".to_owned()),
    }
}

/// While the sender is slow, its delay in milliseconds follows the request: it then sends heartbeats less often. Builds
/// before format 9 ignore that.
pub(crate) fn encode_request(to: u64, request: Request) -> Result<Bytes, String> {
    let addressed = Addressed { to, request };
    match slowdown::measure().own_delay().as_millis() as u32 {
        0 => encode(&addressed),
        delay_ms => encode(&(addressed, delay_ms)),
    }
}

pub(crate) fn decode_request(bytes: &[u8]) -> Result<Addressed, String> {
    let Some((&FORMAT, rest)) = bytes.split_first() else { return Err("a message of an unknown format".to_owned()) };
    let (addressed, rest) = postcard::take_from_bytes(rest).map_err(|e| e.to_string())?;
    if let Ok(delay_ms) = postcard::from_bytes::<u32>(rest) {
        slowdown::record_reported(Duration::from_millis(delay_ms.into()));
    }
    Ok(addressed)
}

/// Records how long a call took, or had taken when openraft gave it up, so that the next one has more time. A vote and a
/// heartbeat wait for the peer's disk, which the transport's pings don't measure.
struct CallTimer<'a> {
    client: &'a Client,
    began: Instant,
}

impl Drop for CallTimer<'_> {
    fn drop(&mut self) {
        let is_alive = self.client.transport.heard(&self.client.target).borrow().is_some_and(|at| at > self.began);
        if is_alive {
            slowdown::record_round_trip(self.began.elapsed());
        }
    }
}

/// For one message with entries and its answer: at 1 Mbit/s the largest of those read at once take as long. A peer that has
/// gone is noticed sooner, by its silence.
const ENTRIES_TTL: Duration = Duration::from_secs(10);
/// The transport needs a deadline, but only a lack of progress should end the upload of a snapshot.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 3_600);

pub(crate) struct Network {
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<Transport>,
    pub(crate) uploads: Arc<Uploads>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) lacks_quorum: Arc<AtomicBool>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, member: &Member) -> Client {
        let (transport, uploads) = (self.transport.clone(), self.uploads.clone());
        let elections = self.elections.clone();
        let lacks_quorum = self.lacks_quorum.clone();
        Client {
            group: self.group,
            to: target,
            target: member.name.clone(),
            transport,
            uploads,
            elections,
            lacks_quorum,
        }
    }
}

pub(crate) struct Client {
    group: GroupId,
    to: u64,
    target: NodeName,
    transport: Arc<Transport>,
    uploads: Arc<Uploads>,
    elections: Arc<Elections>,
    lacks_quorum: Arc<AtomicBool>,
}

impl Client {
    async fn ask<R: serde::de::DeserializeOwned>(
        &self,
        request: Request,
        ttl: Duration,
    ) -> Result<R, RPCError<TypeConfig>> {
        let network = |why: String| RPCError::Network(NetworkError::new(&io::Error::other(why)));
        let payload = encode_request(self.to, request).map_err(network)?;
        match self.transport.call(&self.target, Kind::Raft, self.group.0, payload, Instant::now() + ttl).await {
            Ok(answer) => decode(&answer).map_err(network),
            Err(CallError::NotSent(why)) => Err(RPCError::Unreachable(Unreachable::new(&io::Error::other(why)))),
            Err(CallError::Unknown(why)) => Err(network(why)),
            Err(CallError::Refused(_, why)) => Err(RPCError::Unreachable(Unreachable::new(&io::Error::other(why)))),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        // One slow disk doesn't matter while a quorum responds in time.
        let is_measured = rpc.entries.is_empty() && self.lacks_quorum.load(Ordering::Relaxed);
        let _timer = is_measured.then(|| CallTimer { client: self, began: Instant::now() });
        self.ask(Request::Append(rpc), option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        // openraft offers a heartbeat's time, in which entries don't get over an ordinary network. Heartbeats come here too;
        // openraft bounds those itself.
        let option = RPCOption::new(option.hard_ttl().max(ENTRIES_TTL));
        stream_append_sequential(self, Coalesced::new(input), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let _timer = CallTimer { client: self, began: Instant::now() };
        self.ask(Request::Vote(rpc), option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // A request to a node that is down costs nothing, and its group should elect as soon as the node is back.
        if self.transport.is_connected(&self.target) {
            self.elections.record_pre_vote();
        }
        self.ask(Request::PreVote(rpc), option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Snapshot>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let network = |why: String| StreamingError::Network(NetworkError::new(&io::Error::other(why)));
        let Snapshot::Local { view, prefix } = snapshot.snapshot else {
            return Err(network("a received snapshot isn't sent on".to_owned()));
        };
        let header = encode(&SnapshotHeader { to: self.to, vote, meta: snapshot.meta }).map_err(network)?;
        let upload = self.uploads.begin(self.to);
        let data = upload.pace(chunks(view, prefix));
        let deadline = Instant::now() + UPLOAD_TIMEOUT;
        let sent = self.transport.upload(&self.target, Kind::Snapshot, self.group.0, header, data, deadline);
        let answer = tokio::select! {
            sent = sent => sent,
            () = upload.stalled() => return Err(network("the upload of a snapshot stalled".to_owned())),
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Ok(answer) => decode(&answer).map_err(network),
            Err(CallError::NotSent(why)) => Err(StreamingError::Unreachable(Unreachable::new(&io::Error::other(why)))),
            Err(CallError::Unknown(why) | CallError::Refused(_, why)) => Err(network(why)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(Request::TransferLeader(req), option.hard_ttl()).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(Duration::from_millis(100))))
    }
}
