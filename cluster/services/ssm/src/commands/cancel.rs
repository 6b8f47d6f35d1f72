//! CancelCommand.

use super::records::{self, RUNS, Work, unchanged};
use super::{list, send, store};
use crate::prelude::*;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    command_id: String,
    #[serde(default)]
    instance_ids: Vec<String>,
}

/// As at AWS, cancelling what has ended succeeds and changes nothing.
async fn plan(ctx: &Context, call: &Call, request: &Request) -> Result<Change<Value>, AwsError> {
    let (account, id) = (&call.scope.account, &request.command_id);
    let mut change = Change { compares: Vec::new(), ops: Vec::new(), response: json!({}) };
    let command = store::command(ctx, account, id).await?.ok_or_else(list::invalid_command_id)?;
    if request.instance_ids.is_empty() && command.final_tally.is_none() {
        change.compares.push(breakwater_meta::Compare::Exists(records::key(RUNS, account, id)));
        change.ops.push(put(records::cancel_key(account, id), &Work::Cancel)?);
    }
    for node_id in &request.instance_ids {
        let Some(mut stored) = store::invocation(ctx, account, id, node_id).await? else {
            return Err(AwsError::client("InvalidInstanceId", format!("The command wasn't sent to {node_id}.")));
        };
        if let Some(state) = stored.record.state.cancelled() {
            change.compares.push(unchanged(&stored));
            change.ops.extend(stored.record.enter(state, ctx.clock.unix_ms())?);
        }
    }
    Ok(change)
}

pub struct CancelCommand;

impl ResourceOperation for CancelCommand {
    operation!(CancelCommand, Request, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        send::require_distinct(&request.instance_ids)?;
        ctx.commit(call, || plan(ctx, call, &request)).await
    }
}
