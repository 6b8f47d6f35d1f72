//! Interactive sessions in instances.
//!
//! [`operations`] start and list sessions, [`stream`] carries their bytes, and [`end_sessions`] notices those that
//! have ended without TerminateSession. Only the instance's compute-node holds a session's connection.

mod end_sessions;
mod operations;
mod record;
mod stream;

use crate::prelude::*;
use breakwater_aws::entry;
use breakwater_commands_contract::Failure;
use breakwater_commands_contract::sessions::{POLL_WAIT, SessionAction, SessionRequest, SessionResponse};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_meta::records::{NodeRecord, from_message, from_stored, node_key, to_stored};
use breakwater_transport::Kind;
use operations::{DescribeSessions, GetConnectionStatus, StartSession, TerminateSession};
use record::Session;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<DescribeSessions>(),
    entry::<GetConnectionStatus>(),
    entry::<StartSession>().refuses(&["DocumentName", "Parameters"], |_| {
        let message = "Session documents, as for port forwarding, aren't supported. A session is always a shell.";
        AwsError::client("InvalidDocument", message)
    }),
    resource_entry::<TerminateSession>(),
];

pub fn start(ctx: &Arc<Context>) {
    let active = ctx.platform.mirror(record::ACTIVE_PREFIX.as_bytes());
    ctx.platform.tasks.spawn(end_sessions::EndSessions { ctx: ctx.clone(), active });
    ctx.platform.route(stream::PATH, Arc::new(stream::Streams(ctx.clone())));
}

/// Fails permanently if the session's instance is no longer running, whether or not its host responds.
fn require_running(ctx: &Context, session: &Session) -> Result<(), Failure> {
    match ctx.ec2.get::<Instance>(&session.account, &session.instance_id).map(|instance| instance.state) {
        // This node's mirror may not yet show that the instance has started.
        None | Some(InstanceState::Pending | InstanceState::Running) => Ok(()),
        Some(InstanceState::Stopping | InstanceState::Stopped) => Err(Failure::permanent("The instance was stopped.")),
        Some(InstanceState::ShuttingDown | InstanceState::Terminated) => {
            Err(Failure::permanent("The instance was terminated."))
        }
    }
}

async fn call_host(ctx: &Context, session: &Session, action: SessionAction) -> SessionResponse {
    let unreachable = || Failure::retryable("The instance's host is unreachable.");
    let entry = ctx.platform.nodes.get(&node_key(&session.host)).ok_or_else(unreachable)?;
    let node: NodeRecord = from_stored(&entry.value).map_err(Failure::retryable)?;
    let waits = matches!(action, SessionAction::Read { .. } | SessionAction::Write { .. });
    let deadline = Instant::now() + CALL_TIMEOUT + if waits { POLL_WAIT } else { Duration::ZERO };
    let request = to_stored(&SessionRequest { session_id: session.id.clone(), action }).map_err(Failure::permanent)?;
    let transport = &ctx.platform.transport;
    transport.set_address(&session.host, node.rpc);
    let response =
        transport.call(&session.host, Kind::Sessions, 0, request.into(), deadline).await.map_err(|error| {
            tracing::debug!(session = session.id, host = %session.host, %error, "failed to call the session's host");
            unreachable()
        })?;
    from_message(&response).map_err(Failure::permanent)?
}

/// Hangs up the shell. If the host misses this, it ends the session as idle, since no client can reach it any more.
async fn close(ctx: &Context, session: &Session) {
    let _ = call_host(ctx, session, SessionAction::Close).await;
}
