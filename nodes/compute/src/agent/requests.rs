//! Forwards the requests of each instance's agent to the control nodes.
//!
//! The socket is an abstract one in the instance's network namespace, so the node knows the caller's instance, and a new
//! node can bind it again. Root in the instance is untrusted: the size, number and rate of its requests are bounded.

use crate::host::{Host, RunningInstance};
use crate::sandbox::NetNamespace;
use anyhow::{Context, Result, ensure};
use breakwater_commands_contract::orders::{FRAME_BYTES_MAX, POLL_WAIT, SOCKET_NAME, call_timeout};
use breakwater_commands_contract::{AgentRequest, Envelope, Failure, InstanceRef, Response};
use breakwater_compute_contract::instances::Instance;
use breakwater_transport::Kind;
use bytes::Bytes;
use std::collections::HashMap;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const CONCURRENCY_MAX: usize = 8;
/// On average, an instance's requests are this far apart. After a pause, it may catch up on [`BURST`].
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
const BURST: Duration = Duration::from_secs(1);
const IO_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);

struct Forwarder {
    host: Arc<Host>,
    /// The index of the control node that responded last.
    preferred: AtomicUsize,
}

/// Listens in every running instance, until the node stops.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let mut running = host.running.subscribe();
    let forwarder = Arc::new(Forwarder { host, preferred: AtomicUsize::new(0) });
    let mut tasks = JoinSet::new();
    // By the instance's id and the first process of its boot.
    let mut listeners: HashMap<(String, u32), AbortHandle> = HashMap::new();
    loop {
        let mut previous = std::mem::take(&mut listeners);
        for instance in running.borrow_and_update().values() {
            let key = (instance.id.clone(), instance.pid);
            let task = previous.remove(&key).unwrap_or_else(|| tasks.spawn(forwarder.clone().serve(instance.clone())));
            listeners.insert(key, task);
        }
        previous.values().for_each(AbortHandle::abort);
        while tasks.try_join_next().is_some() {}
        running.changed().await?;
    }
}

fn listen(instance: &RunningInstance) -> Result<UnixListener> {
    let address = SocketAddr::from_abstract_name(SOCKET_NAME)?;
    let namespace = NetNamespace::open(Path::new(&format!("/proc/{}/ns/net", instance.pid)))?;
    let listener = namespace.run(|| std::os::unix::net::UnixListener::bind_addr(&address))??;
    listener.set_nonblocking(true)?;
    Ok(UnixListener::from_std(listener)?)
}

async fn read_request(stream: &mut UnixStream) -> Result<AgentRequest> {
    let length = stream.read_u32().await? as usize;
    ensure!(length <= FRAME_BYTES_MAX, "the request is too large");
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    postcard::from_bytes(&bytes).ok().context("the request is malformed")
}

impl Forwarder {
    async fn serve(self: Arc<Self>, instance: RunningInstance) {
        let listener = loop {
            match listen(&instance) {
                Ok(listener) => break listener,
                Err(error) => {
                    tracing::debug!(instance = instance.id, %error, "failed to listen for the agent, will retry")
                }
            }
            sleep(RETRY_DELAY).await;
        };
        let instance = InstanceRef { account: instance.account, id: instance.id };
        let (mut connections, mut due) = (JoinSet::new(), Instant::now());
        loop {
            let accepted = listener.accept().await;
            let root = self.host.sandbox.first_instance_id();
            if let Some((stream, _)) =
                accepted.ok().filter(|(stream, _)| stream.peer_cred().is_ok_and(|peer| peer.uid() == root))
            {
                let (forwarder, instance) = (self.clone(), instance.clone());
                connections.spawn(async move { forwarder.respond(instance, stream).await });
            }
            while connections.try_join_next().is_some() {}
            if connections.len() >= CONCURRENCY_MAX {
                connections.join_next().await;
            }
            due = due.max(Instant::now()) + REQUEST_INTERVAL;
            if due > Instant::now() + BURST {
                sleep_until(due - BURST).await;
            }
        }
    }

    /// A failure concerns only the agent, which retries.
    async fn respond(&self, instance: InstanceRef, mut stream: UnixStream) -> Result<()> {
        let response = match timeout(IO_TIMEOUT, read_request(&mut stream)).await? {
            Ok(request) => {
                let is_poll = matches!(request, AgentRequest::Poll(_));
                tokio::select! {
                    response = self.forward(instance, request) => response,
                    // The poll of an agent that has exited must not be given commands. Other requests keep their place
                    // until they end, so that an instance can't have more in flight.
                    _ = stream.read_u8(), if is_poll => return Ok(()),
                }
            }
            Err(error) => Err(Failure::permanent(error)),
        };
        let bytes = postcard::to_stdvec(&response)?;
        let frame = [&u32::try_from(bytes.len())?.to_be_bytes()[..], &bytes].concat();
        Ok(timeout(IO_TIMEOUT, stream.write_all(&frame)).await??)
    }

    /// Most instances have no instance profile. Their agents wait here, and cost the control nodes nothing.
    async fn wait_for_profile(&self, instance: &InstanceRef) -> Result<()> {
        let mut changed = self.host.view.mirror.changed();
        let record = || self.host.view.get::<Instance>(&instance.account, &instance.id);
        while record().is_none_or(|record| record.profile.is_none()) {
            changed.changed().await?;
        }
        Ok(())
    }

    async fn forward(&self, instance: InstanceRef, request: AgentRequest) -> Response {
        if matches!(request, AgentRequest::Poll(_))
            && !matches!(timeout(POLL_WAIT, self.wait_for_profile(&instance)).await, Ok(Ok(())))
        {
            return Err(Failure::permanent("the instance has no instance profile"));
        }
        let (control, call_timeout) = (&self.host.control, call_timeout(&request));
        let payload =
            postcard::to_stdvec(&Envelope { instance: Some(instance), request }).map_err(Failure::permanent)?;
        let (payload, first) = (Bytes::from(payload), self.preferred.load(Ordering::Relaxed));
        let mut last_failure = Failure::retryable("there is no control node");
        for (index, node) in control.nodes.iter().enumerate().cycle().skip(first).take(control.nodes.len()) {
            let call = control.transport.call(node, Kind::Commands, 0, payload.clone(), Instant::now() + call_timeout);
            let response = call.await.map_err(|error| Failure::retryable(format!("{node}: {error}")));
            match response
                .and_then(|response| postcard::from_bytes::<Response>(&response).map_err(Failure::permanent)?)
            {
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
