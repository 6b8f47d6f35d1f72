//! Authorizes the test's caller by one identity policy, with IAM's real evaluation.

use anyhow::Result;
use breakwater_aws::{About, Arn, Authorizer, AwsError, Call, ConditionKeys, not_authorized};
use breakwater_policy::{Caller, CallerKind, Named, Policy, Question, Sources, Use, decide};
use parking_lot::Mutex;
use serde_json::{Value, json};

#[derive(Default)]
pub struct Permissions(Mutex<Option<Policy>>);

impl Permissions {
    pub fn set(&self, statements: &Value) -> Result<()> {
        let document = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        *self.0.lock() = Some(Policy::parse(&document, Use::Identity)?);
        Ok(())
    }
}

impl Authorizer for Permissions {
    fn authorize(&self, call: &Call, action: &'static str, resource: &Arn, about: &About<'_>) -> Result<(), AwsError> {
        // This also checks that the operation sets only the keys that it lists.
        let mut keys = ConditionKeys::default();
        (about.conditions)(&mut keys);
        let Some(policy) = &*self.0.lock() else { return Ok(()) };
        let account = call.principal.account.as_str();
        let caller = Caller { arn: call.principal.arn.clone(), account: account.to_owned(), kind: CallerKind::User };
        let question = Question { caller: &caller, action, resource: resource.as_str(), account, context: &keys };
        let sources = Sources {
            identity: &[Named { name: "test", policy }],
            resource: about.policy.as_ref().map(|own| Named { name: "resource", policy: &own.policy }),
            resource_must_allow: about.policy.as_ref().is_some_and(|own| own.must_allow),
            ..Sources::default()
        };
        match decide(&question, &sources).is_allowed() {
            true => Ok(()),
            false => Err(not_authorized(call, action, resource, "by the test's policy")),
        }
    }
}
