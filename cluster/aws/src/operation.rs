//! One AWS operation, and the list of them that makes a service.
//!
//! An operation is a unit type that implements [`Operation`] in a file of its own; the service lists
//! `entry::<PutItem>()` once. Routing, authorization, metrics, audit and the coverage table come from that list.

use crate::arn::Arn;
use crate::authorize::{About, Authorizer, ResourcePolicy};
use crate::call::{Call, Federated};
use crate::error::AwsError;
use crate::json;
use crate::members::OtherMembers;
use breakwater_policy::Context as ConditionKeys;
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// IAM's access levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    List,
    Read,
    Write,
    Tagging,
    PermissionsManagement,
}

/// Whether CloudTrail calls it a management or a data event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Plane {
    Control,
    Data,
}

/// A part of a request with an action of its own, as a statement of PartiQL: which action that is stands in the request.
pub struct Part<'r> {
    /// [`Operation::ACTION`] or one of [`Operation::FURTHER_ACTIONS`].
    pub action: &'static str,
    pub resource: Arn,
    /// Its own condition keys, of those in [`Operation::CONDITION_KEYS`].
    pub conditions: Box<dyn Fn(&mut ConditionKeys) + 'r>,
    /// The policy of this resource, where [`Operation::resource_policy`] isn't that of all parts.
    pub policy: Option<ResourcePolicy>,
    /// Whose the resource is, where that isn't [`Operation::owner`].
    pub owner: Option<AccountId>,
}

/// What the authorizer said of each [`Part`], in their order.
pub type Decisions = Vec<Result<(), AwsError>>;

/// One operation: request → validation → resources → handler → response.
pub trait Operation: 'static {
    /// What the service's handlers share: stores, routers, settings.
    type Context: Send + Sync + 'static;
    type Request: DeserializeOwned + Send;
    type Response: Serialize + Send;

    /// AWS's name, as `PutItem`.
    const NAME: &'static str;
    /// The IAM action, as `dynamodb:PutItem`.
    const ACTION: &'static str;
    const ACCESS: Access;
    const PLANE: Plane;
    /// Whether CloudTrail calls it so, which isn't always what the access level says.
    const READ_ONLY: bool = matches!(Self::ACCESS, Access::List | Access::Read);
    /// Whether its event has the answer: of what was only read nothing is told.
    const LOGS_RESPONSE: bool = !Self::READ_ONLY;
    /// What kind of resource it acts on, in AWS's words, as `user`; `*` where it acts on none in particular.
    const RESOURCE_TYPE: &'static str;
    /// The condition keys that [`Operation::conditions`] may set, as `dynamodb:LeadingKeys` and
    /// `aws:RequestTag/${TagKey}`: it can set no others.
    const CONDITION_KEYS: &'static [&'static str] = &[];
    /// What [`Operation::further_actions`] and [`Operation::further_grants`] may ask for: they can ask for nothing else.
    const FURTHER_ACTIONS: &'static [&'static str] = &[];
    /// Whether it is open to who has no credentials yet: a signature isn't looked at, and who calls is
    /// [`Operation::proven`], or nobody.
    const UNSIGNED: bool = false;

    /// Reads the request. The default is serde's, with AWS's SerializationException for what can't be read; an
    /// operation whose fields answer with a ValidationException while they are read brings its own.
    fn decode(body: &[u8]) -> Result<Self::Request, AwsError> {
        json::decode(body)
    }

    /// AWS's constraint checks, in AWS's order. They come before authorization, as AWS does it.
    fn validate(_call: &Call, _request: &Self::Request) -> Result<(), AwsError> {
        Ok(())
    }

    /// What must be looked up before the caller's rights are weighed, as a code of her MFA device.
    fn prepare(
        _ctx: &Arc<Self::Context>,
        _call: &Call,
        _request: &mut Self::Request,
    ) -> impl Future<Output = Result<(), AwsError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Who calls an operation that is [`Operation::UNSIGNED`], as [`Operation::prepare`] found it proved.
    fn proven(_request: &Self::Request) -> Option<&Federated> {
        None
    }

    /// The service's own condition keys that this request has a value for, as `dynamodb:LeadingKeys`. Asked only where
    /// a policy of the caller has conditions or variables.
    fn conditions(_ctx: &Self::Context, _call: &Call, _request: &Self::Request, _keys: &mut ConditionKeys) {}

    /// Further actions that this request needs, on the same resources, as `sts:TagSession`.
    fn further_actions(_request: &Self::Request) -> Vec<&'static str> {
        Vec::new()
    }

    /// What else the caller must be allowed to do, and on what, as `iam:PassRole` on the role that is handed on.
    fn further_grants(_ctx: &Self::Context, _call: &Call, _request: &Self::Request) -> Vec<(&'static str, Arn)> {
        Vec::new()
    }

    /// For operations whose action depends on the request: what it asks for, part by part. [`Operation::ACTION`] isn't
    /// asked for them as a whole, so [`Operation::resources`] names nothing.
    fn parts<'r>(_ctx: &Self::Context, _call: &Call, _request: &'r Self::Request) -> Vec<Part<'r>> {
        Vec::new()
    }

    /// Takes the decisions about [`Operation::parts`]. Where any was refused, the default refuses the request. An
    /// operation that answers part by part keeps them, and does nothing for which it has no permission.
    fn decided(_request: &mut Self::Request, decisions: Decisions) -> Result<(), AwsError> {
        decisions.into_iter().collect()
    }

    /// The policy of the resource itself, where the service has such.
    fn resource_policy(_ctx: &Self::Context, _call: &Call, _request: &Self::Request) -> Option<ResourcePolicy> {
        None
    }

    /// Whose the resources are, where their ARNs don't say, as S3's.
    fn owner(_request: &Self::Request) -> Option<&AccountId> {
        None
    }

    /// Everything that the caller must be allowed to act on.
    fn resources(ctx: &Self::Context, call: &Call, request: &Self::Request) -> Vec<Arn>;

    /// The future is dropped when the deadline passes or the caller hangs up: what must not stop halfway belongs into
    /// a task of its own. A panic ends in an internal error.
    fn handle(
        ctx: &Arc<Self::Context>,
        call: &Call,
        request: Self::Request,
    ) -> impl Future<Output = Result<Self::Response, AwsError>> + Send;

    /// Writes the response. The default is serde's.
    fn encode(response: &Self::Response) -> Result<Vec<u8>, AwsError> {
        json::encode(response)
    }
}

/// No ARN is longer: what is can't be compared with patterns at anybody's cost.
const RESOURCE_BYTES_MAX: usize = 2_048;

pub(crate) type Invoked<'a> = Pin<Box<dyn Future<Output = Result<Vec<u8>, AwsError>> + Send + 'a>>;

/// Decode → validate → prepare → authorize → handle → encode, of one operation, with its types erased.
type Invoke<C> = for<'a> fn(&'a Arc<C>, &'a Call, Bytes, &'a dyn Authorizer) -> Invoked<'a>;

/// Where the front door's limits for one operation differ from its general ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationLimits {
    /// How long the handler may wait for something to happen. It is added to the request's deadline.
    pub wait_max: Duration,
    /// It applies to services that have a model.
    pub body_bytes_max: Option<usize>,
}

/// An operation in a service's list; made by [`entry`].
pub struct OperationEntry<C: 'static> {
    pub name: &'static str,
    /// The `eventName` of its audit events.
    pub event_name: &'static str,
    pub action: &'static str,
    pub access: Access,
    pub plane: Plane,
    pub read_only: bool,
    pub logs_response: bool,
    pub resource_type: &'static str,
    pub condition_keys: &'static [&'static str],
    pub further_actions: &'static [&'static str],
    pub unsigned: bool,
    pub limits: OperationLimits,
    /// The members of a request that it reads, where that is known.
    pub members: fn() -> Option<&'static [&'static str]>,
    /// What becomes of the members that the request's type doesn't have.
    pub other_members: OtherMembers,
    /// Decodes a request and drops it. The coverage test finds the members that are read with it.
    pub try_decode: fn(&[u8]) -> Result<(), serde_json::Error>,
    invoke: Invoke<C>,
}

impl<C> OperationEntry<C> {
    /// Fails a request that has one of these members, before authorization. A member that is false or empty asks for nothing, and
    /// passes. `error` is the service's error for an invalid parameter.
    #[must_use]
    pub const fn refuses(mut self, members: &'static [&'static str], error: fn(String) -> AwsError) -> Self {
        self.other_members.refused = members;
        self.other_members.refusal = error;
        self
    }

    /// Lists members that are accepted and have no effect. None of them may protect data or access.
    #[must_use]
    pub const fn ignores(mut self, members: &'static [&'static str]) -> Self {
        self.other_members.ignored = members;
        self
    }

    /// Lists members that are read, but not as fields of the request's type.
    #[must_use]
    pub const fn also_reads(mut self, members: &'static [&'static str]) -> Self {
        self.other_members.read = members;
        self
    }

    /// Lets the handler wait, as for a long poll. Its future is dropped as soon as the client disconnects, and it doesn't
    /// count among the requests in flight.
    #[must_use]
    pub const fn waits(mut self, wait_max: Duration) -> Self {
        self.limits.wait_max = wait_max;
        self
    }

    /// For an operation that CloudTrail records under another name, as `CreateFunction20150331`.
    #[must_use]
    pub const fn event_name(mut self, name: &'static str) -> Self {
        self.event_name = name;
        self
    }

    /// Replaces the front door's limit for the body of a request.
    #[must_use]
    pub const fn body_bytes_max(mut self, bytes_max: usize) -> Self {
        self.limits.body_bytes_max = Some(bytes_max);
        self
    }

    pub fn invoke<'a>(
        &self,
        ctx: &'a Arc<C>,
        call: &'a Call,
        body: Bytes,
        authorizer: &'a dyn Authorizer,
    ) -> Invoked<'a> {
        if let Err(refusal) = self.other_members.check(&body) {
            return Box::pin(std::future::ready(Err(refusal)));
        }
        (self.invoke)(ctx, call, body, authorizer)
    }
}

impl<C> Clone for OperationEntry<C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for OperationEntry<C> {}

impl<C> std::fmt::Debug for OperationEntry<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OperationEntry").field("name", &self.name).field("action", &self.action).finish_non_exhaustive()
    }
}

/// The one line of an operation in its service's list.
pub const fn entry<O: Operation>() -> OperationEntry<O::Context> {
    OperationEntry {
        name: O::NAME,
        event_name: O::NAME,
        action: O::ACTION,
        access: O::ACCESS,
        plane: O::PLANE,
        read_only: O::READ_ONLY,
        logs_response: O::LOGS_RESPONSE,
        resource_type: O::RESOURCE_TYPE,
        condition_keys: O::CONDITION_KEYS,
        further_actions: O::FURTHER_ACTIONS,
        unsigned: O::UNSIGNED,
        limits: OperationLimits { wait_max: Duration::ZERO, body_bytes_max: None },
        members: crate::members::read_by::<O::Request>,
        other_members: OtherMembers::NONE,
        try_decode: |body| serde_json::from_slice::<O::Request>(body).map(drop),
        invoke: invoke::<O>,
    }
}

/// What one request needs, with the operation's types erased: what follows is compiled once, not for each operation.
struct Needs<'a> {
    name: &'static str,
    action: &'static str,
    /// What the operation lists as its own condition keys and further actions.
    condition_keys: &'static [&'static str],
    further_actions: &'static [&'static str],
    unsigned: bool,
    caller: Option<&'a Federated>,
    resources: Vec<Arn>,
    actions: Vec<&'static str>,
    grants: Vec<(&'static str, Arn)>,
    parts: Vec<Part<'a>>,
    conditions: &'a dyn Fn(&mut ConditionKeys),
    resource_policy: &'a dyn Fn() -> Option<ResourcePolicy>,
    owner: Option<&'a AccountId>,
}

impl Needs<'_> {
    /// The operation's own condition keys, which must be those that it lists: a policy's author reads the list.
    fn conditions(&self, keys: &mut ConditionKeys, set: &dyn Fn(&mut ConditionKeys)) {
        let before = keys.keys().count();
        set(keys);
        for key in keys.keys().skip(before) {
            assert!(lists(self.condition_keys, key), "{} doesn't list the condition key {key}", self.name);
        }
    }

    /// Whether the caller may do all of it, resource by resource; of parts, which.
    fn authorize(&self, call: &Call, authorizer: &dyn Authorizer) -> Result<Decisions, AwsError> {
        let caller = self.caller;
        if let (Some(audit), Some(caller)) = (&call.audit, caller) {
            audit.proved(caller.clone());
        }
        if self.unsigned && (caller.is_none() || self.resources.is_empty()) {
            return Err(AwsError::internal("an open operation that proved nothing, or asks nobody"));
        }
        for action in self.actions.iter().chain(self.grants.iter().map(|(action, _)| action)) {
            assert!(self.further_actions.contains(action), "{} doesn't list the action {action}", self.name);
        }
        for Part { action, .. } in &self.parts {
            let is_listed = *action == self.action || self.further_actions.contains(action);
            assert!(is_listed, "{} doesn't list the action {action}", self.name);
        }
        // Before anything is told of them, or compared with patterns.
        let parts = self.parts.iter().map(|part| &part.resource);
        let mut named = self.resources.iter().chain(self.grants.iter().map(|(_, resource)| resource)).chain(parts);
        if named.any(|resource| resource.as_str().len() > RESOURCE_BYTES_MAX) {
            return Err(AwsError::framework("ValidationException", "A name in the request is too long."));
        }
        for resource in &self.resources {
            if let Some(audit) = &call.audit {
                audit.concerns(resource);
            }
            let conditions = &|keys: &mut ConditionKeys| self.conditions(keys, self.conditions);
            let about = About { conditions, policy: (self.resource_policy)(), caller, owner: self.owner };
            authorizer.authorize(call, self.action, resource, &about)?;
            for action in &self.actions {
                authorizer.authorize(call, action, resource, &about)?;
            }
        }
        for (action, resource) in &self.grants {
            let conditions = &|keys: &mut ConditionKeys| self.conditions(keys, self.conditions);
            let about = About { conditions, policy: None, caller, owner: None };
            authorizer.authorize(call, action, resource, &about)?;
        }
        let decide = |part: &Part<'_>| {
            if let Some(audit) = &call.audit {
                audit.concerns(&part.resource);
                // The first part is the call's own bucket or object. The source of a copy comes later.
                if let Some(owner) = part.owner.as_ref().filter(|_| audit.service == "s3") {
                    audit.owner.get_or_init(|| owner.clone());
                }
            }
            // The keys of another service's action, as `kms:Decrypt`, are listed by that service.
            let is_own_action = part.action.split(':').next() == self.action.split(':').next();
            let conditions = &|keys: &mut ConditionKeys| match is_own_action {
                true => self.conditions(keys, &part.conditions),
                false => (part.conditions)(keys),
            };
            let policy = part.policy.clone().or_else(self.resource_policy);
            let about = About { conditions, policy, caller, owner: part.owner.as_ref().or(self.owner) };
            authorizer.authorize(call, part.action, &part.resource, &about)
        };
        Ok(self.parts.iter().map(decide).collect())
    }
}

/// `aws:RequestTag/${TagKey}` stands for each `aws:RequestTag/…`, `${OIDCProvider}:aud` for each provider's.
fn lists(listed: &[&str], key: &str) -> bool {
    listed.iter().any(|one| {
        match one.split_once("${").and_then(|(before, rest)| Some((before, rest.split_once('}')?.1))) {
            Some((before, after)) => key.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)),
            None => *one == key,
        }
    })
}

fn authorize<O: Operation>(
    ctx: &Arc<O::Context>,
    call: &Call,
    request: &O::Request,
    authorizer: &dyn Authorizer,
) -> Result<Decisions, AwsError> {
    let needs = Needs {
        name: O::NAME,
        action: O::ACTION,
        condition_keys: O::CONDITION_KEYS,
        further_actions: O::FURTHER_ACTIONS,
        unsigned: O::UNSIGNED,
        caller: if O::UNSIGNED { O::proven(request) } else { None },
        resources: O::resources(ctx, call, request),
        actions: O::further_actions(request),
        grants: O::further_grants(ctx, call, request),
        parts: O::parts(ctx, call, request),
        conditions: &|keys| O::conditions(ctx, call, request, keys),
        resource_policy: &|| O::resource_policy(ctx, call, request),
        owner: O::owner(request),
    };
    needs.authorize(call, authorizer)
}

/// The call is boxed to keep the futures of data calls small.
fn with_admission(call: &Call, authorizer: &dyn Authorizer) -> Option<Box<Call>> {
    let admission = authorizer.admission()?.clone();
    let mut call = Box::new(call.clone());
    call.provenance.admission = Some(admission);
    Some(call)
}

fn invoke<'a, O: Operation>(
    ctx: &'a Arc<O::Context>,
    call: &'a Call,
    body: Bytes,
    authorizer: &'a dyn Authorizer,
) -> Invoked<'a> {
    Box::pin(async move {
        let mut request = O::decode(&body)?;
        // A data call's body may be large.
        drop(body);
        O::validate(call, &request)?;
        O::prepare(ctx, call, &mut request).await?;
        let decisions = authorize::<O>(ctx, call, &request, authorizer)?;
        O::decided(&mut request, decisions)?;
        if let Some(fault) = authorizer.injected_fault() {
            fault.await?;
        }
        let checked = if O::PLANE == Plane::Control && !O::READ_ONLY { with_admission(call, authorizer) } else { None };
        let response = O::handle(ctx, checked.as_deref().unwrap_or(call), request).await?;
        O::encode(&response)
    })
}

/// How a service's requests and answers look on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    AwsJson10,
    AwsJson11,
    /// Forms in, XML out; [`Service::target_prefix`] is the version of the API, as `2010-05-08`, and
    /// [`Service::model_namespace`] the namespace of the XML.
    Query,
    /// All that AWS's model of this name (boto3's) lists; the service's names on the wire come from it.
    Model(&'static str),
}

impl Protocol {
    pub fn content_type(self) -> &'static str {
        match self {
            Protocol::AwsJson10 => "application/x-amz-json-1.0",
            Protocol::AwsJson11 => "application/x-amz-json-1.1",
            Protocol::Query => "text/xml",
            Protocol::Model(_) => "application/json",
        }
    }
}

/// A service: its names on the wire, what it can do, and what it lacks.
pub struct Service<C: 'static> {
    /// In credential scopes and endpoint names, as `dynamodb`.
    pub name: &'static str,
    /// Signed for `us-east-1` wherever the region is, as IAM.
    pub global: bool,
    /// Before the dot of `X-Amz-Target`, as `DynamoDB_20120810`.
    pub target_prefix: &'static str,
    /// Before the `#` of an error's `__type`, as `com.amazonaws.dynamodb.v20120810`.
    pub model_namespace: &'static str,
    pub protocol: Protocol,
    pub operations: &'static [OperationEntry<C>],
    /// What AWS's model lists and we lack; answers as an unknown operation. This list may only shrink. Of a service with
    /// [`Protocol::Model`] it is empty: the model knows.
    pub missing: &'static [&'static str],
}

#[cfg(test)]
#[path = "operation_tests.rs"]
mod tests;
