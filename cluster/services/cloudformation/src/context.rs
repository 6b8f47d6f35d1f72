//! The state that operations and tasks share, and how a request's names resolve to stacks.

use crate::change_sets;
use crate::prelude::*;
use crate::record::{ChangeSet, PREFIX, Plan, deleted_key, stack_key, stacks_prefix};
use crate::request::CREATE_ACTION;
use breakwater_aws::{About, Arn, Authorizer, Principal};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::{Api, Clients, Location, Platform, Record, Tagged, Tagging, Tags, resource_tags};
use breakwater_templates::TemplateError;
use breakwater_types::{Formats, SharedClock, formats};
use futures::future::BoxFuture;
use std::time::Duration;

pub const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// Server errors and throttling of other services are retried.
const CALL_ATTEMPTS_MAX: usize = 20;

pub const API: Api = Api {
    invalid,
    // The roles that the CDK deploys with tag stacks, and are allowed neither tagging action.
    tagging: Tagging { needs_allow: false, ..Tagging::DEFAULT },
    conflict: || {
        AwsError::client("OperationInProgressException", "The stack was modified concurrently. Retry the request.")
    },
    ..Api::new("cloudformation")
};

pub const STACK: ResourceKind =
    ResourceKind { key_prefix: |_, scope| stacks_prefix(scope), ..ResourceKind::tagged::<Stack>(&API, "stack") };
/// A stack that a request identifies by the ARN of one of its change sets.
pub const STACK_BY_CHANGE_SET: ResourceKind = ResourceKind { word: "stack by change set", ..STACK };
/// A stack that a request identifies by the physical id of one of its resources.
pub const STACK_BY_RESOURCE: ResourceKind = ResourceKind { word: "stack by resource", ..STACK };
/// A change set has its own tags, but policies know it by the ARN of its stack.
pub const CHANGE_SET: ResourceKind = ResourceKind::tagged::<ChangeSet>(&API, "changeSet");

impl Record for Stack {
    const KIND: ResourceKind = STACK;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Stack {
    fn tags(&mut self) -> &mut Tags {
        &mut self.plan.tags
    }
}

impl Record for ChangeSet {
    const KIND: ResourceKind = CHANGE_SET;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for ChangeSet {
    fn tags(&mut self) -> &mut Tags {
        &mut self.plan.tags
    }
}

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// A mirror of the existing stacks of all accounts.
    pub mirror: Arc<Mirror>,
    pub nodes: Arc<Mirror>,
    formats: Arc<Formats>,
    clients: Clients,
    authorizer: Arc<dyn Authorizer>,
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("ValidationError", message.into())
}

pub fn template_error(e: TemplateError) -> AwsError {
    invalid(e.0)
}

/// Returns the name and id in a stack's ARN, or the name alone.
fn name_and_id(stack: &str) -> (&str, Option<&str>) {
    let from_arn = stack
        .strip_prefix("arn:")
        .and_then(|rest| rest.split_once(":stack/"))
        .and_then(|(_, rest)| rest.split_once('/'));
    from_arn.map_or((stack, None), |(name, id)| (name, Some(id)))
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    /// Only an update changes a stack's tags.
    const TAGGED_KINDS: &'static [ResourceKind] = &[];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn locate<'c>(
        &'c self,
        call: &'c Call,
        kind: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        Box::pin(async move {
            let (stack, change_set) = match kind {
                _ if kind == CHANGE_SET => change_sets::split_path(name)?,
                _ if kind == STACK_BY_CHANGE_SET => (None, Some(name.to_owned())),
                _ if kind == STACK_BY_RESOURCE => (Some(self.stack_with_resource(call, name).await?.arn()), None),
                _ => (Some(name.to_owned()), None),
            };
            let stack = match (stack, &change_set) {
                (None, Some(change_set)) => change_sets::stack_of(self, call, change_set).await?,
                (stack, _) => stack,
            };
            // No record is stored under the prefix itself.
            let absent = |arn| Ok(Location { key: STACK.prefix(&call.scope), arn });
            let Some(stack) = stack else { return absent(Arn::any()) };
            match (self.find_stack(call, &stack).await?, change_set.filter(|_| kind == CHANGE_SET)) {
                (Some(stored), None) => Ok(Location { arn: Arn::raw(stored.record.arn()), key: stored.key }),
                (Some(Versioned { record, .. }), Some(change_set)) => {
                    Ok(Location { arn: Arn::raw(record.arn()), key: change_sets::key(&record, &change_set) })
                }
                (None, _) if stack.starts_with("arn:") => absent(Arn::raw(stack)),
                (None, _) => absent(Arn::new(&call.scope, API.name, &format!("stack/{stack}/*"))),
            }
        })
    }
}

impl Context {
    pub fn new(platform: &Platform) -> Context {
        Context {
            meta: platform.meta.clone(),
            clock: platform.clock.clone(),
            mirror: platform.mirror(PREFIX),
            nodes: platform.nodes.clone(),
            formats: platform.formats.clone(),
            clients: platform.clients("cloudformation.amazonaws.com"),
            authorizer: platform.authorizer.clone(),
        }
    }

    /// Authorizes `UntagResource` if a plan drops tags of the stack. A request's tags replace the stack's, so the request
    /// alone doesn't show what it removes.
    pub fn authorize_tag_removal(
        &self,
        call: &Call,
        operation: &'static str,
        stack: &Stack,
        plan: &Plan,
    ) -> Result<(), AwsError> {
        let removed: Vec<String> =
            stack.plan.tags.keys().filter(|key| !plan.tags.contains_key(*key)).cloned().collect();
        if removed.is_empty() {
            return Ok(());
        }
        let conditions = |keys: &mut ConditionKeys| {
            resource_tags(keys, &stack.plan.tags, None);
            keys.set_many("aws:TagKeys", removed.clone());
            keys.set(CREATE_ACTION, operation);
        };
        let about = About { conditions: &conditions, policy: None, caller: None, owner: None };
        API.tagging.decide(self.authorizer.authorize(
            call,
            "cloudformation:UntagResource",
            &Arn::raw(stack.arn()),
            &about,
        ))
    }

    /// Returns a client with the permissions of the principal that changes a stack.
    pub fn client(&self, principal: Arc<Principal>) -> Client {
        self.clients.as_stored_caller(principal).with_attempts(CALL_ATTEMPTS_MAX)
    }

    /// Returns the value for a field that format 7 lacks, or its default while older nodes may still drop the field.
    pub fn if_storable<T: Default>(&self, value: T) -> T {
        if self.formats.active() >= formats::RECOVERY { value } else { T::default() }
    }

    /// Finds a stack by name or ARN. An ARN also finds deleted stacks.
    pub async fn find_stack(&self, call: &Call, stack: &str) -> Result<Option<Versioned<Stack>>, AwsError> {
        let (name, id) = name_and_id(stack);
        let existing = self.store().find::<Stack>(call, stack_key(&call.scope, name)).await?;
        match (existing, id) {
            (existing, None) => Ok(existing),
            (Some(existing), Some(_)) if existing.record.arn() == stack => Ok(Some(existing)),
            (_, Some(id)) => {
                let deleted: Option<Versioned<Stack>> = self.store().find(call, deleted_key(&call.scope, id)).await?;
                Ok(deleted.filter(|deleted| deleted.record.arn() == stack))
            }
        }
    }

    pub async fn stack(&self, call: &Call, stack: &str) -> Result<Versioned<Stack>, AwsError> {
        self.find_stack(call, stack).await?.ok_or_else(|| invalid(format!("Stack with id {stack} does not exist")))
    }

    pub async fn stack_with_resource(&self, call: &Call, physical: &str) -> Result<Stack, AwsError> {
        let has_resource = |stack: &Stack| stack.resources.iter().any(|deployed| deployed.physical == physical);
        let stack = self.all(call).await?.into_iter().find(has_resource);
        stack.ok_or_else(|| invalid(format!("Stack for {physical} does not exist")))
    }
}
