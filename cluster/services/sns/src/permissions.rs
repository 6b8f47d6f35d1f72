//! AddPermission and RemovePermission: statements of a topic's policy.

use crate::admission::admit;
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

/// Changes the statements of a topic's policy. The ids of its principals stay valid, because only accounts are added.
async fn edit_statements(
    ctx: &Context,
    call: &Call,
    arn: &str,
    edit: impl Fn(&mut Vec<Value>, String) -> Result<(), AwsError> + Send + Sync,
) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let (scope, mut stored) = ctx.topic(call, arn).await?;
        let before = stored.record.clone();
        let topic = &mut stored.record;
        let mut policy = match topic.attributes.remove("Policy") {
            Some(text) => serde_json::from_str(&text).map_err(AwsError::internal)?,
            None => default_policy(&scope, &topic.name),
        };
        let mut statements = match policy["Statement"].take() {
            Value::Array(statements) => statements,
            single => vec![single],
        };
        edit(&mut statements, Namespace(&scope).topic_arn(&topic.name))?;
        // A policy without statements is invalid and would deny everything, so the default policy applies again.
        if statements.is_empty() {
            topic.principal_ids.clear();
        } else {
            policy["Statement"] = statements.into();
            topic.attributes.insert("Policy".to_owned(), policy.to_string());
        }
        admit(call, &scope, Some(&before), topic).await?;
        Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
    })
    .await
}

pub struct AddPermission;

impl ResourceOperation for AddPermission {
    operation!(AddPermission, AddRequest, Access::PermissionsManagement, TOPIC);

    fn name(request: &AddRequest) -> &str {
        &request.topic_arn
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
        edit_statements(ctx, call, &request.topic_arn, |statements, topic_arn| {
            if statements.iter().any(|statement| statement["Sid"] == request.label) {
                return Err(invalid("Statement already exists"));
            }
            statements.push(json!({
                "Sid": request.label,
                "Effect": "Allow",
                "Principal": {"AWS": request.accounts.iter().map(|id| format!("arn:aws:iam::{id}:root")).collect::<Vec<_>>()},
                "Action": request.action_name.iter().map(|name| format!("SNS:{name}")).collect::<Vec<_>>(),
                "Resource": topic_arn,
            }));
            Ok(())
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

impl ResourceOperation for RemovePermission {
    operation!(RemovePermission, RemoveRequest, Access::PermissionsManagement, TOPIC);

    fn name(request: &RemoveRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        edit_statements(ctx, call, &request.topic_arn, |statements, _| {
            statements.retain(|statement| statement["Sid"] != request.label);
            Ok(())
        })
        .await
    }
}
