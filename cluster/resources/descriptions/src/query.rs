//! Calls that read, and the paging of their responses.

use crate::json::select;
use breakwater_aws::AwsError;
use breakwater_resources::Client;
use futures::future::BoxFuture;
use serde_json::{Value, json};

/// The members that have a page token in a response and in the next request.
const PAGE_TOKENS: [(&str, &str); 6] = [
    ("NextToken", "NextToken"),
    ("nextToken", "nextToken"),
    ("NextMarker", "Marker"),
    ("Marker", "Marker"),
    ("ContinuationToken", "ContinuationToken"),
    ("LastEvaluatedTableName", "ExclusiveStartTableName"),
];

/// The page token in a request.
#[derive(Clone, Copy)]
pub struct PageToken<'t> {
    /// The member of the request that has it.
    pub member: &'static str,
    pub value: &'t str,
}

impl<'t> PageToken<'t> {
    /// Returns None unless some service has its page tokens in `member`.
    pub fn new(member: &str, value: &'t str) -> Option<PageToken<'t>> {
        PAGE_TOKENS.iter().find(|(_, known)| *known == member).map(|(_, member)| PageToken { member, value })
    }

    pub fn of(request: &'t Value) -> Option<PageToken<'t>> {
        PAGE_TOKENS.iter().find_map(|(_, member)| Some(PageToken { member, value: request[*member].as_str()? }))
    }

    pub fn add_to(self, request: &mut Value) {
        request[self.member] = self.value.into();
    }
}

/// Calls the operations of any service, with the permissions of one principal.
pub trait Caller: Sync {
    fn send(
        &self,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'_, Result<Value, AwsError>>;
}

impl Caller for Client {
    fn send(
        &self,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'_, Result<Value, AwsError>> {
        Box::pin(async move { self.attempt(service, operation, request).await.result })
    }
}

/// What a request is built from.
#[derive(Clone, Copy)]
pub struct Resource<'r> {
    pub id: &'r str,
    pub description: &'r Value,
}

impl Resource<'_> {
    /// For requests that concern no resource in particular.
    pub const NONE: Resource<'static> = Resource { id: "", description: &Value::Null };
}

/// A call, and the part of its response that is needed.
#[derive(Clone, Copy)]
pub struct Query {
    /// The signing name.
    pub service: &'static str,
    pub operation: &'static str,
    /// Returns null if there is nothing to read for this resource.
    pub request: fn(Resource<'_>) -> Value,
    /// With a `*`, the result is a list of the matches on all pages.
    pub path: &'static str,
    /// Converts each match. It returns null for one that is to be left out.
    pub convert: fn(Value) -> Value,
}

pub const fn query(service: &'static str, operation: &'static str, path: &'static str) -> Query {
    Query { service, operation, request: |_| json!({}), path, convert: |value| value }
}

/// Whether an error means that a setting isn't configured, or that the resource was deleted.
pub fn is_absent(e: &AwsError) -> bool {
    e.status == 404
        || ["NotFound", "NoSuch", "NonExistent", "DoesNotExist", "Unsupported"].iter().any(|part| e.code.contains(part))
}

impl Query {
    pub const fn with(self, request: fn(Resource<'_>) -> Value) -> Query {
        Query { request, ..self }
    }

    pub const fn map(self, convert: fn(Value) -> Value) -> Query {
        Query { convert, ..self }
    }

    /// Returns the list of the matches in a response, or the only match if the path has no `*`.
    pub fn result(&self, response: &Value) -> Option<Value> {
        self.join(self.matches_in(response))
    }

    fn matches_in(&self, response: &Value) -> Vec<Value> {
        select(response, self.path).into_iter().cloned().map(self.convert).filter(|value| !value.is_null()).collect()
    }

    fn join(&self, mut matches: Vec<Value>) -> Option<Value> {
        if self.path.contains('*') { Some(matches.into()) } else { matches.pop() }
    }

    /// Returns the matches in one response, and the request for the next page, which is null after the last.
    pub async fn page(&self, caller: &dyn Caller, mut request: Value) -> Result<(Vec<Value>, Value), AwsError> {
        let response = caller.send(self.service, self.operation, request.clone()).await?;
        let matches = self.matches_in(&response);
        let next = PAGE_TOKENS.iter().find_map(|(member, request_member)| {
            Some((*request_member, response[*member].as_str().filter(|token| !token.is_empty())?))
        });
        match next {
            Some((member, token)) if self.path.contains('*') && request[member] != token => {
                request[member] = token.into();
                Ok((matches, request))
            }
            _ => Ok((matches, Value::Null)),
        }
    }

    /// Returns the matches on all pages.
    pub async fn matches(&self, caller: &dyn Caller, mut request: Value) -> Result<Vec<Value>, AwsError> {
        let mut all = Vec::new();
        while !request.is_null() {
            let (matches, next) = self.page(caller, request).await?;
            all.extend(matches);
            request = next;
        }
        Ok(all)
    }

    /// Like [`Query::result`], for all pages. None if the setting or the resource doesn't exist.
    pub async fn read(&self, caller: &dyn Caller, request: Value) -> Result<Option<Value>, AwsError> {
        match self.matches(caller, request).await {
            Ok(all) => Ok(self.join(all)),
            Err(e) if is_absent(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }
}
