//! Refuses the changes that would break an enforced rule.
//!
//! A service passes the descriptions of a resource before and after a change. They are converted to configuration items,
//! which the rules evaluate as they do recorded ones. Only a creation, or a change of a resource that doesn't break the
//! rule yet, is refused. If the rules can't be read, the call fails.

use crate::context::Context;
use crate::evaluator::Evaluator;
use crate::proactive::resource::into_item;
use crate::record::{Compliance, Item};
use crate::recorded_types::{self, RecordedType};
use crate::rules::enforced_rules;
use breakwater_aws::{Admission, AwsError, Call, Deferred, EnforcedRules, Proposed};
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;

/// The types whose services check their changes.
fn checked_types() -> impl Iterator<Item = &'static RecordedType> {
    recorded_types::all().iter().filter(|kind| kind.item.denial.is_some())
}

/// Returns the reason why a rule can't be enforced.
pub fn check_enforceable(evaluator: &Evaluator) -> Result<(), String> {
    if !evaluator.supports_proactive_mode() {
        return Err("its result doesn't follow from a request".to_owned());
    }
    if let Some(kind) = evaluator.scoped_kinds().find(|scoped| !checked_types().any(|kind| kind.name == *scoped)) {
        return Err(format!("calls that change {kind} are not checked"));
    }
    match checked_types().any(|kind| evaluator.applies_to(kind.name)) {
        true => Ok(()),
        false => Err("calls that change its resource types are not checked".to_owned()),
    }
}

pub struct Enforcement(pub Arc<Context>);

impl std::fmt::Debug for Enforcement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Enforcement")
    }
}

impl Admission for Enforcement {
    fn rules<'a>(
        &'a self,
        call: &'a Call,
        owner: &'a AccountId,
        service: &'static str,
    ) -> BoxFuture<'a, Result<Option<Box<dyn EnforcedRules>>, AwsError>> {
        Box::pin(async move {
            let scope = Arc::new(Scope::new(owner.clone(), call.scope.region.clone()));
            let mut rules = Vec::new();
            for rule in enforced_rules(&self.0, call, &scope).await? {
                let unknown = || AwsError::unavailable(format!("this build can't evaluate the rule {}", rule.name));
                let evaluator = Evaluator::new(&rule).ok_or_else(unknown)?;
                let applies =
                    |kind: &RecordedType| kind.described.service == service && evaluator.applies_to(kind.name);
                if rule.is_proactive() && checked_types().any(applies) {
                    rules.push((rule.name, Arc::new(evaluator)));
                }
            }
            if rules.is_empty() {
                return Ok(None);
            }
            let rules = Rules { ctx: self.0.clone(), call: Call { scope, ..call.clone() }, rules };
            Ok(Some(Box::new(rules) as Box<dyn EnforcedRules>))
        })
    }
}

struct Rules {
    ctx: Arc<Context>,
    /// Its scope is that of the rules' owner.
    call: Call,
    rules: Vec<(String, Arc<Evaluator>)>,
}

impl Rules {
    /// Returns the reason why a resource breaks a rule. One that doesn't exist breaks none.
    async fn violation(&self, rule: &Arc<Evaluator>, item: Option<&Item>) -> Result<Option<String>, AwsError> {
        let Some(item) = item else { return Ok(None) };
        let outcome = rule.evaluate(&self.call.scope, item, &Value::Null, self.call.received_unix_ms).await?;
        Ok(outcome.filter(|(compliance, _)| *compliance == Compliance::NonCompliant).map(|(_, reason)| reason))
    }
}

impl EnforcedRules for Rules {
    fn check<'a>(
        &'a self,
        before: Option<Proposed>,
        after: Proposed,
        deferred: &'a [Deferred],
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move {
            let kind = after.kind;
            let denial = recorded_types::find(kind).and_then(|kind| kind.item.denial);
            let denial = denial.ok_or_else(|| AwsError::internal(format!("{kind} has no error for a refusal")))?;
            if before.as_ref() == Some(&after) {
                return Ok(());
            }
            let after = into_item(&self.ctx, &self.call, after).await?;
            let before = match before {
                Some(before) => Some(into_item(&self.ctx, &self.call, before).await?),
                None => None,
            };
            for (name, rule) in &self.rules {
                if !deferred.iter().any(|settings| rule.depends_on(settings.rules, settings.names))
                    && let Some(reason) = self.violation(rule, Some(&after)).await?
                    && self.violation(rule, before.as_ref()).await?.is_none()
                {
                    let rule = format!("the AWS Config rule {name}, which is enforced on {kind}");
                    return Err(denial(format!("The request violates {rule}: {reason}")));
                }
                // A request may name many resources, and policies may be long.
                tokio::task::yield_now().await;
            }
            Ok(())
        })
    }
}
