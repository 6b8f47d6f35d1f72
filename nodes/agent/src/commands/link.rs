//! How an agent reaches the control nodes.

use breakwater_commands_contract::orders::{FRAME_BYTES_MAX, SOCKET_NAME, call_timeout};
use breakwater_commands_contract::{AgentRequest, Envelope, Failure, Response};
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::Instant;

/// A compute-node tries each control node in turn, so its response may take this many timeouts.
const FORWARDED_ATTEMPTS: u32 = 3;

#[derive(Clone)]
pub enum Link {
    /// A host calls the control nodes itself.
    Direct(Arc<ControlNodes>),
    /// An instance calls its compute-node.
    Forwarded,
}

pub struct ControlNodes {
    transport: Arc<Transport>,
    names: Vec<NodeName>,
    /// The index of the node that responded last.
    preferred: AtomicUsize,
}

impl Link {
    pub fn direct(transport: Arc<Transport>, names: Vec<NodeName>) -> Link {
        Link::Direct(Arc::new(ControlNodes { transport, names, preferred: AtomicUsize::new(0) }))
    }

    /// Tries each control node once.
    pub async fn call<T: DeserializeOwned>(&self, request: AgentRequest) -> Result<T, Failure> {
        let value = match self {
            Link::Direct(nodes) => nodes.call(request).await?,
            Link::Forwarded => {
                let timeout = call_timeout(&request) * FORWARDED_ATTEMPTS;
                let payload = postcard::to_stdvec(&request).map_err(Failure::permanent)?;
                drop(request);
                if payload.len() > FRAME_BYTES_MAX {
                    return Err(Failure::permanent("the request is too large"));
                }
                let response = tokio::time::timeout(timeout, exchange(payload)).await.map_err(Failure::retryable)?;
                decode::<Response>(&response.map_err(Failure::retryable)?)??
            }
        };
        decode(&value)
    }
}

impl ControlNodes {
    async fn call(&self, request: AgentRequest) -> Response {
        let timeout = call_timeout(&request);
        let payload = postcard::to_stdvec(&Envelope { instance: None, request }).map_err(Failure::permanent)?;
        let (payload, first) = (Bytes::from(payload), self.preferred.load(Ordering::Relaxed));
        let mut last_failure = Failure::retryable("there is no control node");
        for (index, node) in self.names.iter().enumerate().cycle().skip(first).take(self.names.len()) {
            let response =
                self.transport.call(node, Kind::Commands, 0, payload.clone(), Instant::now() + timeout).await;
            let response = response.map_err(|error| Failure::retryable(format!("{node}: {error}")));
            match response.and_then(|response| decode::<Response>(&response)?) {
                Err(failure) if failure.is_retryable => last_failure = failure,
                response => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return response;
                }
            }
        }
        Err(last_failure)
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    postcard::from_bytes(bytes).map_err(Failure::permanent)
}

async fn exchange(request: Vec<u8>) -> io::Result<Vec<u8>> {
    // The node's backlog is far longer than an agent's list of calls, so this doesn't block.
    let stream = std::os::unix::net::UnixStream::connect_addr(&SocketAddr::from_abstract_name(SOCKET_NAME)?)?;
    stream.set_nonblocking(true)?;
    let mut stream = UnixStream::from_std(stream)?;
    // Any user may bind an abstract name while the node restarts. Only the node is outside the instance's PID namespace.
    if stream.peer_cred()?.pid().is_some_and(|pid| pid != 0) {
        return Err(io::Error::other("a process of the instance has bound the compute-node's socket"));
    }
    stream.write_u32(request.len() as u32).await?;
    stream.write_all(&request).await?;
    drop(request);
    let length = stream.read_u32().await? as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("the response is too large"));
    }
    let mut response = vec![0; length];
    stream.read_exact(&mut response).await?;
    Ok(response)
}
