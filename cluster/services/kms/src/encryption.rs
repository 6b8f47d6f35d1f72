//! Encrypt, Decrypt, ReEncrypt.

use crate::on_key::{condition_keys, permission, unresolved};
use crate::prelude::*;
use breakwater_kms_contract::Keys;
use breakwater_kms_contract::message::Secret;
use breakwater_resources::Names;

/// Sets the condition keys of an operation that encrypts or decrypts.
pub fn conditions(algorithm: Option<&str>, context: Option<&EncryptionContext>, keys: &mut ConditionKeys) {
    keys.set("kms:EncryptionAlgorithm", algorithm.unwrap_or("SYMMETRIC_DEFAULT"));
    if let Some(context) = context {
        context.set_conditions(keys);
    }
}

/// Returns the requested algorithm, if the key supports it.
fn algorithm(key: &Key, requested: Option<&str>) -> Result<Algorithm, AwsError> {
    let name = requested.unwrap_or("SYMMETRIC_DEFAULT");
    let supported = key.record.spec.algorithms(KeyUsage::EncryptDecrypt);
    Algorithm::of(name).filter(|algorithm| supported.contains(algorithm)).ok_or_else(|| {
        let message = format!("Algorithm {name} is incompatible with key spec {}.", key.record.spec.name());
        AwsError::client("InvalidKeyUsageException", message)
    })
}

/// Asymmetric algorithms don't support an encryption context.
fn context(algorithm: Algorithm, given: Option<EncryptionContext>) -> Result<EncryptionContext, AwsError> {
    let context = given.unwrap_or_default();
    if algorithm != Algorithm::SymmetricDefault && !context.0.is_empty() {
        let message = format!("Algorithm {} can't use an EncryptionContext.", algorithm.name());
        return Err(AwsError::validation(message));
    }
    Ok(context)
}

fn must_fit(key: &Key, algorithm: Algorithm, bytes: usize) -> Result<(), AwsError> {
    let bytes_max = key.record.spec.plaintext_max(algorithm);
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!(
        "Algorithm {} and key spec {} cannot encrypt data larger than {bytes_max} bytes.",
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
    grant_tokens: Option<Vec<String>>,
}

pub struct Encrypt;

impl OnKey for Encrypt {
    key_operation!(Encrypt, EncryptRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn conditions(request: &EncryptRequest, keys: &mut ConditionKeys) {
        conditions(request.encryption_algorithm.as_deref(), request.encryption_context.as_ref(), keys);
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

fn required(ciphertext: Option<&Blob>) -> Result<&[u8], AwsError> {
    ciphertext.map(|blob| &blob.0[..]).ok_or_else(|| AwsError::validation("CiphertextBlob is required."))
}

/// Whether the request is a dry run that only checks the permissions on the key that it names.
fn ignores_ciphertext(dry_run: Option<bool>, modifiers: Option<&[String]>) -> bool {
    dry_run == Some(true) && modifiers.unwrap_or_default().iter().any(|modifier| modifier == "IGNORE_CIPHERTEXT")
}

/// Returns the key that the request names. If `key_id` is empty, that is the key that encrypted the ciphertext.
fn decryption_key(
    ctx: &Context,
    call: &Call,
    key_id: &str,
    ciphertext: Option<&Blob>,
    ignores_ciphertext: bool,
) -> Result<Arc<Key>, AwsError> {
    let account = &call.principal.account;
    if key_id.is_empty() {
        return ctx.keys.of_ciphertext(account, required(ciphertext)?);
    }
    let key = ctx.keys.named(account, key_id)?;
    if key.record.spec == KeySpec::SymmetricDefault && !ignores_ciphertext {
        let encrypted_by = ctx.keys.of_ciphertext(account, required(ciphertext)?)?;
        if encrypted_by.arn != key.arn {
            let message = "The key ID in the request does not identify a CMK that can perform this operation.";
            return Err(AwsError::client("IncorrectKeyException", message));
        }
    }
    Ok(key)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DecryptRequest {
    ciphertext_blob: Option<Blob>,
    encryption_context: Option<EncryptionContext>,
    #[serde(default)]
    key_id: String,
    dry_run_modifiers: Option<Vec<String>>,
    encryption_algorithm: Option<String>,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

pub struct Decrypt;

impl OnKey for Decrypt {
    key_operation!(Decrypt, DecryptRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn find(ctx: &Context, call: &Call, request: &DecryptRequest) -> Result<Arc<Key>, AwsError> {
        let ignored = ignores_ciphertext(request.dry_run, request.dry_run_modifiers.as_deref());
        decryption_key(ctx, call, &request.key_id, request.ciphertext_blob.as_ref(), ignored)
    }

    fn conditions(request: &DecryptRequest, keys: &mut ConditionKeys) {
        conditions(request.encryption_algorithm.as_deref(), request.encryption_context.as_ref(), keys);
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
        let ciphertext = required(request.ciphertext_blob.as_ref())?;
        let plaintext = ctx.keys.decrypt(&key, algorithm, &context, ciphertext, call.deadline).await?;
        Ok(json!({"KeyId": key.arn, "Plaintext": Blob::text(&plaintext.0), "EncryptionAlgorithm": algorithm.name()}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReEncryptRequest {
    ciphertext_blob: Option<Blob>,
    source_encryption_context: Option<EncryptionContext>,
    #[serde(default)]
    source_key_id: String,
    destination_key_id: String,
    destination_encryption_context: Option<EncryptionContext>,
    source_encryption_algorithm: Option<String>,
    destination_encryption_algorithm: Option<String>,
    dry_run: Option<bool>,
    dry_run_modifiers: Option<Vec<String>>,
    grant_tokens: Option<Vec<String>>,
    /// The source key and the destination key, resolved once for both authorization and the handler.
    #[serde(skip)]
    keys: Option<(Arc<Key>, Arc<Key>)>,
}

impl ReEncryptRequest {
    fn resolve(&self, ctx: &Context, call: &Call) -> Result<(Arc<Key>, Arc<Key>), AwsError> {
        let ignored = ignores_ciphertext(self.dry_run, self.dry_run_modifiers.as_deref());
        let from = decryption_key(ctx, call, &self.source_key_id, self.ciphertext_blob.as_ref(), ignored)?;
        Ok((from, ctx.keys.named(&call.principal.account, &self.destination_key_id)?))
    }
}

const RE_ENCRYPT_KEYS: &Names =
    &condition_keys(&["kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS, "kms:ReEncryptOnSameKey"]);

/// It needs a permission on each of two keys, and each key has its own policy.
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
    const CONDITION_KEYS: &'static [&'static str] = RE_ENCRYPT_KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:ReEncryptTo"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut ReEncryptRequest) -> Result<(), AwsError> {
        let has_grant_tokens = request.grant_tokens.as_ref().is_some_and(|tokens| !tokens.is_empty());
        if has_grant_tokens || request.resolve(ctx, call).is_err() {
            ctx.create_if_managed(call, &request.destination_key_id).await?;
            ctx.catch_up(call).await?;
        }
        request.keys = Some(request.resolve(ctx, call)?);
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r ReEncryptRequest) -> Vec<Part<'r>> {
        let Some((from, to)) = &request.keys else { return Vec::new() };
        let part = |action, key, algorithm: &'r Option<String>, context: &'r Option<EncryptionContext>| {
            permission(call, action, key, move |keys| {
                conditions(algorithm.as_deref(), context.as_ref(), keys);
                keys.set("kms:ReEncryptOnSameKey", (from.arn == to.arn).to_string());
            })
        };
        let (source, destination) = ((&**from, &*request.source_key_id), (&**to, &*request.destination_key_id));
        vec![
            part(Self::ACTION, source, &request.source_encryption_algorithm, &request.source_encryption_context),
            part(
                "kms:ReEncryptTo",
                destination,
                &request.destination_encryption_algorithm,
                &request.destination_encryption_context,
            ),
        ]
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ReEncryptRequest) -> Vec<Arn> {
        vec![]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ReEncryptRequest) -> Result<Value, AwsError> {
        let (from, to) = request.keys.ok_or_else(unresolved)?;
        from.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        to.must_be_usable(KeyUsage::EncryptDecrypt, Self::NAME)?;
        let source_algorithm = algorithm(&from, request.source_encryption_algorithm.as_deref())?;
        let destination_algorithm = algorithm(&to, request.destination_encryption_algorithm.as_deref())?;
        let source = context(source_algorithm, request.source_encryption_context)?;
        let destination = context(destination_algorithm, request.destination_encryption_context)?;
        dry_run(request.dry_run)?;
        let decryption =
            Keys::decrypt_request(&from, source_algorithm, &source, required(request.ciphertext_blob.as_ref())?)?;
        let sealed = ctx.keys.re_encrypt(decryption, &to, destination_algorithm, &destination, call.deadline).await?;
        Ok(json!({
            "CiphertextBlob": Blob::text(&sealed),
            "SourceKeyId": from.arn,
            "KeyId": to.arn,
            "SourceEncryptionAlgorithm": source_algorithm.name(),
            "DestinationEncryptionAlgorithm": destination_algorithm.name(),
        }))
    }
}
