//! GetAutomationExecution, DescribeAutomationExecutions and DescribeAutomationStepExecutions.

use super::api::parse_time;
use super::record::{Definition, EXECUTION, Execution, Keys, STEPS_MAX, Status, StepExecution};
use crate::prelude::*;
use breakwater_documents::Given;
use breakwater_resources::{ListQuery, list};
use breakwater_runbooks::{Action, OnFailure, Runbook, texts};
use std::collections::BTreeSet;
use uuid::Uuid;

const PAGE_SIZE: usize = 50;
/// GetAutomationExecution shows this many steps and targets.
const SHOWN_MAX: usize = 100;

fn without_nulls(mut description: Value) -> Value {
    if let Some(members) = description.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    description
}

fn as_parameters(values: &serde_json::Map<String, Value>) -> Given {
    values.iter().map(|(name, value)| (name.clone(), texts(value))).collect()
}

fn describe_execution(execution: &Execution) -> Value {
    let (current, fan_out) = (execution.current_step.as_ref(), execution.fan_out.as_ref());
    json!({
        "AutomationExecutionId": execution.id,
        "DocumentName": execution.document_name,
        "DocumentVersion": execution.document_version,
        "AutomationExecutionStatus": execution.status.name(),
        "ExecutionStartTime": seconds(execution.started_unix_ms),
        "ExecutionEndTime": execution.ended_unix_ms.map(seconds),
        "ExecutedBy": execution.executed_by,
        "Outputs": execution.outputs,
        "FailureMessage": execution.failure_message,
        "Mode": "Auto",
        "ParentAutomationExecutionId": execution.parent_id,
        "CurrentStepName": current.map(|step| &step.name),
        "CurrentAction": current.map(|step| &step.action),
        "TargetParameterName": fan_out.map(|fan_out| &fan_out.parameter_name),
        "Targets": fan_out.map_or(&[][..], |fan_out| &fan_out.targets),
        "TargetMaps": fan_out.map(|fan_out| &fan_out.target_maps),
        "MaxConcurrency": fan_out.map(|fan_out| &fan_out.rate.max_concurrency),
        "MaxErrors": fan_out.map(|fan_out| &fan_out.rate.max_errors),
        "Target": execution.target,
    })
}

/// An execution with its steps: those that have run in that order, and then the others.
struct Details {
    execution: Execution,
    definition: Definition,
    runbook: Runbook,
    parameters: Given,
    steps: Vec<StepExecution>,
}

impl Details {
    async fn load(ctx: &Context, call: &Call, id: &str) -> Result<Details, AwsError> {
        let execution = ctx.get::<Execution>(call, id).await?.record;
        let keys = Keys::new(&call.scope, &execution.id);
        let definition = ctx.store().find::<Definition>(call, keys.definition()).await?;
        let definition = definition.ok_or_else(|| (EXECUTION.not_found)(id))?.record;
        let parsed = evaluate(&super::RUNBOOK, &call.scope, definition.parser()).await?;
        let (document, runbook) = parsed.map_err(AwsError::internal)?;
        let mut steps = keys.steps(ctx, STEPS_MAX).await?;
        let started: BTreeSet<&str> = steps.iter().map(|step| step.name.as_str()).collect();
        let pending: Vec<&String> = match execution.fan_out {
            Some(_) => definition.children.iter().skip(steps.len()).map(|child| &child.target).collect(),
            None => {
                runbook.steps.iter().map(|step| &step.name).filter(|name| !started.contains(name.as_str())).collect()
            }
        };
        let is_abandoned = execution.fan_out.is_some() && execution.status.has_ended();
        let status = if is_abandoned { Status::Cancelled } else { Status::Pending };
        for name in pending {
            steps.push(StepExecution { number: steps.len(), name: name.clone(), status, ..StepExecution::default() });
        }
        // Values from Parameter Store are shown as the references that they were given as.
        let defaults = document.body["parameters"].as_object().into_iter().flatten();
        let defaults = defaults.filter_map(|(name, declared)| Some((name.clone(), texts(declared.get("default")?))));
        let parameters = defaults.chain(definition.given.clone()).collect();
        Ok(Details { execution, definition, runbook, parameters, steps })
    }

    fn describe_step(&self, record: &StepExecution) -> Value {
        let has_started = record.id != Uuid::nil();
        let inputs = record.inputs.0.iter().map(|(name, value)| (name.as_str(), value.to_string()));
        let mut description = json!({
            "StepName": record.name,
            "Action": Action::ExecuteAutomation.name(),
            "StepStatus": record.status.name(),
            "StepExecutionId": has_started.then_some(record.id),
            "ExecutionStartTime": has_started.then(|| seconds(record.started_unix_ms)),
            "ExecutionEndTime": record.ended_unix_ms.map(seconds),
            "Inputs": inputs.collect::<Value>(),
            "Outputs": as_parameters(&record.outputs.0),
            "ResponseCode": record.outputs.0.get("ResponseCode").map(breakwater_runbooks::text),
            "FailureMessage": record.failure_message,
        });
        let position = self.runbook.position(&record.name).filter(|_| self.execution.fan_out.is_none());
        if let Some(step) = position.map(|position| &self.runbook.steps[position]) {
            let name = |position: usize| self.runbook.steps[position].name.as_str();
            description["Action"] = step.action.name().into();
            description["TimeoutSeconds"] = json!(step.timeout_s);
            description["MaxAttempts"] = step.max_attempts.into();
            description["IsEnd"] = step.is_end.into();
            description["IsCritical"] = step.is_critical.into();
            description["NextStep"] = json!(step.next_step.map(name));
            description["ValidNextSteps"] = step.choices.iter().copied().chain(step.next_step).map(name).collect();
            description["OnFailure"] = match step.on_failure {
                OnFailure::Abort => "Abort".into(),
                OnFailure::Continue => "Continue".into(),
                OnFailure::Step(position) => format!("step:{}", name(position)).into(),
            };
        }
        without_nulls(description)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    automation_execution_id: String,
}

pub struct GetAutomationExecution;

impl ResourceOperation for GetAutomationExecution {
    operation!(GetAutomationExecution, GetRequest, Access::Read, EXECUTION);

    fn name(request: &GetRequest) -> &str {
        &request.automation_execution_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let details = Details::load(ctx, call, &request.automation_execution_id).await?;
        let Details { execution, definition, steps, .. } = &details;
        let count = |status: Status| steps.iter().filter(|step| step.status == status).count();
        let targets: Vec<&String> = definition.children.iter().take(SHOWN_MAX).map(|child| &child.target).collect();
        let mut description = describe_execution(execution);
        description["Parameters"] = json!(details.parameters);
        description["StepExecutions"] = steps.iter().take(SHOWN_MAX).map(|step| details.describe_step(step)).collect();
        description["StepExecutionsTruncated"] = (steps.len() > SHOWN_MAX).into();
        description["ResolvedTargets"] =
            json!({"ParameterValues": targets, "Truncated": definition.children.len() > SHOWN_MAX});
        description["ProgressCounters"] = json!({
            "TotalSteps": steps.len(),
            "SuccessSteps": count(Status::Success),
            "FailedSteps": count(Status::Failed),
            "CancelledSteps": count(Status::Cancelled),
            "TimedOutSteps": count(Status::TimedOut),
        });
        Ok(json!({"AutomationExecution": without_nulls(description)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Filter {
    key: String,
    values: Vec<String>,
}

impl Filter {
    fn validate(&self) -> Result<(), AwsError> {
        if self.key.starts_with("StartTime") && self.values.iter().any(|value| parse_time(value).is_none()) {
            return Err(AwsError::client("InvalidFilterValue", format!("{} takes a time in ISO 8601.", self.key)));
        }
        Ok(())
    }

    fn accepts_start(&self, value: &str, unix_ms: i64) -> bool {
        let limit_ms = parse_time(value).map_or(0, |time| time.unix_timestamp_nanos() / 1_000_000);
        if self.key == "StartTimeBefore" { i128::from(unix_ms) < limit_ms } else { i128::from(unix_ms) > limit_ms }
    }

    fn accepts_execution(&self, execution: &Execution) -> bool {
        self.values.iter().any(|value| match self.key.as_str() {
            "DocumentNamePrefix" => execution.document_name.starts_with(value),
            "ExecutionStatus" => execution.status.name() == value,
            "ExecutionId" => execution.id == *value,
            "ParentExecutionId" => execution.parent_id.as_ref() == Some(value),
            "CurrentAction" => execution.current_step.as_ref().is_some_and(|step| step.action == *value),
            "StartTimeBefore" | "StartTimeAfter" => self.accepts_start(value, execution.started_unix_ms),
            "AutomationType" => value == "Local",
            "TagKey" => execution.tags.contains_key(value),
            // No execution has a resource group, a subtype or an OpsItem.
            _ => false,
        })
    }

    fn accepts_step(&self, step: &StepExecution, description: &Value) -> bool {
        self.values.iter().any(|value| match self.key.as_str() {
            "StartTimeBefore" | "StartTimeAfter" => {
                !step.id.is_nil() && self.accepts_start(value, step.started_unix_ms)
            }
            "StepExecutionStatus" => step.status.name() == value,
            // The other keys are the names of members. No step has a parent step.
            member => description[member] == **value,
        })
    }
}

fn invalid_token() -> AwsError {
    AwsError::client("InvalidNextToken", "The specified token is not valid.")
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExecutionsRequest {
    #[serde(default)]
    filters: Vec<Filter>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeAutomationExecutions;

impl ResourceOperation for DescribeAutomationExecutions {
    operation!(DescribeAutomationExecutions, ExecutionsRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ExecutionsRequest) -> Result<Value, AwsError> {
        request.filters.iter().try_for_each(Filter::validate)?;
        let (prefix, limit) = (EXECUTION.prefix(&call.scope), request.max_results.unwrap_or(PAGE_SIZE));
        let query = ListQuery { prefix: &prefix, name_prefix: "", token: request.next_token.as_deref(), limit };
        let accepts = |execution: &Execution| request.filters.iter().all(|filter| filter.accepts_execution(execution));
        let page = list(ctx.store(), call, query, accepts).await?.ok_or_else(invalid_token)?;
        Ok(API.page_response("AutomationExecutionMetadataList", page, |execution| {
            let mut description = describe_execution(&execution);
            description["AutomationType"] = "Local".into();
            without_nulls(description)
        }))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StepsRequest {
    automation_execution_id: String,
    #[serde(default)]
    filters: Vec<Filter>,
    max_results: Option<usize>,
    next_token: Option<String>,
    #[serde(default)]
    reverse_order: bool,
}

pub struct DescribeAutomationStepExecutions;

impl ResourceOperation for DescribeAutomationStepExecutions {
    operation!(DescribeAutomationStepExecutions, StepsRequest, Access::Read, EXECUTION);

    fn name(request: &StepsRequest) -> &str {
        &request.automation_execution_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StepsRequest) -> Result<Value, AwsError> {
        request.filters.iter().try_for_each(Filter::validate)?;
        let details = Details::load(ctx, call, &request.automation_execution_id).await?;
        let accepted = details.steps.iter().filter_map(|step| {
            let description = details.describe_step(step);
            let rank = if request.reverse_order { usize::MAX - step.number } else { step.number };
            let is_accepted = request.filters.iter().all(|filter| filter.accepts_step(step, &description));
            is_accepted.then(|| (format!("{rank:020}"), description))
        });
        let page =
            Page::of(accepted.collect(), request.next_token.as_deref(), request.max_results.unwrap_or(PAGE_SIZE));
        Ok(API.page_response("StepExecutions", page.ok_or_else(invalid_token)?, |description| description))
    }
}
