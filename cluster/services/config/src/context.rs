//! What the operations share, and Config's errors.

use crate::prelude::*;
use crate::record::{Channel, Recorder, Rule};
use breakwater_aws::Principal;
use breakwater_meta::MetaClient;
use breakwater_resources::{Page, Store};
use breakwater_types::{Scope, SharedClock};
use futures::future::BoxFuture;

const PAGE: usize = 100;

/// Events of management calls, as far as they say that something may have changed.
#[derive(Debug, Default)]
pub struct News {
    /// As `s3.amazonaws.com`.
    pub sources: Vec<String>,
    /// Whether older ones were missed.
    pub lost: bool,
    pub up_to: u64,
}

/// The region's other services.
pub trait Region: Send + Sync + 'static {
    /// The caller that a service has with a role of the scope's account. An error where the role doesn't trust it.
    fn role(&self, scope: &Scope, role: &str) -> BoxFuture<'static, Result<Arc<Principal>, AwsError>>;

    fn call(
        &self,
        principal: Arc<Principal>,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>>;

    fn put_object(
        &self,
        principal: Arc<Principal>,
        request: Value,
        contents: Vec<u8>,
    ) -> BoxFuture<'static, Result<(), AwsError>>;

    /// What has happened in an account since an event. None: from now on.
    fn news(&self, scope: &Scope, after: Option<u64>) -> BoxFuture<'static, Result<News, String>>;
}

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub region: Arc<dyn Region>,
}

pub fn error(code: &'static str, message: impl Into<String>) -> AwsError {
    AwsError::client(code, message.into())
}

fn conflict() -> AwsError {
    error("ResourceInUseException", "Others change the same all the time. Please retry.")
}

/// A page of a list, with what the next request has to bring.
pub fn page<T>(all: Vec<(String, T)>, limit: Option<usize>, token: Option<&str>) -> Result<Page<T>, AwsError> {
    let limit = limit.filter(|limit| *limit > 0).unwrap_or(PAGE);
    if limit > PAGE {
        return Err(error("InvalidLimitException", format!("The limit can't be more than {PAGE}.")));
    }
    Page::of(all, token, limit).ok_or_else(|| error("InvalidNextTokenException", "The next token is not valid."))
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn recorder(&self, call: &Call) -> Result<Option<Versioned<Recorder>>, AwsError> {
        self.store().find(call, Place(&call.scope).recorder()).await
    }

    pub async fn channel(&self, call: &Call) -> Result<Option<Versioned<Channel>>, AwsError> {
        self.store().find(call, Place(&call.scope).channel()).await
    }

    pub async fn rule(&self, call: &Call, name: &str) -> Result<Versioned<Rule>, AwsError> {
        let found = self.store().find(call, Place(&call.scope).rule(name)).await?;
        found.ok_or_else(|| no_rule(name))
    }

    /// Those that are named, or all.
    pub async fn rules(&self, call: &Call, names: &[String]) -> Result<Vec<Rule>, AwsError> {
        let mut all: Vec<Rule> = self.store().all(call, &Place(&call.scope).rules()).await?;
        if let Some(missing) = names.iter().find(|name| !all.iter().any(|rule| rule.name == **name)) {
            return Err(no_rule(missing));
        }
        if !names.is_empty() {
            all.retain(|rule| names.contains(&rule.name));
        }
        Ok(all)
    }
}

fn no_rule(name: &str) -> AwsError {
    let message =
        format!("The ConfigRule '{name}' provided in the request is invalid. Please check the configRule name.");
    error("NoSuchConfigRuleException", message)
}
