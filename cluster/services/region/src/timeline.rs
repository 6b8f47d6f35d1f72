//! GetTimeline.

use crate::access::account_arn;
use crate::{Context, decode, seconds};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_faults_contract::hosts::Order;
use breakwater_topology::rehearsal;
use breakwater_topology::timeline::Event;
use breakwater_types::AccountId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

const EVENTS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Request {
    start_time: Option<f64>,
    end_time: Option<f64>,
    account: Option<AccountId>,
}

pub struct GetTimeline;

impl Operation for GetTimeline {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetTimeline";
    const ACTION: &'static str = "breakwater:GetTimeline";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<Request, AwsError> {
        decode(body)
    }

    fn resources(ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        account_arn(call, ctx.listed_account(call, request.account.as_ref()).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let account = ctx.listed_account(call, request.account.as_ref());
        ctx.check_owner(call, account.as_ref())?;
        // Without a controller, the timeline still has what the nodes have observed.
        let _ = ctx.order(call, Order::Refresh).await;
        let (view, history) = ctx.parts.topology.observe().await;
        let sees_hosts = ctx.is_operator(call);
        let resources = view.resources.iter().chain(&view.control_groups);
        let visible = resources.filter(|resource| match &resource.access {
            Some(access) => Some(&access.account) == account.as_ref(),
            None => sees_hosts,
        });
        let visible: HashSet<&str> = visible.map(|resource| resource.id.as_str()).collect();
        let times = request.start_time.unwrap_or(f64::MIN)..=request.end_time.unwrap_or(f64::MAX);
        let is_listed = |event: &&Arc<Event>| {
            let is_visible = account.is_none()
                || visible.contains(event.resource.as_str())
                || account.as_ref().is_some_and(|account| rehearsal::concerns(event, account))
                || (sees_hosts && event.resource.is_empty());
            is_visible && times.contains(&seconds(event.at_unix_ms))
        };
        let describe = |event: &Arc<Event>| {
            json!({
                "Time": seconds(event.at_unix_ms),
                "Kind": event.kind,
                "Text": event.text,
                "Hosts": if sees_hosts { event.hosts.as_slice() } else { &[] },
                "Source": if sees_hosts || !event.resource.is_empty() { event.source.as_str() } else { "" },
            })
        };
        let mut events: Vec<Value> =
            history.events.iter().rev().filter(is_listed).take(EVENTS_MAX).map(describe).collect();
        events.reverse();
        Ok(json!({"Events": events}))
    }
}
