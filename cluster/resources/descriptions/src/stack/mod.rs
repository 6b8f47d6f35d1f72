//! How CloudFormation provisions a type of resource.
//!
//! A plain type is a [`StackType`] with its [`Calls`]. One that needs more implements [`Lifecycle`].

mod comparison;
mod drift;
mod lifecycle;
mod properties;
mod requests;
mod schema;
mod update;

pub use breakwater_templates::{flag, has_unknown, text};
pub use comparison::{Comparison, notice, refusal};
pub use drift::{Drift, ElementRequest, Observed, Read, ReadRequest, parameter_values, subnet_ids};
pub use lifecycle::{Change, Delivery, DynWork, Lifecycle, Pending, Progress, Stop, Work, is_missing, is_transient};
pub use properties::{Finding, Interpreted, Problem, REFERENCE_START, is_reference, quote};
pub use requests::{
    effect_of_groups, entries, exclude, full_definition, has, ignore_if, ignore_removal, is_set, list, only, renamed,
    snapshot_attributes, snapshot_name, string, with_times, without_empty,
};
pub use schema::{Schema, Shape, Shapes, Type};
pub use update::{Update, modify};

use crate::{ResourceType, Tagging, catalog};
use breakwater_aws::AwsError;
use breakwater_types::Scope;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// The timeout for a resource to become ready, or to be deleted.
pub const STABILIZE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a deletion waits for other resources to stop using its own. An instance may take 120 s to shut down.
pub const IN_USE_TIMEOUT: Duration = Duration::from_secs(180);

/// An operation and its request. Parameters that the operation doesn't have are dropped before the call.
pub type Step = (&'static str, Value);
pub type Properties = Map<String, Value>;

#[derive(Clone, Copy)]
pub struct StackType {
    pub naming: Option<Naming>,
    pub id: Id,
    /// The keys of an import's `ResourceIdentifier`, if the id isn't the name. Several are joined with `|`.
    pub identifiers: &'static [&'static str],
    pub calls: Calls,
    pub lifecycle: &'static dyn Lifecycle,
    /// The attributes for `Fn::GetAtt`, from the id and the description.
    pub attributes: fn(&str, &Value) -> Value,
    /// More attributes, which follow from the id. They aren't stored, so older resources have them too.
    pub derived_attributes: fn(&str, &Scope) -> Value,
    pub rules: Rules,
    pub deletion: Deletion,
    pub drift: Drift,
}

/// The calls of a plain type, in the order in which they are made. All but `lookup` may be repeated after a crash, so
/// each has a receipt, or is followed by a search for its result.
#[derive(Clone, Copy)]
pub struct Calls {
    /// Finds a resource that the creation would return or overwrite, if `find` can't look it up by its planned id.
    pub existing: Option<Existing>,
    /// The property `Tags` has all tags, as a list of `Key` and `Value`.
    pub create: fn(&Properties) -> Option<Step>,
    /// Sets what `create` doesn't take, once the resource is ready.
    pub complete: fn(&str, &Properties) -> Vec<Step>,
    /// Reads what `update` needs besides the description.
    pub lookup: fn(&Update<'_>) -> Option<Step>,
    /// It never has to send tags.
    pub update: fn(&Update<'_>) -> Vec<Step>,
    /// The last argument is the name of the final snapshot, if there is to be one.
    pub delete: fn(&str, &Properties, Option<&str>) -> Vec<Step>,
    /// Replaces `delete` if the calls depend on the description. There are none if the resource doesn't exist.
    pub delete_described: Option<fn(&Value) -> Vec<Step>>,
    /// The first argument is the operation.
    pub on_error: fn(&str, &AwsError) -> Reaction,
}

/// A search for the resource that a template describes. A stack must not adopt one, because it would later delete it.
#[derive(Clone, Copy)]
pub struct Existing {
    pub requests: fn(&Properties) -> Vec<Step>,
    /// Whether a response has the resource. The first argument is the properties, with dynamic references resolved.
    pub matches: fn(&Value, &Value) -> bool,
    /// Whether an update in place can name other resources. [`Deletion::exclude_shared`] removes the previous ones.
    pub is_checked_on_update: bool,
}

impl Existing {
    pub const fn new(requests: fn(&Properties) -> Vec<Step>, matches: fn(&Value, &Value) -> bool) -> Existing {
        Existing { requests, matches, is_checked_on_update: false }
    }
}

/// What holds for a type's properties beyond AWS's schema. Paths are written `Property/Member`.
#[derive(Clone, Copy)]
pub struct Rules {
    /// Refuses properties before anything is created. Values that depend on other resources may be unknown.
    pub check: fn(&Properties) -> Result<(), String>,
    /// Rewrites properties of a form that AWS no longer documents. None if they have the current form.
    pub modernized: fn(&Properties) -> Option<Properties>,
    /// Defaults that the schema lacks, by path, for the given properties.
    pub defaults: fn(&Properties) -> Value,
    /// Whether it takes any properties, with all scalars as strings, whatever its schema has.
    pub has_any_properties: bool,
    /// Whether a stack sets no tags although the resource can have some.
    pub is_untagged: bool,
    /// Lists whose order has no meaning, though the schema doesn't say so.
    pub unordered: &'static [&'static str],
    /// Properties that this region lacks and that protect data or access. Only their defaults are accepted.
    pub refused: &'static [&'static str],
    /// The other properties that this region lacks.
    pub ignored: &'static [&'static str],
    /// Replaces the list of those in the status reason of every successful creation and update.
    pub notice: Option<&'static str>,
    /// Properties and attributes that events mask, though the model of the creation doesn't mark them as sensitive.
    pub secrets: &'static [&'static str],
    /// Properties that this region can't update.
    pub fixed: &'static [&'static str],
    /// The effect of a change that the schema leaves open, from the old and new canonical properties.
    pub effect: fn(&str, &Properties, &Properties) -> Option<Effect>,
    /// Whether an earlier release may have left the resource in another state than this old value of a property says.
    /// If the template then spells the property out, the update compares it with the resource itself.
    pub is_uncertain: fn(&str, Option<&Value>) -> bool,
}

#[derive(Clone, Copy)]
pub struct Deletion {
    /// Whether the resource still exists when the calls have returned.
    pub is_asynchronous: bool,
    /// How long that may last.
    pub timeout: Duration,
    pub has_snapshots: bool,
    /// Whether it can't exist beside its replacement.
    pub is_before_replacement: bool,
    /// Whether it is deleted before resources that were created later.
    pub is_first: bool,
    /// Removes from a resource's properties what another resource of the stack uses too. That is neither deleted with
    /// this one, nor in the way of its creation.
    pub exclude_shared: fn(&mut Properties, &Properties),
}

/// How a name is generated when the template has none.
#[derive(Clone, Copy)]
pub struct Naming {
    pub property: &'static str,
    pub chars_max: usize,
    pub is_lowercase: bool,
}

/// The source of the physical id.
#[derive(Clone, Copy)]
pub enum Id {
    /// The resource's name.
    Name,
    /// The ARN of this service with the resource's name.
    Arn(&'static str),
    /// Computed from the properties.
    Given(fn(&Properties) -> String),
    /// A JSON pointer into the response of [`Calls::create`].
    Created(&'static str),
    /// The same, unless the function finds the id in the name and the properties.
    CreatedUnless(&'static str, fn(&str, &Properties) -> Option<String>),
    /// A JSON pointer into the description.
    Described(&'static str),
}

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

impl StackType {
    pub const DEFAULT: StackType = StackType {
        naming: None,
        id: Id::Name,
        identifiers: &[],
        calls: Calls::NONE,
        lifecycle: &lifecycle::Plain,
        attributes: |_, _| json!({}),
        derived_attributes: |_, _| json!({}),
        rules: Rules::NONE,
        deletion: Deletion::DEFAULT,
        drift: Drift::DEFAULT,
    };
}

impl Calls {
    pub const NONE: Calls = Calls {
        existing: None,
        create: |_| None,
        complete: |_, _| Vec::new(),
        lookup: |_| None,
        update: |_| Vec::new(),
        delete: |_, _, _| Vec::new(),
        delete_described: None,
        on_error: |_, _| Reaction::Fail,
    };
}

impl Rules {
    pub const NONE: Rules = Rules {
        check: |_| Ok(()),
        modernized: |_| None,
        defaults: |_| json!({}),
        has_any_properties: false,
        is_untagged: false,
        unordered: &[],
        refused: &[],
        ignored: &[],
        notice: None,
        secrets: &[],
        fixed: &[],
        effect: |_, _, _| None,
        is_uncertain: |_, _| false,
    };
}

impl Deletion {
    pub const DEFAULT: Deletion = Deletion {
        is_asynchronous: false,
        timeout: STABILIZE_TIMEOUT,
        has_snapshots: false,
        is_before_replacement: false,
        is_first: false,
        exclude_shared: |_, _| {},
    };
}

impl Id {
    /// The pointer into the creation's response, if the service may assign the id.
    pub fn created_pointer(self) -> Option<&'static str> {
        match self {
            Id::Created(pointer) | Id::CreatedUnless(pointer, _) => Some(pointer),
            Id::Name | Id::Arn(_) | Id::Given(_) | Id::Described(_) => None,
        }
    }
}

impl ResourceType {
    /// A type that is only the target of calls has the default.
    pub fn stack_type(&self) -> &'static StackType {
        self.stack.unwrap_or(&StackType::DEFAULT)
    }

    pub fn schema(&self) -> &'static Schema {
        catalog::schema(self.name)
    }

    /// None if stacks don't tag the type.
    pub fn stack_tagging(&self) -> Option<&Tagging> {
        self.tagging.as_ref().filter(|_| !self.stack_type().rules.is_untagged)
    }

    /// The id to look a resource up by before it is created; None if the service assigns it.
    pub fn planned_id(&self, scope: &Scope, name: &str, properties: &Properties) -> Option<String> {
        match self.stack_type().id {
            Id::Name | Id::Described(_) => Some(name.to_owned()),
            Id::Arn(service) => Some(scope.arn(service, name)),
            Id::Given(id) => Some(id(properties)),
            Id::Created(_) => None,
            Id::CreatedUnless(_, known) => known(name, properties),
        }
    }

    /// The effect of changing one property.
    pub fn effect_of(&self, name: &str, old: &Properties, new: &Properties) -> Effect {
        let is_in = |names: &[String]| names.iter().any(|other| other == name);
        let rules = &self.stack_type().rules;
        (rules.effect)(name, old, new).unwrap_or_else(|| match self.schema() {
            schema if is_in(&schema.create_only) => Effect::Replacement,
            schema if is_in(&schema.conditional_create_only) || rules.fixed.contains(&name) => Effect::Refused,
            _ => Effect::InPlace,
        })
    }

    /// The status reason for an error of the type's service.
    pub fn status_reason(&self, e: &AwsError) -> String {
        format!("{} (Service: {}, Status Code: {}, Error Code: {})", e.message, self.service, e.status, e.code)
    }

    pub fn failure(&self, e: &AwsError) -> Stop {
        Stop::Failed(self.status_reason(e))
    }
}
