//! Relays interactive sessions between control nodes and instances.
//!
//! The node never enters an instance. It connects to a socket of the instance's systemd, which starts the shell within
//! the instance's limits. Sessions end when the node restarts.

mod relay;

use crate::host::{GuestContent, GuestFile, Host};
use crate::instances;
use anyhow::{Context, Result, ensure};
use breakwater_commands_contract::Failure;
use breakwater_commands_contract::sessions::{POLL_WAIT, SessionAction, SessionReply, SessionRequest, SessionResponse};
use breakwater_compute_contract::instances::InstanceQuery;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use relay::Relay;
use rustix::fs::{Mode, OFlags, ResolveFlags, open, openat2};
use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;

const SESSIONS_PER_INSTANCE_MAX: usize = 20;
const IDLE_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// How long the reason for a session's end is retained, if no control node closes it.
const ENDED_RETENTION: Duration = Duration::from_secs(60);
/// Relative to the instance's root directory.
const SOCKET_PATH: &str = "run/breakwater-session.sock";
const UNIT_DIRECTORY: &str = "/usr/lib/systemd/system";
const SOCKET_UNIT: &str = "breakwater-session.socket";

pub fn guest_files() -> Vec<GuestFile> {
    let unit = |name: &str, text: &str| GuestFile {
        path: format!("{UNIT_DIRECTORY}/{name}"),
        content: GuestContent::File { mode: 0o644, bytes: text.into() },
    };
    vec![
        unit(SOCKET_UNIT, include_str!("breakwater-session.socket")),
        unit("breakwater-session@.service", include_str!("breakwater-session@.service")),
        GuestFile {
            path: format!("{UNIT_DIRECTORY}/sockets.target.wants/{SOCKET_UNIT}"),
            content: GuestContent::Symlink(format!("../{SOCKET_UNIT}")),
        },
    ]
}

pub fn register(host: &Arc<Host>) {
    let sessions = Sessions { host: host.clone(), by_id: Mutex::default() };
    host.peers.transport.register(Kind::Sessions, &[NodeKind::Control], Arc::new(sessions));
}

struct Sessions {
    host: Arc<Host>,
    by_id: Mutex<BTreeMap<String, Arc<Session>>>,
}

struct Session {
    instance_id: String,
    relay: Relay,
}

impl Handler for Sessions {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            to_stored(&self.respond(request).await).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

impl Sessions {
    async fn respond(self: &Arc<Self>, SessionRequest { session_id, action }: SessionRequest) -> SessionResponse {
        let session = self.by_id.lock().get(&session_id).cloned();
        let session = session.ok_or_else(|| Failure::permanent("The instance's host no longer has the session."));
        match action {
            SessionAction::Open { instance_id } => self.open(session_id, instance_id).await?,
            SessionAction::Read { offset } => {
                let session = session?;
                let bytes = session.relay.read(offset, POLL_WAIT).await?;
                if bytes.is_empty() && self.is_paused(&session.instance_id).await {
                    return Err(Failure::retryable("The instance doesn't respond."));
                }
                return Ok(SessionReply::Output(bytes));
            }
            SessionAction::Write { offset, bytes } => {
                return session?.relay.write(offset, &bytes, POLL_WAIT).await.map(SessionReply::Written);
            }
            SessionAction::Check => session?.relay.check()?,
            SessionAction::Close => {
                if let Some(session) = self.by_id.lock().remove(&session_id) {
                    session.relay.end("The session was terminated.");
                }
            }
        }
        Ok(SessionReply::Done)
    }

    async fn open(self: &Arc<Self>, id: String, instance_id: String) -> Result<(), Failure> {
        let pid = self.host.running.borrow().get(&instance_id).map(|instance| instance.pid);
        let pid = pid.ok_or_else(|| Failure::permanent("The instance isn't running."))?;
        let stream = connect(pid, self.host.sandbox.first_instance_id()).await;
        let stream = stream.map_err(|error| Failure::permanent(format!("{SOCKET_UNIT} is unavailable: {error:#}")))?;
        let session = Arc::new(Session { instance_id, relay: Relay::new(stream) });
        let mut by_id = self.by_id.lock();
        let is_active = |other: &&Arc<Session>| other.instance_id == session.instance_id && other.relay.check().is_ok();
        if by_id.values().filter(is_active).count() >= SESSIONS_PER_INSTANCE_MAX {
            return Err(Failure::permanent(format!("The instance has {SESSIONS_PER_INSTANCE_MAX} sessions already.")));
        }
        by_id.insert(id.clone(), session.clone());
        let sessions = self.clone();
        tokio::spawn(async move {
            session.relay.end_when_idle(IDLE_TIMEOUT).await;
            drop(session);
            tokio::time::sleep(ENDED_RETENTION).await;
            sessions.by_id.lock().remove(&id);
        });
        Ok(())
    }

    async fn is_paused(&self, instance_id: &str) -> bool {
        let health = instances::answer(&self.host, InstanceQuery::Health).await.ok();
        let health = health.and_then(|bytes| from_message::<BTreeMap<String, bool>>(&bytes).ok());
        health.is_some_and(|health| health.get(instance_id) == Some(&false))
    }
}

/// Root in the instance controls the path, so it must not be able to lead to a socket of the host.
async fn connect(init_pid: u32, root_uid: u32) -> Result<UnixStream> {
    // The lookup waits for as long as the instance's root volume doesn't respond.
    let lookup = tokio::task::spawn_blocking(move || {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let root = open(format!("/proc/{init_pid}/root"), flags, Mode::empty())?;
        openat2(root, SOCKET_PATH, flags, Mode::empty(), ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS)
    });
    let socket = lookup.await??;
    let stream = UnixStream::connect(format!("/proc/self/fd/{}", socket.as_raw_fd())).await?;
    let peer = stream.peer_cred().context("failed to identify the socket's owner")?;
    let is_init = peer.uid() == root_uid && peer.pid() == i32::try_from(init_pid).ok();
    ensure!(is_init, "the socket doesn't belong to the instance's first process");
    Ok(stream)
}
