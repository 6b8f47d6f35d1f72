//! What CreateAssociation and UpdateAssociation set, and how it is validated.

use crate::dispatch::JobKind;
use crate::documents;
use crate::nodes::{self, Target};
use crate::prelude::*;
use breakwater_documents::{Document, Given};
use breakwater_schedules::{Form, Schedule};
use std::ops::Range;

const RATE_S: Range<i64> = 30 * 60..31 * 86_400;
const PARAMETERS_BYTES_MAX: usize = 100 * 1_024;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OutputLocation {
    pub s3_location: Option<S3Location>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct S3Location {
    pub output_s3_region: Option<String>,
    pub output_s3_bucket_name: Option<String>,
    pub output_s3_key_prefix: Option<String>,
}

/// The names are those of requests and responses.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Settings {
    pub association_name: Option<String>,
    pub document_version: Option<String>,
    #[serde(default)]
    pub parameters: Given,
    #[serde(default)]
    pub targets: Vec<Target>,
    pub automation_target_parameter_name: Option<String>,
    pub schedule_expression: Option<String>,
    pub schedule_offset: Option<u8>,
    #[serde(default)]
    pub apply_only_at_cron_interval: bool,
    pub output_location: Option<OutputLocation>,
    pub max_concurrency: Option<String>,
    pub max_errors: Option<String>,
    pub compliance_severity: Option<String>,
    pub sync_compliance: Option<String>,
    pub association_dispatch_assume_role: Option<String>,
}

fn invalid_parameters(message: String) -> AwsError {
    AwsError::client("InvalidParameters", message)
}

fn invalid_schedule(message: impl ToString) -> AwsError {
    AwsError::client("InvalidSchedule", message.to_string())
}

pub fn parse_schedule(expression: &str, offset_days: Option<u8>) -> Result<Schedule, AwsError> {
    let schedule = Schedule::parse(expression).map_err(invalid_schedule)?;
    offset_days.into_iter().try_fold(schedule, Schedule::with_offset).map_err(invalid_schedule)
}

impl Settings {
    pub fn s3_location(&self) -> Option<&S3Location> {
        self.output_location.as_ref()?.s3_location.as_ref()
    }

    /// Returns the kind of the document.
    pub async fn validate(&self, ctx: &Context, call: &Call, document_name: &str) -> Result<JobKind, AwsError> {
        self.validate_schedule()?;
        let resolved = documents::resolve(ctx, &call.scope, document_name, self.document_version.as_deref()).await?;
        let kind = match resolved.document_type.as_str() {
            "Command" => JobKind::Command,
            "Automation" => JobKind::Automation,
            other => {
                let message = format!("A document of type {other} can't be associated in this Region.");
                return Err(AwsError::client("InvalidDocument", message));
            }
        };
        self.validate_targets(kind)?;
        if let Some(location) = self.s3_location()
            && (kind == JobKind::Automation || location.output_s3_bucket_name.is_none())
        {
            let message = "An output location needs a bucket's name, and a command document.";
            return Err(AwsError::client("InvalidOutputLocation", message));
        }
        self.validate_parameters(ctx, call, &resolved.document).await?;
        Ok(kind)
    }

    fn validate_schedule(&self) -> Result<(), AwsError> {
        let parse = |expression| parse_schedule(expression, self.schedule_offset);
        let form = self.schedule_expression.as_deref().map(parse).transpose()?.map(|schedule| schedule.form());
        match form {
            Some(Form::Rate { count, unit }) if !RATE_S.contains(&(count * unit.seconds())) => {
                Err(invalid_schedule("A rate must be at least 30 minutes and less than 31 days."))
            }
            Some(Form::Rate { .. }) | None if self.apply_only_at_cron_interval => {
                Err(invalid_schedule("ApplyOnlyAtCronInterval requires a cron or at expression."))
            }
            _ if self.schedule_offset.is_some() && !self.apply_only_at_cron_interval => {
                Err(invalid_schedule("ScheduleOffset requires ApplyOnlyAtCronInterval."))
            }
            _ => Ok(()),
        }
    }

    fn validate_targets(&self, kind: JobKind) -> Result<(), AwsError> {
        let needs_parameter = kind == JobKind::Automation && !self.targets.is_empty();
        if needs_parameter != self.automation_target_parameter_name.is_some() {
            let message =
                "AutomationTargetParameterName is required for a runbook with targets, and only then allowed.";
            return Err(invalid_parameters(message.to_owned()));
        }
        match &self.targets[..] {
            [target] if needs_parameter && target.key == "ParameterValues" && !target.values.is_empty() => Ok(()),
            targets => nodes::validate_targets(targets).map_err(|message| AwsError::client("InvalidTarget", message)),
        }
    }

    async fn validate_parameters(&self, ctx: &Context, call: &Call, document: &Document) -> Result<(), AwsError> {
        if json!(self.parameters).to_string().len() > PARAMETERS_BYTES_MAX {
            return Err(invalid_parameters(format!("The parameters can't exceed {PARAMETERS_BYTES_MAX} bytes.")));
        }
        let (mut document, mut given) = (document.clone(), self.parameters.clone());
        // The targets aren't known yet, so their parameter is checked when the runbook starts.
        if let Some(name) = &self.automation_target_parameter_name {
            let index = document.parameters.iter().position(|parameter| parameter.name == *name);
            document
                .parameters
                .remove(index.ok_or_else(|| invalid_parameters(format!("The runbook has no parameter {name}.")))?);
            given.remove(name);
        }
        // Values from Parameter Store are read with the role's permissions, which the caller may lack.
        if self.association_dispatch_assume_role.is_none() || document.stored_names(&given).is_empty() {
            documents::bind(&ctx.clients.as_caller(call), &call.scope, &document, &given, invalid_parameters).await?;
        }
        Ok(())
    }
}
