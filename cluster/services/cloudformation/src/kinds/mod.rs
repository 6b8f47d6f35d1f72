//! Resource types: the API operations that create, update, describe and delete them.

mod autoscaling;
mod balancers;
mod beanstalk;
mod caches;
mod caches_users;
mod cdk;
mod cdk_buckets;
mod cdk_networks;
mod cloudtrail;
mod cloudwatch;
mod config;
pub mod custom;
mod dynamodb;
mod dynamodb_global;
mod ec2;
mod ec2_autoscaling;
mod fis;
mod iam;
mod iam_policies;
mod iam_providers;
mod iam_users;
mod inspector;
mod keys;
mod rds;
mod s3;
mod secrets;
mod snapshots;
mod sns;
mod ssm;
mod ssm_windows;
mod stack;
mod table;
pub mod tags;
#[cfg(test)]
mod tests;
mod update;
mod wait;

pub use ec2_autoscaling::{GROUP, Rollout};
pub use stack::STACK;
pub use update::Update;

use crate::comparison::Comparison;
use crate::execution::Stop;
use crate::provisioning::STABILIZE_TIMEOUT;
use crate::schema::{self, Schema};
use crate::worker::Worker;
use breakwater_aws::AwsError;
use breakwater_types::Scope;
use futures::future::BoxFuture;
use serde_json::{Map, Value, json};
use std::time::Duration;
use table::KINDS;
use tags::{Form, Tagging, tag_list, tags_of};
use update::modify;

/// An operation and its request. Parameters that the operation doesn't have are dropped before the call.
pub type Step = (&'static str, Value);
pub type Properties = Map<String, Value>;

/// What the change of one property does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    InPlace,
    /// The change has no effect, which an event reports.
    Ignored,
    Replacement,
    /// The update fails: it can't be made in place, and must not replace the resource.
    Refused,
}

/// What follows when a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Fail,
    /// What the call was to bring about is already the case.
    Ignore,
    /// The call is repeated for a few seconds.
    Retry,
    /// Another resource uses this one. A deletion repeats the call for some minutes, and other steps fail.
    WaitUntilUnused,
}

/// How a name is generated when the template has none.
pub struct Naming {
    pub property: &'static str,
    pub chars_max: usize,
    pub is_lowercase: bool,
}

/// The source of the physical id.
pub enum Id {
    /// The resource's name.
    Name,
    /// The ARN of this service with the resource's name.
    Arn(&'static str),
    /// Computed from the properties.
    Given(fn(&Properties) -> String),
    /// A JSON pointer into the response of [`Kind::create`].
    Created(&'static str),
    /// A JSON pointer into the result of [`Kind::find`].
    Described(&'static str),
}

/// Provisions a type that isn't a fixed sequence of calls. Each method is called again if the leader changes before its
/// outcome is recorded.
pub trait Handler: Sync {
    /// Whether an update of the stack, and its rollback, update the resource even if its properties are unchanged.
    fn is_always_updated(&self) -> bool {
        false
    }

    /// The status reason of every successful creation and update.
    fn notice(&self) -> Option<&'static str> {
        None
    }

    /// Sets the physical id, and returns the attributes.
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>>;

    /// Returns the attributes.
    fn update<'w>(&self, worker: &'w mut Worker, comparison: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>>;

    /// The creation may have failed, or never begun.
    fn delete<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<(), Stop>>;
}

pub type AfterCreation = for<'w> fn(&'w mut Worker) -> BoxFuture<'w, Result<(), Stop>>;
/// Takes the arguments of [`Worker::apply`], and returns the attributes.
pub type AroundUpdate =
    for<'w> fn(&'w mut Worker, &'w mut Comparison, bool, &'w mut bool) -> BoxFuture<'w, Result<Value, Stop>>;
/// Takes the physical id.
pub type BeforeDeletion = for<'w> fn(&'w Worker, &'w str) -> BoxFuture<'w, Result<(), Stop>>;

pub struct Kind {
    /// `AWS::SNS::Topic`.
    pub name: &'static str,
    /// The signing name.
    pub service: &'static str,
    /// The name of the service's model.
    pub model: &'static str,
    pub naming: Option<Naming>,
    /// Refuses properties before anything is created. Values that depend on other resources may be unknown.
    pub check: fn(&Properties) -> Result<(), String>,
    /// Replaces the calls below.
    pub handler: Option<&'static dyn Handler>,
    /// These three add work to the calls below. Like a handler's methods, they may be repeated.
    pub after_creation: Option<AfterCreation>,
    pub around_update: Option<AroundUpdate>,
    pub before_deletion: Option<BeforeDeletion>,
    /// A call before the creation, whose response `add_prepared` adds to the properties. The result isn't stored: the
    /// call is repeated for `complete` if an earlier attempt created the resource.
    pub prepare: fn(&Properties) -> Option<Step>,
    pub add_prepared: fn(&mut Properties, &Value),
    /// Fails the creation, with this reason, if that response conflicts with the properties.
    pub check_prepared: fn(&Properties, &Value) -> Result<(), &'static str>,
    pub create: fn(&Properties) -> Option<Step>,
    pub id: Id,
    /// With [`Id::Created`]: the id, from the name and the properties, in the cases where the service doesn't assign it.
    pub known_id: fn(&str, &Properties) -> Option<String>,
    /// Calls after the creation. Like those of an update and a deletion, each has a receipt, and so is made once.
    pub complete: fn(&str, &Properties) -> Vec<Step>,
    /// The attribute that `complete` gets instead of the physical id.
    pub completed_by: Option<&'static str>,
    /// Describes the resource by its physical id, or by its name.
    pub find: fn(&str) -> Option<Step>,
    /// A JSON pointer to the description in the response.
    pub description_pointer: &'static str,
    /// Takes a resource's description, by its id, out of that of its parent. `None` if the resource doesn't exist.
    pub select: fn(&str, &Value) -> Option<Value>,
    /// More calls for a description, to which the members of their responses are added.
    pub related: fn(&Value) -> Vec<Step>,
    pub is_ready: fn(&Value) -> bool,
    /// Whether the resource is in a terminal error state.
    pub is_failed: fn(&Value) -> bool,
    /// A JSON pointer to the cause of that state in the description.
    pub failure_pointer: Option<&'static str>,
    /// Whether a resource that the service still describes is deleted.
    pub is_deleted: fn(&Value) -> bool,
    /// The attributes for `Fn::GetAtt`.
    pub attributes: fn(&str, &Value) -> Value,
    /// More attributes, which follow from the physical id. They aren't stored, so older resources have them too.
    pub derived_attributes: fn(&str, &Scope) -> Value,
    /// `None` if the type has no tags. `update` never has to send them.
    pub tagging: Option<Tagging>,
    /// Defaults that the schema lacks, by path (`Property/Member`), for the given properties.
    pub defaults: fn(&Properties) -> Value,
    /// Whether it takes any properties, with all scalars as strings, whatever its schema has.
    pub has_any_properties: bool,
    /// Paths of lists whose order has no meaning, though the schema doesn't say so.
    pub unordered: &'static [&'static str],
    /// Paths of properties that this region lacks and that protect data or access. Only their defaults are accepted.
    pub refused: &'static [&'static str],
    /// Paths of the other properties that this region lacks.
    pub ignored: &'static [&'static str],
    /// Properties and attributes that events mask, though the model of the creation doesn't mark them as sensitive.
    pub secrets: &'static [&'static str],
    /// Properties that this region can't update.
    pub fixed: &'static [&'static str],
    /// The effect of a change that the schema leaves open, from the old and new canonical properties.
    pub effect: fn(&str, &Properties, &Properties) -> Option<Effect>,
    /// Whether an earlier release may have left the resource in another state than this old value of a property says.
    /// If the template then spells the property out, the update compares it with the resource itself.
    pub is_uncertain: fn(&str, Option<&Value>) -> bool,
    /// A call before an update, whose response the update needs.
    pub lookup: fn(&Update<'_>) -> Option<Step>,
    pub update: fn(&Update<'_>) -> Vec<Step>,
    /// A last call, which depends on the description after the others.
    pub after_update: fn(&Update<'_>, &Value) -> Option<Step>,
    /// Removes from a deleted resource's properties what another resource of the stack still uses.
    pub exclude_shared: fn(&mut Properties, &Properties),
    /// A call before the deletion. `delete` finds its response with [`looked_up`].
    pub deletion_lookup: fn(&str, &Properties) -> Option<Step>,
    /// The last argument is the name of the final snapshot, if there is to be one.
    pub delete: fn(&str, &Properties, Option<&str>) -> Vec<Step>,
    /// Replaces `delete` if the calls depend on the description. There are none if the resource doesn't exist.
    pub delete_described: Option<fn(&Value) -> Vec<Step>>,
    /// The first argument is the operation.
    pub on_error: fn(&str, &AwsError) -> Reaction,
    /// Whether it can't exist beside its replacement.
    pub is_deleted_before_replacement: bool,
    /// How long an asynchronous deletion may take.
    pub deletion_timeout: Duration,
    pub has_snapshots: bool,
    /// Whether it is deleted before resources that were created later.
    pub is_deleted_first: bool,
    /// Whether the deletion is asynchronous.
    pub is_deletion_asynchronous: bool,
}

/// `AWS::CDK::Metadata`, which needs no calls. The other types take their defaults from it.
const DEFAULT: Kind = Kind {
    name: "AWS::CDK::Metadata",
    service: "",
    model: "",
    naming: None,
    check: |_| Ok(()),
    handler: None,
    after_creation: None,
    around_update: None,
    before_deletion: None,
    prepare: |_| None,
    add_prepared: |_, _| {},
    check_prepared: |_, _| Ok(()),
    create: |_| None,
    id: Id::Name,
    known_id: |_, _| None,
    complete: |_, _| vec![],
    completed_by: None,
    find: |_| None,
    description_pointer: "",
    select: |_, description| Some(description.clone()),
    related: |_| vec![],
    is_ready: |_| true,
    is_failed: |_| false,
    failure_pointer: None,
    is_deleted: |_| false,
    attributes: |_, _| json!({}),
    derived_attributes: |_, _| json!({}),
    tagging: None,
    defaults: |_| json!({}),
    has_any_properties: false,
    unordered: &[],
    refused: &[],
    ignored: &[],
    secrets: &[],
    fixed: &[],
    effect: |_, _, _| None,
    is_uncertain: |_, _| false,
    lookup: |_| None,
    update: |_| vec![],
    after_update: |_, _| None,
    exclude_shared: |_, _| {},
    deletion_lookup: |_, _| None,
    delete: |_, _, _| vec![],
    delete_described: None,
    on_error: |_, _| Reaction::Fail,
    is_deleted_before_replacement: false,
    deletion_timeout: STABILIZE_TIMEOUT,
    has_snapshots: false,
    is_deleted_first: false,
    is_deletion_asynchronous: false,
};

pub fn find(name: &str) -> Option<&'static Kind> {
    let own = KINDS.iter().find(|kind| kind.name == name).copied();
    own.or_else(|| custom::is_custom_type(name).then_some(&custom::CUSTOM))
}

/// Whether this region has the resource's type, for the use that the template makes of it.
pub fn is_supported(template: &breakwater_templates::Template, resource: &breakwater_templates::Resource) -> bool {
    find(&resource.kind)
        .is_some_and(|kind| kind.name != cdk::FUNCTION.name || cdk::is_helper_function(template, &resource.name))
}

/// An attribute for `Fn::GetAtt`.
pub fn attribute(scope: &Scope, deployed: &crate::record::StackResource, name: &str) -> Option<Value> {
    let derived = || (find(&deployed.kind)?.derived_attributes)(&deployed.physical, scope).get(name).cloned();
    deployed.attribute(name).or_else(derived)
}

impl Kind {
    /// The id to look a resource up by before it is created; `None` if the service assigns it.
    pub fn planned_id(&self, scope: &Scope, name: &str, properties: &Properties) -> Option<String> {
        match self.id {
            Id::Name | Id::Described(_) => Some(name.to_owned()),
            Id::Arn(service) => Some(scope.arn(service, name)),
            Id::Given(id) => Some(id(properties)),
            Id::Created(_) => (self.known_id)(name, properties),
        }
    }

    pub fn is_always_updated(&self) -> bool {
        self.handler.is_some_and(|handler| handler.is_always_updated())
    }

    /// Whether a change of the stack's tags updates resources of this type.
    pub fn has_stack_tags(&self) -> bool {
        self.tagging.is_some() || self.name == STACK.name
    }

    pub fn schema(&self) -> &'static Schema {
        schema::of(self.name)
    }

    /// The effect of changing one property.
    pub fn effect_of(&self, name: &str, old: &Properties, new: &Properties) -> Effect {
        let is_in = |names: &[String]| names.iter().any(|other| other == name);
        (self.effect)(name, old, new).unwrap_or_else(|| match self.schema() {
            schema if is_in(&schema.create_only) => Effect::Replacement,
            schema if is_in(&schema.conditional_create_only) || self.fixed.contains(&name) => Effect::Refused,
            _ => Effect::InPlace,
        })
    }
}

/// The properties as a request, with some of them renamed.
fn renamed(properties: &Properties, names: &[(&str, &str)], more: Value) -> Value {
    let name =
        |name: &String| names.iter().find(|(from, _)| from == name).map_or(name.clone(), |(_, to)| (*to).to_owned());
    let mut request: Properties = properties.iter().map(|(property, value)| (name(property), value.clone())).collect();
    if let Value::Object(more) = more {
        request.extend(more);
    }
    request.into()
}

/// The subset of properties with these names.
fn only(properties: &Properties, names: &[&str]) -> Properties {
    let given = names.iter().filter_map(|name| Some(((*name).to_owned(), properties.get(*name)?.clone())));
    given.collect()
}

pub fn is_set(properties: &Properties, name: &str) -> bool {
    properties.get(name).and_then(breakwater_templates::flag) == Some(true)
}

/// Templates switch a property off with an empty string.
pub fn has(properties: &Properties, name: &str) -> bool {
    properties.get(name).is_some_and(|value| value != "")
}

/// The effect of changing a database's or cache's security groups. Their services take an empty list for no change.
fn effect_of_groups(name: &str, new: &Properties) -> Effect {
    if has(new, name) { Effect::InPlace } else { Effect::Refused }
}

fn entries(properties: &Properties, name: &str) -> Properties {
    properties.get(name).and_then(Value::as_object).cloned().unwrap_or_default()
}

/// The new properties with the resource's name, for APIs that replace the whole definition.
fn full_definition(update: &Update<'_>, naming: &str) -> Properties {
    let mut properties = update.new.effective.clone();
    properties.remove("Tags");
    properties.insert(naming.to_owned(), update.id.into());
    properties
}

/// The value of a string property; empty if there is none.
fn string<'p>(properties: &'p Properties, name: &str) -> &'p str {
    properties.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The elements of a list in a response.
fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The properties without those that an empty string or list switches off. Services may refuse such a member.
fn without_empty(properties: &Properties) -> Properties {
    let mut properties = properties.clone();
    properties.retain(|_, value| *value != "" && *value != json!([]));
    properties
}

/// Converts `StartTime` and `EndTime` to seconds since 1970. The service rejects a string that can't be converted.
fn with_times(mut properties: Properties) -> Properties {
    for name in ["StartTime", "EndTime"] {
        if let Ok(time) =
            time::OffsetDateTime::parse(string(&properties, name), &time::format_description::well_known::Rfc3339)
        {
            properties.insert(name.to_owned(), time.unix_timestamp().into());
        }
    }
    properties
}

fn list<'p>(properties: &'p Properties, name: &str) -> &'p [Value] {
    properties.get(name).and_then(Value::as_array).map_or(&[], |list| list)
}

/// The member of a deleted resource's properties that has the response to [`Kind::deletion_lookup`].
pub const LOOKED_UP: &str = "Lookup";

fn looked_up(properties: &Properties) -> &Value {
    properties.get(LOOKED_UP).unwrap_or(&Value::Null)
}

/// Removes the elements of a list that `other` has too.
fn exclude(properties: &mut Properties, other: &Properties, name: &str) {
    if let Some(Value::Array(all)) = properties.get_mut(name) {
        all.retain(|one| !list(other, name).contains(one));
    }
}

/// The effect for properties that no operation can reset.
fn ignore_removal(names: &[&str], name: &str, new: &Properties) -> Option<Effect> {
    (names.contains(&name) && !new.contains_key(name)).then_some(Effect::Ignored)
}

fn ignore_if(is_harmless: bool) -> Reaction {
    if is_harmless { Reaction::Ignore } else { Reaction::Fail }
}

/// A time of a description as an attribute. Most services return seconds since 1970.
fn timestamp(time: &Value) -> Value {
    let parsed = time.as_f64().and_then(|seconds| time::OffsetDateTime::from_unix_timestamp(seconds as i64).ok());
    let text = parsed.and_then(|parsed| parsed.format(&time::format_description::well_known::Rfc3339).ok());
    text.map_or_else(|| time.clone(), Value::String)
}
