//! EnableRehearsal, DisableRehearsal and GetRehearsal.

mod change;
mod expire;
mod store;

pub use change::{Change, Switching};
pub(crate) use expire::ExpireDelays;

use crate::access::{ANY, account_arn};
use crate::{Context, decode, invalid, seconds, wait_deadline};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_faults_contract::hosts::Order;
use breakwater_meta::records::from_stored;
use breakwater_rehearsal::{Behaviour, Behaviours, DrawnDelay, Rehearsal, delays};
use breakwater_types::AccountId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::timeout_at;

const DELAYS_MAX: usize = 1_000;

/// The member `Account`: an id, or `*` for the region.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "String")]
enum Target {
    #[default]
    Caller,
    Account(AccountId),
    Region,
}

impl TryFrom<String> for Target {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Target, &'static str> {
        match text.as_str() {
            ANY => Ok(Target::Region),
            id => id.parse().map(Target::Account).map_err(|_| "Account must be twelve digits, or *"),
        }
    }
}

impl Target {
    fn account(&self, call: &Call) -> Option<AccountId> {
        match self {
            Target::Caller => Some(call.scope.account.clone()),
            Target::Account(account) => Some(account.clone()),
            Target::Region => None,
        }
    }
}

fn behaviours(names: Option<&[String]>, default: Behaviours) -> Result<Behaviours, AwsError> {
    match names {
        Some([]) => Err(invalid("Behaviours is empty: name at least one, or leave the member out.")),
        // The list of names is longer than other messages may be.
        Some(names) => Behaviours::parse(names).map_err(AwsError::validation),
        None => Ok(default),
    }
}

/// The switch that applies to an account, or the region's, if it is on.
fn applying<'a>(switches: &'a [Rehearsal], account: Option<&AccountId>) -> Option<&'a Rehearsal> {
    let find = |account: Option<&AccountId>| switches.iter().find(|switch| switch.account.as_ref() == account);
    find(account).or(find(None)).filter(|switch| !switch.behaviours.is_empty())
}

fn describe(switch: Option<&Rehearsal>) -> Value {
    let Some(switch) = switch else { return json!({}) };
    json!({"Rehearsal": {
        "Account": switch.account.as_ref().map_or(ANY, AccountId::as_str),
        "Behaviours": Vec::from_iter(switch.behaviours.iter().map(Behaviour::name)),
        "Scale": switch.scale,
        "Seed": switch.seed,
        "StartTime": seconds(switch.started_unix_ms),
    }})
}

/// Returns once the caller's next request or connection meets the change.
async fn switch(ctx: &Context, call: &Call, target: &Target, switching: Switching) -> Result<Value, AwsError> {
    let account = target.account(call);
    ctx.check_owner(call, account.as_ref())?;
    let change = Change { account: account.clone(), switching, source: call.principal.arn.clone() };
    let switches = ctx.switch_rehearsal(&change, call.deadline).await?;
    let own = switches.iter().find(|switch| switch.account == account);
    let order = Order::AwaitRehearsal { account: account.clone(), changed_unix_ms: own.map(|it| it.changed_unix_ms) };
    if !timeout_at(wait_deadline(call), ctx.parts.controller.send(order)).await.is_ok_and(|result| result.is_ok()) {
        tracing::warn!("failed to confirm rehearsal mode at all nodes; they apply it once they receive it");
    }
    // The timeline would miss a switch that changes again before its next periodic update.
    let _ = timeout_at(wait_deadline(call), ctx.parts.topology.observe()).await;
    Ok(describe(applying(&switches, account.as_ref())))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct EnableRequest {
    #[serde(default)]
    account: Target,
    behaviours: Option<Vec<String>>,
    scale: Option<f64>,
    seed: Option<u64>,
}

pub(crate) struct EnableRehearsal;

impl Operation for EnableRehearsal {
    type Context = Context;
    type Request = EnableRequest;
    type Response = Value;
    const NAME: &'static str = "EnableRehearsal";
    const ACTION: &'static str = "breakwater:EnableRehearsal";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<EnableRequest, AwsError> {
        decode(body)
    }

    fn resources(_: &Context, call: &Call, request: &EnableRequest) -> Vec<Arn> {
        account_arn(call, request.account.account(call).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: EnableRequest) -> Result<Value, AwsError> {
        let behaviours = behaviours(request.behaviours.as_deref(), Behaviours::DEFAULT)?;
        switch(ctx, call, &request.account, Switching::On { behaviours, scale: request.scale, seed: request.seed })
            .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct DisableRequest {
    #[serde(default)]
    account: Target,
    behaviours: Option<Vec<String>>,
    #[serde(default)]
    inherit: bool,
}

pub(crate) struct DisableRehearsal;

impl Operation for DisableRehearsal {
    type Context = Context;
    type Request = DisableRequest;
    type Response = Value;
    const NAME: &'static str = "DisableRehearsal";
    const ACTION: &'static str = "breakwater:DisableRehearsal";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<DisableRequest, AwsError> {
        decode(body)
    }

    fn resources(_: &Context, call: &Call, request: &DisableRequest) -> Vec<Arn> {
        account_arn(call, request.account.account(call).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DisableRequest) -> Result<Value, AwsError> {
        let switching = match (request.inherit, &request.account, &request.behaviours) {
            (false, _, names) => Switching::Off(behaviours(names.as_deref(), Behaviours::ALL)?),
            (true, Target::Caller | Target::Account(_), None) => Switching::Inherit,
            (true, ..) => return Err(invalid("Inherit applies to one account, and takes no Behaviours.")),
        };
        switch(ctx, call, &request.account, switching).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct GetRequest {
    #[serde(default)]
    account: Target,
}

pub(crate) struct GetRehearsal;

impl Operation for GetRehearsal {
    type Context = Context;
    type Request = GetRequest;
    type Response = Value;
    const NAME: &'static str = "GetRehearsal";
    const ACTION: &'static str = "breakwater:GetRehearsal";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<GetRequest, AwsError> {
        decode(body)
    }

    fn resources(_: &Context, call: &Call, request: &GetRequest) -> Vec<Arn> {
        account_arn(call, request.account.account(call).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let account = request.account.account(call);
        ctx.check_owner(call, account.as_ref())?;
        let rehearsals = &ctx.platform.rehearsals;
        let prefix = account.as_ref().map_or(delays::PREFIX.to_owned(), |id| format!("{}{id}/", delays::PREFIX));
        let entries = ctx.platform.delays.mirror.scan_prefix(prefix.as_bytes());
        let is_current = |delay: &DrawnDelay| {
            let rehearsal = rehearsals.active(&delay.account, delay.behaviour);
            rehearsal.is_some_and(|rehearsal| rehearsal.started_unix_ms == delay.rehearsal_unix_ms)
        };
        let mut drawn = Vec::from_iter(entries.iter().filter_map(|it| from_stored(&it.value).ok()).filter(is_current));
        drawn.sort_by_key(|delay| delay.started_unix_ms);
        let latest = drawn.iter().skip(drawn.len().saturating_sub(DELAYS_MAX)).map(|delay| {
            json!({
                "Account": delay.account,
                "Behaviour": delay.behaviour.name(),
                "Resource": delay.resource,
                "StartTime": seconds(delay.started_unix_ms),
                "Seconds": delay.delay_ms as f64 / 1e3,
            })
        });
        let mut response = describe(applying(&rehearsals.switches(), account.as_ref()));
        response["Delays"] = latest.collect();
        Ok(response)
    }
}
