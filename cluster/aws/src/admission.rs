//! Lets the owner of a resource refuse a change for its result, whichever principal makes it.
//!
//! A handler calls [`Call::enforced_rules`]. If there are any, it describes the record that it is about to store, with
//! the code of its Describe operation, and passes that to [`EnforcedRules::check`] before any side effect.

use crate::call::Call;
use crate::error::AwsError;
use breakwater_types::AccountId;
use serde_json::Value;
use std::collections::BTreeMap;
use std::pin::Pin;

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, AwsError>> + Send + 'a>>;

/// A resource as its service would describe it once it is ready.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposed {
    /// As `AWS::SNS::Topic`.
    pub kind: &'static str,
    pub description: Value,
    /// They replace those of the description.
    pub tags: BTreeMap<String, String>,
    /// The responses of the other operations that read it, by operation.
    pub settings: BTreeMap<&'static str, Value>,
}

impl Proposed {
    pub fn new(kind: &'static str, description: Value) -> Proposed {
        Proposed { kind, description, tags: BTreeMap::new(), settings: BTreeMap::new() }
    }

    #[must_use]
    pub fn with_tags(self, tags: &BTreeMap<String, String>) -> Proposed {
        Proposed { tags: tags.clone(), ..self }
    }
}

/// Settings that a call has no parameters for, so that a later call must add them.
#[derive(Clone, Copy, Debug)]
pub struct Deferred {
    /// The prefixes of the identifiers of the managed rules that depend on them.
    pub rules: &'static [&'static str],
    /// The names by which a Guard policy refers to them.
    pub names: &'static [&'static str],
}

/// One account's rules on the resources of one service.
pub trait EnforcedRules: Send + Sync {
    /// Fails if `after` breaks a rule that `before` doesn't break. `before` is None for a new resource. Rules that
    /// depend on `deferred` aren't applied.
    fn check<'a>(&'a self, before: Option<Proposed>, after: Proposed, deferred: &'a [Deferred]) -> Pending<'a, ()>;
}

pub trait Admission: std::fmt::Debug + Send + Sync + 'static {
    /// See [`Call::enforced_rules`].
    fn rules<'a>(
        &'a self,
        call: &'a Call,
        owner: &'a AccountId,
        service: &'static str,
    ) -> Pending<'a, Option<Box<dyn EnforcedRules>>>;
}

impl Call {
    /// Returns None unless `owner` enforces a rule on a type of the service with this signing name. It costs one read of
    /// the control store.
    pub fn enforced_rules<'a>(
        &'a self,
        owner: &'a AccountId,
        service: &'static str,
    ) -> Pending<'a, Option<Box<dyn EnforcedRules>>> {
        match &self.provenance.admission {
            Some(admission) => admission.rules(self, owner, service),
            None => Box::pin(std::future::ready(Ok(None))),
        }
    }
}
