//! How a request names an existing resource, and whether a stack may import it.

use crate::drift::reading::{Reading, is_readable};
use crate::prelude::*;
use crate::record::ResourceImport;
use crate::resource_types;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Id, Properties};
use breakwater_templates::text;

/// A stack may have recorded it by its name.
const SECURITY_GROUP: &str = "AWS::EC2::SecurityGroup";

/// The keys of a type's `ResourceIdentifier`; None if it can't be imported.
pub fn identifiers(kind: &str) -> Option<Vec<&'static str>> {
    let kind = resource_types::find(kind).filter(|kind| is_readable(kind))?;
    let stack = kind.stack_type();
    match (stack.identifiers, stack.id) {
        // The name alone must find the resource.
        ([], Id::Name) => kind.find.and(Some(vec![stack.naming?.property])),
        ([], _) => None,
        (keys, _) => Some(keys.to_vec()),
    }
}

fn is_same_name(kind: &ResourceType, one: &str, other: &str) -> bool {
    one == other || (matches!(kind.service, "dax" | "elasticache" | "iam" | "rds") && one.eq_ignore_ascii_case(other))
}

/// Returns the physical id and the description of an existing resource. Services accept several names for a resource,
/// such as a key's alias, but a stack records only one.
pub async fn locate(client: &Client, kind: &'static ResourceType, id: &str) -> Result<(String, Value), AwsError> {
    let mut reading = Reading::new(client, kind, id, &Properties::new());
    if !reading.find().await? {
        return Err(invalid(format!("Resource of type '{}' with identifier '{id}' was not found.", kind.name)));
    }
    let description = reading.full_description().await?;
    let described = match (&kind.stack_type().id, identifiers(kind.name).as_deref()) {
        (Id::Described(pointer), _) => description.pointer(pointer),
        _ if kind.name == SECURITY_GROUP => description.get("GroupId"),
        (_, Some([key])) => description.get(*key),
        _ => None,
    };
    let physical = described.and_then(Value::as_str).unwrap_or(id).to_owned();
    // KMS finds an alias with the call that also finds keys.
    if kind.name == "AWS::KMS::Alias" && !physical.starts_with("alias/") {
        return Err(invalid(format!("The identifier '{id}' is not the name of an alias.")));
    }
    Ok((physical, description))
}

/// Refuses a resource that one of `stacks` has, or is importing, other than as this resource of `own`.
pub fn check_unowned(
    stacks: &[Stack],
    own: &Stack,
    kind: &ResourceType,
    import: &ResourceImport,
) -> Result<(), AwsError> {
    for stack in stacks {
        let resources =
            stack.resources.iter().filter(|one| !matches!(&*one.status, "DELETE_COMPLETE" | "DELETE_SKIPPED"));
        let id = |one: &StackResource| {
            let group_id = (one.kind == SECURITY_GROUP).then(|| text(&one.attribute("GroupId")?));
            group_id.flatten().unwrap_or_else(|| one.physical.clone())
        };
        let resources = resources.map(|one| (&one.logical, &one.kind, id(one)));
        let mut claims =
            resources.chain(stack.imports.iter().map(|one| (&one.logical, &one.kind, one.physical.clone())));
        let is_owner = claims.any(|(logical, its_kind, physical)| {
            // A table has two types.
            let is_same_kind =
                its_kind == kind.name || (kind.service == "dynamodb" && its_kind.starts_with("AWS::DynamoDB::"));
            is_same_kind
                && is_same_name(kind, &physical, &import.physical)
                && (stack.id != own.id || *logical != import.logical)
        });
        if is_owner {
            return Err(invalid(format!("{} already exists in stack {}", import.physical, stack.arn())));
        }
    }
    Ok(())
}

/// Refuses properties that name another resource: updates and the deletion would act on that one.
pub fn check_name(
    stack: &Stack,
    kind: &ResourceType,
    physical: &str,
    description: &Value,
    properties: &Properties,
) -> Result<(), AwsError> {
    let property = kind.stack_type().naming.as_ref().map_or("", |naming| naming.property);
    let name = properties.get(property).and_then(text).filter(|name| !name.is_empty());
    let is_same = |one: &str, other: &str| is_same_name(kind, one, other);
    let matches = match (&kind.stack_type().id, name) {
        (Id::Given(id), _) => is_same(&id(properties), physical),
        (_, None) => true,
        (Id::Name, Some(name)) => is_same(&name, physical),
        (Id::Arn(service), Some(name)) => is_same(&stack.scope.arn(service, &name), physical),
        (_, Some(name)) => description[property].as_str().is_none_or(|described| is_same(&name, described)),
    };
    match matches {
        true => Ok(()),
        false => Err(invalid(format!(
            "The identifier {physical} does not match the name that the template gives the resource."
        ))),
    }
}
