//! PutExternalEvaluation: the results of process checks, which are rules that people evaluate.

use crate::context::RULE;
use crate::prelude::*;
use crate::record::{Compliance, Evaluation, Rule};
use crate::remediation::{self, invalid, unchanged};

/// Longer ids could exceed the length of a key. The model's bound counts characters.
const RESOURCE_BYTES_MAX: usize = 1_024;

pub fn is_process_check(definition: &Value) -> bool {
    definition["Source"]["Owner"] == "AWS" && definition["Source"]["SourceIdentifier"] == "AWS_CONFIG_PROCESS_CHECK"
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    config_rule_name: String,
    external_evaluation: ExternalEvaluation,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ExternalEvaluation {
    compliance_resource_type: String,
    compliance_resource_id: String,
    compliance_type: String,
    #[serde(default)]
    annotation: String,
    ordering_timestamp: f64,
}

pub struct PutExternalEvaluation;

impl ResourceOperation for PutExternalEvaluation {
    operation!(PutExternalEvaluation, Request, Access::Write, RULE);

    fn name(request: &Request) -> &str {
        &request.config_rule_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (name, external) = (&request.config_rule_name, request.external_evaluation);
        let compliance = [Compliance::Compliant, Compliance::NonCompliant, Compliance::NotApplicable]
            .into_iter()
            .find(|compliance| compliance.name() == external.compliance_type);
        let result = Evaluation {
            rule: name.clone(),
            kind: external.compliance_resource_type,
            id: external.compliance_resource_id,
            compliance: compliance.ok_or_else(|| invalid("An evaluation can't have the type INSUFFICIENT_DATA."))?,
            captured_unix_ms: (external.ordering_timestamp * 1_000.0).round() as i64,
            recorded_unix_ms: ctx.clock.unix_ms(),
            annotation: external.annotation,
        };
        if result.kind.len() + result.id.len() > RESOURCE_BYTES_MAX {
            return Err(invalid(format!("The resource's type and id have at most {RESOURCE_BYTES_MAX} bytes.")));
        }
        let key = Keys(&call.scope).result(name, &result.kind, &result.id);
        let plan = || async {
            let rule = ctx.get::<Rule>(call, name).await?;
            if !is_process_check(&rule.record.definition()) {
                return Err(invalid(format!("The rule {name} is not a process check.")));
            }
            let previous = ctx.store().find::<Evaluation>(call, key.clone()).await?;
            let is_outdated =
                previous.as_ref().is_some_and(|old| old.record.captured_unix_ms > result.captured_unix_ms);
            let mut ops = Vec::new();
            match result.compliance {
                _ if is_outdated => {}
                Compliance::NotApplicable => ops.push(Op::Delete { key: key.clone() }),
                Compliance::Compliant => ops.push(put(key.clone(), &result)?),
                Compliance::NonCompliant => {
                    ops.push(put(key.clone(), &result)?);
                    ops.extend(remediation::on_noncompliant(ctx, &call.scope, name)?);
                }
            }
            Ok(Change {
                compares: vec![rule.unchanged(), unchanged(key.clone(), previous.as_ref())],
                ops,
                response: json!({}),
            })
        };
        ctx.commit(call, plan).await
    }
}
