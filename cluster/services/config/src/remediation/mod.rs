//! Remediation: repairs the resources that a rule finds noncompliant, by running an Automation runbook for each.
//!
//! Whatever may call for a run writes the rule's [`record::Pending`] marker in the same transaction. The leader gives
//! each marker a worker, which applies [`plan`] and deletes the marker when nothing is left to do.
//!
//! A run never has more permissions than the principal that caused it: see [`automation`].

pub mod automation;
pub mod configurations;
pub mod exceptions;
pub mod executions;
pub mod plan;
pub mod record;
pub mod settings;

use crate::prelude::*;
use crate::record::{Compliance, Evaluation};
use breakwater_meta::{Mirror, prefix_end};
use breakwater_resources::{Clients, Platform};
use breakwater_types::{Scope, formats};
use record::{PENDING_PREFIX, ResourceKey, RuleKeys};

/// The store has no longer keys.
const KEY_BYTES_MAX: usize = 2_048;

pub struct State {
    clients: Clients,
    /// The markers of the rules that have work.
    pub pending: Arc<Mirror>,
}

impl State {
    pub fn new(platform: &Platform) -> State {
        State { clients: platform.clients(automation::PRINCIPAL), pending: platform.mirror(PENDING_PREFIX.as_bytes()) }
    }
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    error("InvalidParameterValueException", message)
}

pub fn require_current_format(ctx: &Context) -> Result<(), AwsError> {
    if ctx.formats.active() < formats::RECOVERY {
        return Err(invalid("This operation is available once all nodes of the Region have been upgraded."));
    }
    Ok(())
}

pub fn delete_prefix(start: Vec<u8>) -> Op {
    Op::DeleteRange { end: prefix_end(&start), start }
}

/// Holds if a record is still as it was read, or still absent.
pub fn unchanged<T>(key: Vec<u8>, stored: Option<&Versioned<T>>) -> Compare {
    match stored {
        Some(stored) => Compare::ModRevision(key, stored.revision),
        None => Compare::Absent(key),
    }
}

/// Returns the write that must be committed with a rule's new NON_COMPLIANT results.
pub fn on_noncompliant(ctx: &Context, scope: &Scope, rule: &str) -> Result<Option<Op>, AwsError> {
    (ctx.formats.active() >= formats::RECOVERY).then(|| RuleKeys { scope, rule }.wake()).transpose()
}

/// Fails if a rule has a remediation configuration. Otherwise it returns what must be committed with its deletion.
pub async fn on_delete_rule(ctx: &Context, call: &Call, rule: &str) -> Result<(Compare, Op), AwsError> {
    let keys = RuleKeys { scope: &call.scope, rule };
    if configurations::find(ctx, call, rule).await?.is_some() {
        let message = format!("The rule {rule} has a remediation configuration. Delete that before the rule.");
        return Err(error("ResourceInUseException", message));
    }
    Ok((Compare::Absent(keys.configuration()), delete_prefix(keys.all())))
}

/// Returns a resource's result if that is NON_COMPLIANT.
async fn find_violation(
    ctx: &Context,
    call: &Call,
    rule: &str,
    resource: &ResourceKey,
) -> Result<Option<Evaluation>, AwsError> {
    if (RuleKeys { scope: &call.scope, rule }).exception(resource).len() > KEY_BYTES_MAX {
        return Ok(None);
    }
    let key = Keys(&call.scope).result(rule, &resource.kind, &resource.id);
    let result = ctx.store().find::<Evaluation>(call, key).await?.map(|stored| stored.record);
    // Names may contain slashes, so the key alone doesn't identify the result.
    Ok(result.filter(|result| {
        result.rule == rule && result.kind == resource.kind && result.compliance == Compliance::NonCompliant
    }))
}
