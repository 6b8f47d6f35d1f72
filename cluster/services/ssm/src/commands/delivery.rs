//! Hands commands to agents, and stores their reports.
//!
//! A command counts as delivered once its agent acknowledges it, by listing it in a poll or by reporting on it. A response
//! that gets lost therefore changes nothing: the command is sent again, or times out. An acknowledged command is never
//! sent again, so it runs at most once even if the agent loses its journal, as when the root volume is restored.

use super::records::{self, DELIVERIES, Invocation, Output, SCRIPTS, Script, unchanged};
use super::status::InvocationState;
use super::{output, store};
use crate::prelude::*;
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_commands_contract::orders::{Order, Poll, Report, Status};
use breakwater_meta::Compare;
use breakwater_meta::records::from_stored;
use breakwater_resources::Versioned;
use breakwater_types::AccountId;
use std::collections::BTreeSet;

/// A node with this many active commands gets no more until some end.
const ACTIVE_MAX: usize = 100;
/// Each may have the size of a record, and together they must fit into a frame. The next poll gets the rest.
const ORDERS_MAX: usize = 3;
const ATTEMPTS: usize = 10;

/// The node and the revision of each entry in the nodes' queues. A node's poll must be woken if its entries differ.
pub fn deliveries(ctx: &Context) -> BTreeSet<(String, u64)> {
    let entries = ctx.commands.running.scan_prefix(DELIVERIES.as_bytes());
    let node_id = |key: &[u8]| Some(str::from_utf8(key).ok()?.rsplit('/').nth(1)?.to_owned());
    entries.iter().filter_map(|entry| Some((node_id(&entry.key)?, entry.mod_revision))).collect()
}

/// Returns what an agent must start. The mirror only names candidates: it may be behind, so the store decides.
pub async fn orders(ctx: &Context, account: &AccountId, node_id: &str, poll: &Poll) -> Result<Vec<Order>, AwsError> {
    let (mut orders, count) = (Vec::new(), ORDERS_MAX.min(ACTIVE_MAX.saturating_sub(poll.active.len())));
    let prefix = records::key(DELIVERIES, account, &format!("{node_id}/"));
    let mut queue = ctx.commands.running.scan_prefix(&prefix);
    queue.sort_by_key(|entry| entry.create_revision);
    for entry in queue {
        if orders.len() == count {
            break;
        }
        if let Ok(records::Work::Delivery(Invocation { command_id, state, .. })) = from_stored(&entry.value)
            && state.is_unacknowledged()
            && !poll.active.contains(&command_id)
        {
            orders.extend(order(ctx, account, node_id, &command_id).await?);
        }
    }
    Ok(orders)
}

/// Acknowledges the commands that an agent lists as active, and returns those that it must cancel.
pub async fn review_active(
    ctx: &Context,
    account: &AccountId,
    node_id: &str,
    poll: &Poll,
) -> Result<Vec<String>, AwsError> {
    let mut cancel = Vec::new();
    for id in poll.active.iter().take(ACTIVE_MAX) {
        if poll.cancelling.contains(id) {
            continue;
        }
        match store::invocation(ctx, account, id, node_id).await? {
            Some(stored) if stored.record.state.is_unacknowledged() => {
                change(ctx, stored, InvocationState::InProgress).await?;
            }
            Some(stored) if stored.record.state == InvocationState::InProgress => {}
            // The final report has overtaken this poll. In a first poll, the journal may come from a snapshot instead.
            Some(stored) if stored.record.is_reported && !poll.is_first => {}
            _ => cancel.push(id.clone()),
        }
    }
    Ok(cancel)
}

/// If the invocation has changed meanwhile, that change wakes the poll again.
async fn change(ctx: &Context, mut invocation: Versioned<Invocation>, state: InvocationState) -> Result<(), AwsError> {
    let ops = invocation.record.enter(state, ctx.clock.unix_ms())?;
    store::write(ctx, vec![unchanged(&invocation)], ops).await.map(drop)
}

async fn order(ctx: &Context, account: &AccountId, node_id: &str, id: &str) -> Result<Option<Order>, AwsError> {
    let script = store::read::<Script>(ctx, records::key(SCRIPTS, account, id));
    let (Some(invocation), Some(script)) = tokio::try_join!(store::invocation(ctx, account, id, node_id), script)?
    else {
        return Ok(None);
    };
    let Invocation { state, deliver_by_unix_ms, .. } = invocation.record;
    if state.is_unacknowledged() && ctx.clock.unix_ms() < deliver_by_unix_ms {
        let Script { steps, uploads_output } = script.record;
        let (instance_id, region) = (node_id.to_owned(), ctx.platform.region.to_string());
        return Ok(Some(Order { command_id: id.to_owned(), instance_id, region, steps, uploads_output }));
    }
    Ok(None)
}

pub async fn on_report(ctx: &Context, node: &ManagedNode, report: Report) -> Result<(), AwsError> {
    let reported = match report.status {
        Status::InProgress => InvocationState::InProgress,
        Status::Success | Status::Skipped => InvocationState::Success,
        Status::Failed => InvocationState::Failed,
        Status::TimedOut => InvocationState::ExecutionTimedOut,
        Status::Cancelled => InvocationState::Cancelled,
    };
    let output = Output { sequence: report.sequence, steps: output::bounded(report.steps) };
    for _ in 0..ATTEMPTS {
        // The agent must be able to drop a command that has ended or expired, so such a report succeeds.
        let invocation = store::invocation(ctx, &node.account, &report.command_id, &node.id).await?;
        let Some(mut invocation) = invocation.filter(|stored| stored.record.state.is_in_queue()) else { return Ok(()) };
        let (key, mut compares) = (invocation.record.output_key(), vec![unchanged(&invocation)]);
        if !reported.has_ended() {
            match store::read::<Output>(ctx, key.clone()).await? {
                Some(stored) if stored.record.sequence >= output.sequence => return Ok(()),
                Some(stored) => compares.push(stored.unchanged()),
                None => compares.push(Compare::Absent(key.clone())),
            }
        }
        let mut ops = vec![put(key, &output)?];
        if reported.has_ended() || invocation.record.state.is_unacknowledged() {
            invocation.record.is_reported = reported.has_ended();
            ops.extend(invocation.record.enter(reported, ctx.clock.unix_ms())?);
        }
        if store::write(ctx, compares, ops).await?.is_some() {
            return Ok(());
        }
    }
    Err(AwsError::unavailable("the invocation was modified concurrently"))
}
