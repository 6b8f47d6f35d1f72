//! Listeners, and their attributes.

use crate::actions::{self, ActionRequest};
use crate::attributes::{self, Attribute, Attributes};
use crate::errors::{invalid, invalid_configuration};
use crate::records::{self, BALANCER, Balancer, LISTENER, Listener, Rule, parent_id};
use crate::{CREATE_ACTION_KEY, Context, Operations, PageRequest, given, limits, tags};
use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
use breakwater_ec2::Store;
use breakwater_resources::{RequestTags, ResourceOperation, Tag, Tags, operation, resource_entry};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

const TLS_MEMBERS: &[&str] = &["AlpnPolicy", "Certificates", "MutualAuthentication", "SslPolicy"];

pub const OPERATIONS: Operations = &[
    resource_entry::<CreateListener>().refuses(TLS_MEMBERS, invalid_configuration),
    resource_entry::<DescribeListeners>(),
    resource_entry::<ModifyListener>().refuses(TLS_MEMBERS, invalid_configuration),
    resource_entry::<DeleteListener>(),
    resource_entry::<DescribeListenerAttributes>(),
    resource_entry::<ModifyListenerAttributes>(),
];

const PROTOCOL_KEY: &str = "elasticloadbalancing:ListenerProtocol";

fn check_protocol(protocol: &str) -> Result<(), AwsError> {
    if protocol == "HTTP" {
        return Ok(());
    }
    Err(AwsError::client("UnsupportedProtocol", format!("This Region supports HTTP listeners, but not {protocol}.")))
}

fn duplicate() -> AwsError {
    AwsError::client("DuplicateListener", "A listener already exists on this port for this load balancer")
}

fn default_rule(store: &Store<'_>, listener: &Listener) -> Result<Rule, AwsError> {
    let rule = records::below::<Rule>(store, &listener.id)?.into_iter().find(|rule| rule.priority.is_none());
    // A reader may see a listener that is being deleted without its rules.
    rule.ok_or_else(|| (LISTENER.not_found)(&records::arn(store, LISTENER, &listener.id)))
}

fn describe(store: &Store<'_>, listener: &Listener) -> Result<Value, AwsError> {
    Ok(json!({
        "ListenerArn": records::arn(store, LISTENER, &listener.id),
        "LoadBalancerArn": records::arn(store, BALANCER, parent_id(&listener.id)),
        "Port": listener.port,
        "Protocol": "HTTP",
        "DefaultActions": [default_rule(store, listener)?.action.describe(store)],
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateRequest {
    load_balancer_arn: String,
    protocol: Option<String>,
    port: Option<u16>,
    default_actions: Vec<ActionRequest>,
    #[serde(default)]
    tags: Vec<Tag>,
}

impl CreateRequest {
    /// Returns the existing listener if the request repeats the one that created it.
    fn create(&self, store: &mut Store<'_>) -> Result<Listener, AwsError> {
        let balancer: Balancer = records::get(store, &self.load_balancer_arn)?;
        check_protocol(given(&self.protocol).ok_or_else(|| invalid("A listener protocol must be specified"))?)?;
        let port = self.port.ok_or_else(|| invalid("A listener port must be specified"))?;
        let (action, tags) = (actions::parse(store, &balancer, &self.default_actions)?, tags::parse(&self.tags)?);
        let others: Vec<Listener> = records::below(store, &balancer.id)?;
        let count = others.len();
        if let Some(existing) = others.into_iter().find(|other| other.port == port) {
            let is_same = default_rule(store, &existing)?.action == action && tags::includes(&existing.tags, &tags);
            return if is_same { Ok(existing) } else { Err(duplicate()) };
        }
        limits::LISTENERS.check(count + 1)?;
        let (id, account) = (records::new_id(&balancer.id), store.account());
        let listener = Listener { id, account, port, attributes: Attributes::default(), tags };
        store.put(&listener)?;
        let (id, account) = (records::new_id(&listener.id), store.account());
        store.put(&Rule { id, account, priority: None, conditions: Vec::new(), action, tags: Tags::new() })?;
        actions::check_limits(store, &balancer)?;
        Ok(listener)
    }
}

struct CreateListener;

impl ResourceOperation for CreateListener {
    operation!(CreateListener, CreateRequest, Access::Write, BALANCER);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[CREATE_ACTION_KEY, PROTOCOL_KEY];

    fn name(request: &CreateRequest) -> &str {
        &request.load_balancer_arn
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set(CREATE_ACTION_KEY, Self::NAME);
        if let Some(protocol) = given(&request.protocol) {
            keys.set(PROTOCOL_KEY, protocol);
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.transact(call, &|store| {
            let listener = request.create(store)?;
            Ok(json!({"Listeners": [describe(store, &listener)?]}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeRequest {
    load_balancer_arn: Option<String>,
    #[serde(default)]
    listener_arns: Vec<String>,
    #[serde(flatten)]
    page: PageRequest,
}

struct DescribeListeners;

impl ResourceOperation for DescribeListeners {
    operation!(DescribeListeners, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let store = ctx.read(call).await?;
        let listeners: Vec<Listener> = match (given(&request.load_balancer_arn), &request.listener_arns[..]) {
            (Some(arn), []) => records::below(&store, &records::get::<Balancer>(&store, arn)?.id)?,
            (None, arns @ [_, ..]) => records::get_all(&store, arns)?,
            _ => return Err(invalid("You must specify either listener ARNs or a load balancer ARN")),
        };
        let described = listeners.iter().map(|one| Ok((format!("{:05}{}", one.port, one.id), describe(&store, one)?)));
        request.page.respond("Listeners", described.collect::<Result<_, AwsError>>()?)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ModifyRequest {
    listener_arn: String,
    port: Option<u16>,
    protocol: Option<String>,
    #[serde(default)]
    default_actions: Vec<ActionRequest>,
}

struct ModifyListener;

impl ResourceOperation for ModifyListener {
    operation!(ModifyListener, ModifyRequest, Access::Write, LISTENER);
    const CONDITION_KEYS: &'static [&'static str] = &[PROTOCOL_KEY];

    fn name(request: &ModifyRequest) -> &str {
        &request.listener_arn
    }

    fn conditions(request: &ModifyRequest, keys: &mut ConditionKeys) {
        if let Some(protocol) = given(&request.protocol) {
            keys.set(PROTOCOL_KEY, protocol);
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        given(&request.protocol).map_or(Ok(()), check_protocol)?;
        ctx.transact(call, &|store| {
            let mut listener: Listener = records::get(store, &request.listener_arn)?;
            let balancer: Balancer = store.get(parent_id(&listener.id))?;
            if let Some(port) = request.port.filter(|port| *port != listener.port) {
                if records::below::<Listener>(store, &balancer.id)?.iter().any(|other| other.port == port) {
                    return Err(duplicate());
                }
                listener.port = port;
                store.put(&listener)?;
            }
            if !request.default_actions.is_empty() {
                let action = actions::parse(store, &balancer, &request.default_actions)?;
                store.put(&Rule { action, ..default_rule(store, &listener)? })?;
                actions::check_limits(store, &balancer)?;
            }
            Ok(json!({"Listeners": [describe(store, &listener)?]}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListenerRequest {
    listener_arn: String,
}

struct DeleteListener;

impl ResourceOperation for DeleteListener {
    operation!(DeleteListener, ListenerRequest, Access::Write, LISTENER);

    fn name(request: &ListenerRequest) -> &str {
        &request.listener_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListenerRequest) -> Result<Value, AwsError> {
        ctx.transact(call, &|store| {
            let listener: Listener = records::get(store, &request.listener_arn)?;
            records::delete_below::<Rule>(store, &listener.id)?;
            store.delete::<Listener>(&listener.id);
            Ok(json!({}))
        })
        .await
    }
}

struct DescribeListenerAttributes;

impl ResourceOperation for DescribeListenerAttributes {
    operation!(DescribeListenerAttributes, ListenerRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListenerRequest) -> Result<Value, AwsError> {
        let listener: Listener = records::get(&ctx.read(call).await?, &request.listener_arn)?;
        Ok(listener.attributes.describe(attributes::OF_LISTENER))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AttributesRequest {
    listener_arn: String,
    attributes: Vec<Attribute>,
}

struct ModifyListenerAttributes;

impl ResourceOperation for ModifyListenerAttributes {
    operation!(ModifyListenerAttributes, AttributesRequest, Access::Write, LISTENER);

    fn name(request: &AttributesRequest) -> &str {
        &request.listener_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AttributesRequest) -> Result<Value, AwsError> {
        ctx.transact(call, &|store| {
            let mut listener: Listener = records::get(store, &request.listener_arn)?;
            listener.attributes.set(attributes::OF_LISTENER, &request.attributes)?;
            store.put(&listener)?;
            Ok(listener.attributes.describe(attributes::OF_LISTENER))
        })
        .await
    }
}
