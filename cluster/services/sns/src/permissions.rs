//! AddPermission and RemovePermission: statements of a topic's policy.

use crate::attributes::default_policy;
use crate::prelude::*;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddRequest {
    topic_arn: String,
    label: String,
    #[serde(rename = "AWSAccountId")]
    accounts: Vec<String>,
    action_name: Vec<String>,
}

fn policy(call: &Call, topic: &Topic) -> Result<Value, AwsError> {
    let Some(text) = topic.attributes.get("Policy") else { return Ok(default_policy(&call.scope, &topic.name)) };
    let mut policy: Value = serde_json::from_str(text).map_err(AwsError::internal)?;
    // A single one may stand without a list.
    if policy["Statement"].is_object() {
        policy["Statement"] = json!([policy["Statement"].take()]);
    }
    Ok(policy)
}

pub struct AddPermission;

impl OnTopic for AddPermission {
    on_topic!(AddPermission, AddRequest, Access::PermissionsManagement);

    fn arn(_call: &Call, request: &AddRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        let is_account = |id: &String| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_digit());
        if request.accounts.is_empty() || !request.accounts.iter().all(is_account) {
            return Err(invalid("AWSAccountId"));
        }
        let is_action = |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphabetic());
        if request.action_name.is_empty() || !request.action_name.iter().all(is_action) {
            return Err(invalid("Policy statement action out of service scope!"));
        }
        ctx.commit(call, || async {
            let mut found = ctx.topic(call, &request.topic_arn).await?;
            let mut policy = policy(call, &found.record)?;
            let statements = policy["Statement"].as_array_mut().ok_or_else(|| AwsError::internal("a policy without statements"))?;
            if statements.iter().any(|statement| statement["Sid"] == request.label) {
                return Err(invalid("Statement already exists"));
            }
            statements.push(json!({
                "Sid": request.label,
                "Effect": "Allow",
                "Principal": {"AWS": request.accounts.iter().map(|id| format!("arn:aws:iam::{id}:root")).collect::<Vec<_>>()},
                "Action": request.action_name.iter().map(|name| format!("SNS:{name}")).collect::<Vec<_>>(),
                "Resource": Place(&call.scope).topic_arn(&found.record.name),
            }));
            found.record.attributes.insert("Policy".to_owned(), policy.to_string());
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoveRequest {
    topic_arn: String,
    label: String,
}

pub struct RemovePermission;

impl OnTopic for RemovePermission {
    on_topic!(RemovePermission, RemoveRequest, Access::PermissionsManagement);

    fn arn(_call: &Call, request: &RemoveRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = ctx.topic(call, &request.topic_arn).await?;
            let mut policy = policy(call, &found.record)?;
            if let Some(statements) = policy["Statement"].as_array_mut() {
                statements.retain(|statement| statement["Sid"] != request.label);
            }
            found.record.attributes.insert("Policy".to_owned(), policy.to_string());
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}
