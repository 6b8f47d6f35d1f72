//! Moves sessions to the history that have timed out, or have lost their instance or its host.

use super::record::{ACTIVE_PREFIX, Session, archive};
use super::{call_host, close, require_running};
use crate::prelude::*;
use breakwater_commands_contract::sessions::SessionAction;
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Longer than a client retries.
const UNREACHABLE_MAX: Duration = Duration::from_secs(60);

pub struct EndSessions {
    pub ctx: Arc<Context>,
    pub active: Arc<Mirror>,
}

impl Task for EndSessions {
    const NAME: &'static str = "ssm.end_sessions";
    const INTERVAL: Duration = Duration::from_secs(10);
    /// Since when each session's host has been unreachable, by the session's key.
    type State = BTreeMap<Vec<u8>, Instant>;

    async fn run_once(&self, pass: &Pass, unreachable_since: &mut Self::State) -> Result<(), TaskError> {
        let ctx = &*self.ctx;
        let sessions = pass.decode_all::<Session>(&self.active.scan_prefix(ACTIVE_PREFIX.as_bytes()));
        let checks = sessions.iter().map(|session| async move {
            require_running(ctx, &session.record)?;
            call_host(ctx, &session.record, SessionAction::Check).await
        });
        let results = futures::future::join_all(checks).await;
        let previous = std::mem::take(unreachable_since);
        for (session, result) in sessions.iter().zip(results) {
            let Err(failure) = result else { continue };
            let since = previous.get(&session.key).copied().unwrap_or_else(Instant::now);
            if failure.is_retryable && since.elapsed() < UNREACHABLE_MAX {
                unreachable_since.insert(session.key.clone(), since);
                continue;
            }
            let end = async {
                pass.write_if_unchanged(session, archive(session, ctx.clock.unix_ms(), Some(failure.message))?).await?;
                if !failure.is_retryable {
                    close(ctx, &session.record).await;
                }
                Ok(())
            };
            pass.process("task.session", session.id(), end).await;
        }
        Ok(())
    }
}
