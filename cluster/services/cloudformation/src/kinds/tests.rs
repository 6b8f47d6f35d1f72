//! Checks the table of types against AWS's schemas and models.

use super::*;
use crate::calls::convert_to_model;
use crate::comparison::Comparison;
use crate::properties::Interpreted;
use crate::schema::{Shape, Shapes, Type};
use breakwater_types::{AccountId, Region};

/// Properties that cause no call when they alone are added: they are parameters of other steps.
const WITHOUT_OWN_CALL: &[&str] = &[
    "AttributeDefinitions",
    "BypassPolicyLockoutSafetyCheck",
    "PendingWindowInDays",
    "RotationPeriodInDays",
    // An `AWS::IAM::Policy` without roles, users or groups.
    "PolicyDocument",
    "PolicyName",
    // Parts of a scaling policy's target.
    "ScalingTargetId",
    // A switch to on-demand capacity needs no throughput.
    "BillingMode",
    // The group of an `AWS::IAM::UserToGroupAddition` without users.
    "GroupName",
    // It decides what a change of a document's content does.
    "UpdateMethod",
];

/// The same for one type. The rules' properties belong to a source or destination.
const QUALIFIERS: [(&str, &str); 4] = [
    ("AWS::EC2::Instance", "PropagateTagsToVolumeOnCreation"),
    ("AWS::EC2::SecurityGroupEgress", "Description"),
    ("AWS::EC2::SecurityGroupIngress", "Description"),
    ("AWS::EC2::SecurityGroupIngress", "SourceSecurityGroupOwnerId"),
];

/// A value that isn't the default.
fn example(shape: &Shape, default: Option<&Value>) -> Value {
    match shape.kind {
        Type::String => "example".into(),
        Type::Integer | Type::Number => 77.into(),
        Type::Boolean => (default != Some(&Value::Bool(true))).into(),
        Type::Array => shape.items.iter().map(|items| example(items, None)).collect(),
        Type::Object => shape
            .properties
            .iter()
            .map(|(name, shape)| (name.clone(), example(shape, default.and_then(|all| all.get(name)))))
            .collect(),
        Type::Document => json!({"example": "example"}),
    }
}

/// The calls as they are sent. Every operation must exist in AWS's model.
fn sent(kind: &Kind, mut steps: Vec<Step>) -> Vec<Step> {
    let model = breakwater_models::get(kind.model).unwrap();
    for (operation, request) in &mut steps {
        let modeled = model.operation(operation).unwrap_or_else(|| panic!("{}: {operation}", kind.name));
        convert_to_model(model, &modeled.input().unwrap().kind, request);
    }
    steps
}

fn creation(kind: &'static Kind, given: &Properties) -> Vec<Step> {
    let properties = Interpreted::new(kind, given).effective;
    let first = [(kind.prepare)(&properties), (kind.create)(&properties), (kind.find)("id")];
    let mut steps: Vec<Step> = first.into_iter().flatten().collect();
    steps.extend((kind.complete)("id", &properties));
    steps.extend([None, Some("last")].into_iter().flat_map(|snapshot| (kind.delete)("id", &properties, snapshot)));
    sent(kind, steps)
}

fn update(kind: &'static Kind, comparison: &Comparison) -> Vec<Step> {
    let scope = Scope::new(AccountId::new("123456789012").unwrap(), Region::new("us-east-1").unwrap());
    let (old, new) = (&comparison.old, &comparison.new);
    let (description, response, token) = (Value::Null, Value::Null, String::new());
    let update = Update {
        id: "id",
        scope: &scope,
        old,
        new,
        uncertain: &comparison.uncertain,
        description,
        response,
        token,
        is_rollback: false,
    };
    let tags = kind.tagging.iter().flat_map(|tagging| {
        let change = tags::TagChange::between(&tagging.own(&old.effective), &tagging.own(&new.effective));
        tagging.steps("id", &Value::Null, &change, Default::default())
    });
    sent(kind, tags.chain((kind.lookup)(&update)).chain((kind.update)(&update)).collect())
}

/// Fails for a property that new schemas add, until it is handled or listed as refused or ignored.
#[test]
fn no_property_is_dropped_silently() {
    let (none, mut dropped) = (Properties::new(), Vec::new());
    for kind in KINDS.iter().copied().filter(|kind| !kind.model.is_empty() && kind.handler.is_none()) {
        let defaults = Interpreted::new(kind, &none);
        for (name, shape) in &kind.schema().properties {
            let given = Properties::from_iter([(name.clone(), example(shape, defaults.value(name)))]);
            let added = Comparison::new(kind, &none, &given);
            update(kind, &Comparison::new(kind, &given, &none));
            if !added.new.effective.contains_key(name) {
                assert!(!added.new.findings.is_empty(), "{} {name}", kind.name);
                continue;
            }
            let is_sent =
                |steps: &[Step], others: &[Step]| steps != others || WITHOUT_OWN_CALL.contains(&name.as_str());
            let is_qualifier = QUALIFIERS.contains(&(kind.name, name.as_str()));
            if !is_qualifier && !is_sent(&creation(kind, &given), &creation(kind, &none)) {
                dropped.push(format!("{} {name} at creation", kind.name));
            }
            let unchanged = update(kind, &Comparison::new(kind, &none, &none));
            if added.changes[0].1 == Effect::InPlace && !is_sent(&update(kind, &added), &unchanged) {
                dropped.push(format!("{} {name} in an update", kind.name));
            }
        }
    }
    assert_eq!(dropped, [""; 0]);
}

#[test]
fn the_lists_of_each_type_name_properties_of_its_schema() {
    fn exists(shapes: &Shapes, path: &str) -> bool {
        let (name, rest) = path.split_once('/').unwrap_or((path, ""));
        shapes
            .get(name)
            .is_some_and(|shape| rest.is_empty() || exists(&shape.items.as_deref().unwrap_or(shape).properties, rest))
    }
    for kind in KINDS {
        for path in [kind.unordered, kind.refused, kind.ignored, kind.fixed].concat() {
            assert!(exists(&kind.schema().properties, path), "{} {path}", kind.name);
        }
        // Both kinds of cache share their defaults.
        let family = |other: &&&Kind| other.service == kind.service;
        for path in (kind.defaults)(&Properties::new()).as_object().unwrap().keys() {
            assert!(
                KINDS.iter().filter(family).any(|kind| exists(&kind.schema().properties, path)),
                "{} {path}",
                kind.name
            );
        }
    }
}
