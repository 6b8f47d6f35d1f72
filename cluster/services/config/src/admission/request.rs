//! A call that is being checked, and the changes that it would make.

use super::reader::Readers;
use crate::prelude::*;
use crate::proactive::resource::{Resource, elements, tags_in};
use breakwater_resources::Tags;
use breakwater_types::Scope;
use futures::future::BoxFuture;

/// Why the changes of a call can't be determined.
pub enum Undetermined {
    /// The call names something that doesn't exist, which its handler will report.
    Missing,
    Failed(AwsError),
}

impl From<AwsError> for Undetermined {
    fn from(e: AwsError) -> Undetermined {
        Undetermined::Failed(e)
    }
}

pub type Proposal = Result<Vec<Transition>, Undetermined>;
pub type Propose = for<'a> fn(&'a Request<'a>) -> BoxFuture<'a, Proposal>;

/// Settings that a call has no parameters for, so that a later call must add them.
pub struct Deferred {
    /// The prefixes of the identifiers of the managed rules that depend on them.
    pub rules: &'static [&'static str],
    /// The names by which a Guard policy refers to them.
    pub names: &'static [&'static str],
}

/// What a call does to one resource.
pub struct Transition {
    /// None if the call creates the resource.
    pub before: Option<Resource>,
    pub after: Resource,
    /// Rules that depend on these settings aren't applied.
    pub deferred: &'static [Deferred],
}

impl Transition {
    pub fn creation(after: Resource) -> Transition {
        Transition { before: None, after, deferred: &[] }
    }

    pub fn change(before: Resource, change: impl FnOnce(&mut Resource)) -> Transition {
        let mut after = before.clone();
        change(&mut after);
        Transition { before: Some(before), after, deferred: &[] }
    }

    pub fn deferring(self, deferred: &'static [Deferred]) -> Transition {
        Transition { deferred, ..self }
    }
}

pub struct Request<'a> {
    pub readers: &'a Readers,
    /// Its scope is that of the resource's owner.
    pub call: &'a Call,
    pub service: &'static str,
    pub operation: &'static str,
    pub input: &'a Value,
}

impl Request<'_> {
    pub fn scope(&self) -> &Scope {
        &self.call.scope
    }

    /// Returns a member of the request, or an empty string.
    pub fn text(&self, member: &str) -> &str {
        self.input[member].as_str().unwrap_or_default()
    }

    /// Returns None if the resource or the setting doesn't exist.
    pub async fn find(&self, operation: &'static str, input: Value) -> Result<Option<Value>, AwsError> {
        self.readers.read(self.call, self.service, operation, input).await
    }

    /// Returns the part of a response at a JSON pointer.
    pub async fn get(&self, operation: &'static str, input: Value, pointer: &str) -> Result<Value, Undetermined> {
        let response = self.find(operation, input).await?;
        response.and_then(|mut response| response.pointer_mut(pointer).map(Value::take)).ok_or(Undetermined::Missing)
    }

    /// Returns the elements of a list from all pages. `token` names the page token in requests and responses.
    pub async fn list(
        &self,
        operation: &'static str,
        mut input: Value,
        (member, token): (&str, &str),
    ) -> Result<Vec<Value>, Undetermined> {
        let mut all = Vec::new();
        loop {
            let response = self.get(operation, input.clone(), "").await?;
            all.extend_from_slice(elements(&response[member]));
            match response[token].as_str() {
                Some(next) if !next.is_empty() => input[token] = next.into(),
                _ => return Ok(all),
            }
        }
    }

    /// Applies a request with `Tags` or with `TagKeys`, depending on its operation.
    pub fn retag(&self, tags: &mut Tags) {
        if self.operation.starts_with("Untag") || self.operation.starts_with("RemoveTags") {
            tags.retain(|key, _| !elements(&self.input["TagKeys"]).iter().any(|removed| removed == key.as_str()));
        } else {
            tags.extend(tags_in(&self.input["Tags"]));
        }
    }

    /// Returns the ARN in a request about tags, under any of the names that the service kit accepts.
    pub fn tagged_arn(&self) -> &str {
        ["ResourceArn", "ResourceARN", "ResourceName"].iter().find_map(|name| self.input[name].as_str()).unwrap_or("")
    }
}

/// Returns the resource type in an ARN, such as `db`.
pub fn type_in(arn: &str) -> &str {
    arn.splitn(6, ':').nth(5).and_then(|resource| resource.split([':', '/']).next()).unwrap_or_default()
}
