//! Encrypt, Decrypt, ReEncrypt.

use crate::conditions;
use crate::on_key::policy_of;
use crate::prelude::*;
use breakwater_aws::ResourcePolicy;
use breakwater_kms_contract::Keys;
use breakwater_kms_contract::message::Secret;

/// The algorithm that is asked for, where the key has it.
fn algorithm(key: &Key, asked: Option<&str>) -> Result<Algorithm, AwsError> {
    let name = asked.unwrap_or("SYMMETRIC_DEFAULT");
    let can = key.record.spec.algorithms(KeyUsage::EncryptDecrypt);
    Algorithm::of(name).filter(|algorithm| can.contains(algorithm)).ok_or_else(|| {
        let message = format!("Algorithm {name} is incompatible with key spec {}.", key.record.spec.name());
        AwsError::client("InvalidKeyUsageException", message)
    })
}

/// Asymmetric keys have no room for a context.
fn context(algorithm: Algorithm, given: Option<EncryptionContext>) -> Result<EncryptionContext, AwsError> {
    let context = given.unwrap_or_default();
    if algorithm != Algorithm::SymmetricDefault && !context.0.is_empty() {
        let message = format!("Algorithm {} can't use an EncryptionContext.", algorithm.name());
        return Err(AwsError::validation(message));
    }
    Ok(context)
}

fn must_fit(key: &Key, algorithm: Algorithm, bytes: usize) -> Result<(), AwsError> {
    let most = key.record.spec.plaintext_max(algorithm);
    if bytes <= most {
        return Ok(());
    }
    let message = format!(
        "Algorithm {} and key spec {} cannot encrypt data larger than {most} bytes.",
        algorithm.name(),
        key.record.spec.name()
    );
    Err(AwsError::validation(message))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EncryptRequest {
    key_id: String,
    plaintext: Blob,
    encryption_context: Option<EncryptionContext>,
    encryption_algorithm: Option<String>,
    dry_run: Option<bool>,
}

pub struct Encrypt;

impl OnKey for Encrypt {
    type Request = EncryptRequest;
    const NAME: &'static str = "Encrypt";
    const ACTION: &'static str = "kms:Encrypt";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &EncryptRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &EncryptRequest, keys: &mut ConditionKeys) {
        conditions::of_context(request.encryption_context.as_ref(), keys);
        keys.set("kms:EncryptionAlgorithm", request.encryption_algorithm.as_deref().unwrap_or("SYMMETRIC_DEFAULT"));
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: EncryptRequest,
    ) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        let algorithm = algorithm(&key, request.encryption_algorithm.as_deref())?;
        must_fit(&key, algorithm, request.plaintext.0.len())?;
        let context = context(algorithm, request.encryption_context)?;
        dry_run(request.dry_run)?;
        let plaintext = Secret(request.plaintext.0);
        let sealed = ctx.keys.encrypt(&key, algorithm, &context, plaintext, call.deadline).await?;
        Ok(json!({"CiphertextBlob": Blob::text(&sealed), "KeyId": key.arn, "EncryptionAlgorithm": algorithm.name()}))
    }
}

/// The key that a ciphertext is to be opened with: the one that is named, or else the one that made it.
fn opening_key(ctx: &Context, call: &Call, named: Option<&str>, ciphertext: &Blob) -> Result<Arc<Key>, AwsError> {
    let account = &call.principal.account;
    let Some(named) = named else { return ctx.keys.of_ciphertext(account, &ciphertext.0) };
    let key = ctx.keys.named(account, named)?;
    if key.record.spec == KeySpec::SymmetricDefault {
        let made_by = ctx.keys.of_ciphertext(account, &ciphertext.0)?;
        if made_by.arn != key.arn {
            let message = "The key ID in the request does not identify a CMK that can perform this operation.";
            return Err(AwsError::client("IncorrectKeyException", message));
        }
    }
    Ok(key)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DecryptRequest {
    ciphertext_blob: Blob,
    encryption_context: Option<EncryptionContext>,
    key_id: Option<String>,
    encryption_algorithm: Option<String>,
    dry_run: Option<bool>,
}

pub struct Decrypt;

impl OnKey for Decrypt {
    type Request = DecryptRequest;
    const NAME: &'static str = "Decrypt";
    const ACTION: &'static str = "kms:Decrypt";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &DecryptRequest) -> &str {
        request.key_id.as_deref().unwrap_or_default()
    }

    fn find(ctx: &Context, call: &Call, request: &DecryptRequest) -> Result<Arc<Key>, AwsError> {
        opening_key(ctx, call, request.key_id.as_deref(), &request.ciphertext_blob)
    }

    fn conditions(request: &DecryptRequest, keys: &mut ConditionKeys) {
        conditions::of_context(request.encryption_context.as_ref(), keys);
        keys.set("kms:EncryptionAlgorithm", request.encryption_algorithm.as_deref().unwrap_or("SYMMETRIC_DEFAULT"));
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: DecryptRequest,
    ) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        let algorithm = algorithm(&key, request.encryption_algorithm.as_deref())?;
        let context = context(algorithm, request.encryption_context)?;
        dry_run(request.dry_run)?;
        let opened = ctx.keys.decrypt(&key, algorithm, &context, &request.ciphertext_blob.0, call.deadline).await?;
        Ok(json!({"KeyId": key.arn, "Plaintext": Blob::text(&opened.0), "EncryptionAlgorithm": algorithm.name()}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReEncryptRequest {
    ciphertext_blob: Blob,
    source_encryption_context: Option<EncryptionContext>,
    source_key_id: Option<String>,
    destination_key_id: String,
    destination_encryption_context: Option<EncryptionContext>,
    source_encryption_algorithm: Option<String>,
    destination_encryption_algorithm: Option<String>,
    dry_run: Option<bool>,
}

impl ReEncryptRequest {
    fn keys(&self, ctx: &Context, call: &Call) -> Result<(Arc<Key>, Arc<Key>), AwsError> {
        let from = opening_key(ctx, call, self.source_key_id.as_deref(), &self.ciphertext_blob)?;
        Ok((from, ctx.keys.named(&call.principal.account, &self.destination_key_id)?))
    }
}

/// Needs a right for each of two keys, each with a policy of its own.
pub struct ReEncrypt;

impl Operation for ReEncrypt {
    type Context = Context;
    type Request = ReEncryptRequest;
    type Response = Value;
    const NAME: &'static str = "ReEncrypt";
    const ACTION: &'static str = "kms:ReEncryptFrom";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const READ_ONLY: bool = true;
    const RESOURCE_TYPE: &'static str = "key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:ReEncryptTo"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ReEncryptRequest) -> Result<(), AwsError> {
        if request.keys(ctx, call).is_err() {
            ctx.make_managed(call, &request.destination_key_id).await?;
            ctx.catch_up(call).await?;
        }
        request.keys(ctx, call).map(|_| ())
    }

    fn parts<'r>(ctx: &Context, call: &Call, request: &'r ReEncryptRequest) -> Vec<breakwater_aws::Part<'r>> {
        let Ok((from, to)) = request.keys(ctx, call) else { return vec![] };
        let part = |action, key: &Arc<Key>, context: Option<&'r EncryptionContext>| breakwater_aws::Part {
            action,
            resource: Arn::raw(key.arn.clone()),
            conditions: Box::new(move |keys: &mut ConditionKeys| conditions::of_context(context, keys)),
            policy: Some(policy_of(key)),
            owner: None,
        };
        vec![
            part(Self::ACTION, &from, request.source_encryption_context.as_ref()),
            part("kms:ReEncryptTo", &to, request.destination_encryption_context.as_ref()),
        ]
    }

    fn resource_policy(_ctx: &Context, _call: &Call, _request: &ReEncryptRequest) -> Option<ResourcePolicy> {
        None
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ReEncryptRequest) -> Vec<Arn> {
        vec![]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ReEncryptRequest) -> Result<Value, AwsError> {
        let (from, to) = request.keys(ctx, call)?;
        from.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        to.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        let opened_by = algorithm(&from, request.source_encryption_algorithm.as_deref())?;
        let sealed_by = algorithm(&to, request.destination_encryption_algorithm.as_deref())?;
        let source = context(opened_by, request.source_encryption_context)?;
        let destination = context(sealed_by, request.destination_encryption_context)?;
        dry_run(request.dry_run)?;
        let opening = Keys::decrypt_request(&from, opened_by, &source, &request.ciphertext_blob.0)?;
        let sealed = ctx.keys.re_encrypt(opening, &to, sealed_by, &destination, call.deadline).await?;
        Ok(json!({
            "CiphertextBlob": Blob::text(&sealed),
            "SourceKeyId": from.arn,
            "KeyId": to.arn,
            "SourceEncryptionAlgorithm": opened_by.name(),
            "DestinationEncryptionAlgorithm": sealed_by.name(),
        }))
    }
}
