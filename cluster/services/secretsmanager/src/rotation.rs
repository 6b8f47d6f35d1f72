//! RotateSecret, CancelRotateSecret. [`crate::tasks::RotateSecrets`] runs the rotations.

use crate::functions::lambda;
use crate::prelude::*;
use crate::record::{RotationRecord, rotation_key};
use crate::secrets::SecretRequest;
use crate::versions::{CURRENT, PENDING, version_id};
use breakwater_meta::Compare;
use breakwater_resources::Versioned;
use breakwater_schedules::{Form, Schedule, Unit};
use breakwater_types::formats;

const DAY_S: i64 = 86_400;
const INTERVAL_S_MIN: i64 = 4 * 3_600;
/// How many occurrences of a cron expression are checked against that interval. They cover more than a week.
const CHECKED_ROTATIONS: usize = 50;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rules {
    automatically_after_days: Option<u32>,
    duration: Option<String>,
    schedule_expression: Option<String>,
}

/// Parses a schedule such as `rate(10 days)` or `cron(0 8 ? * SUN *)`, if Secrets Manager allows it.
fn schedule(expression: &str, now_unix_s: i64) -> Option<Schedule> {
    let schedule = Schedule::parse(expression).ok()?.counting_from(now_unix_s);
    let is_allowed = match schedule.form() {
        Form::Rate { count, unit } => {
            count <= 1_000 && unit != Unit::Minute && count * unit.seconds() >= INTERVAL_S_MIN
        }
        Form::Cron { has_seconds: false } => {
            let all = std::iter::successors(schedule.next_after(now_unix_s), |time| schedule.next_after(*time));
            let times: Vec<i64> = all.take(CHECKED_ROTATIONS).collect();
            times.first().is_some_and(|time| time % 3_600 == 0)
                && times.windows(2).all(|pair| pair[1] - pair[0] >= INTERVAL_S_MIN)
        }
        Form::Cron { has_seconds: true } | Form::At => false,
    };
    is_allowed.then_some(schedule)
}

impl RotationRecord {
    /// Returns the time of the next rotation, or 0 if the secret is rotated only on request.
    pub fn next_after(&self, now_unix_s: i64) -> i64 {
        let after_days = self.after_days.map(|days| now_unix_s + i64::from(days) * DAY_S);
        let scheduled =
            || Schedule::parse(self.expression.as_deref()?).ok()?.counting_from(now_unix_s).next_after(now_unix_s);
        after_days.or_else(scheduled).unwrap_or(0)
    }

    /// Whether another service manages the secret and its rotation.
    fn is_managed(&self) -> bool {
        self.arn.contains(":secret:rds!")
    }

    pub fn describe(&self, description: &mut Value) {
        description["RotationEnabled"] = self.is_enabled.into();
        if !self.is_managed() {
            description["RotationLambdaARN"] = self.function.as_str().into();
        }
        let mut rules = json!({});
        if let Some(days) = self.after_days {
            rules["AutomaticallyAfterDays"] = days.into();
        }
        for (name, text) in [("Duration", &self.duration), ("ScheduleExpression", &self.expression)] {
            if let Some(text) = text {
                rules[name] = text.as_str().into();
            }
        }
        description["RotationRules"] = rules;
        if let Some(last) = self.last_unix_ms {
            description["LastRotatedDate"] = seconds(last);
        }
        if self.is_enabled && self.next_unix_s > 0 {
            description["NextRotationDate"] = self.next_unix_s.into();
        }
    }
}

impl Context {
    pub fn set_rotation_function(&self, secret: &mut SecretRecord, rotation: &RotationRecord) {
        if self.formats.active() >= formats::FUNCTIONS && !rotation.is_managed() {
            secret.rotation_function = Some(rotation.function.clone());
        }
    }

    pub async fn rotation(&self, call: &Call, secret: &Secret) -> Result<Option<Versioned<RotationRecord>>, AwsError> {
        let stored =
            self.store().find::<RotationRecord>(call, rotation_key(&secret.scope, &secret.record.name)).await?;
        Ok(stored.filter(|stored| stored.record.secret == secret.record.id))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RotateRequest {
    secret_id: String,
    client_request_token: Option<String>,
    #[serde(rename = "RotationLambdaARN")]
    rotation_lambda_arn: Option<String>,
    rotation_rules: Option<Rules>,
    rotate_immediately: Option<bool>,
}

pub struct RotateSecret;

impl OnSecret for RotateSecret {
    secret_operation!(RotateSecret, RotateRequest, Access::Write);
    const CONDITION_KEYS: &'static [&'static str] =
        &["secretsmanager:ModifyRotationRules", "secretsmanager:RotateImmediately", "secretsmanager:RotationLambdaARN"];

    fn conditions(request: &RotateRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        keys.set("secretsmanager:ModifyRotationRules", request.rotation_rules.is_some().to_string());
        keys.set("secretsmanager:RotateImmediately", request.rotate_immediately.unwrap_or(true).to_string());
        if let Some(arn) = &request.rotation_lambda_arn {
            keys.set("secretsmanager:RotationLambdaARN", arn.as_str());
        }
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: RotateRequest,
    ) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        if request.rotation_lambda_arn.is_some() {
            secret.must_be_customer_managed()?;
        }
        let begins = request.rotate_immediately.unwrap_or(true);
        let version = version_id(request.client_request_token);
        let rules = request.rotation_rules;
        if let Some(expression) = rules.as_ref().and_then(|rules| rules.schedule_expression.as_deref()) {
            let Some(schedule) = schedule(expression, ctx.clock.unix_s()) else {
                return Err(invalid_parameter(
                    "Invalid ScheduleExpression: use rate(N days), rate(N hours), or a cron expression of full hours. \
                     Rotations must be at least 4 hours apart.",
                ));
            };
            // An earlier release would stop rotating the secret.
            if matches!(schedule.form(), Form::Cron { .. }) && ctx.formats.active() < formats::RECOVERY {
                return Err(AwsError::unavailable("cron expressions are available once all nodes have been upgraded"));
            }
        }
        let store_key = rotation_key(&secret.scope, &secret.record.name);
        ctx.commit(call, || async {
            let existing = ctx.rotation(call, &secret).await?;
            let unchanged = existing.as_ref().map_or_else(|| Compare::Absent(store_key.clone()), Versioned::unchanged);
            let mut rotation = existing.map(|existing| existing.record).unwrap_or_default();
            rotation.secret = secret.record.id;
            rotation.arn.clone_from(&secret.arn);
            if let Some(function) = &request.rotation_lambda_arn {
                rotation.function.clone_from(function);
            }
            if rotation.function.is_empty() {
                return Err(invalid_request("No Lambda rotation function ARN is associated with this secret."));
            }
            if ctx.functions.named(&rotation.function).is_none() {
                lambda::check_access(ctx, call, &secret, &rotation.function).await?;
            }
            if rotation.running.as_ref().is_some_and(|running| *running != version) {
                return Err(invalid_request("A previous rotation isn't complete. That rotation will be reattempted."));
            }
            if let Some(rules) = &rules {
                rotation.after_days = rules.automatically_after_days;
                rotation.duration.clone_from(&rules.duration);
                rotation.expression.clone_from(&rules.schedule_expression);
            }
            let now = ctx.clock.unix_s();
            rotation.is_enabled = true;
            rotation.next_unix_s = rotation.next_after(now);
            let mut response = secret.response();
            let mut stored = ctx.reread(call, &secret).await?;
            let compares = vec![unchanged, stored.unchanged()];
            ctx.set_rotation_function(&mut stored.record, &rotation);
            // A repeated request may arrive after its rotation has finished.
            let is_finished = stored.record.staged(CURRENT).is_some_and(|current| current.id == version)
                && rotation.last_unix_ms.is_some();
            if begins && rotation.running.is_none() && !is_finished {
                stored.record.begin_rotation(&version, ctx.clock.unix_ms());
                rotation.begin(&version);
            }
            if begins {
                response["VersionId"] = version.as_str().into();
            }
            let ops = vec![stored.put()?, put(store_key.clone(), &rotation)?];
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

impl RotationRecord {
    pub fn begin(&mut self, version: &str) {
        self.running = Some(version.to_owned());
        (self.step, self.failures, self.retry_unix_ms) = (0, 0, 0);
    }
}

impl SecretRecord {
    /// Adds a pending version, whose value the rotation function will store.
    pub fn begin_rotation(&mut self, version: &str, now_unix_ms: i64) {
        if self.version(version).is_none() {
            self.versions.push(VersionRecord {
                id: version.to_owned(),
                created_unix_ms: now_unix_ms,
                stages: vec![],
                key: String::new(),
                has_default_key: true,
                later_keys: vec![],
            });
        }
        self.move_stage(PENDING, Some(version));
    }
}

pub struct CancelRotateSecret;

impl OnSecret for CancelRotateSecret {
    secret_operation!(CancelRotateSecret, SecretRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Some(mut stored) = ctx.rotation(call, &secret).await? else {
                return Err(invalid_request("Rotation isn't enabled for this secret."));
            };
            stored.record.is_enabled = false;
            let mut response = secret.response();
            // A managed rotation runs to its end, because the database may already have the new password.
            if let Some(version) = stored.record.running.take_if(|_| secret.record.owner.is_none()) {
                response["VersionId"] = version.into();
            }
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_parsed_or_refused() {
        // 2026-01-01T00:00:10Z, a Thursday.
        let now = 1_767_225_610;
        let delay = |text| Some(schedule(text, now)?.next_after(now)? - now);
        let delays = ["rate(10 days)", "rate(1 day)", "rate(4 hours)", "cron(0 8 ? * FRI *)"].map(delay);
        assert_eq!(delays, [10 * DAY_S, DAY_S, 4 * 3_600, 32 * 3_600 - 10].map(Some));
        for bad in [
            "",
            "rate(3 hours)",
            "rate(300 minutes)",
            "rate(0 days)",
            "rate(5)",
            "rate(9999999999999999999 days)",
            "cron(30 8 * * ? *)",
            "cron(0 1,23 * * ? *)",
            "cron(0 0 30 2 ? *)",
            "at(2030-01-01T00:00:00)",
        ] {
            assert_eq!(delay(bad), None, "{bad}");
        }
    }
}
