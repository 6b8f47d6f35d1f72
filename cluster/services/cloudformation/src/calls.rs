//! Calls to other services for a stack.

use crate::context::Region;
use crate::dynamic;
use crate::kinds::Kind;
use crate::prelude::*;
use crate::properties::quote;
use breakwater_aws::Principal;
use breakwater_protocols::{Kind as ShapeKind, Model};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Server errors and throttling are retried.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_millis(500);

/// Calls with the permissions of the principal that changed the stack.
pub struct Calls {
    pub region: Arc<dyn Region>,
    pub principal: Arc<Principal>,
    /// Whether the last call was retried: an earlier attempt may have succeeded without a response.
    pub is_repeated: AtomicBool,
}

impl Calls {
    pub fn new(region: Arc<dyn Region>, principal: Arc<Principal>) -> Calls {
        Calls { region, principal, is_repeated: false.into() }
    }

    pub async fn ask(&self, service: &'static str, operation: &'static str, request: Value) -> Result<Value, AwsError> {
        let mut attempt = 1;
        loop {
            self.is_repeated.store(attempt > 1, Ordering::Relaxed);
            match self.region.call(self.principal.clone(), service, operation, request.clone()).await {
                Err(e) if attempt < ATTEMPTS && (e.status >= 500 || e.code.contains("Throttling")) => {
                    tokio::time::sleep(PAUSE).await;
                    attempt += 1;
                }
                answer => return answer,
            }
        }
    }

    /// Calls an operation for a resource, with dynamic references resolved and values converted to the types of the API.
    pub async fn make(&self, kind: &Kind, operation: &'static str, mut request: Value) -> Result<Value, AwsError> {
        dynamic::resolve(self, &mut request).await.map_err(|why| AwsError::client("ValidationError", why))?;
        if let Some((model, modelled)) =
            Model::of(kind.model).and_then(|model| Some((model, model.operation(operation)?)))
            && let Some(input) = modelled.input()
        {
            fit(model, &input.kind, &mut request);
            // Requests of clients are validated by the front door.
            modelled
                .check(&request)
                .map_err(|violations| AwsError::client("ValidationException", violations.to_string()))?;
        }
        // IAM's handlers take numbers as the Query protocol sends them.
        if kind.service == "iam" {
            quote(&mut request);
        }
        self.ask(kind.service, operation, request).await
    }
}

/// Whether an error means that the resource doesn't exist.
pub fn is_missing(e: &AwsError) -> bool {
    let code = &*e.code;
    ["NotFound", "NoSuch", "NonExistent"].iter().any(|missing| code.contains(missing))
}

/// The status reason for an error.
pub fn reason(kind: &Kind, e: &AwsError) -> String {
    format!("{} (Service: {}, Status Code: {}, Error Code: {})", e.message, kind.service, e.status, e.code)
}

/// Converts strings to numbers and booleans, and the reverse, as the model requires. Drops members that the model doesn't
/// have: they are properties that the operation doesn't take.
pub fn fit(model: &Model, kind: &ShapeKind, value: &mut Value) {
    match (kind, &mut *value) {
        (ShapeKind::Structure(structure), Value::Object(members)) => {
            members.retain(|name, value| !value.is_null() && structure.member(name).is_some());
            for (name, value) in members {
                if let Some(member) = structure.member(name) {
                    fit(model, &model.shape(member.shape).kind, value);
                }
            }
        }
        (ShapeKind::List(member), Value::Array(values)) => {
            values.iter_mut().for_each(|value| fit(model, &model.shape(member.shape).kind, value));
        }
        (ShapeKind::Map { value: member, .. }, Value::Object(members)) => {
            members.values_mut().for_each(|value| fit(model, &model.shape(member.shape).kind, value));
        }
        (ShapeKind::Boolean, Value::String(_)) => {
            if let Some(flag) = breakwater_templates::flag(value) {
                *value = flag.into();
            }
        }
        (ShapeKind::Integer | ShapeKind::Long, Value::String(text)) => {
            if let Ok(number) = text.parse::<i64>() {
                *value = number.into();
            }
        }
        (ShapeKind::Float | ShapeKind::Double, Value::String(text)) => {
            if let Ok(number) = text.parse::<f64>() {
                *value = number.into();
            }
        }
        // Policy documents are JSON strings in the API.
        (ShapeKind::String, Value::Object(_) | Value::Array(_)) => *value = value.to_string().into(),
        (ShapeKind::String, Value::Number(_) | Value::Bool(_)) => {
            *value = breakwater_templates::text(value).into();
        }
        _ => {}
    }
}
