//! Declares operations that return values. They select versions before authorization, which depends on the parameters'
//! tags and on the versions' KMS keys.

use super::{encryption_context, invalid_key, key_permission};
use crate::context::RESOURCE_TAG;
use crate::prelude::*;
use breakwater_kms_contract::Key;
use breakwater_resources::{Blob, Names, Tags, resource_tags};
use serde::de::{DeserializeOwned, Deserializer};
use std::marker::PhantomData;

pub struct SelectedVersion {
    pub record: ParameterRecord,
    pub version: VersionRecord,
    /// The version or label that followed the name in the request.
    pub selector: Option<String>,
    /// The key that decrypts the value, if it is encrypted and the request asks for plaintext.
    key: Option<Arc<Key>>,
}

impl SelectedVersion {
    pub fn new(record: ParameterRecord, version: VersionRecord, selector: Option<&str>) -> SelectedVersion {
        SelectedVersion { record, version, selector: selector.map(str::to_owned), key: None }
    }

    /// Returns the value. Without decryption, an encrypted one is returned in base64.
    pub async fn value(&self, ctx: &Context, call: &Call) -> Result<String, AwsError> {
        let stored = &self.version.value;
        let plaintext = match (&self.version.key, &self.key) {
            (None, _) => stored.clone(),
            (Some(_), None) => return Ok(Blob::text(stored)),
            (Some(_), Some(key)) => {
                key.must_be_enabled().map_err(invalid_key)?;
                let context = encryption_context(call, &self.record.name);
                ctx.keys.open(key, &context, stored, call.deadline).await?.0.clone()
            }
        };
        String::from_utf8(plaintext).map_err(AwsError::internal)
    }

    /// Returns a response's `Parameter`.
    pub async fn describe(&self, ctx: &Context, call: &Call) -> Result<Value, AwsError> {
        let mut parameter = json!({
            "Name": self.record.name,
            "Type": self.version.kind,
            "Value": self.value(ctx, call).await?,
            "Version": self.version.number,
            "LastModifiedDate": seconds(self.version.modified_unix_ms),
            "ARN": arn(&call.scope, &self.record.name),
            "DataType": self.version.data_type,
        });
        if let Some(selector) = &self.selector {
            parameter["Selector"] = format!(":{selector}").into();
        }
        Ok(parameter)
    }
}

#[derive(Default)]
pub struct Selection {
    /// The ARNs that the caller needs the action on, each with the tags to evaluate.
    pub resources: Vec<(String, Tags)>,
    pub versions: Vec<SelectedVersion>,
    /// The requested names that match no version.
    pub invalid: Vec<String>,
    pub next_token: Option<String>,
}

pub trait ReadOperation: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    /// The keys that [`Self::conditions`] sets.
    const CONDITION_KEYS: &'static [&'static str] = &[];

    fn with_decryption(request: &Self::Request) -> Option<bool>;

    fn conditions(_request: &Self::Request, _keys: &mut ConditionKeys) {}

    fn select(
        ctx: &Context,
        call: &Call,
        request: &Self::Request,
    ) -> impl Future<Output = Result<Selection, AwsError>> + Send;

    fn respond(
        ctx: &Context,
        call: &Call,
        request: Self::Request,
        selection: Selection,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

pub struct Prepared<R> {
    request: R,
    selection: Selection,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Prepared<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Prepared { request, selection: Selection::default() })
    }
}

pub struct Read<T>(PhantomData<T>);

impl<T: ReadOperation> Read<T> {
    const KEYS: &'static Names =
        &Names::EMPTY.with_if(true, &["aws:ResourceTag/${TagKey}", RESOURCE_TAG]).with_if(true, T::CONDITION_KEYS);
}

impl<T: ReadOperation> Operation for Read<T> {
    type Context = Context;
    type Request = Prepared<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = Self::KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, prepared: &mut Self::Request) -> Result<(), AwsError> {
        prepared.selection = T::select(ctx, call, &prepared.request).await?;
        let decrypts = T::with_decryption(&prepared.request) == Some(true);
        for selected in &mut prepared.selection.versions {
            if let Some(key) = selected.version.key.as_ref().filter(|_| decrypts) {
                selected.key = Some(ctx.keys.find(&call.scope.account, key, call.deadline).await.map_err(invalid_key)?);
            }
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _prepared: &Self::Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, Prepared { request, selection }: &'r Self::Request) -> Vec<Part<'r>> {
        let on_parameters = selection.resources.iter().map(|(arn, tags)| {
            let conditions = Box::new(|keys: &mut ConditionKeys| {
                resource_tags(keys, tags, Some(RESOURCE_TAG));
                T::conditions(request, keys);
            });
            Part { action: T::ACTION, resource: Arn::raw(arn.clone()), conditions, policy: None, owner: None }
        });
        let on_key = |one: &SelectedVersion| key_permission(call, "kms:Decrypt", one.key.as_ref()?, &one.record.name);
        on_parameters.chain(selection.versions.iter().filter_map(on_key)).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, prepared: Self::Request) -> Result<Value, AwsError> {
        T::respond(ctx, call, prepared.request, prepared.selection).await
    }
}
