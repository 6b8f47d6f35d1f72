//! Declares operations on one secret. The secret is read before authorization, which depends on its policy, tags and
//! key.

use crate::context::Context;
use crate::decryption_keys::DecryptionKeys;
use crate::errors::not_found;
use crate::record::{SecretRecord, VersionRecord};
use crate::reencryption::{AllowedVersion, Reencryption};
use crate::secret::{Secret, condition_keys, key_permission, placeholder_arn};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Decisions, Operation, Part, Plane};
use breakwater_kms_contract::Key;
use breakwater_resources::Names;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::marker::PhantomData;
use std::sync::Arc;

/// What an operation does with the secret's KMS key. The caller needs the permission for that on a customer managed
/// key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyUse {
    None,
    Encrypts,
    /// It also encrypts existing versions again, if the request names a key.
    Reencrypts,
    Decrypts,
}

pub trait OnSecret: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const KEY_USE: KeyUse = KeyUse::None;
    /// The keys that [`Self::conditions`] and [`Self::stored_conditions`] set.
    const CONDITION_KEYS: &'static [&'static str] = &[];

    fn id(request: &Self::Request) -> &str;

    /// The key to encrypt with, if the request names one.
    fn kms_key(_request: &Self::Request) -> Option<&str> {
        None
    }

    /// Receives the versions that the caller may encrypt again with that key.
    fn set_reencrypted(_request: &mut Self::Request, _versions: Vec<AllowedVersion>) {}

    /// Receives the ARNs of the keys that the caller may decrypt [`Self::version`] with.
    fn set_decryption_keys(_request: &mut Self::Request, _keys: Vec<String>) {}

    /// The version whose value is decrypted. Its keys may differ from the secret's current one.
    fn version<'s>(_request: &Self::Request, secret: &'s SecretRecord) -> Option<&'s VersionRecord> {
        secret.selected(None, None)
    }

    /// `key` is the key that the operation encrypts with, unless that is the default one.
    fn conditions(_request: &Self::Request, _key: Option<&Key>, _keys: &mut ConditionKeys) {}

    /// Sets the keys that depend on the stored secret too.
    fn stored_conditions(_request: &Self::Request, _secret: &SecretRecord, _keys: &mut ConditionKeys) {}

    /// The response for a secret that doesn't exist, if that is no error.
    fn if_missing(_ctx: &Context, _call: &Call, _request: &Self::Request) -> Option<Value> {
        None
    }

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// Writes the required items of [`OnSecret`], for a request that has `secret_id`.
macro_rules! secret_operation {
    ($name:ident, $request:ty, $access:expr) => {
        type Request = $request;
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = concat!("secretsmanager:", stringify!($name));
        const ACCESS: Access = $access;

        fn id(request: &$request) -> &str {
            &request.secret_id
        }
    };
}
pub(crate) use secret_operation;

/// A request with its secret and key, which are resolved once for both authorization and the handler.
pub struct Prepared<R> {
    secret: Option<Secret>,
    key: Option<Arc<Key>>,
    decryption_keys: DecryptionKeys,
    reencryption: Reencryption,
    /// How many of the first parts must all be allowed. The others belong to the two fields above.
    required_parts: usize,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Prepared<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Prepared {
            secret: None,
            key: None,
            decryption_keys: DecryptionKeys::default(),
            reencryption: Reencryption::default(),
            required_parts: 0,
            request,
        })
    }
}

pub struct On<T>(PhantomData<T>);

impl<T: OnSecret> On<T> {
    const KEYS: &'static Names = &condition_keys(T::CONDITION_KEYS);

    fn encryption_part<'r>(call: &Call, secret: &Secret, key: Option<&Arc<Key>>) -> Option<Part<'r>> {
        key_permission(call, "kms:GenerateDataKey", key?, Some(&secret.arn))
    }
}

impl<T: OnSecret> Operation for On<T> {
    type Context = Context;
    type Request = Prepared<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "secret";
    const CONDITION_KEYS: &'static [&'static str] = Self::KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = match T::KEY_USE {
        KeyUse::None => &[],
        KeyUse::Encrypts => &["kms:GenerateDataKey"],
        KeyUse::Reencrypts => &["kms:GenerateDataKey", "kms:Decrypt", "kms:Encrypt"],
        KeyUse::Decrypts => &["kms:Decrypt"],
    };

    async fn prepare(ctx: &Arc<Context>, call: &Call, prepared: &mut Self::Request) -> Result<(), AwsError> {
        let request = &prepared.request;
        let Some(secret) = ctx.find_secret(call, T::id(request)).await? else {
            return T::if_missing(ctx, call, request).map(drop).ok_or_else(not_found);
        };
        prepared.key = match T::KEY_USE {
            KeyUse::None | KeyUse::Decrypts => None,
            KeyUse::Encrypts | KeyUse::Reencrypts => {
                let key_id = T::kms_key(request).or(secret.record.kms_key.as_deref());
                ctx.customer_key(call, &secret.scope.account, key_id).await?
            }
        };
        if T::KEY_USE == KeyUse::Decrypts {
            prepared.decryption_keys = ctx.decryption_keys(call, &secret, T::version(request, &secret.record)).await?;
        }
        if let Some(key) = &prepared.key
            && T::KEY_USE == KeyUse::Reencrypts
            && T::kms_key(request).is_some()
        {
            prepared.reencryption = ctx.plan_reencryption(call, &secret, key).await?;
        }
        let has_key_part = Self::encryption_part(call, &secret, prepared.key.as_ref()).is_some();
        prepared.required_parts = 1 + usize::from(has_key_part);
        prepared.secret = Some(secret);
        Ok(())
    }

    fn conditions(_ctx: &Context, _call: &Call, prepared: &Self::Request, keys: &mut ConditionKeys) {
        T::conditions(&prepared.request, None, keys);
    }

    /// A secret that exists is authorized as a part instead.
    fn resources(_ctx: &Context, call: &Call, prepared: &Self::Request) -> Vec<Arn> {
        prepared.secret.is_none().then(|| placeholder_arn(call, T::id(&prepared.request))).into_iter().collect()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, prepared: &'r Self::Request) -> Vec<Part<'r>> {
        let Prepared { secret, key, decryption_keys, reencryption, request, .. } = prepared;
        let Some(secret) = secret else { return Vec::new() };
        let on_secret = secret.permission(T::ACTION, |keys| {
            T::conditions(request, key.as_deref(), keys);
            T::stored_conditions(request, &secret.record, keys);
        });
        let required = [on_secret].into_iter().chain(Self::encryption_part(call, secret, key.as_ref()));
        required.chain(decryption_keys.parts(call, secret)).chain(reencryption.parts(call, secret)).collect()
    }

    fn decided(prepared: &mut Self::Request, decisions: Decisions) -> Result<(), AwsError> {
        let mut decisions = decisions.into_iter();
        decisions.by_ref().take(prepared.required_parts).collect::<Result<(), AwsError>>()?;
        T::set_decryption_keys(&mut prepared.request, prepared.decryption_keys.decided(&mut decisions)?);
        T::set_reencrypted(&mut prepared.request, prepared.reencryption.decided(&mut decisions));
        decisions.collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, prepared: Self::Request) -> Result<Value, AwsError> {
        match prepared.secret {
            Some(secret) => T::handle(ctx, call, secret, prepared.request).await,
            None => T::if_missing(ctx, call, &prepared.request).ok_or_else(not_found),
        }
    }
}
