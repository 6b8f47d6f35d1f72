//! GetFault, EndFault, ListFaults and ClearFaults.

use crate::access::account_arn;
use crate::accounts::AccountRequest;
use crate::fault::Fault;
use crate::plan::check_text;
use crate::{Context, decode, not_found};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_faults_contract::api::ApiFault;
use breakwater_faults_contract::hosts::{Order, OrderedFault};
use breakwater_faults_contract::impairments::ImpairmentRecord;
use breakwater_types::AccountId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

const ID_BYTES_MAX: usize = 128;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct FaultRequest {
    id: String,
    /// None if there is no such fault, or if the caller's account may not see it.
    #[serde(skip)]
    fault: Option<Fault>,
}

impl FaultRequest {
    async fn find(&mut self, ctx: &Context, call: &Call) -> Result<(), AwsError> {
        check_text("Id", &self.id, ID_BYTES_MAX)?;
        let refreshed = ctx.current_report(call).await;
        let fault = match ctx.reported_fault(&self.id) {
            Some(fault) => Some(Fault::Ordered(fault)),
            None => match ctx.list_api_faults().await.into_iter().find(|fault| fault.id == self.id) {
                Some(fault) => Some(Fault::Api(fault)),
                None => ctx.list_impairments().await.into_iter().find(|it| it.id == self.id).map(Fault::Impairment),
            },
        };
        if fault.is_none() {
            // A controller that isn't running may have it.
            refreshed?;
        }
        self.fault = fault.filter(|fault| ctx.may_affect(call, fault.subject(ctx).owner()));
        Ok(())
    }

    fn arns(&self, ctx: &Context, call: &Call) -> Vec<Arn> {
        match &self.fault {
            Some(fault) => fault.subject(ctx).arns(call),
            None => account_arn(call, Some(&call.scope.account)),
        }
    }
}

pub struct GetFault;

impl Operation for GetFault {
    type Context = Context;
    type Request = FaultRequest;
    type Response = Value;
    const NAME: &'static str = "GetFault";
    const ACTION: &'static str = "breakwater:GetFault";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "host";

    fn decode(body: &[u8]) -> Result<FaultRequest, AwsError> {
        decode(body)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut FaultRequest) -> Result<(), AwsError> {
        request.find(ctx, call).await
    }

    fn resources(ctx: &Context, call: &Call, request: &FaultRequest) -> Vec<Arn> {
        request.arns(ctx, call)
    }

    async fn handle(ctx: &Arc<Context>, _: &Call, request: FaultRequest) -> Result<Value, AwsError> {
        let fault = request.fault.ok_or_else(|| not_found(format!("There is no fault {}.", request.id)))?;
        Ok(json!({"Fault": fault.describe(ctx.platform.clock.unix_ms())}))
    }
}

pub struct EndFault;

impl Operation for EndFault {
    type Context = Context;
    type Request = FaultRequest;
    type Response = Value;
    const NAME: &'static str = "EndFault";
    const ACTION: &'static str = "breakwater:EndFault";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "host";

    fn decode(body: &[u8]) -> Result<FaultRequest, AwsError> {
        decode(body)
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut FaultRequest) -> Result<(), AwsError> {
        request.find(ctx, call).await
    }

    fn resources(ctx: &Context, call: &Call, request: &FaultRequest) -> Vec<Arn> {
        request.arns(ctx, call)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: FaultRequest) -> Result<Value, AwsError> {
        let ended = match request.fault {
            None => return Ok(json!({})),
            Some(Fault::Api(fault)) => {
                end_api_faults(ctx, call, &|other| other.id == fault.id).await?;
                let now = ctx.platform.clock.unix_ms();
                Fault::Api(ApiFault { ends_unix_ms: Some(fault.ends_unix_ms.map_or(now, |end| end.min(now))), ..fault })
            }
            Some(Fault::Impairment(record)) => {
                let mut ended = ctx.end_impairments(&|other| other.id == record.id, call.deadline).await?;
                let now = ctx.platform.clock.unix_ms();
                let ends_unix_ms = Some(record.ends_unix_ms.map_or(now, |end| end.min(now)));
                Fault::Impairment(ended.pop().unwrap_or(ImpairmentRecord { ends_unix_ms, ..record }))
            }
            Some(Fault::Ordered(fault)) => {
                start_end(ctx, call, &fault).await?;
                Fault::Ordered(ctx.settled(call, fault).await?)
            }
        };
        Ok(json!({"Fault": ended.describe(ctx.platform.clock.unix_ms())}))
    }
}

async fn start_end(ctx: &Context, call: &Call, fault: &OrderedFault) -> Result<(), AwsError> {
    ctx.order(call, Order::End { id: fault.id.clone(), source: call.principal.arn.clone() }).await.map(drop)
}

async fn end_api_faults(
    ctx: &Context,
    call: &Call,
    is_selected: &(dyn Fn(&ApiFault) -> bool + Sync),
) -> Result<(), AwsError> {
    let removed = ctx.remove_api_faults(is_selected, call.deadline).await?;
    if !removed.is_empty() {
        ctx.await_front_doors(call, Vec::new(), removed.into_iter().map(|fault| fault.id).collect()).await;
    }
    Ok(())
}

/// The faults that haven't ended, of one account or of all, as far as the caller's account may see them.
async fn current(ctx: &Context, call: &Call, account: Option<&AccountId>) -> Result<Vec<Fault>, AwsError> {
    let ordered = ctx.current_report(call).await?.faults.clone().into_iter().map(Fault::Ordered);
    let all = ordered.chain(ctx.list_api_faults().await.into_iter().map(Fault::Api));
    let all = all.chain(ctx.list_impairments().await.into_iter().map(Fault::Impairment));
    let now = ctx.platform.clock.unix_ms();
    let is_listed = |fault: &Fault| {
        !fault.has_ended(now)
            && account.is_none_or(|account| fault.account() == Some(account))
            && ctx.may_affect(call, fault.subject(ctx).owner())
    };
    Ok(all.filter(is_listed).collect())
}

pub struct ListFaults;

impl Operation for ListFaults {
    type Context = Context;
    type Request = AccountRequest;
    type Response = Value;
    const NAME: &'static str = "ListFaults";
    const ACTION: &'static str = "breakwater:ListFaults";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<AccountRequest, AwsError> {
        decode(body)
    }

    fn resources(ctx: &Context, call: &Call, request: &AccountRequest) -> Vec<Arn> {
        account_arn(call, ctx.listed_account(call, request.account.as_ref()).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AccountRequest) -> Result<Value, AwsError> {
        let account = ctx.listed_account(call, request.account.as_ref());
        ctx.check_owner(call, account.as_ref())?;
        let faults = current(ctx, call, account.as_ref()).await?;
        let now = ctx.platform.clock.unix_ms();
        Ok(json!({"Faults": Vec::from_iter(faults.iter().map(|fault| fault.describe(now)))}))
    }
}

pub struct ClearFaults;

impl Operation for ClearFaults {
    type Context = Context;
    type Request = AccountRequest;
    type Response = Value;
    const NAME: &'static str = "ClearFaults";
    const ACTION: &'static str = "breakwater:ClearFaults";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<AccountRequest, AwsError> {
        decode(body)
    }

    fn resources(ctx: &Context, call: &Call, request: &AccountRequest) -> Vec<Arn> {
        account_arn(call, ctx.listed_account(call, request.account.as_ref()).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AccountRequest) -> Result<Value, AwsError> {
        let Some(account) = ctx.listed_account(call, request.account.as_ref()) else {
            let state = ctx.order_undo(call, Order::Clear { source: call.principal.arn.clone() }).await?;
            return Ok(json!({"State": state}));
        };
        ctx.check_owner(call, Some(&account))?;
        let mut ending = Vec::new();
        for fault in current(ctx, call, Some(&account)).await? {
            if let Fault::Ordered(fault) = fault {
                start_end(ctx, call, &fault).await?;
                ending.push(fault);
            }
        }
        end_api_faults(ctx, call, &|fault| fault.account.as_ref() == Some(&account)).await?;
        ctx.end_impairments_of(&account, call.deadline).await?;
        let mut have_ended = true;
        for fault in ending {
            have_ended &= ctx.settled(call, fault).await?.has_ended();
        }
        Ok(json!({"State": if have_ended { "ended" } else { "ending" }}))
    }
}
