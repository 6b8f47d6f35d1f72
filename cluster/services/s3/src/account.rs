//! An account's Block Public Access settings, which are operations of the S3 Control API. A bucket is subject to a
//! setting if it or its account has it.

use crate::errors::{denied, invalid_request};
use crate::prelude::*;
use crate::settings::PUBLIC_ACCESS;
use breakwater_types::AccountId;
use serde::Serialize;

const SETTINGS: [&str; 4] = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"];

/// The record: the names of the settings that are enabled.
#[derive(Serialize, Deserialize)]
struct PublicAccessBlock {
    enabled: Vec<String>,
}

fn key(account: &AccountId) -> Vec<u8> {
    format!("s3/{account}/public-access-block").into_bytes()
}

impl Context {
    /// Sets [`Bucket::account_blocks`]. Most buckets have every setting themselves, and need no second read.
    pub async fn load_account_blocks(&self, call: &Call, bucket: &mut Bucket) -> Result<(), AwsError> {
        let own = bucket.settings.get(PUBLIC_ACCESS).and_then(|text| serde_json::from_str::<Value>(text).ok());
        if !own.is_some_and(|own| SETTINGS.iter().all(|name| own[name] == true)) {
            let found = self.store().find::<PublicAccessBlock>(call, key(&bucket.account)).await?;
            bucket.account_blocks = found.map(|found| found.record.enabled).unwrap_or_default();
        }
        Ok(())
    }

    async fn change_account_blocks(&self, call: &Call, op: Op) -> Result<Value, AwsError> {
        let plan = || async { Ok(Change { compares: Vec::new(), ops: vec![op.clone()], response: json!({}) }) };
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AccountRequest {
    account_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    account_id: String,
    public_access_block_configuration: BTreeMap<String, bool>,
}

/// Declares what the operations share. A caller can name only its own account.
macro_rules! on_account {
    ($name:ident, $request:ty, $access:expr, $action:literal) => {
        type Context = Context;
        type Request = $request;
        type Response = Value;
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = $action;
        const ACCESS: Access = $access;
        const PLANE: Plane = Plane::Control;
        const RESOURCE_TYPE: &'static str = "*";

        fn validate(call: &Call, request: &$request) -> Result<(), AwsError> {
            if request.account_id == call.scope.account.as_str() { Ok(()) } else { Err(denied()) }
        }

        fn resources(_ctx: &Context, _call: &Call, _request: &$request) -> Vec<Arn> {
            vec![Arn::any()]
        }
    };
}

pub struct GetPublicAccessBlock;

impl Operation for GetPublicAccessBlock {
    on_account!(GetPublicAccessBlock, AccountRequest, Access::Read, "s3:GetAccountPublicAccessBlock");

    async fn handle(ctx: &Arc<Context>, call: &Call, _request: AccountRequest) -> Result<Value, AwsError> {
        let found = ctx.store().find::<PublicAccessBlock>(call, key(&call.scope.account)).await?;
        let message = "The public access block configuration was not found";
        let enabled = found.ok_or(AwsError::new("NoSuchPublicAccessBlockConfiguration", 404, message))?.record.enabled;
        let settings = SETTINGS.map(|name| (name, enabled.iter().any(|one| one == name)));
        Ok(json!({PUBLIC_ACCESS: BTreeMap::from(settings)}))
    }
}

pub struct PutPublicAccessBlock;

impl Operation for PutPublicAccessBlock {
    on_account!(PutPublicAccessBlock, PutRequest, Access::PermissionsManagement, "s3:PutAccountPublicAccessBlock");

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let requested = request.public_access_block_configuration;
        if requested.is_empty() {
            return Err(invalid_request("Must specify at least one configuration."));
        }
        ctx.check_upgraded()?;
        let enabled = requested.into_iter().filter_map(|(name, is_enabled)| is_enabled.then_some(name)).collect();
        ctx.change_account_blocks(call, put(key(&call.scope.account), &PublicAccessBlock { enabled })?).await
    }
}

pub struct DeletePublicAccessBlock;

impl Operation for DeletePublicAccessBlock {
    on_account!(
        DeletePublicAccessBlock,
        AccountRequest,
        Access::PermissionsManagement,
        "s3:PutAccountPublicAccessBlock"
    );

    async fn handle(ctx: &Arc<Context>, call: &Call, _request: AccountRequest) -> Result<Value, AwsError> {
        ctx.change_account_blocks(call, Op::Delete { key: key(&call.scope.account) }).await
    }
}
