//! The steps of a type's creation, update and deletion, and what CloudFormation offers them.

use super::{Comparison, Effect, Properties, Step};
use crate::{Form, ResourceType};
use breakwater_aws::AwsError;
use breakwater_resources::Attempted;
use breakwater_templates::TemplateError;
use breakwater_types::Scope;
use futures::future::BoxFuture;
use serde_json::Value;

/// The alias spares each signature the bound `'static`.
pub type DynWork = dyn Work;
pub type Pending<'w, T> = BoxFuture<'w, Result<T, Stop>>;

/// Override a method to work before or after the type's [`Calls`](super::Calls), or instead of them. Each method is
/// called again if the leader changes before its outcome is stored. Reading is the type's [`Find`](crate::Find).
///
/// `W` is another type only for CloudFormation's own types, which need more than [`Work`].
pub trait Lifecycle<W: Work + ?Sized = DynWork>: Sync {
    /// Sets the id, and returns the attributes.
    fn create<'w>(&self, work: &'w mut W, kind: &'static ResourceType, properties: Properties) -> Pending<'w, Value> {
        work.create_plain(kind, properties)
    }

    /// Returns the attributes. The tags have been changed already.
    fn update<'w>(&self, work: &'w mut W, change: &'w mut Change) -> Pending<'w, Value> {
        work.update_plain(change)
    }

    /// The creation may have failed, or never begun.
    fn delete<'w>(&self, work: &'w mut W, kind: &'static ResourceType, properties: Properties) -> Pending<'w, ()> {
        work.delete_plain(kind, properties)
    }
}

pub(super) struct Plain;

impl Lifecycle for Plain {}

/// An update in place.
pub struct Change {
    pub comparison: Comparison,
    /// Whether an interrupted or failed attempt has left the resource between its old and its new properties.
    pub is_partial: bool,
    /// Set it once a call may have changed the resource, so that a rollback undoes that.
    pub is_changed: bool,
}

impl Change {
    pub fn kind(&self) -> &'static ResourceType {
        self.comparison.new.kind
    }

    /// Whether more has changed than tags, which have calls of their own.
    pub fn needs_calls(&self) -> bool {
        let are_tags_sent = self.kind().stack_tagging().is_some_and(|tagging| tagging.form != Form::Group);
        !self.comparison.with(Effect::InPlace).all(|name| name == "Tags" && are_tags_sent)
    }
}

/// The state of the work on a resource.
pub struct Progress<'w> {
    pub scope: &'w Scope,
    /// Empty until the creation has recorded it.
    pub id: &'w str,
    pub is_rollback: bool,
    /// When the stack's operation began.
    pub started_unix_ms: i64,
    /// When the resource's status last changed.
    pub changed_unix_ms: i64,
    pub now_unix_ms: i64,
}

/// How a call is made. All are retried after transient errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Dynamic references are resolved, and values converted to the types of the API. The call must be idempotent.
    Idempotent,
    /// The same, and the lists of all pages are joined.
    AllPages,
    /// For the one call that creates the resource. If it is repeated, it returns the first response.
    Creation,
    /// The request is sent as it is, because it has data that may look like a dynamic reference.
    Verbatim,
}

/// CloudFormation's work on one resource. It is a trait so that services don't depend on CloudFormation.
pub trait Work: Send + Sync {
    fn progress(&self) -> Progress<'_>;

    /// The name in the template, or a generated one.
    fn resource_name(&self, kind: &ResourceType, properties: &Properties) -> String;

    /// The attributes from before this update.
    fn attributes(&self) -> Value;

    /// In a rollback, returns the attributes from before the failed update. Otherwise it saves them for that.
    fn attributes_to_restore(&mut self) -> Option<Value>;

    /// When the first attempt of this update began, also if that was under another leader.
    fn first_attempt_unix_ms(&mut self, purpose: &'static str) -> Pending<'_, i64>;

    /// Stores the id of a new resource.
    fn record_id(&mut self, id: String) -> Pending<'_, ()>;

    /// Notes that a failed creation has left nothing to delete.
    fn record_absence(&mut self);

    /// The id of the resource to delete, even if the previous leader created it without recording that.
    fn existing_id<'w>(&'w self, kind: &'w ResourceType, properties: &'w Properties) -> Pending<'w, Option<String>>;

    fn create_plain(&mut self, kind: &'static ResourceType, properties: Properties) -> Pending<'_, Value>;

    fn update_plain<'w>(&'w mut self, change: &'w mut Change) -> Pending<'w, Value>;

    fn delete_plain(&mut self, kind: &'static ResourceType, properties: Properties) -> Pending<'_, ()>;

    /// Returns the description; None if the resource doesn't exist.
    fn read<'w>(&'w self, kind: &'w ResourceType, id: &'w str) -> Pending<'w, Option<Value>>;

    /// Waits until a resource is ready, and returns its attributes.
    fn ready<'w>(&'w self, kind: &'w ResourceType, id: &'w str) -> Pending<'w, Value>;

    fn dispatch<'w>(&'w self, kind: &'w ResourceType, step: Step, delivery: Delivery) -> BoxFuture<'w, Attempted>;

    /// Makes each call once, also if the leader changes.
    fn run_steps<'w>(&'w self, kind: &'w ResourceType, steps: Vec<Step>) -> Pending<'w, ()>;

    /// The same for a deletion: it waits while the resource is in use, and ignores what doesn't exist.
    fn run_deletion_steps<'w>(&'w self, kind: &'w ResourceType, steps: Vec<Step>) -> Pending<'w, ()>;

    /// Replaces the dynamic references in a value.
    fn resolve_references<'w>(&'w self, value: &'w mut Value) -> Pending<'w, ()>;

    /// Waits before the next poll, unless the work has to stop.
    fn wait_to_poll(&self) -> Pending<'_, ()>;

    /// Makes an idempotent call, whose error fails the resource.
    fn request<'w>(&'w self, kind: &'w ResourceType, step: Step) -> Pending<'w, Value> {
        Box::pin(
            async move { self.dispatch(kind, step, Delivery::Idempotent).await.result.map_err(|e| kind.failure(&e)) },
        )
    }

    /// Reads all pages of a list. The result is null if its subject doesn't exist.
    fn request_list<'w>(&'w self, kind: &'w ResourceType, step: Step) -> Pending<'w, Value> {
        Box::pin(async move {
            match self.dispatch(kind, step, Delivery::AllPages).await.result {
                Err(e) if is_missing(&e) => Ok(Value::Null),
                result => result.map_err(|e| kind.failure(&e)),
            }
        })
    }
}

/// Why an operation stopped.
pub enum Stop {
    /// The record was changed by another request, or the control store is unavailable. A new worker resumes from the
    /// record.
    Retry,
    Failed(String),
}

impl From<TemplateError> for Stop {
    fn from(e: TemplateError) -> Stop {
        Stop::Failed(e.0)
    }
}

impl From<AwsError> for Stop {
    fn from(e: AwsError) -> Stop {
        if is_transient(&e) { Stop::Retry } else { Stop::Failed(e.message.into_owned()) }
    }
}

/// Whether the same call may succeed later.
pub fn is_transient(e: &AwsError) -> bool {
    let is_throttled = e.status == 429 || e.code.contains("Throttl") || e.code == "RequestLimitExceeded";
    // Resources that are created at once may change the same record, such as a role and its policies.
    let is_conflict =
        e.code.contains("Concurrent") || e.code == "OperationAborted" || e.message.contains("modified concurrently");
    // Status 501 is for a missing feature.
    (e.status >= 500 && e.status != 501) || is_throttled || is_conflict
}

/// Whether an error means that the resource doesn't exist.
pub fn is_missing(e: &AwsError) -> bool {
    let code = &*e.code;
    ["NotFound", "NoSuch", "NonExistent", "DoesNotExist"].iter().any(|missing| code.contains(missing))
}
