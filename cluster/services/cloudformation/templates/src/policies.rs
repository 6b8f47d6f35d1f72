//! A resource's `DeletionPolicy` and `UpdateReplacePolicy`.

use crate::{Resource, Scope, TemplateError, invalid};
use serde_json::Value;

const POLICIES: [&str; 4] = ["Delete", "Retain", "RetainExceptOnCreate", "Snapshot"];
/// The functions that AWS allows in place of a policy, also without a transform.
const FUNCTIONS: [&str; 3] = ["Fn::FindInMap", "Fn::If", "Ref"];

/// The evaluated policies. One that the resource lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies {
    pub deletion: String,
    pub replacement: String,
}

fn unrecognized<T>(resource: &str, attribute: &str) -> Result<T, TemplateError> {
    invalid(format!("Template format error: Unrecognized {attribute} for resource {resource}"))
}

pub(crate) fn read(resource: &str, attribute: &str, value: Option<&Value>) -> Result<Option<Value>, TemplateError> {
    let is_valid = match value {
        None => true,
        Some(Value::String(policy)) => POLICIES.contains(&policy.as_str()),
        Some(Value::Object(function)) => {
            function.len() == 1 && FUNCTIONS.iter().any(|name| function.contains_key(*name))
        }
        Some(_) => false,
    };
    if is_valid { Ok(value.cloned()) } else { unrecognized(resource, attribute) }
}

impl Resource {
    pub fn has_function_as_policy(&self) -> bool {
        self.deletion_policy.iter().chain(&self.replace_policy).any(Value::is_object)
    }
}

impl Scope<'_> {
    pub fn policies(&self, resource: &Resource) -> Result<Policies, TemplateError> {
        let evaluate = |attribute: &str, policy: &Option<Value>| match policy
            .as_ref()
            .map(|policy| self.resolve(policy))
            .transpose()?
            .flatten()
        {
            None => Ok(String::new()),
            Some(Value::String(policy)) if POLICIES.contains(&policy.as_str()) => Ok(policy),
            Some(_) => unrecognized(&resource.name, attribute),
        };
        Ok(Policies {
            deletion: evaluate("DeletionPolicy", &resource.deletion_policy)?,
            replacement: evaluate("UpdateReplacePolicy", &resource.replace_policy)?,
        })
    }
}
