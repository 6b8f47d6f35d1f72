//! Converts CloudFormation's properties to the resource that a stack would create from them.

use crate::context::Context;
use crate::recorded_types::{self, RecordedType};
use crate::rules::invalid;
use breakwater_aws::{AwsError, Call, Proposed};
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::tags::read_tags;
use serde_json::Value;
use std::collections::BTreeSet;

/// The services that store the ARN of a key when they are given its alias.
const RESOLVING_SERVICES: [&str; 4] = ["dynamodb", "ec2", "elasticache", "rds"];
const KEY_POINTERS: [&str; 2] = ["/KmsKeyId", "/SSEDescription/KMSMasterKeyArn"];

fn has_intrinsic_function(value: &Value) -> bool {
    match value {
        Value::Object(members) => members
            .iter()
            .any(|(name, value)| name == "Ref" || name.starts_with("Fn::") || has_intrinsic_function(value)),
        Value::Array(all) => all.iter().any(has_intrinsic_function),
        _ => false,
    }
}

/// Takes a `ResourceConfiguration`.
pub fn parse(text: &str) -> Result<Value, AwsError> {
    match serde_json::from_str(text) {
        Ok(properties) if has_intrinsic_function(&properties) => {
            Err(invalid("The ResourceConfiguration must have values instead of intrinsic functions."))
        }
        Ok(properties @ Value::Object(_)) => Ok(properties),
        _ => Err(invalid("The ResourceConfiguration must be a JSON object with the properties of the resource.")),
    }
}

async fn resolve_aliases(ctx: &Context, call: &Call, description: &mut Value) -> Result<(), AwsError> {
    for pointer in KEY_POINTERS {
        let Some(Value::String(arn)) = description.pointer_mut(pointer) else { continue };
        if arn.contains(":alias/") {
            match ctx.keys.find(&call.scope.account, arn, call.deadline).await {
                Ok(key) => arn.clone_from(&key.arn),
                Err(e) if e.status >= 500 => return Err(e),
                // An AWS managed key is created when it is first used, and the service refuses other unknown keys.
                Err(_) => {}
            }
        }
    }
    Ok(())
}

/// Takes the result of [`parse`].
pub async fn propose(ctx: &Context, call: &Call, name: &str, properties: &Value) -> Result<Proposed, AwsError> {
    let Some(RecordedType { described, item: ConfigType { propose: Some(propose), .. }, .. }) =
        recorded_types::find(name)
    else {
        let permitted = recorded_types::all().iter().filter(|kind| kind.item.propose.is_some());
        let permitted = Vec::from_iter(permitted.map(|kind| kind.name).collect::<BTreeSet<_>>()).join(", ");
        let message =
            format!("The resource type {name} is invalid. Only the following values are permitted: [{permitted}]");
        return Err(invalid(message));
    };
    let mut proposed = propose(&call.scope, properties).with_tags(&read_tags(&properties["Tags"]));
    if RESOLVING_SERVICES.contains(&described.service) {
        resolve_aliases(ctx, call, &mut proposed.description).await?;
    }
    Ok(proposed)
}
