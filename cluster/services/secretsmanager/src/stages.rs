//! ListSecretVersionIds, UpdateSecretVersionStage.

use crate::prelude::*;
use crate::versions::CURRENT;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    secret_id: String,
    max_results: Option<usize>,
    next_token: Option<String>,
    include_deprecated: Option<bool>,
}

pub struct ListSecretVersionIds;

impl OnSecret for ListSecretVersionIds {
    secret_operation!(ListSecretVersionIds, ListRequest, Access::Read);

    async fn handle(_: &Arc<Context>, _: &Call, secret: Secret, request: ListRequest) -> Result<Value, AwsError> {
        let with_deprecated = request.include_deprecated.unwrap_or(false);
        let versions = secret.record.versions.iter().enumerate();
        let versions =
            versions.filter(|(_, version)| with_deprecated || !version.stages.is_empty()).map(|(n, version)| {
                let keys = version.keys().into_iter();
                let keys: Vec<String> =
                    keys.map(|key| if key.is_default { "DefaultEncryptionKey".to_owned() } else { key.arn }).collect();
                let mut description = json!({
                    "VersionId": version.id,
                    "CreatedDate": seconds(version.created_unix_ms),
                    "KmsKeyIds": keys,
                });
                if !version.stages.is_empty() {
                    description["VersionStages"] = json!(version.stages);
                }
                (format!("{n:08}"), description)
            });
        let page = API.page(versions.collect(), request.next_token.as_deref(), request.max_results)?;
        let mut response = API.page_response("Versions", page, |version| version);
        (response["ARN"], response["Name"]) = (secret.arn.into(), secret.record.name.into());
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    secret_id: String,
    version_stage: String,
    remove_from_version_id: Option<String>,
    move_to_version_id: Option<String>,
}

pub struct UpdateSecretVersionStage;

impl OnSecret for UpdateSecretVersionStage {
    secret_operation!(UpdateSecretVersionStage, UpdateRequest, Access::Write);
    const CONDITION_KEYS: &'static [&'static str] = &["secretsmanager:VersionStage"];

    fn conditions(request: &UpdateRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        keys.set("secretsmanager:VersionStage", request.version_stage.as_str());
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: UpdateRequest,
    ) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        secret.must_be_customer_managed()?;
        let (stage, to) = (&request.version_stage, request.move_to_version_id.as_deref());
        let now = ctx.clock.unix_ms();
        ctx.change(call, &secret, |record| {
            if to.is_some_and(|to| record.version(to).is_none()) {
                return Err(not_found());
            }
            let holder = record.staged(stage).map(|version| version.id.clone());
            if let Some(holder) = holder.filter(|holder| Some(holder.as_str()) != to)
                && request.remove_from_version_id.as_ref() != Some(&holder)
            {
                return Err(invalid_parameter(format!(
                    "The parameter RemoveFromVersionId can't be empty. Staging label {stage} is currently attached to \
                     version {holder}, so you must explicitly reference that version in RemoveFromVersionId."
                )));
            }
            if stage == CURRENT && to.is_none() {
                return Err(invalid_parameter("You can't remove the staging label AWSCURRENT from a secret."));
            }
            record.move_stage(stage, to);
            record.changed_unix_ms = now;
            Ok((secret.response(), vec![]))
        })
        .await
    }
}
