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
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const CONCURRENCY_MAX: usize = 8;
/// A control node goes on holding a poll whose agent has exited. An instance may leave this many behind.
const ABANDONED_POLLS_MAX: usize = 24;
/// Decoded, a request may take many times its size. These are well above what an agent sends.
const POLL_BYTES_MAX: usize = 32 << 10;
const REPORT_BYTES_MAX: usize = 1 << 20;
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
    let request = postcard::from_bytes(&bytes).ok().context("the request is malformed")?;
    let bytes_max = match request {
        AgentRequest::Poll(_) => POLL_BYTES_MAX,
        AgentRequest::Report(_) => REPORT_BYTES_MAX,
        _ => FRAME_BYTES_MAX,
    };
    ensure!(length <= bytes_max, "the request is too large");
    Ok(request)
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
        let abandoned_polls = Arc::new(Semaphore::new(ABANDONED_POLLS_MAX));
        loop {
            let accepted = listener.accept().await;
            let root = self.host.sandbox.first_instance_id();
            if let Some((stream, _)) =
                accepted.ok().filter(|(stream, _)| stream.peer_cred().is_ok_and(|peer| peer.uid() == root))
            {
                let (forwarder, instance, abandoned_polls) = (self.clone(), instance.clone(), abandoned_polls.clone());
                connections.spawn(async move { forwarder.respond(instance, stream, abandoned_polls).await });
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
    async fn respond(
        &self,
        instance: InstanceRef,
        mut stream: UnixStream,
        abandoned_polls: Arc<Semaphore>,
    ) -> Result<()> {
        let response = match timeout(IO_TIMEOUT, read_request(&mut stream)).await? {
            Ok(request) => {
                let is_poll = matches!(request, AgentRequest::Poll(_));
                tokio::select! {
                    response = self.forward(instance, request) => response,
                    // The poll of an agent that has exited makes room for the next agent. Other requests keep their
                    // place until they end, so that an instance can't have more in flight.
                    _ = stream.read_u8(), if is_poll => {
                        let permit = abandoned_polls.acquire_owned().await?;
                        tokio::spawn(async move {
                            sleep(POLL_WAIT).await;
                            drop(permit);
                        });
                        return Ok(());
                    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_commands_contract::nodes::NodeFacts;
    use breakwater_commands_contract::orders::Poll;

    #[tokio::test]
    async fn a_poll_may_list_far_more_commands_than_a_node_has_but_not_any_number() {
        for (count, is_accepted) in [(300, true), (1_000, false)] {
            let (active, facts) = (vec!["c".repeat(36); count], NodeFacts::default());
            let poll = Poll { facts, cancelling: active.clone(), active, wants_advisories: false, is_first: false };
            let bytes = postcard::to_stdvec(&AgentRequest::Poll(poll)).unwrap();
            let frame = [&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat();
            let (mut agent, mut node) = UnixStream::pair().unwrap();
            let (written, request) = tokio::join!(agent.write_all(&frame), read_request(&mut node));
            written.unwrap();
            assert_eq!(request.is_ok(), is_accepted);
        }
    }
}
