//! GetSecretValue, PutSecretValue.

use crate::prelude::*;
use crate::versions::{CURRENT, RequestValue, add_value, version_id};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    secret_id: String,
    version_id: Option<String>,
    version_stage: Option<String>,
    /// The ARNs of the keys that the caller may decrypt the version with.
    #[serde(skip)]
    allowed_keys: Vec<String>,
}

pub struct GetSecretValue;

impl Context {
    /// Returns GetSecretValue's response for a version, which it decrypts with one of `allowed_keys`.
    pub async fn value(
        &self,
        call: &Call,
        secret: &Secret,
        id: Option<&str>,
        stage: Option<&str>,
        allowed_keys: &[String],
    ) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        let version = secret.record.selected(id, stage).ok_or_else(|| {
            let which = match id {
                Some(id) => format!("VersionId: {id}"),
                None => format!("staging label: {}", stage.unwrap_or(CURRENT)),
            };
            let message = format!("Secrets Manager can't find the specified secret value for {which}");
            AwsError::client("ResourceNotFoundException", message)
        })?;
        let plaintext = self.open_with(call, secret, version, allowed_keys).await?;
        let mut response = secret.response();
        response["VersionId"] = version.id.as_str().into();
        response["VersionStages"] = json!(version.stages);
        response["CreatedDate"] = seconds(version.created_unix_ms);
        add_value(&plaintext, &mut response)?;
        self.record_access(call, secret).await;
        Ok(response)
    }

    /// Stores `LastAccessedDate`, at most once a day. A failure doesn't fail the read.
    async fn record_access(&self, call: &Call, secret: &Secret) {
        let today = Some(self.clock.unix_s().div_euclid(86_400) * 86_400);
        if secret.record.accessed_unix_s == today {
            return;
        }
        let plan = || async {
            let mut stored = self.reread(call, secret).await?;
            stored.record.accessed_unix_s = today;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: () })
        };
        if let Err(e) = self.store().note(call, plan).await {
            tracing::debug!(secret = secret.arn, error = %e, "failed to store the date of access, the next read retries");
        }
    }
}

impl OnSecret for GetSecretValue {
    secret_operation!(GetSecretValue, GetRequest, Access::Read);
    const KEY_USE: KeyUse = KeyUse::Decrypts;
    const CONDITION_KEYS: &'static [&'static str] = &["secretsmanager:VersionId", "secretsmanager:VersionStage"];

    fn version<'s>(request: &GetRequest, secret: &'s SecretRecord) -> Option<&'s VersionRecord> {
        secret.selected(request.version_id.as_deref(), request.version_stage.as_deref())
    }

    fn set_decryption_keys(request: &mut GetRequest, keys: Vec<String>) {
        request.allowed_keys = keys;
    }

    fn conditions(request: &GetRequest, _key: Option<&Key>, keys: &mut ConditionKeys) {
        if let Some(id) = &request.version_id {
            keys.set("secretsmanager:VersionId", id.as_str());
        }
    }

    /// A version that is requested only by its id counts under its own label. If it counted as current, a policy that
    /// allows only the current version would allow them all.
    fn stored_conditions(request: &GetRequest, secret: &SecretRecord, keys: &mut ConditionKeys) {
        let stage = match (&request.version_stage, &request.version_id) {
            (Some(stage), _) => Some(stage.as_str()),
            (None, None) => Some(CURRENT),
            (None, Some(id)) => secret.version(id).and_then(|version| {
                version.stages.iter().find(|stage| *stage == CURRENT).or(version.stages.first()).map(String::as_str)
            }),
        };
        if let Some(stage) = stage {
            keys.set("secretsmanager:VersionStage", stage);
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: GetRequest) -> Result<Value, AwsError> {
        let (id, stage) = (request.version_id.as_deref(), request.version_stage.as_deref());
        ctx.value(call, &secret, id, stage, &request.allowed_keys).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    secret_id: String,
    client_request_token: Option<String>,
    secret_binary: Option<Blob>,
    secret_string: Option<String>,
    version_stages: Option<Vec<String>>,
}

pub struct PutSecretValue;

impl OnSecret for PutSecretValue {
    secret_operation!(PutSecretValue, PutRequest, Access::Write);
    const KEY_USE: KeyUse = KeyUse::Encrypts;

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: PutRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        secret.must_be_customer_managed()?;
        let plaintext = RequestValue { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        let plaintext =
            plaintext.ok_or_else(|| invalid_request("You must provide either SecretString or SecretBinary."))?;
        let version = version_id(request.client_request_token);
        let stages = request.version_stages.unwrap_or_else(|| vec![CURRENT.to_owned()]);
        let mut response = secret.response();
        response["VersionId"] = version.as_str().into();
        if ctx.is_repeated(call, &secret, &version, &plaintext).await? {
            response["VersionStages"] = json!(secret.record.version(&version).map(|version| &version.stages));
            return Ok(response);
        }
        let of = (&secret.scope, &secret.record.id, secret.arn.as_str());
        let sealed = ctx.seal(call, of, secret.record.kms_key.as_deref(), version.clone(), &plaintext).await?;
        let now = ctx.clock.unix_ms();
        ctx.change(call, &secret, |record| {
            record.must_have_key_of(&secret.record)?;
            record.changed_unix_ms = now;
            let ops = record.add(&secret.scope, &sealed, &stages)?;
            let mut response = response.clone();
            response["VersionStages"] = json!(record.version(&version).map(|version| &version.stages));
            Ok((response, ops))
        })
        .await
    }
}
