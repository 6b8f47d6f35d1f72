//! An application's rules for deleting old versions, and UpdateApplicationResourceLifecycle. As at AWS, the rules are
//! applied when a version is created.

use crate::applications::{self, APPLICATION, Application};
use crate::errors::{invalid, invalid_combination};
use crate::events::{Severity, Subject};
use crate::versions::{self, VERSION, Version};
use crate::{CALLER, Context, environment_queries};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys};
use breakwater_meta::Op;
use breakwater_resources::{Change, Record, ResourceOperation, RoleRequest, ServiceContext, operation};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

pub const PASS_ROLE: &str = "iam:PassRole";
pub const PASSED_TO_SERVICE: &str = "iam:PassedToService";
/// AWS's limit for each new version.
const DELETIONS_MAX: usize = 100;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Rule {
    is_enabled: bool,
    /// In versions or in days.
    limit: i64,
    deletes_source: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Lifecycle {
    /// It deletes the source bundles.
    role_arn: Option<String>,
    count: Rule,
    age: Rule,
}

impl Default for Lifecycle {
    fn default() -> Lifecycle {
        let rule = |limit| Rule { is_enabled: false, limit, deletes_source: false };
        Lifecycle { role_arn: None, count: rule(200), age: rule(180) }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RuleRequest {
    enabled: bool,
    max_count: Option<i64>,
    max_age_in_days: Option<i64>,
    #[serde(default)]
    delete_source_from_s3: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RulesRequest {
    max_count_rule: Option<RuleRequest>,
    max_age_rule: Option<RuleRequest>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LifecycleRequest {
    service_role: Option<String>,
    version_lifecycle_config: Option<RulesRequest>,
}

impl LifecycleRequest {
    pub fn conditions(&self, keys: &mut ConditionKeys) {
        if self.service_role.is_some() {
            keys.set(PASSED_TO_SERVICE, CALLER);
        }
    }

    pub fn grants(&self) -> Vec<(&'static str, Arn)> {
        self.service_role.iter().map(|role| (PASS_ROLE, Arn::raw(role))).collect()
    }
}

impl Rule {
    fn updated(self, request: Option<&RuleRequest>) -> Rule {
        let Some(request) = request else { return Rule { is_enabled: false, ..self } };
        let limit = request.max_count.or(request.max_age_in_days).unwrap_or(self.limit);
        Rule { is_enabled: request.enabled, limit, deletes_source: request.delete_source_from_s3 }
    }

    fn describe(self, limit: &str) -> Value {
        json!({"Enabled": self.is_enabled, limit: self.limit, "DeleteSourceFromS3": self.deletes_source})
    }
}

impl Lifecycle {
    /// A request without a role keeps the previous one.
    pub fn update(&mut self, call: &Call, request: &LifecycleRequest) -> Result<(), AwsError> {
        if let Some(role_arn) = &request.service_role {
            if !role_arn.starts_with(&format!("arn:aws:iam::{}:role/", call.scope.account.as_str())) {
                return Err(invalid("ServiceRole must be the ARN of a role in your account.".to_owned()));
            }
            self.role_arn = Some(role_arn.clone());
        }
        if let Some(rules) = &request.version_lifecycle_config {
            self.count = self.count.updated(rules.max_count_rule.as_ref());
            self.age = self.age.updated(rules.max_age_rule.as_ref());
        }
        if self.count.is_enabled && self.age.is_enabled {
            return Err(invalid_combination("MaxCountRule and MaxAgeRule can't both be enabled.".to_owned()));
        }
        match self.enabled_rule() {
            Some(rule) if rule.limit < 1 => Err(invalid("MaxCount and MaxAgeInDays must be at least 1.".to_owned())),
            Some(_) if self.role_arn.is_none() => Err(invalid("A lifecycle rule requires a ServiceRole.".to_owned())),
            _ => Ok(()),
        }
    }

    pub fn describe(&self) -> Value {
        let rules =
            json!({"MaxCountRule": self.count.describe("MaxCount"), "MaxAgeRule": self.age.describe("MaxAgeInDays")});
        json!({"ServiceRole": self.role_arn, "VersionLifecycleConfig": rules})
    }

    fn enabled_rule(&self) -> Option<Rule> {
        [self.count, self.age].into_iter().find(|rule| rule.is_enabled)
    }

    fn is_expired(&self, newer_versions: usize, age_ms: i64) -> bool {
        self.count.is_enabled && newer_versions as i64 >= self.count.limit
            || self.age.is_enabled && age_ms > self.age.limit.saturating_mul(DAY_MS)
    }
}

/// Deletes the source bundles that only expired versions have. Returns the reason for each failure.
async fn delete_sources(
    ctx: &Context,
    call: &Call,
    application: &Application,
    expired: &[Version],
) -> Result<Vec<String>, AwsError> {
    let mut retained = ctx.all::<Version>(call).await?;
    retained.retain(|version| expired.iter().all(|other| other.name() != version.name()));
    let sources = expired.iter().filter_map(|version| version.source.as_ref());
    let sources: Vec<_> =
        sources.filter(|source| retained.iter().all(|one| one.source.as_ref() != Some(source))).collect();
    let role = RoleRequest {
        scope: (*call.scope).clone(),
        role_arn: application.lifecycle.role_arn.clone().unwrap_or_default(),
        session_name: "elasticbeanstalk".to_owned(),
        source_arn: APPLICATION.arn(&call.scope, &application.name).as_str().to_owned(),
        is_service_linked: false,
    };
    let results = match ctx.clients.as_role(role).await {
        Ok(client) => {
            futures::future::join_all(sources.iter().map(|source| versions::delete_source(&client, source))).await
        }
        Err(error) => vec![Err(error)],
    };
    let errors = results.into_iter().filter_map(Result::err);
    errors.map(|error| if error.status < 500 { Ok(error.message.into_owned()) } else { Err(error) }).collect()
}

/// Deletes the versions that the rules no longer keep, other than the new one and those that an environment uses.
/// Bundles are deleted first: after an interruption the versions remain, and the next run finds them again.
pub async fn apply(ctx: &Context, call: &Call, name: &str, new_label: &str) -> Result<(), AwsError> {
    let plan = || async {
        let application = applications::get(ctx, call, name).await?;
        let lifecycle = &application.record.lifecycle;
        let environments = environment_queries::live(ctx, call).await?;
        let mut versions = versions::of_application(ctx, call, name).await?;
        versions.retain(|version| version.label != new_label);
        let expired = versions.into_iter().enumerate().rev().filter(|(newer_versions, version)| {
            lifecycle.is_expired(*newer_versions, ctx.now_ms() - version.created_unix_ms)
                && !environments.iter().any(|environment| version.is_used_by(environment))
        });
        let expired: Vec<Version> = expired.map(|(_, version)| version).take(DELETIONS_MAX).collect();
        let (subject, mut ops) = (Subject::of_application(call, name), Vec::new());
        if !expired.is_empty() && lifecycle.enabled_rule().is_some_and(|rule| rule.deletes_source) {
            for reason in delete_sources(ctx, call, &application.record, &expired).await? {
                let message = format!("The lifecycle policy failed to delete a source bundle: {reason}");
                ops.push(ctx.event(&call.scope, &subject, Severity::Warn, message)?);
            }
        }
        for version in &expired {
            let message = format!("The lifecycle policy deleted the application version {}.", version.label);
            ops.push(Op::Delete { key: VERSION.key(&call.scope, version.name()) });
            ops.push(ctx.event(&call.scope, &version.subject(call), Severity::Info, message)?);
        }
        // An environment that is about to use one of these versions must read it again.
        ops.push(application.put()?);
        Ok(Change { compares: vec![application.unchanged()], ops, response: () })
    };
    if applications::get(ctx, call, name).await?.record.lifecycle.enabled_rule().is_some() {
        ctx.store().note(call, plan).await?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    application_name: String,
    resource_lifecycle_config: LifecycleRequest,
}

pub struct UpdateApplicationResourceLifecycle;

impl ResourceOperation for UpdateApplicationResourceLifecycle {
    operation!(UpdateApplicationResourceLifecycle, UpdateRequest, Access::Write, APPLICATION);
    const CONDITION_KEYS: &'static [&'static str] = &[PASSED_TO_SERVICE];
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];

    fn name(request: &UpdateRequest) -> &str {
        &request.application_name
    }

    fn conditions(request: &UpdateRequest, keys: &mut ConditionKeys) {
        request.resource_lifecycle_config.conditions(keys);
    }

    fn further_grants(_call: &Call, request: &UpdateRequest) -> Vec<(&'static str, Arn)> {
        request.resource_lifecycle_config.grants()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let change = |application: &mut Application| {
            application.lifecycle.update(call, &request.resource_lifecycle_config)?;
            application.updated_unix_ms = ctx.now_ms();
            Ok(
                json!({"ApplicationName": application.name, "ResourceLifecycleConfig": application.lifecycle.describe()}),
            )
        };
        ctx.update(call, &request.application_name, change).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enabled_rule_expires_versions() {
        let rule = Rule { is_enabled: true, limit: 2, deletes_source: false };
        assert!(!Lifecycle::default().is_expired(1_000, 1_000 * DAY_MS));
        let by_count = Lifecycle { count: rule, ..Lifecycle::default() };
        assert_eq!((by_count.is_expired(1, 1_000 * DAY_MS), by_count.is_expired(2, 0)), (false, true));
        let by_age = Lifecycle { age: rule, ..Lifecycle::default() };
        assert_eq!((by_age.is_expired(1_000, 2 * DAY_MS), by_age.is_expired(0, 2 * DAY_MS + 1)), (false, true));
    }
}
