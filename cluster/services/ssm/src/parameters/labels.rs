//! LabelParameterVersion, UnlabelParameterVersion.

use super::record::parameter_key;
use crate::prelude::*;

const LABELS_MAX: usize = 10;

fn is_label(label: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
    let lower = label.to_lowercase();
    let is_reserved =
        lower.starts_with("aws") || lower.starts_with("ssm") || label.starts_with(|c: char| c.is_ascii_digit());
    !label.is_empty() && label.len() <= 100 && label.bytes().all(is_plain) && !is_reserved
}

fn must_have(record: &ParameterRecord, number: u64) -> Result<(), AwsError> {
    if (record.oldest..=record.newest.number).contains(&number) {
        return Ok(());
    }
    let message = format!(
        "Systems Manager could not find version {number} of {}. Verify the version and try again.",
        record.name
    );
    Err(AwsError::client("ParameterVersionNotFound", message))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    name: String,
    parameter_version: Option<u64>,
    labels: Vec<String>,
}

pub struct LabelParameterVersion;

impl Operation for LabelParameterVersion {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "LabelParameterVersion";
    const ACTION: &'static str = "ssm:LabelParameterVersion";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        vec![arn_of(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let at = parameter_key(&call.scope, &name_of(&call.scope, &request.name).0);
        let (good, bad): (Vec<&String>, Vec<&String>) = request.labels.iter().partition(|label| is_label(label));
        ctx.commit(call, || async {
            let mut found = ctx.store().find::<ParameterRecord>(call, at.clone()).await?.ok_or_else(not_found)?;
            let number = request.parameter_version.unwrap_or(found.record.newest.number);
            must_have(&found.record, number)?;
            found.record.labels.extend(good.iter().map(|label| ((*label).clone(), number)));
            if found.record.labels_of(number).len() > LABELS_MAX {
                let message = format!("A parameter version can have a maximum of {LABELS_MAX} labels.");
                return Err(AwsError::client("ParameterVersionLabelLimitExceeded", message));
            }
            let response = json!({"InvalidLabels": bad, "ParameterVersion": number});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
        })
        .await
    }
}

pub struct UnlabelParameterVersion;

impl Operation for UnlabelParameterVersion {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "UnlabelParameterVersion";
    const ACTION: &'static str = "ssm:UnlabelParameterVersion";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";

    fn resources(_ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        vec![arn_of(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let at = parameter_key(&call.scope, &name_of(&call.scope, &request.name).0);
        ctx.commit(call, || async {
            let mut found = ctx.store().find::<ParameterRecord>(call, at.clone()).await?.ok_or_else(not_found)?;
            let number = request.parameter_version.unwrap_or(found.record.newest.number);
            must_have(&found.record, number)?;
            let has = |label: &&String| found.record.labels.get(*label) == Some(&number);
            let (removed, invalid): (Vec<&String>, Vec<&String>) = request.labels.iter().partition(has);
            let response = json!({"RemovedLabels": removed, "InvalidLabels": invalid});
            found.record.labels.retain(|label, of| *of != number || !request.labels.contains(label));
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
        })
        .await
    }
}
