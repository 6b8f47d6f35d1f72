//! Shared state and errors of the operations.

use crate::prelude::*;
use crate::record::{deleted_key, deleted_prefix, stack_key, stacks_prefix};
use breakwater_aws::Principal;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::{Page, Store};
use breakwater_templates::TemplateError;
use breakwater_types::SharedClock;
use futures::future::BoxFuture;
use std::future::Future;

const PAGE: usize = 100;

/// The region's other services.
pub trait Region: Send + Sync + 'static {
    /// Calls an operation with the permissions of a principal.
    fn call(
        &self,
        principal: Arc<Principal>,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>>;

    /// Reads an object of S3 with the permissions of a principal.
    fn object(
        &self,
        principal: Arc<Principal>,
        bucket: String,
        key: String,
    ) -> BoxFuture<'static, Result<Vec<u8>, AwsError>>;

    fn zones(&self) -> Vec<String>;
}

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// Of [`crate::record::PREFIX`].
    pub known: Arc<Mirror>,
    pub region: Arc<dyn Region>,
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("ValidationError", message.into())
}

pub fn wrong(e: TemplateError) -> AwsError {
    invalid(e.0)
}

fn conflict() -> AwsError {
    AwsError::client("OperationInProgressException", "Others change the same stack all the time. Please retry.")
}

/// The resource for authorization: the stack's ARN, or a pattern for its name.
pub fn arn_of(call: &Call, stack: Option<&str>) -> Arn {
    match stack {
        None => Arn::any(),
        Some(arn) if arn.starts_with("arn:") => Arn::raw(arn.to_owned()),
        Some(name) => Arn::new(&call.scope, "cloudformation", &format!("stack/{name}/*")),
    }
}

/// The name and id in a stack's ARN, or the name alone.
fn parts(stack: &str) -> (&str, Option<&str>) {
    let of_arn = stack
        .strip_prefix("arn:")
        .and_then(|rest| rest.split_once(":stack/"))
        .and_then(|(_, rest)| rest.split_once('/'));
    of_arn.map_or((stack, None), |(name, id)| (name, Some(id)))
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    /// Finds a stack by name or ARN. An ARN also finds deleted stacks.
    pub async fn find(&self, call: &Call, stack: &str) -> Result<Option<Versioned<Stack>>, AwsError> {
        let (name, id) = parts(stack);
        let found = self.store().find::<Stack>(call, stack_key(&call.scope, name)).await?;
        match (found, id) {
            (found, None) => Ok(found),
            // Authorization used the ARN of the request, so it must match exactly.
            (Some(found), Some(_)) if found.record.arn() == stack => Ok(Some(found)),
            (_, Some(id)) => {
                let deleted: Option<Versioned<Stack>> = self.store().find(call, deleted_key(&call.scope, id)).await?;
                Ok(deleted.filter(|found| found.record.arn() == stack))
            }
        }
    }

    pub async fn stack(&self, call: &Call, stack: &str) -> Result<Versioned<Stack>, AwsError> {
        self.find(call, stack).await?.ok_or_else(|| invalid(format!("Stack with id {stack} does not exist")))
    }

    pub async fn stacks(&self, call: &Call) -> Result<Vec<Stack>, AwsError> {
        self.store().all(call, &stacks_prefix(&call.scope)).await
    }

    pub async fn deleted(&self, call: &Call) -> Result<Vec<Stack>, AwsError> {
        self.store().all(call, &deleted_prefix(&call.scope)).await
    }
}

/// One page of a list.
pub fn listed(member: &str, all: Vec<(String, Value)>, token: Option<&str>) -> Result<Value, AwsError> {
    let page = Page::of(all, token, PAGE).ok_or_else(|| invalid("The specified NextToken is invalid."))?;
    let mut response = json!({"NextToken": page.next});
    response[member] = page.items.into();
    Ok(response)
}
