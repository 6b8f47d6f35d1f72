//! Refuses the calls that would break an enforced rule.
//!
//! For each operation in a service's table, a function returns the resources before and after the call. They are
//! converted to configuration items, which the rules evaluate as they do recorded ones. Only a creation, or a change of
//! a resource that doesn't break the rule yet, is refused. If rules or resources can't be read, the call fails.

mod caches;
mod dynamodb;
mod ec2;
mod rds;
mod reader;
mod request;
mod s3;
mod security_groups;
mod sns;
#[cfg(test)]
mod tests;
mod volumes;

pub use reader::Readers;

use crate::evaluator::Evaluator;
use crate::prelude::*;
use crate::proactive::resource::*;
use crate::record::{Compliance, Item};
use crate::rules::enforced_rules;
use breakwater_aws::Admission;
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use request::{Deferred, Propose, Request, Transition, Undetermined};

struct CheckedService {
    name: &'static str,
    /// The types of resources that its operations create or change.
    kinds: &'static [&'static str],
    operations: &'static [(&'static str, Propose)],
}

static SERVICES: [CheckedService; 6] = [
    CheckedService { name: "dynamodb", kinds: &[TABLE], operations: dynamodb::OPERATIONS },
    CheckedService { name: "ec2", kinds: &[INSTANCE, SECURITY_GROUP, SUBNET, VOLUME], operations: ec2::OPERATIONS },
    CheckedService { name: "elasticache", kinds: &[CACHE_CLUSTER, REPLICATION_GROUP], operations: caches::OPERATIONS },
    CheckedService { name: "rds", kinds: &[DATABASE, DATABASE_SNAPSHOT], operations: rds::OPERATIONS },
    CheckedService { name: "s3", kinds: &[BUCKET], operations: s3::OPERATIONS },
    CheckedService { name: "sns", kinds: &[TOPIC], operations: sns::OPERATIONS },
];

/// Returns the reason why a rule can't be enforced.
pub fn check_enforceable(evaluator: &Evaluator) -> Result<(), String> {
    if !evaluator.supports_proactive_mode() {
        return Err("its result doesn't follow from a request".to_owned());
    }
    let kinds = || SERVICES.iter().flat_map(|service| service.kinds).copied();
    let unchecked = evaluator.scoped_kinds().find(|scoped| !kinds().any(|kind| kind == *scoped));
    if let Some(kind) = unchecked {
        return Err(format!("calls that change {kind} are not checked"));
    }
    match kinds().any(|kind| evaluator.applies_to(kind)) {
        true => Ok(()),
        false => Err("calls that change its resource types are not checked".to_owned()),
    }
}

/// A denial, as from a service control policy: neither the SDKs nor Terraform retry it.
fn refusal(service: &str, rule: &str, item: &Item, reason: &str) -> AwsError {
    let message =
        format!("The request violates the AWS Config rule {rule}, which is enforced on {}: {reason}", item.kind);
    match service {
        "s3" => AwsError::new("AccessDenied", 403, message),
        "sns" => AwsError::new("AuthorizationError", 403, message),
        "ec2" => AwsError::new("UnauthorizedOperation", 403, message),
        _ => AwsError::access_denied(message),
    }
}

fn is_deferred(evaluator: &Evaluator, deferred: &[Deferred]) -> bool {
    deferred.iter().any(|settings| evaluator.depends_on(settings.rules, settings.names))
}

/// Returns the reason why a resource breaks a rule. One that doesn't exist breaks none.
async fn violation(
    request: &Request<'_>,
    rule: &Arc<Evaluator>,
    item: Option<&Item>,
) -> Result<Option<String>, AwsError> {
    let Some(item) = item else { return Ok(None) };
    let outcome = rule.evaluate(request.scope(), item, &Value::Null, request.call.received_unix_ms).await?;
    Ok(outcome.filter(|(compliance, _)| *compliance == Compliance::NonCompliant).map(|(_, reason)| reason))
}

pub struct Enforcement {
    pub ctx: Arc<Context>,
    pub readers: Readers,
}

impl Enforcement {
    /// The policy of a bucket or a topic may let another account change it. The owner's rules apply.
    async fn owner(&self, request: &Request<'_>) -> Result<Option<AccountId>, AwsError> {
        Ok(match request.service {
            "s3" if request.operation != "CreateBucket" => {
                let bucket = self.ctx.buckets.find_bucket(request.call, s3::bucket_name(request)).await?;
                bucket.map(|stored| stored.record.account)
            }
            "sns" => sns::changed_topic(request).split(':').nth(4).and_then(|account| account.parse().ok()),
            _ => None,
        })
    }

    async fn check(
        &self,
        request: &Request<'_>,
        rules: &[(String, Arc<Evaluator>)],
        transition: Transition,
    ) -> Result<(), AwsError> {
        let Transition { before, after, deferred } = transition;
        let after = after.into_item(&self.ctx, request.call).await?;
        let before = match before {
            Some(before) => Some(before.into_item(&self.ctx, request.call).await?),
            None => None,
        };
        for (name, evaluator) in rules {
            if !is_deferred(evaluator, deferred)
                && let Some(reason) = violation(request, evaluator, Some(&after)).await?
                && violation(request, evaluator, before.as_ref()).await?.is_none()
            {
                return Err(refusal(request.service, name, &after, &reason));
            }
            // A request may name many resources, and policies may be long.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn enforce(
        &self,
        call: &Call,
        service: &'static CheckedService,
        &(operation, propose): &'static (&'static str, Propose),
        body: &[u8],
    ) -> Result<(), AwsError> {
        let input: Value = serde_json::from_slice(body).unwrap_or_default();
        let request = Request { readers: &self.readers, call, service: service.name, operation, input: &input };
        let account = self.owner(&request).await?.unwrap_or_else(|| call.scope.account.clone());
        let scope = Arc::new(Scope::new(account, call.scope.region.clone()));
        let mut rules = Vec::new();
        for rule in enforced_rules(&self.ctx, call, &scope).await? {
            let unknown = || AwsError::unavailable(format!("this build can't evaluate the rule {}", rule.name));
            let evaluator = Evaluator::new(&rule).ok_or_else(unknown)?;
            if rule.is_proactive() && service.kinds.iter().any(|kind| evaluator.applies_to(kind)) {
                rules.push((rule.name, Arc::new(evaluator)));
            }
        }
        if rules.is_empty() {
            return Ok(());
        }
        if !input.is_object() {
            return Err(AwsError::serialization("The request is not a JSON object."));
        }
        let call = Call { scope, ..call.clone() };
        let request = Request { call: &call, ..request };
        let transitions = match propose(&request).await {
            Ok(transitions) => transitions,
            Err(Undetermined::Missing) => return Ok(()),
            Err(Undetermined::Failed(e)) => return Err(e),
        };
        for transition in transitions {
            self.check(&request, &rules, transition).await?;
        }
        Ok(())
    }
}

impl Admission for Enforcement {
    fn admit<'a>(
        &'a self,
        call: &'a Call,
        service: &'static str,
        operation: &'static str,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move {
            let Some(service) = SERVICES.iter().find(|checked| checked.name == service) else { return Ok(()) };
            let Some(entry) = service.operations.iter().find(|(name, _)| *name == operation) else { return Ok(()) };
            self.enforce(call, service, entry, request).await
        })
    }
}
