//! What the operations share, and the service's errors.

use crate::prelude::*;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::{Page, Store};
use breakwater_types::{Scope, SharedClock};
use futures::future::BoxFuture;
use std::future::Future;

const PAGE: usize = 50;

/// The region's other services, asked as AWS's service-linked role asks them.
pub trait Region: Send + Sync + 'static {
    fn call(
        &self,
        scope: &Scope,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>>;
}

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// Of [`crate::record::PREFIX`].
    pub known: Arc<Mirror>,
    pub region: Arc<dyn Region>,
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::validation(message.into())
}

pub fn no_object(what: &str, place: &Place) -> AwsError {
    let message = format!(
        "No {what} found for service namespace: {}, resource ID: {}, scalable dimension: {}",
        place.service_namespace, place.resource_id, place.scalable_dimension
    );
    AwsError::client("ObjectNotFoundException", message)
}

fn conflict() -> AwsError {
    AwsError::client("ConcurrentUpdateException", "Others change the same scalable target all the time. Please retry.")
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
}

/// A page of what a Describe operation lists.
pub fn listed(
    member: &str,
    all: Vec<(String, Value)>,
    token: Option<&str>,
    max: Option<usize>,
) -> Result<Value, AwsError> {
    let page = Page::of(all, token, max.unwrap_or(PAGE).clamp(1, PAGE));
    let page =
        page.ok_or_else(|| AwsError::client("InvalidNextTokenException", "The next token supplied was invalid"))?;
    let mut response = json!({"NextToken": page.next});
    response[member] = page.items.into();
    Ok(response)
}
