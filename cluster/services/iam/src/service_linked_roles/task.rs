//! The records of deletion tasks of service-linked roles.

use crate::prelude::*;
use breakwater_types::AccountId;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    /// `task/aws-service-role/SERVICE/ROLE/UUID`.
    pub id: String,
    pub requested_unix_s: i64,
}

/// The number of tasks retained for each account. The oldest are deleted first.
const TASKS_MAX: usize = 200;

fn prefix(account: &AccountId) -> Vec<u8> {
    format!("control/role-deletion/{account}/").into_bytes()
}

/// The key of a task, from the UUID at the end of its id.
pub fn key(account: &AccountId, id: &str) -> Vec<u8> {
    [&prefix(account)[..], id.rsplit('/').next().unwrap_or_default().as_bytes()].concat()
}

/// Returns the operations that store a task and delete the oldest ones beyond the limit.
pub async fn store_task(ctx: &Context, call: &Call, task: &Task) -> Result<Vec<Op>, AwsError> {
    let account = &call.principal.account;
    let mut before: Vec<Task> = ctx.all(call, &prefix(account)).await?;
    before.sort_by_key(|task| task.requested_unix_s);
    let over = (before.len() + 1).saturating_sub(TASKS_MAX);
    let mut ops: Vec<Op> = before.iter().take(over).map(|old| Op::Delete { key: key(account, &old.id) }).collect();
    ops.push(put(key(account, &task.id), task)?);
    Ok(ops)
}
