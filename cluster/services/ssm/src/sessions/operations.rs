//! StartSession, TerminateSession, DescribeSessions and GetConnectionStatus.

use super::record::{HISTORY_RETENTION_MS, SESSION, Session, active_key, archive, hash_token, history_key};
use super::{call_host, close, stream};
use crate::context::RESOURCE_TAG;
use crate::nodes;
use crate::prelude::*;
use breakwater_aws::{Identity, Principal};
use breakwater_commands_contract::sessions::SessionAction;
use breakwater_compute_contract::instances::{self, Instance, InstanceState};
use breakwater_compute_contract::{Resource, key};
use breakwater_meta::Compare;
use breakwater_resources::{ListQuery, Tags, list, resource_tags};
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

/// What an instance's role must allow, as at AWS.
const CHANNEL_ACTIONS: [&str; 4] = [
    "ssmmessages:CreateControlChannel",
    "ssmmessages:OpenControlChannel",
    "ssmmessages:CreateDataChannel",
    "ssmmessages:OpenDataChannel",
];
const TAG_KEYS: &[&str] = &["aws:ResourceTag/${TagKey}", RESOURCE_TAG];
const PAGE_SIZE_MAX: usize = 200;

/// An instance's id, with the tags that were loaded for authorization.
#[derive(Deserialize)]
#[serde(from = "String")]
struct Target {
    id: String,
    tags: Tags,
}

impl From<String> for Target {
    fn from(id: String) -> Target {
        Target { id, tags: Tags::new() }
    }
}

impl Target {
    /// It reads the store, because a mirror could still show a tag that has been removed.
    async fn load_tags(&mut self, ctx: &Context, call: &Call) -> Result<(), AwsError> {
        let key = key(instances::Tags::KIND, &call.scope.account, &self.id);
        let stored = ctx.store().find::<instances::Tags>(call, key).await?;
        self.tags = stored.map(|stored| stored.record.tags).unwrap_or_default();
        Ok(())
    }

    /// Returns the instance if it can have a session, and otherwise the reason.
    async fn connected(&self, ctx: &Context, scope: &Scope) -> Result<Instance, String> {
        let unmanaged = "It isn't a managed instance: it needs a role that allows Systems Manager.";
        let node = nodes::find(ctx, scope, &self.id).ok_or(unmanaged)?;
        if node.host.is_some() {
            return Err("It is a host of the region, and only EC2 instances have sessions.".to_owned());
        }
        let instance = ctx.ec2.get::<Instance>(&scope.account, &self.id);
        let instance = instance.filter(|instance| instance.state == InstanceState::Running);
        let instance = instance.ok_or("The instance isn't running.")?;
        for action in CHANNEL_ACTIONS {
            if !nodes::role_allows(ctx, &node, action).await {
                return Err(format!("The instance's role doesn't allow {action}."));
            }
        }
        if nodes::is_online(ctx, &node) { Ok(instance) } else { Err("Its agent is offline.".to_owned()) }
    }

    fn not_connected(&self, reason: &str) -> AwsError {
        AwsError::client("TargetNotConnected", format!("{} is not connected. {reason}", self.id))
    }
}

/// It begins with the name of the user or of the role's session, so that policies can name a caller's own sessions.
fn new_session_id(principal: &Principal) -> String {
    let name = match principal.identity {
        Identity::Root => "root",
        _ => principal.arn.rsplit('/').next().unwrap_or_default(),
    };
    format!("{name}-0{:016x}", rand::random::<u64>())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartRequest {
    target: Target,
    reason: Option<String>,
}

pub struct StartSession;

impl Operation for StartSession {
    type Context = Context;
    type Request = StartRequest;
    type Response = Value;
    const NAME: &'static str = "StartSession";
    const ACTION: &'static str = "ssm:StartSession";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "instance";
    const CONDITION_KEYS: &'static [&'static str] = TAG_KEYS;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut StartRequest) -> Result<(), AwsError> {
        request.target.load_tags(ctx, call).await
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &StartRequest, keys: &mut ConditionKeys) {
        resource_tags(keys, &request.target.tags, Some(RESOURCE_TAG));
    }

    fn resources(_ctx: &Context, call: &Call, request: &StartRequest) -> Vec<Arn> {
        vec![nodes::arn(&call.scope, &request.target.id)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        let StartRequest { target, reason } = request;
        let instance = target.connected(ctx, &call.scope).await.map_err(|reason| target.not_connected(&reason))?;
        let token = hex::encode(rand::random::<[u8; 32]>());
        let session = Session {
            account: call.scope.account.clone(),
            id: new_session_id(&call.principal),
            instance_id: instance.id.clone(),
            host: instance.host,
            owner: call.principal.arn.clone(),
            reason,
            token_sha256: hash_token(&token),
            started_unix_ms: ctx.clock.unix_ms(),
            ended_unix_ms: None,
            details: None,
        };
        // The shell starts with the client's first input, which needs the record. So there is none without an event.
        let opened = call_host(ctx, &session, SessionAction::Open { instance_id: instance.id }).await;
        opened.map_err(|failure| target.not_connected(&failure.message))?;
        let key = active_key(&session.account, &session.id);
        let response = json!({"SessionId": session.id, "TokenValue": token, "StreamUrl": stream::path(&session)});
        let create = || async {
            let (compares, ops) = (vec![Compare::Absent(key.clone())], vec![put(key.clone(), &session)?]);
            Ok(Change { compares, ops, response: response.clone() })
        };
        let result = ctx.commit(call, create).await;
        if result.is_err() {
            close(ctx, &session).await;
        }
        result
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StatusRequest {
    target: Target,
}

pub struct GetConnectionStatus;

impl Operation for GetConnectionStatus {
    type Context = Context;
    type Request = StatusRequest;
    type Response = Value;
    const NAME: &'static str = "GetConnectionStatus";
    const ACTION: &'static str = "ssm:GetConnectionStatus";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "instance";
    const CONDITION_KEYS: &'static [&'static str] = TAG_KEYS;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut StatusRequest) -> Result<(), AwsError> {
        request.target.load_tags(ctx, call).await
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &StatusRequest, keys: &mut ConditionKeys) {
        resource_tags(keys, &request.target.tags, Some(RESOURCE_TAG));
    }

    fn resources(_ctx: &Context, call: &Call, request: &StatusRequest) -> Vec<Arn> {
        vec![nodes::arn(&call.scope, &request.target.id)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatusRequest) -> Result<Value, AwsError> {
        let is_connected = request.target.connected(ctx, &call.scope).await.is_ok();
        Ok(json!({"Target": request.target.id, "Status": if is_connected { "connected" } else { "notconnected" }}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TerminateRequest {
    session_id: String,
}

pub struct TerminateSession;

impl ResourceOperation for TerminateSession {
    operation!(TerminateSession, TerminateRequest, Access::Write, SESSION);

    fn name(request: &TerminateRequest) -> &str {
        &request.session_id
    }

    /// It succeeds for a session that isn't active.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: TerminateRequest) -> Result<Value, AwsError> {
        let response = json!({"SessionId": request.session_id});
        let key = SESSION.key(&call.scope, &request.session_id);
        let Some(session) = ctx.store().find::<Session>(call, key.clone()).await? else { return Ok(response) };
        let terminate = || async {
            let active = ctx.store().find::<Session>(call, key.clone()).await?;
            let ops = active.as_ref().map(|active| archive(active, ctx.clock.unix_ms(), None)).transpose()?;
            let compares = active.iter().map(|active| active.unchanged()).collect();
            Ok(Change { compares, ops: ops.unwrap_or_default(), response: response.clone() })
        };
        let response = ctx.commit(call, terminate).await?;
        close(ctx, &session.record).await;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    state: String,
    #[serde(default)]
    filters: Vec<Filter>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

#[derive(Deserialize)]
struct Filter {
    key: String,
    value: String,
}

type Predicate = Box<dyn Fn(&Session) -> bool + Send + Sync>;

impl Filter {
    fn predicate(self) -> Result<Predicate, AwsError> {
        let Filter { key, value } = self;
        Ok(match key.as_str() {
            "InvokedAfter" | "InvokedBefore" => {
                let time = OffsetDateTime::parse(&value, &Iso8601::DEFAULT);
                let time = time.map_err(|_| AwsError::validation(format!("{key} must be an ISO 8601 timestamp.")))?;
                let (unix_ms, is_after) = ((time.unix_timestamp_nanos() / 1_000_000) as i64, key == "InvokedAfter");
                Box::new(move |session| (session.started_unix_ms >= unix_ms) == is_after)
            }
            "Target" => Box::new(move |session| session.instance_id == value),
            "Owner" => Box::new(move |session| session.owner == value),
            "Status" => Box::new(move |session| session.status() == value),
            "SessionId" => Box::new(move |session| session.id == value),
            "AccessType" => Box::new(move |_| value == "Standard"),
            _ => return Err(AwsError::client("InvalidFilterKey", format!("{key} is not a valid filter key."))),
        })
    }
}

pub struct DescribeSessions;

impl ResourceOperation for DescribeSessions {
    operation!(DescribeSessions, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let predicates = request.filters.into_iter().map(Filter::predicate).collect::<Result<Vec<_>, _>>()?;
        let oldest_unix_ms = ctx.clock.unix_ms() - HISTORY_RETENTION_MS;
        let matches = |session: &Session| {
            let has_expired = session.ended_unix_ms.is_some() && session.started_unix_ms <= oldest_unix_ms;
            !has_expired && predicates.iter().all(|predicate| predicate(session))
        };
        let account = &call.scope.account;
        let prefix = if request.state == "Active" { active_key(account, "") } else { history_key(account, "") };
        let (token, limit) = (request.next_token.as_deref(), request.max_results.unwrap_or(PAGE_SIZE_MAX));
        let page =
            list(ctx.store(), call, ListQuery { prefix: &prefix, name_prefix: "", token, limit }, matches).await?;
        let page = page.ok_or_else(|| AwsError::client("InvalidNextToken", "The specified token isn't valid."))?;
        Ok(API.page_response("Sessions", page, |session| session.describe()))
    }
}
