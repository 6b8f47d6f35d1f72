//! Checks a template's definition before it is stored.

use crate::catalog::{self, ActionKind, SLOW_ZONE_HINT};
use crate::definition::{Action, Definition, Target};
use crate::parameters::{self, Values, alarm_name};
use crate::prelude::*;
use crate::quota_exceeded;
use crate::targets::{ResourceType, Selection};
use breakwater_faults_contract::api::{self, EXEMPT_SERVICES};
use breakwater_protocols::Model;
use std::collections::BTreeSet;

const ACTIONS_MAX: usize = 20;
const PARALLEL_ACTIONS_MAX: usize = 10;
const STOP_CONDITIONS_MAX: usize = 5;
/// Each experiment stores a copy, with the resolved targets.
const DEFINITION_BYTES_MAX: usize = 128 << 10;

pub fn validate(ctx: &Context, scope: &Scope, definition: &Definition) -> Result<(), AwsError> {
    let Definition { role_arn, targets, actions, stop_conditions, .. } = definition;
    for (count, max, what) in [
        (actions.len(), ACTIONS_MAX, "actions"),
        (stop_conditions.len(), STOP_CONDITIONS_MAX, "stop conditions"),
        (definition.describe().to_string().len(), DEFINITION_BYTES_MAX, "bytes"),
    ] {
        if count > max {
            return Err(quota_exceeded(format!("An experiment template can have at most {max} {what}.")));
        }
    }
    if actions.is_empty() || stop_conditions.is_empty() {
        return Err(invalid("An experiment template needs an action, and a stop condition, whose source may be none."));
    }
    if !role_arn.starts_with(&ResourceType::Role.arn_prefix(scope)) {
        return Err(invalid("The roleArn must be the ARN of a role of this account."));
    }
    if let Some(arn) = stop_conditions.iter().flatten().find(|arn| alarm_name(scope, arn).is_none()) {
        return Err(invalid(format!("Invalid stop condition: {arn} is not the ARN of an alarm of this account.")));
    }
    for (name, action) in actions {
        check_action(scope, definition, action).map_err(|e| invalid(format!("Invalid action \"{name}\": {e}")))?;
    }
    for (name, target) in targets {
        if !actions.values().any(|action| action.target_name() == Some(name)) {
            return Err(invalid(format!("Invalid target \"{name}\": no action uses it.")));
        }
        check_target(ctx, scope, definition, target).map_err(|e| invalid(format!("Invalid target \"{name}\": {e}")))?;
    }
    check_order(actions)
}

fn check_action(scope: &Scope, definition: &Definition, action: &Action) -> Result<(), String> {
    let id = &action.action_id;
    let known = catalog::find(id).ok_or_else(|| {
        let is_slowdown = id.ends_with("-network-latency") || id.ends_with("-network-packet-loss");
        format!("The action {id} is not supported. {}", if is_slowdown { SLOW_ZONE_HINT } else { "See ListActions." })
    })?;
    parameters::validate(scope, known.parameters, &action.parameters)?;
    if matches!(known.kind, ActionKind::ApiError(_) | ActionKind::ApiDelay) {
        check_operations(Values(&action.parameters))?;
    }
    match (known.target, &Vec::from_iter(&action.targets)[..]) {
        (None, []) => Ok(()),
        (None, _) => Err(format!("{id} takes no target.")),
        (Some(expected), [(key, name)]) if expected.accepts_key(key) => {
            let target = definition.targets.get(*name).ok_or_else(|| format!("There is no target \"{name}\"."))?;
            if ResourceType::find(&target.resource_type) != Some(expected) {
                return Err(format!("{id} needs a target of the type {}.", expected.name()));
            }
            Ok(())
        }
        (Some(expected), _) => Err(format!("{id} needs one target, with the key {}.", expected.key())),
    }
}

/// Empty if faults can't be injected into the service.
pub fn models_of(service: &str) -> Vec<&'static Model> {
    let is_of_service = |model: &&Model| match model.metadata().signing_name() {
        "monitoring" => service == "cloudwatch",
        name => service == name && !EXEMPT_SERVICES.contains(&service),
    };
    breakwater_models::names().filter_map(breakwater_models::get).filter(is_of_service).collect()
}

/// A misspelled name would otherwise give an experiment that completes without any effect.
fn check_operations(parameters: Values<'_>) -> Result<(), String> {
    let service = parameters.text("service").unwrap_or_default();
    let models = models_of(service);
    if models.is_empty() {
        return Err(format!("Faults can't be injected into the service \"{service}\"."));
    }
    let exists = |pattern: &String| {
        models.iter().flat_map(|model| model.operations()).any(|operation| api::matches(pattern, operation.name()))
    };
    match parameters.list("operations").iter().find(|pattern| !exists(pattern)) {
        Some(unknown) => Err(format!("The service {service} has no operation \"{unknown}\".")),
        None => Ok(()),
    }
}

fn check_target(ctx: &Context, scope: &Scope, definition: &Definition, target: &Target) -> Result<(), String> {
    let resource_type = ResourceType::find(&target.resource_type).ok_or("Its resource type is not supported.")?;
    if resource_type.is_infrastructure() && scope.account != ctx.parts.first_account {
        return Err("Only the region's first account can target hosts and zones.".to_owned());
    }
    Selection::parse(&target.selection_mode).ok_or("The selectionMode must be ALL, COUNT(n) or PERCENT(n).")?;
    parameters::validate(scope, resource_type.parameters(), &target.parameters)?;
    let is_query = !target.tags.is_empty() || !target.filters.is_empty();
    if !target.arns.is_empty() && is_query {
        return Err("It can't have resourceArns together with resourceTags or filters.".to_owned());
    }
    // AWS's scenario of a power interruption leaves its list of roles empty.
    if target.selects_nothing() && !(resource_type == ResourceType::Role && definition.skips_empty_targets) {
        return Err("It needs resourceArns, resourceTags, filters or parameters.".to_owned());
    }
    let prefix = resource_type.arn_prefix(scope);
    match target.arns.iter().find(|arn| !arn.starts_with(&prefix)) {
        Some(arn) => Err(format!("The ARN {arn} doesn't begin with {prefix}.")),
        None => Ok(()),
    }
}

/// Takes the actions in rounds, each with those whose predecessors are in earlier rounds.
fn check_order(actions: &BTreeMap<String, Action>) -> Result<(), AwsError> {
    let mut done = BTreeSet::new();
    while let Some(waiting) = actions.keys().find(|name| !done.contains(name)) {
        let is_ready = |(name, action): &(&String, &Action)| {
            !done.contains(name) && action.start_after.iter().all(|earlier| done.contains(earlier))
        };
        let round: Vec<&String> = actions.iter().filter(is_ready).map(|(name, _)| name).collect();
        if round.is_empty() {
            return Err(invalid(format!("Invalid action \"{waiting}\": startAfter leads to a cycle or to no action.")));
        }
        if round.len() > PARALLEL_ACTIONS_MAX {
            return Err(quota_exceeded(format!("At most {PARALLEL_ACTIONS_MAX} actions can run in parallel.")));
        }
        done.extend(round);
    }
    Ok(())
}
