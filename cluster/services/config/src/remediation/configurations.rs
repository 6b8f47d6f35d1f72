//! The operations that put, describe and delete remediation configurations.

use super::automation::{PASS_ROLE, authorize_role, is_transient};
use super::record::{Configuration, Pending, RuleKeys, Run};
use super::settings::Settings;
use super::{delete_prefix, invalid, require_current_format, unchanged};
use crate::packs;
use crate::prelude::*;
use crate::record::Rule;
use breakwater_aws::audit::uuid;
use breakwater_resources::{Evaluator, evaluate};
use md5::{Digest, Md5};
use std::collections::BTreeSet;

/// Each run that is starting stores a copy of the parameters.
const DEFINITION_BYTES_MAX: usize = 64 << 10;

/// It is named by its rule. The id in its ARN is derived from that name, so that authorization needs no look-up.
pub const REMEDIATION: ResourceKind = ResourceKind {
    canonical_name: str::to_owned,
    format_arn: |kind, scope, rule| {
        let id = uuid(u128::from_be_bytes(Md5::digest(format!("{}/{rule}", scope.key_prefix())).into()));
        Arn::new(scope, "config", &format!("{}/{rule}/{id}", kind.word))
    },
    not_found: |rule| {
        error("NoSuchRemediationConfigurationException", format!("No RemediationConfiguration for rule {rule} exists."))
    },
    ..ResourceKind::untagged(&API, "remediation-configuration")
};

pub async fn find(ctx: &Context, call: &Call, rule: &str) -> Result<Option<Versioned<Configuration>>, AwsError> {
    ctx.store().find(call, RuleKeys { scope: &call.scope, rule }.configuration()).await
}

pub async fn get(ctx: &Context, call: &Call, rule: &str) -> Result<Versioned<Configuration>, AwsError> {
    find(ctx, call, rule).await?.ok_or_else(|| (REMEDIATION.not_found)(rule))
}

/// A configuration that fits its runbook, and whose role the caller may pass.
pub struct Validated {
    pub rule: String,
    definition: String,
    role_arn: Option<String>,
}

impl Validated {
    /// Reads the runbook as the caller.
    pub async fn new(ctx: &Context, call: &Call, definition: &Value) -> Result<Validated, AwsError> {
        let settings = Settings::deserialize(definition).map_err(|e| invalid(e.to_string()))?;
        let mut members = definition.as_object().cloned().unwrap_or_default();
        members.retain(|name, _| name != "Arn" && name != "CreatedByService");
        let definition = Value::Object(members).to_string();
        if definition.len() > DEFINITION_BYTES_MAX {
            return Err(invalid(format!("A remediation configuration has at most {DEFINITION_BYTES_MAX} bytes.")));
        }
        let mut request = settings.document_request("Name");
        request["DocumentFormat"] = json!("JSON");
        let target = &settings.target_id;
        let document: Value = match ctx.clients.as_caller(call).call("ssm", "GetDocument", request).await {
            Ok(document) => document,
            Err(e) if is_transient(&e) => return Err(e),
            Err(e) if e.code.contains("AccessDenied") => {
                return Err(error("InsufficientPermissionsException", e.message));
            }
            Err(e) => return Err(invalid(format!("The document {target} can't be used: {}", e.message))),
        };
        if document["DocumentType"] != "Automation" {
            return Err(invalid(format!("The document {target} is not an Automation runbook.")));
        }
        let rule = settings.config_rule_name.clone();
        let scope = call.scope.clone();
        let check = move |_: &_| settings.check(&scope, document["Content"].as_str().unwrap_or_default());
        let role_arn = evaluate(&Evaluator::new("config.remediation"), &call.scope, check).await??;
        role_arn.iter().try_for_each(|arn| authorize_role(ctx, call, arn))?;
        Ok(Validated { rule, definition, role_arn })
    }

    /// Returns the writes that replace the rule's `previous` configuration. There are none if that is the same.
    pub fn writes(&self, call: &Call, previous: Option<&Configuration>) -> Result<Vec<Op>, AwsError> {
        let (definition, role_arn) = (self.definition.clone(), self.role_arn.clone());
        let mut configuration =
            Configuration { definition, role_arn, generation: previous.map_or(0, |previous| previous.generation) };
        if previous == Some(&configuration) {
            return Ok(Vec::new());
        }
        configuration.generation += 1;
        let keys = RuleKeys { scope: &call.scope, rule: &self.rule };
        Ok(vec![put(keys.configuration(), &configuration)?, keys.wake()?])
    }
}

/// Fails unless the rule exists outside of a conformance pack.
async fn check_rule(ctx: &Context, call: &Call, name: &str) -> Result<(), AwsError> {
    match ctx.find::<Rule>(call, name).await? {
        None => Err(invalid(format!("The Config rule {name} does not exist."))),
        Some(rule) if packs::owns(&rule.record) => {
            Err(invalid(format!("The remediation of {name} can be changed only through its conformance pack.")))
        }
        Some(_) => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    remediation_configurations: Vec<Value>,
}

/// It stores all configurations or none, because common clients ignore `FailedBatches`.
pub struct PutRemediationConfigurations;

impl ResourceOperation for PutRemediationConfigurations {
    operation!(PutRemediationConfigurations, PutRequest, Access::Write, REMEDIATION);
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];

    fn resources(request: &PutRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let all = request.remediation_configurations.iter();
        Ok(all.map(|definition| (REMEDIATION, definition["ConfigRuleName"].as_str().unwrap_or_default())).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        require_current_format(ctx)?;
        let (mut all, mut rules) = (Vec::new(), BTreeSet::new());
        for definition in &request.remediation_configurations {
            let validated = Validated::new(ctx, call, definition).await?;
            if !rules.insert(validated.rule.clone()) {
                return Err(invalid(format!("The rule {} can have only one configuration.", validated.rule)));
            }
            all.push(validated);
        }
        let plan = || async {
            let (mut compares, mut ops) = (Vec::new(), Vec::new());
            for validated in &all {
                let rule = &validated.rule;
                check_rule(ctx, call, rule).await?;
                let previous = find(ctx, call, rule).await?;
                compares.push(Compare::Exists(Keys(&call.scope).rule(rule)));
                compares.push(unchanged(RuleKeys { scope: &call.scope, rule }.configuration(), previous.as_ref()));
                ops.extend(validated.writes(call, previous.as_ref().map(|stored| &stored.record))?);
            }
            Ok(Change { compares, ops, response: json!({"FailedBatches": []}) })
        };
        ctx.commit(call, plan).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    config_rule_names: Vec<String>,
}

pub struct DescribeRemediationConfigurations;

impl ResourceOperation for DescribeRemediationConfigurations {
    operation!(DescribeRemediationConfigurations, DescribeRequest, Access::List, REMEDIATION);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(request.config_rule_names.iter().map(|rule| (REMEDIATION, rule.as_str())).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut descriptions = Vec::new();
        for rule in BTreeSet::from_iter(&request.config_rule_names) {
            let Some(stored) = find(ctx, call, rule).await? else { continue };
            let mut members: Map<String, Value> =
                serde_json::from_str(&stored.record.definition).map_err(AwsError::internal)?;
            members.entry("Automatic").or_insert(false.into());
            members.insert("Arn".to_owned(), REMEDIATION.arn(&call.scope, rule).as_str().into());
            if ctx.find::<Rule>(call, rule).await?.is_some_and(|rule| packs::owns(&rule.record)) {
                members.insert("CreatedByService".to_owned(), packs::PRINCIPAL.into());
            }
            descriptions.push(members);
        }
        Ok(json!({"RemediationConfigurations": descriptions}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    config_rule_name: String,
    resource_type: Option<String>,
}

/// The rule's exceptions stay, so that they also apply to its next configuration.
pub struct DeleteRemediationConfiguration;

impl ResourceOperation for DeleteRemediationConfiguration {
    operation!(DeleteRemediationConfiguration, DeleteRequest, Access::Write, REMEDIATION);

    fn name(request: &DeleteRequest) -> &str {
        &request.config_rule_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let rule = &request.config_rule_name;
        let keys = RuleKeys { scope: &call.scope, rule };
        let plan = || async {
            let stored = get(ctx, call, rule).await?;
            let settings = stored.record.settings()?;
            if request.resource_type.as_ref().is_some_and(|kind| !settings.applies_to(kind)) {
                return Err((REMEDIATION.not_found)(rule));
            }
            check_rule(ctx, call, rule).await?;
            // Whatever queues a run also writes the marker.
            let marker = ctx.store().find::<Pending>(call, keys.pending()).await?;
            if ctx.store().all::<Run>(call, &keys.runs()).await?.iter().any(|run| run.state.is_active()) {
                let message = format!("Remediation for the rule {rule} is in progress. Retry when it has finished.");
                return Err(error("RemediationInProgressException", message));
            }
            Ok(Change {
                compares: vec![stored.unchanged(), unchanged(keys.pending(), marker.as_ref())],
                ops: vec![stored.delete(), delete_prefix(keys.runs()), Op::Delete { key: keys.pending() }],
                response: json!({}),
            })
        };
        ctx.commit(call, plan).await
    }
}
