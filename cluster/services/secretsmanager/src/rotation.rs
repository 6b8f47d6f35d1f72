//! RotateSecret, CancelRotateSecret. [`crate::tasks::RotateSecrets`] runs the rotations.

use crate::prelude::*;
use crate::record::{RotationRecord, rotation_key};
use crate::secrets::SecretRequest;
use crate::versions::{CURRENT, PENDING, version_id};
use breakwater_meta::Compare;
use breakwater_resources::Versioned;

const DAY_S: i64 = 86_400;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rules {
    automatically_after_days: Option<u32>,
    duration: Option<String>,
    schedule_expression: Option<String>,
}

/// Returns the seconds between rotations for an expression such as `rate(10 days)` or `rate(4 hours)`.
fn interval(expression: &str) -> Option<i64> {
    let (count, unit) = expression.strip_prefix("rate(")?.strip_suffix(')')?.split_once(' ')?;
    let count: i64 = count.parse().ok().filter(|count| (1..=1_000).contains(count))?;
    match unit {
        "day" | "days" => Some(count * DAY_S),
        "hour" | "hours" if count >= 4 => Some(count * 3_600),
        _ => None,
    }
}

impl RotationRecord {
    /// Returns none if the secret is rotated only on request.
    pub fn interval_s(&self) -> Option<i64> {
        let days = self.after_days.map(|days| i64::from(days) * DAY_S);
        days.or_else(|| interval(self.expression.as_deref()?))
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
        if let Some(expression) = rules.as_ref().and_then(|rules| rules.schedule_expression.as_deref())
            && interval(expression).is_none()
        {
            return Err(invalid_parameter(
                "Invalid ScheduleExpression: this Region supports rate(N days), and rate(N hours) with at least 4 hours.",
            ));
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
                return Err(AwsError::access_denied(
                    "Secrets Manager cannot invoke the specified Lambda function. Ensure that the function policy grants \
                     access to the principal secretsmanager.amazonaws.com.",
                ));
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
            rotation.next_unix_s = rotation.interval_s().map_or(0, |interval| now + interval);
            let mut response = secret.response();
            let stored = ctx.reread(call, &secret).await?;
            let compares = vec![unchanged, stored.unchanged()];
            let mut ops = Vec::new();
            // A repeated request may arrive after its rotation has finished.
            let is_finished = stored.record.staged(CURRENT).is_some_and(|current| current.id == version) && rotation.last_unix_ms.is_some();
            if begins && rotation.running.is_none() && !is_finished {
                let mut stored = stored;
                stored.record.begin_rotation(&version, ctx.clock.unix_ms());
                rotation.begin(&version);
                ops.push(stored.put()?);
            }
            if begins {
                response["VersionId"] = version.as_str().into();
            }
            ops.push(put(store_key.clone(), &rotation)?);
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
            });
        }
        self.move_stage(PENDING, Some(version));
    }
}

pub struct CancelRotateSecret;

impl OnSecret for CancelRotateSecret {
    secret_operation!(CancelRotateSecret, SecretRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        secret.must_be_customer_managed()?;
        ctx.commit(call, || async {
            let Some(mut stored) = ctx.rotation(call, &secret).await? else {
                return Err(invalid_request("Rotation isn't enabled for this secret."));
            };
            stored.record.is_enabled = false;
            let mut response = secret.response();
            if let Some(version) = stored.record.running.take() {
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
        let read = ["rate(10 days)", "rate(1 day)", "rate(4 hours)"].map(interval);
        assert_eq!(read, [Some(10 * DAY_S), Some(DAY_S), Some(4 * 3_600)]);
        for bad in
            ["", "rate(3 hours)", "rate(0 days)", "rate(5)", "cron(0 8 * * ? *)", "rate(9999999999999999999 days)"]
        {
            assert_eq!(interval(bad), None, "{bad}");
        }
    }
}
