//! Validates an input against the model's constraints, with the messages of AWS's framework.
//!
//! The wording follows recorded AWS responses. For a list or map of scalars, the message names the collection and all
//! constraints on its elements. For a collection of structures, it names the invalid member.

use crate::error::WireError;
use crate::limits::{VALUE_CHARACTERS_MAX, VIOLATIONS_MAX};
use crate::model::{Kind, Member, Model, Operation, Shape, Structure};
use crate::secrets::is_hidden;
use serde_json::{Map, Number, Value};
use std::cmp::Ordering;
use std::fmt;

/// One violated constraint. It is displayed in the format of AWS's framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The member's path in the model's spelling, such as `Tags.2.Key`. Some services build their own messages from it,
    /// such as `The request must contain the parameter DBInstanceIdentifier.`
    pub parameter: String,
    /// Whether a required member is missing.
    pub is_missing: bool,
    /// The member's path in the framework's spelling.
    at: String,
    /// The value with a leading space, or empty if it is not echoed.
    value: String,
    constraint: String,
    /// S3's error code, if the member is in the XML of an S3 request.
    xml_code: Option<&'static str>,
}

impl Violation {
    /// S3 doesn't use AWS's framework. It has one error for invalid XML, and its own for each invalid header, parameter,
    /// tag, Region, event and filter rule. Returns false for those, which are left to the operation.
    fn adapt_to_s3(&mut self, input: &Structure) -> bool {
        let top = self.parameter.split('.').next().unwrap_or_default();
        if input.member(top).is_some_and(|member| member.location().is_some()) {
            return self.is_missing;
        }
        self.xml_code = Some(if top == "AccessControlPolicy" { "MalformedACLError" } else { "MalformedXML" });
        self.is_missing || !["CreateBucketConfiguration", "NotificationConfiguration", "Tagging"].contains(&top)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value{} at '{}' failed to satisfy constraint: {}", self.value, self.at, self.constraint)
    }
}

/// The violations of an input: at least one, and at most as many as AWS reports.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Violations(pub Vec<Violation>);

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errors = if self.0.len() == 1 { "error" } else { "errors" };
        write!(f, "{} validation {errors} detected: ", self.0.len())?;
        for (index, violation) in self.0.iter().enumerate() {
            write!(f, "{}{violation}", if index > 0 { "; " } else { "" })?;
        }
        Ok(())
    }
}

impl From<Violations> for WireError {
    fn from(violations: Violations) -> WireError {
        match violations.0.iter().find_map(|violation| violation.xml_code) {
            Some(code) => WireError::new(code, 400, crate::xml::MALFORMED),
            None => WireError::validation(violations.to_string()),
        }
    }
}

impl Operation<'_> {
    /// Checks a decoded input against the model: required members, lengths, ranges, patterns and enums. Runs in linear
    /// time.
    pub fn check(self, input: &Value) -> Result<(), Violations> {
        let mut checker = Checker { model: self.model(), path: Vec::new(), violations: Vec::new() };
        if let (Some(structure), Value::Object(members)) = (self.input().and_then(Shape::structure), input) {
            checker.members(structure, members);
            if self.model().metadata().is_s3() {
                checker.violations.retain_mut(|violation| violation.adapt_to_s3(structure));
            }
        }
        if checker.violations.is_empty() { Ok(()) } else { Err(Violations(checker.violations)) }
    }
}

/// One segment of the path to a value.
#[derive(Clone, Copy)]
enum Step<'v> {
    Member(&'v str),
    Index(usize),
    Key(&'v str),
}

struct Checker<'v> {
    model: &'v Model,
    path: Vec<Step<'v>>,
    violations: Vec<Violation>,
}

/// Printed in place of a missing value.
const MISSING: &str = " null";
const NOT_NULL: &str = "Member must not be null";

impl<'v> Checker<'v> {
    fn members(&mut self, structure: &'v Structure, members: &'v Map<String, Value>) {
        for member in &structure.members {
            if self.violations.len() >= VIOLATIONS_MAX {
                return;
            }
            self.path.push(Step::Member(&member.name));
            match members.get(&*member.name) {
                None | Some(Value::Null) if member.required => self.fail(MISSING, NOT_NULL),
                None | Some(Value::Null) => {}
                Some(value) => {
                    let shape = self.model.shape(member.shape);
                    for constraint in violated(shape, value) {
                        self.fail(&describe_value(self.model, member, value), &constraint.text(shape));
                    }
                    self.elements(member, value);
                }
            }
            self.path.pop();
        }
    }

    /// Checks the members or elements inside a value.
    fn elements(&mut self, member: &'v Member, value: &'v Value) {
        let shape = self.model.shape(member.shape);
        match (&shape.kind, value) {
            (Kind::Structure(structure), Value::Object(members)) => self.members(structure, members),
            (Kind::List(element), Value::Array(values)) => {
                self.all(member, value, element, values.iter(), "Member");
                for (index, value) in (1..).zip(values) {
                    self.element(Step::Index(index), element, value);
                }
            }
            (Kind::Map { key, value: element }, Value::Object(entries)) => {
                let keys = self.model.shape(key.shape);
                if entries.keys().any(|text| !violated_by_text(keys, text).is_empty()) {
                    self.fail(
                        &describe_value(self.model, member, value),
                        &format!("Map keys must satisfy constraint: {}", listed(keys)),
                    );
                }
                self.all(member, value, element, entries.values(), "Map value");
                // The keys of a secret map are secret too.
                let is_hidden = is_hidden(self.model, member);
                for (key, value) in entries {
                    self.element(Step::Key(if is_hidden { "***" } else { key }), element, value);
                }
            }
            _ => {}
        }
    }

    /// Checks each element of a list or map against the element shape's own constraints.
    fn all(
        &mut self,
        member: &Member,
        value: &Value,
        element: &Member,
        mut values: impl Iterator<Item = &'v Value>,
        what: &str,
    ) {
        let shape = self.model.shape(element.shape);
        match values.find(|value| value.is_null() || !violated(shape, value).is_empty()) {
            Some(Value::Null) => self.fail(
                &describe_value(self.model, member, value),
                &format!("{what} must satisfy constraint: [{NOT_NULL}]"),
            ),
            Some(_) => self.fail(
                &describe_value(self.model, member, value),
                &format!("{what} must satisfy constraint: {}", listed(shape)),
            ),
            None => {}
        }
    }

    fn element(&mut self, step: Step<'v>, element: &'v Member, value: &'v Value) {
        if self.violations.len() < VIOLATIONS_MAX && (value.is_object() || value.is_array()) {
            self.path.push(step);
            self.elements(element, value);
            self.path.pop();
        }
    }

    fn fail(&mut self, value: &str, constraint: &str) {
        if self.violations.len() >= VIOLATIONS_MAX {
            return;
        }
        let joined = |step: fn(&Step<'_>) -> String| self.path.iter().map(step).collect::<Vec<_>>().join(".");
        self.violations.push(Violation {
            parameter: joined(|step| match step {
                Step::Member(name) => (*name).to_owned(),
                Step::Index(index) => index.to_string(),
                Step::Key(key) => shortened(key),
            }),
            is_missing: value == MISSING,
            at: joined(|step| match step {
                Step::Member(name) => lower_first(name),
                Step::Index(index) => format!("{index}.member"),
                Step::Key(key) => format!("{}.member", shortened(key)),
            }),
            value: value.to_owned(),
            constraint: constraint.to_owned(),
            xml_code: None,
        });
    }
}

/// `TableName` → `tableName`, as the framework's messages spell members.
fn lower_first(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(chars).collect()
}

#[derive(Clone, Copy)]
enum Constraint {
    Max,
    Min,
    Pattern,
    Values,
}

/// Truncates a map key for use in a message.
fn shortened(key: &str) -> String {
    key.chars().take(VALUE_CHARACTERS_MAX).collect()
}

impl Constraint {
    fn text(self, shape: &Shape) -> String {
        let what = match shape.kind {
            Kind::Integer | Kind::Long | Kind::Float | Kind::Double => "value",
            _ => "length",
        };
        let bound = |bound: &Option<Number>| bound.as_ref().map(Number::to_string).unwrap_or_default();
        match self {
            Constraint::Max => format!("Member must have {what} less than or equal to {}", bound(&shape.max)),
            Constraint::Min => format!("Member must have {what} greater than or equal to {}", bound(&shape.min)),
            Constraint::Pattern => {
                let pattern = shape.pattern.as_ref().map(|pattern| pattern.as_str()).unwrap_or_default();
                format!("Member must satisfy regular expression pattern: {pattern}")
            }
            Constraint::Values => {
                format!("Member must satisfy enum value set: [{}]", in_aws_order(&shape.values).join(", "))
            }
        }
    }
}

/// All constraints of a shape, in brackets.
fn listed(shape: &Shape) -> String {
    let all = [
        (shape.max.is_some(), Constraint::Max),
        (shape.min.is_some(), Constraint::Min),
        (shape.pattern.is_some(), Constraint::Pattern),
        (!shape.values.is_empty(), Constraint::Values),
    ];
    let there = all.into_iter().filter(|(there, _)| *there).map(|(_, constraint)| constraint.text(shape));
    format!("[{}]", there.collect::<Vec<_>>().join(", "))
}

/// The framework prints enum values in the order of their Java hash codes modulo 32. This matches 13 of 14 recorded AWS
/// responses.
fn in_aws_order(values: &[Box<str>]) -> Vec<&str> {
    let hash =
        |value: &str| value.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    let mut values: Vec<&str> = values.iter().map(|value| &**value).collect();
    values.sort_by_key(|value| (hash(value) % 32, *value));
    values
}

fn violated_by_text(shape: &Shape, text: &str) -> Vec<Constraint> {
    let mut violated = out_of_bounds(shape, Amount::of(text.chars().count()));
    if shape.pattern.as_ref().is_some_and(|pattern| !pattern.matches(text)) {
        violated.push(Constraint::Pattern);
    }
    if !shape.values.is_empty() && !shape.values.iter().any(|value| **value == *text) {
        violated.push(Constraint::Values);
    }
    violated
}

/// The constraints that a value violates, without descending into it.
fn violated(shape: &Shape, value: &Value) -> Vec<Constraint> {
    match (&shape.kind, value) {
        (Kind::String, Value::String(text)) => violated_by_text(shape, text),
        // The bounds apply to the decoded bytes.
        (Kind::Blob, Value::String(text)) => {
            let padding = text.bytes().rev().take_while(|byte| *byte == b'=').count();
            out_of_bounds(shape, Amount::of((text.len() / 4 * 3).saturating_sub(padding)))
        }
        (Kind::List(_), Value::Array(values)) => out_of_bounds(shape, Amount::of(values.len())),
        (Kind::Map { .. }, Value::Object(entries)) => out_of_bounds(shape, Amount::of(entries.len())),
        (_, Value::Number(number)) => out_of_bounds(shape, Amount::new(number)),
        _ => Vec::new(),
    }
}

/// A numeric value or a length. `Number` is not used, because it is stored as text.
#[derive(Clone, Copy)]
enum Amount {
    Whole(i64),
    Real(f64),
}

impl Amount {
    fn of(length: usize) -> Amount {
        Amount::Whole(i64::try_from(length).unwrap_or(i64::MAX))
    }

    fn new(number: &Number) -> Amount {
        number.as_i64().map_or_else(|| Amount::Real(number.as_f64().unwrap_or(f64::NAN)), Amount::Whole)
    }

    fn compare(self, bound: &Number) -> Option<Ordering> {
        match (self, Amount::new(bound)) {
            (Amount::Whole(amount), Amount::Whole(bound)) => Some(amount.cmp(&bound)),
            (Amount::Whole(amount), Amount::Real(bound)) => (amount as f64).partial_cmp(&bound),
            (Amount::Real(amount), Amount::Whole(bound)) => amount.partial_cmp(&(bound as f64)),
            (Amount::Real(amount), Amount::Real(bound)) => amount.partial_cmp(&bound),
        }
    }
}

fn out_of_bounds(shape: &Shape, amount: Amount) -> Vec<Constraint> {
    let is = |bound: &Option<Number>, order| bound.as_ref().is_some_and(|bound| amount.compare(bound) == Some(order));
    let mut violated = Vec::new();
    if is(&shape.max, Ordering::Greater) {
        violated.push(Constraint::Max);
    }
    if is(&shape.min, Ordering::Less) {
        violated.push(Constraint::Min);
    }
    violated
}

/// Formats ` 'value'` as Java does. Returns an empty string for a secret, a long value or a structure.
fn describe_value(model: &Model, member: &Member, value: &Value) -> String {
    let mut text = String::new();
    match format_value(model, member, value, &mut text) {
        Some(()) if text.chars().count() <= VALUE_CHARACTERS_MAX => format!(" '{text}'"),
        _ => String::new(),
    }
}

fn format_value(model: &Model, member: &Member, value: &Value, out: &mut String) -> Option<()> {
    let shape = model.shape(member.shape);
    // A character takes at most four bytes.
    if is_hidden(model, member) || !shape.secret_keys.is_empty() || out.len() > 4 * VALUE_CHARACTERS_MAX {
        return None;
    }
    match (&shape.kind, value) {
        (Kind::List(element), Value::Array(values)) => {
            out.push('[');
            for (index, value) in values.iter().enumerate() {
                out.push_str(if index > 0 { ", " } else { "" });
                format_value(model, element, value, out)?;
            }
            out.push(']');
        }
        (Kind::Map { value: element, .. }, Value::Object(entries)) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                out.extend([if index > 0 { ", " } else { "" }, key, "="]);
                format_value(model, element, value, out)?;
            }
            out.push('}');
        }
        (Kind::Structure(_) | Kind::Blob | Kind::Document, _) => return None,
        (_, Value::String(text)) => out.push_str(text),
        (_, scalar) => out.push_str(&scalar.to_string()),
    }
    Some(())
}
