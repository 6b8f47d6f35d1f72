//! Enable, Disable, BatchGetAccountStatus, GetConfiguration and UpdateConfiguration.

use crate::prelude::*;
use crate::store::{self, delete_prefix};
use breakwater_commands_contract::inventory::WANTS_ADVISORIES_PREFIX;

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<Enable>().ignores(&["clientToken"]),
    resource_entry::<Disable>(),
    resource_entry::<BatchGetAccountStatus>(),
    resource_entry::<GetConfiguration>(),
    resource_entry::<UpdateConfiguration>().refuses(&["ecrConfiguration"], API.invalid),
];

pub const SCAN_MODE: &str = "EC2_SSM_AGENT_BASED";
const EC2: &str = "EC2";

/// An account whose instances are scanned.
#[derive(Serialize, Deserialize)]
pub struct EnabledAccount {
    pub account: AccountId,
    /// Whether the account's key under [`WANTS_ADVISORIES_PREFIX`] exists. The scanner sets both.
    pub wants_advisories: bool,
}

pub fn key(account: &AccountId) -> Vec<u8> {
    format!("{}{account}", store::ACCOUNTS).into_bytes()
}

pub fn wants_advisories_key(account: &AccountId) -> Vec<u8> {
    format!("{WANTS_ADVISORIES_PREFIX}{account}").into_bytes()
}

pub async fn is_enabled(ctx: &Context, account: &AccountId) -> Result<bool, AwsError> {
    Ok(ctx.read::<EnabledAccount>(&key(account)).await?.is_some())
}

fn status(is_enabled: bool) -> &'static str {
    if is_enabled { "ENABLED" } else { "DISABLED" }
}

fn by_resource_type(is_enabled: bool, describe: fn(&str) -> Value) -> Value {
    let off = describe(status(false));
    json!({"ec2": describe(status(is_enabled)), "ecr": off, "lambda": off, "lambdaCode": off, "codeRepository": off})
}

fn describe(call: &Call, is_enabled: bool) -> Value {
    let resources = by_resource_type(is_enabled, |status| status.into());
    json!({"accountId": call.scope.account.as_str(), "status": status(is_enabled), "resourceStatus": resources})
}

/// Returns whether a request concerns the caller's account, and the failures of all others.
fn split_accounts(call: &Call, ids: &[String]) -> (bool, Vec<Value>) {
    let own = call.scope.account.as_str();
    let message = "The invoking account is not the delegated administrator of this account.";
    let failed = |id| json!({"accountId": id, "errorCode": "ACCESS_DENIED", "errorMessage": message});
    (ids.is_empty() || ids.iter().any(|id| id == own), ids.iter().filter(|id| *id != own).map(failed).collect())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SwitchRequest {
    #[serde(default)]
    account_ids: Vec<String>,
    #[serde(default)]
    resource_types: Vec<String>,
}

pub struct Enable;

impl ResourceOperation for Enable {
    operation!(Enable, SwitchRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SwitchRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        let (account, (is_own, mut failed)) = (&call.scope.account, split_accounts(call, &request.account_ids));
        let unsupported = request.resource_types.iter().find(|kind| *kind != EC2);
        if let Some(kind) = unsupported.filter(|_| is_own) {
            let mut failure = describe(call, is_enabled(ctx, account).await?);
            // Clients retry most other codes.
            failure["errorCode"] = "RESOURCE_NOT_FOUND".into();
            failure["errorMessage"] = format!("This Region has no resources of type {kind}. Enable only EC2.").into();
            failed.push(failure);
        }
        if !is_own || unsupported.is_some() {
            return Ok(json!({"accounts": [], "failedAccounts": failed}));
        }
        let response = json!({"accounts": [describe(call, true)], "failedAccounts": failed});
        ctx.commit(call, || async {
            let (compare, ops) = match is_enabled(ctx, account).await? {
                true => (Compare::Exists(key(account)), vec![]),
                false => {
                    let record = EnabledAccount { account: account.clone(), wants_advisories: false };
                    (Compare::Absent(key(account)), vec![put(key(account), &record)?])
                }
            };
            Ok(Change { compares: vec![compare], ops, response: response.clone() })
        })
        .await
    }
}

pub struct Disable;

impl ResourceOperation for Disable {
    operation!(Disable, SwitchRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SwitchRequest) -> Result<Value, AwsError> {
        let (account, (is_own, failed)) = (&call.scope.account, split_accounts(call, &request.account_ids));
        if !is_own {
            return Ok(json!({"accounts": [], "failedAccounts": failed}));
        }
        if !request.resource_types.is_empty() && !request.resource_types.iter().any(|kind| kind == EC2) {
            return Ok(
                json!({"accounts": [describe(call, is_enabled(ctx, account).await?)], "failedAccounts": failed}),
            );
        }
        ctx.commit(call, || async {
            let ops = vec![
                Op::Delete { key: key(account) },
                Op::Delete { key: wants_advisories_key(account) },
                delete_prefix(store::key(store::SCANS, account, "")),
                delete_prefix(store::key(store::FINDINGS, account, "")),
            ];
            let response = json!({"accounts": [describe(call, false)], "failedAccounts": failed});
            Ok(Change { compares: vec![], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusRequest {
    #[serde(default)]
    account_ids: Vec<String>,
}

pub struct BatchGetAccountStatus;

impl ResourceOperation for BatchGetAccountStatus {
    operation!(BatchGetAccountStatus, StatusRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StatusRequest) -> Result<Value, AwsError> {
        let (is_own, failed) = split_accounts(call, &request.account_ids);
        let is_enabled = is_enabled(ctx, &call.scope.account).await?;
        let own = json!({
            "accountId": call.scope.account.as_str(),
            "state": {"status": status(is_enabled)},
            "resourceState": by_resource_type(is_enabled, |status| json!({"status": status})),
        });
        Ok(json!({"accounts": if is_own { vec![own] } else { vec![] }, "failedAccounts": failed}))
    }
}

#[derive(Deserialize)]
pub struct EmptyRequest {}

pub struct GetConfiguration;

impl ResourceOperation for GetConfiguration {
    operation!(GetConfiguration, EmptyRequest, Access::Read);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, _request: EmptyRequest) -> Result<Value, AwsError> {
        Ok(json!({"ec2Configuration": {"scanModeState": {"scanMode": SCAN_MODE, "scanModeStatus": "SUCCESS"}}}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigurationRequest {
    #[serde(default)]
    ec2_configuration: Value,
}

pub struct UpdateConfiguration;

impl ResourceOperation for UpdateConfiguration {
    operation!(UpdateConfiguration, ConfigurationRequest, Access::Write);

    /// There is one scan mode, so nothing is stored.
    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: ConfigurationRequest) -> Result<Value, AwsError> {
        match request.ec2_configuration["scanMode"].as_str() {
            Some(SCAN_MODE) => Ok(json!({})),
            Some(mode) => {
                Err(invalid(format!("The scan mode {mode} is not supported in this Region. Use {SCAN_MODE}.")))
            }
            None => Err(invalid("The request must contain ec2Configuration.")),
        }
    }
}
