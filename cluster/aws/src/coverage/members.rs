//! Checks that each top-level member of each request is read, refused, or listed as having no effect.

use crate::operation::{OperationEntry, Protocol, Service};
use breakwater_protocols::{Kind, Model, Shape, Structure};
use serde_json::{Map, Value, json};

/// Returns a small value that a request's type should accept for a shape.
fn sample(model: &Model, shape: &Shape) -> Value {
    match &shape.kind {
        Kind::Boolean => true.into(),
        Kind::Integer | Kind::Long | Kind::Float | Kind::Double | Kind::Timestamp => 1.into(),
        Kind::String => shape.values.first().map_or("a", |value| value).into(),
        Kind::Blob => "".into(),
        Kind::List(_) => json!([]),
        Kind::Document | Kind::Map { .. } => json!({}),
        Kind::Structure(structure) => {
            let required = structure.members.iter().filter(|member| member.required);
            required.map(|member| (&*member.name, sample(model, model.shape(member.shape)))).collect()
        }
    }
}

/// Whether a member is a field of the request's type, also in a flattened part. serde rejects a field that occurs
/// twice, and skips any other member however often it occurs.
fn is_field<C>(
    entry: &OperationEntry<C>,
    protocol: Protocol,
    model: &Model,
    input: &Structure,
    name: &str,
) -> Result<bool, String> {
    if let Some(fields) = (entry.members)() {
        return Ok(fields.contains(&name));
    }
    let sample_of = |name: &str| -> Option<Value> {
        match sample(model, model.shape(input.member(name)?.shape)) {
            // Handlers of the Query protocol get numbers and flags as text.
            scalar @ (Value::Number(_) | Value::Bool(_)) if matches!(protocol, Protocol::Query) => {
                Some(scalar.to_string().into())
            }
            value => Some(value),
        }
    };
    let twice = format!("{0}:{1},{0}:{1}", json!(name), sample_of(name).unwrap_or_default());
    // A flattened part is decoded only if the fields before it are complete.
    let mut required = Map::new();
    loop {
        let others: String = required.iter().map(|(name, value)| format!(",{}:{value}", json!(name))).collect();
        let Err(error) = (entry.try_decode)(format!("{{{twice}{others}}}").as_bytes()) else { return Ok(false) };
        let error = error.to_string();
        if error.starts_with("duplicate field") {
            return Ok(true);
        }
        let missing = error.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
        match missing.filter(|missing| !required.contains_key(*missing)).and_then(|name| Some((name, sample_of(name)?)))
        {
            Some((name, value)) => required.insert(name.to_owned(), value),
            None => return Err(error),
        };
    }
}

/// Describes each member that is dropped silently, and each listing that is wrong.
pub fn unaccounted_members<C>(service: &Service<C>, model: &Model) -> Vec<String> {
    let mut problems = Vec::new();
    for entry in service.operations {
        let mut report = |problem: String| problems.push(format!("{} {}: {problem}", service.name, entry.name));
        let Some(operation) = model.operation(entry.name) else {
            report("not in the model".to_owned());
            continue;
        };
        let input = operation.input().and_then(Shape::structure);
        let lists = &entry.other_members;
        let listed = [lists.read, lists.refused, lists.ignored].concat();
        for name in listed.iter().filter(|name| input.is_none_or(|input| input.member(name).is_none())) {
            report(format!("{name} is listed, but isn't a member"));
        }
        let Some(input) = input else { continue };
        let mut dropped = Vec::new();
        for name in input.members.iter().map(|member| &*member.name) {
            match (
                is_field(entry, service.protocol, model, input, name),
                listed.iter().filter(|one| **one == name).count(),
            ) {
                (Ok(true), 0) | (Ok(false) | Err(_), 1) => {}
                // Operations may share a request type, of which one has no use for a field.
                (Ok(true), 1) if !lists.read.contains(&name) => {}
                (Ok(false), 0) => dropped.push(name),
                (Err(error), 0) => report(format!("can't tell whether {name} is read: {error}")),
                _ => report(format!("{name} is accounted for twice")),
            }
        }
        if !dropped.is_empty() {
            report(format!("neither read, refused nor ignored: {}", dropped.join(", ")));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Access, Arn, AwsError, Call, Operation, Plane, entry};
    use serde::Deserialize;
    use std::sync::Arc;

    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Options {
        tags: Option<Value>,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Request {
        name: String,
        #[serde(flatten)]
        options: Options,
    }

    struct CreateTopic;

    impl Operation for CreateTopic {
        type Context = ();
        type Request = Request;
        type Response = Value;
        const NAME: &'static str = "CreateTopic";
        const ACTION: &'static str = "sns:CreateTopic";
        const ACCESS: Access = Access::Write;
        const PLANE: Plane = Plane::Control;
        const RESOURCE_TYPE: &'static str = "topic";

        fn resources((): &(), _call: &Call, _request: &Request) -> Vec<Arn> {
            vec![Arn::any()]
        }

        async fn handle(_ctx: &Arc<()>, _call: &Call, request: Request) -> Result<Value, AwsError> {
            Ok(json!([request.name, request.options.tags]))
        }
    }

    fn problems(entry: OperationEntry<()>) -> Vec<String> {
        let (protocol, operations) = (Protocol::Model("sns"), vec![entry].leak());
        let (target_prefix, model_namespace) = ("", "");
        let service =
            Service { name: "sns", global: false, target_prefix, model_namespace, protocol, operations, missing: &[] };
        unaccounted_members(&service, breakwater_models::get("sns").unwrap())
    }

    #[test]
    fn a_member_that_is_neither_a_field_nor_listed_is_reported() {
        let ignoring = || entry::<CreateTopic>().ignores(&["Attributes"]);
        assert_eq!(problems(ignoring()), ["sns CreateTopic: neither read, refused nor ignored: DataProtectionPolicy"]);
        assert_eq!(problems(ignoring().refuses(&["DataProtectionPolicy"], AwsError::validation)), [""; 0]);
        assert_eq!(
            problems(ignoring().also_reads(&["DataProtectionPolicy", "Tags", "Colour"])),
            ["sns CreateTopic: Colour is listed, but isn't a member", "sns CreateTopic: Tags is accounted for twice"]
        );
    }
}
