//! Run Command.
//!
//! SendCommand stores a command with one invocation for each target, and sends the first of them: it puts them into their
//! nodes' queues, which agents poll ([`delivery`]). An agent's report changes only its own invocation and leaves an event.
//! The leader counts the events, sends further invocations, applies timeouts and ends the command ([`dispatch`]). So
//! agents never contend for a record, and the work grows linearly with the targets.
//!
//! Start reading at [`records`].

mod cancel;
mod delivery;
mod describe;
mod dispatch;
mod events;
mod expire;
mod list;
mod log_output;
mod notifications;
mod output;
mod records;
mod send;
mod status;
pub mod store;
#[cfg(test)]
mod tests;

pub use delivery::{deliveries, on_report, orders, review_active};
pub use output::on_upload;

use crate::prelude::*;
use breakwater_meta::Mirror;
use futures::{StreamExt, TryStreamExt};
use records::Invocation;

const READ_CONCURRENCY_MAX: usize = 16;

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<cancel::CancelCommand>(),
    resource_entry::<list::GetCommandInvocation>(),
    resource_entry::<list::ListCommandInvocations>(),
    resource_entry::<list::ListCommands>(),
    // AWS ignores OutputS3Region too.
    resource_entry::<send::SendCommand>().refuses(&["AlarmConfiguration"], API.invalid).ignores(&["OutputS3Region"]),
];

pub struct State {
    /// A mirror of what belongs to the commands that haven't ended. It changes whenever one of them makes progress.
    pub running: Arc<Mirror>,
}

impl State {
    pub fn new(platform: &breakwater_resources::Platform) -> State {
        State { running: platform.mirror(records::RUNNING.as_bytes()) }
    }
}

pub fn start(ctx: &Arc<Context>) {
    ctx.platform.tasks.spawn(dispatch::DispatchCommands(ctx.clone()));
    ctx.platform.tasks.spawn(notifications::PublishNotifications::task(ctx));
    ctx.platform.tasks.spawn(expire::ExpireCommands(ctx.clone()));
}

/// A command's state, for the tasks that sent it with `Client::call_once`. It reads the control store, so polling leaves
/// no audit events. None if the command doesn't exist.
pub async fn progress(ctx: &Context, scope: &Scope, command_id: &str) -> Result<Option<Progress>, AwsError> {
    let Some(command) = store::command(ctx, &scope.account, command_id).await? else { return Ok(None) };
    let status = command.status(&store::tally(ctx, &command).await?);
    let invocations =
        store::read_all::<Invocation>(ctx, &records::invocation_key(&scope.account, command_id, "")).await?;
    let invocations = futures::stream::iter(invocations).map(|invocation| async move {
        let steps = if status.has_ended { store::results(ctx, &invocation).await? } else { Vec::new() };
        let status = invocation.state.status();
        Ok::<_, AwsError>(InvocationProgress {
            status: status.name,
            details: status.details,
            response_code: output::response_code(invocation.state, &steps),
            output: steps.iter().map(output::summary).chain([invocation.reason]).collect(),
            node_id: invocation.node_id,
        })
    });
    let invocations = invocations.buffered(READ_CONCURRENCY_MAX).try_collect().await?;
    Ok(Some(Progress { status: status.name, details: status.details, has_ended: status.has_ended, invocations }))
}

pub struct Progress {
    /// `Status` and `StatusDetails`, as ListCommands has them.
    pub status: &'static str,
    pub details: &'static str,
    pub has_ended: bool,
    pub invocations: Vec<InvocationProgress>,
}

pub struct InvocationProgress {
    pub node_id: String,
    pub status: &'static str,
    pub details: &'static str,
    /// This and the output are read only once the whole command has ended, so that polling stays cheap.
    pub response_code: i32,
    /// The steps' output, as `CommandPlugin.Output` has it.
    pub output: String,
}
