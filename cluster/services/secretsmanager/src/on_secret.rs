//! Operations about one secret: it is found before the caller's rights are weighed, since its own policy has a say.

use crate::context::{Context, SERVICE_NAME};
use crate::record::{SecretRecord, VersionRecord};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane, ResourcePolicy};
use breakwater_kms_contract::{EncryptionContext, Key};
use breakwater_policy::{Policy, Use};
use breakwater_types::Scope;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;

/// A secret as it was when the call came.
pub struct Secret {
    pub scope: Scope,
    pub arn: String,
    pub record: SecretRecord,
}

/// What an operation does with a customer's key, for which the caller needs the right too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsesKey {
    No,
    Seals,
    Opens,
}

pub trait OnSecret: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const USES_KEY: UsesKey = UsesKey::No;

    fn id(request: &Self::Request) -> &str;

    /// The key that it seals under, where the request says so.
    fn kms_key(_request: &Self::Request) -> Option<&str> {
        None
    }

    /// The version whose value it reads: its key may differ from the one that the secret has now.
    fn version<'s>(_request: &Self::Request, secret: &'s SecretRecord) -> Option<&'s VersionRecord> {
        secret.selected(None, None)
    }

    fn conditions(_request: &Self::Request, _keys: &mut ConditionKeys) {}

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

pub const CONDITION_KEYS: &[&str] = &[
    "aws:RequestTag/${TagKey}",
    "aws:ResourceTag/${TagKey}",
    "aws:TagKeys",
    "kms:CallerAccount",
    "kms:EncryptionContext:${EncryptionContextKey}",
    "kms:EncryptionContextKeys",
    "kms:ViaService",
    "secretsmanager:BlockPublicPolicy",
    "secretsmanager:Description",
    "secretsmanager:ForceDeleteWithoutRecovery",
    "secretsmanager:KmsKeyId",
    "secretsmanager:Name",
    "secretsmanager:RecoveryWindowInDays",
    "secretsmanager:RotationLambdaARN",
    "secretsmanager:SecretId",
    "secretsmanager:VersionId",
    "secretsmanager:VersionStage",
];

pub const KEY_ACTIONS: &[&str] = &["kms:Decrypt", "kms:GenerateDataKey"];

/// The right to a customer's key that a request needs. A new secret has no ARN yet.
pub fn right<'r>(key: &Key, action: &'static str, call: &Call, secret_arn: Option<&str>) -> Option<Part<'r>> {
    let context =
        secret_arn.map_or_else(EncryptionContext::default, |arn| EncryptionContext::of(&[("SecretARN", arn)]));
    key.permission(action, SERVICE_NAME, &call.principal.account, context)
}

/// A request, with what was found before authorization.
pub struct Asked<R> {
    secret: Option<Secret>,
    /// The key that seals or opens the value, if a customer has chosen one.
    key: Option<Arc<Key>>,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Asked<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Asked { secret: None, key: None, request })
    }
}

/// One that can't be read denies everything.
pub fn policy_of(secret: &Secret) -> Option<ResourcePolicy> {
    let document = secret.record.policy.as_ref()?;
    let denying = || {
        let all =
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#;
        Policy::parse(all, Use::Resource).unwrap_or(Policy { id: None, statements: Vec::new() })
    };
    let policy = Policy::parse(document, Use::Resource).unwrap_or_else(|e| {
        tracing::error!(secret = secret.arn, error = %e, "a secret's policy can't be read: it denies everything");
        denying()
    });
    Some(ResourcePolicy { policy: Arc::new(policy), must_allow: false })
}

pub struct On<T>(PhantomData<T>);

impl<T: OnSecret> Operation for On<T> {
    type Context = Context;
    type Request = Asked<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "secret";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = match T::USES_KEY {
        UsesKey::No => &[],
        UsesKey::Seals | UsesKey::Opens => KEY_ACTIONS,
    };

    async fn prepare(ctx: &Arc<Context>, call: &Call, asked: &mut Self::Request) -> Result<(), AwsError> {
        let secret = ctx.find(call, T::id(&asked.request)).await?;
        asked.key = match T::USES_KEY {
            UsesKey::No => None,
            UsesKey::Seals => {
                let named = T::kms_key(&asked.request).or(secret.record.kms_key.as_deref());
                ctx.customers_key(call, &secret.scope.account, named).await?
            }
            UsesKey::Opens => ctx.key_of_version(call, &secret, T::version(&asked.request, &secret.record)).await?,
        };
        asked.secret = Some(secret);
        Ok(())
    }

    fn conditions(_ctx: &Context, _call: &Call, asked: &Self::Request, keys: &mut ConditionKeys) {
        if let Some(secret) = &asked.secret {
            keys.set("secretsmanager:SecretId", secret.arn.as_str());
            for (name, value) in &secret.record.tags {
                keys.set(format!("aws:ResourceTag/{name}"), value.as_str());
            }
        }
        T::conditions(&asked.request, keys);
    }

    fn parts<'r>(_ctx: &Context, call: &Call, asked: &'r Self::Request) -> Vec<Part<'r>> {
        let (Some(secret), Some(key)) = (&asked.secret, &asked.key) else { return vec![] };
        let action = if T::USES_KEY == UsesKey::Seals { "kms:GenerateDataKey" } else { "kms:Decrypt" };
        right(key, action, call, Some(&secret.arn)).into_iter().collect()
    }

    fn resource_policy(_ctx: &Context, _call: &Call, asked: &Self::Request) -> Option<ResourcePolicy> {
        asked.secret.as_ref().and_then(policy_of)
    }

    fn resources(_ctx: &Context, _call: &Call, asked: &Self::Request) -> Vec<Arn> {
        vec![Arn::raw(asked.secret.as_ref().map_or_else(String::new, |secret| secret.arn.clone()))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, asked: Self::Request) -> Result<Value, AwsError> {
        let secret = asked.secret.ok_or_else(|| AwsError::internal("the secret was not looked for"))?;
        T::handle(ctx, call, secret, asked.request).await
    }
}
