//! The safety lever, which stops an account's experiments and cancels new ones.

use crate::prelude::*;
use crate::store::{self, Account};
use crate::templates::{IdRequest, format_arn};
use crate::{conflict, not_found};

pub const OPERATIONS: &[OperationEntry<Context>] =
    &[resource_entry::<GetSafetyLever>(), resource_entry::<UpdateSafetyLeverState>()];

const LEVER: ResourceKind = ResourceKind { format_arn, ..ResourceKind::untagged(&API, "safety-lever") };
const ID: &str = "default";
const REASON_CHARS_MAX: usize = 512;

async fn read(ctx: &Context, call: &Call, id: &str) -> Result<Versioned<Account>, AwsError> {
    if id != ID {
        return Err(not_found(format!("Safety lever not found: {id}")));
    }
    ctx.account(&call.scope).await
}

fn is_engaging(account: &Account) -> bool {
    account.is_lever_engaged && !account.active.is_empty()
}

fn response(call: &Call, account: &Account) -> Value {
    let status = match account.is_lever_engaged {
        true if is_engaging(account) => "engaging",
        true => "engaged",
        false => "disengaged",
    };
    let state = json!({"status": status, "reason": account.lever_reason});
    json!({"safetyLever": {"id": ID, "arn": LEVER.arn(&call.scope, ID).as_str(), "state": state}})
}

pub struct GetSafetyLever;

impl ResourceOperation for GetSafetyLever {
    operation!(GetSafetyLever, IdRequest, Access::Read, LEVER);

    fn name(request: &IdRequest) -> &str {
        &request.id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IdRequest) -> Result<Value, AwsError> {
        Ok(response(call, &read(ctx, call, &request.id).await?.record))
    }
}

#[derive(Deserialize)]
struct StateInput {
    status: String,
    reason: String,
}

#[derive(Deserialize)]
pub struct UpdateRequest {
    id: String,
    state: StateInput,
}

pub struct UpdateSafetyLeverState;

impl ResourceOperation for UpdateSafetyLeverState {
    operation!(UpdateSafetyLeverState, UpdateRequest, Access::Write, LEVER);

    fn name(request: &UpdateRequest) -> &str {
        &request.id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        if request.state.reason.chars().count() > REASON_CHARS_MAX {
            return Err(invalid(format!("The reason can have at most {REASON_CHARS_MAX} characters.")));
        }
        ctx.commit(call, || async {
            let mut account = read(ctx, call, &request.id).await?;
            if is_engaging(&account.record) {
                return Err(conflict("The safety lever can't be changed while it is engaging."));
            }
            account.record.is_lever_engaged = request.state.status == "engaged";
            account.record.lever_reason = Some(request.state.reason.clone());
            let (compares, ops) = (vec![store::unchanged(&account)], vec![account.put()?]);
            Ok(Change { compares, ops, response: response(call, &account.record) })
        })
        .await
    }
}
