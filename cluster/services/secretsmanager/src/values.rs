//! GetSecretValue, PutSecretValue.

use crate::prelude::*;
use crate::versions::{CURRENT, Given, show, version_id};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    secret_id: String,
    version_id: Option<String>,
    version_stage: Option<String>,
}

pub struct GetSecretValue;

impl Context {
    /// A version's value, as GetSecretValue answers it.
    pub async fn value(
        &self,
        call: &Call,
        secret: &Secret,
        id: Option<&str>,
        stage: Option<&str>,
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
        let plain = self.open(call, secret, version).await?;
        let mut response = named(secret);
        response["VersionId"] = version.id.as_str().into();
        response["VersionStages"] = json!(version.stages);
        response["CreatedDate"] = seconds(version.created_unix_ms);
        show(&plain, &mut response)?;
        self.note_access(call, secret).await;
        Ok(response)
    }

    /// Once a day; a failure costs the date alone.
    async fn note_access(&self, call: &Call, secret: &Secret) {
        let now = self.clock.unix_s();
        if secret.record.is_read_today(now) {
            return;
        }
        let key = crate::record::secret_key(&secret.scope, &secret.record.name);
        let store = self.store();
        let noted = store.note(call, || async {
            let found = store.find::<SecretRecord>(call, key.clone()).await?;
            let mut found = found.filter(|found| found.record.id == secret.record.id).ok_or_else(not_found)?;
            found.record.read_today(now);
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: () })
        });
        if let Err(e) = noted.await {
            tracing::debug!(error = %e, "the day of a secret's last use isn't noted");
        }
    }
}

impl OnSecret for GetSecretValue {
    type Request = GetRequest;
    const NAME: &'static str = "GetSecretValue";
    const ACTION: &'static str = "secretsmanager:GetSecretValue";
    const ACCESS: Access = Access::Read;
    const USES_KEY: UsesKey = UsesKey::Opens;

    fn id(request: &GetRequest) -> &str {
        &request.secret_id
    }

    fn version<'s>(request: &GetRequest, secret: &'s SecretRecord) -> Option<&'s VersionRecord> {
        secret.selected(request.version_id.as_deref(), request.version_stage.as_deref())
    }

    fn conditions(request: &GetRequest, keys: &mut ConditionKeys) {
        if let Some(id) = &request.version_id {
            keys.set("secretsmanager:VersionId", id.as_str());
        }
        keys.set("secretsmanager:VersionStage", request.version_stage.as_deref().unwrap_or(CURRENT));
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: GetRequest) -> Result<Value, AwsError> {
        ctx.value(call, &secret, request.version_id.as_deref(), request.version_stage.as_deref()).await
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
    type Request = PutRequest;
    const NAME: &'static str = "PutSecretValue";
    const ACTION: &'static str = "secretsmanager:PutSecretValue";
    const ACCESS: Access = Access::Write;
    const USES_KEY: UsesKey = UsesKey::Seals;

    fn id(request: &PutRequest) -> &str {
        &request.secret_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, request: PutRequest) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        secret.must_be_customers()?;
        let plain = Given { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        let plain = plain.ok_or_else(|| invalid_request("You must provide either SecretString or SecretBinary."))?;
        let version = version_id(request.client_request_token);
        let stages = request.version_stages.unwrap_or_else(|| vec![CURRENT.to_owned()]);
        let mut response = named(&secret);
        response["VersionId"] = version.as_str().into();
        if ctx.is_repeated(call, &secret, &version, &plain).await? {
            response["VersionStages"] = json!(secret.record.version(&version).map(|version| &version.stages));
            return Ok(response);
        }
        let of = (&secret.scope, &secret.record.id, secret.arn.as_str());
        let sealed = ctx.seal(call, of, secret.record.kms_key.as_deref(), version.clone(), &plain).await?;
        let now = ctx.clock.unix_ms();
        ctx.change(call, &secret, |record| {
            record.changed_unix_ms = now;
            let ops = record.add(&secret.scope, &sealed, &stages)?;
            let mut response = response.clone();
            response["VersionStages"] = json!(record.version(&version).map(|version| &version.stages));
            Ok((response, ops))
        })
        .await
    }
}
