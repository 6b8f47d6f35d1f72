//! CreateAccount, ResetAccount, DeleteAccount and ListAccounts.

use crate::access::account_arn;
use crate::{Context, decode, invalid, not_found, wait_deadline};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use breakwater_types::AccountId;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

/// `PowerUserAccess` allows every action of this API, but none of Organizations.
const CREATE: &str = "organizations:CreateAccount";
pub(crate) const CLOSE: &str = "organizations:CloseAccount";
/// DynamoDB stores the transactions and exports of all accounts under this id.
const INTERNAL_ACCOUNT: &str = "000000000000";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AccountState {
    Active,
    Resetting,
    Deleting,
    /// It doesn't exist.
    Deleted,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NewAccount {
    pub account: AccountId,
    pub access_key_id: String,
    pub secret_access_key: String,
}

pub type Pending<'a, T> = BoxFuture<'a, Result<T, AwsError>>;

/// The region's accounts. Emptying one involves every service, so the control node supplies this.
pub trait Accounts: Send + Sync + 'static {
    /// Creates an account whose root user has no password. Without an id, it gets a random one.
    fn create(&self, account: Option<AccountId>, deadline: Instant) -> Pending<'_, NewAccount>;

    /// Starts to empty an account, and waits for that until `wait_deadline`. The call's event is stored with the request.
    fn reset<'a>(&'a self, call: &'a Call, account: AccountId, wait_deadline: Instant) -> Pending<'a, AccountState>;

    /// Starts to delete an account, and waits for that until `wait_deadline`.
    fn delete<'a>(&'a self, call: &'a Call, account: AccountId, wait_deadline: Instant) -> Pending<'a, AccountState>;

    fn state(&self, account: AccountId, deadline: Instant) -> Pending<'_, AccountState>;

    fn list(&self, deadline: Instant) -> Pending<'_, Vec<(AccountId, AccountState)>>;
}

impl Context {
    pub(crate) async fn require_account(&self, call: &Call, account: &AccountId) -> Result<(), AwsError> {
        if *account == call.scope.account {
            return Ok(());
        }
        match self.parts.accounts.state(account.clone(), call.deadline).await? {
            AccountState::Active | AccountState::Resetting => Ok(()),
            AccountState::Deleting | AccountState::Deleted => Err(not_found(format!("There is no account {account}."))),
        }
    }
}

/// A request that may name an account.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct AccountRequest {
    pub account: Option<AccountId>,
}

pub(crate) struct CreateAccount;

impl Operation for CreateAccount {
    type Context = Context;
    type Request = AccountRequest;
    type Response = NewAccount;
    const NAME: &'static str = "CreateAccount";
    const ACTION: &'static str = "breakwater:CreateAccount";
    const FURTHER_ACTIONS: &'static [&'static str] = &[CREATE];
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    // The response has a secret key.
    const LOGS_RESPONSE: bool = false;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<AccountRequest, AwsError> {
        decode(body)
    }

    fn further_actions(_: &AccountRequest) -> Vec<&'static str> {
        vec![CREATE]
    }

    fn resources(_: &Context, call: &Call, request: &AccountRequest) -> Vec<Arn> {
        account_arn(call, request.account.as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AccountRequest) -> Result<NewAccount, AwsError> {
        ctx.check_owner(call, None)?;
        if request.account.as_ref().is_some_and(|account| account.as_str() == INTERNAL_ACCOUNT) {
            return Err(invalid(format!("The account id {INTERNAL_ACCOUNT} is reserved.")));
        }
        let created = ctx.parts.accounts.create(request.account, call.deadline).await?;
        if let Some(audit) = &call.audit {
            audit.adds("account", json!(created.account));
        }
        Ok(created)
    }
}

pub(crate) struct ResetAccount;

impl Operation for ResetAccount {
    type Context = Context;
    type Request = AccountRequest;
    type Response = Value;
    const NAME: &'static str = "ResetAccount";
    const ACTION: &'static str = "breakwater:ResetAccount";
    const FURTHER_ACTIONS: &'static [&'static str] = &[CLOSE];
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<AccountRequest, AwsError> {
        decode(body)
    }

    fn further_actions(_: &AccountRequest) -> Vec<&'static str> {
        vec![CLOSE]
    }

    fn resources(_: &Context, call: &Call, request: &AccountRequest) -> Vec<Arn> {
        account_arn(call, Some(request.account.as_ref().unwrap_or(&call.scope.account)))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AccountRequest) -> Result<Value, AwsError> {
        let account = request.account.unwrap_or_else(|| call.scope.account.clone());
        ctx.check_owner(call, Some(&account))?;
        Ok(json!({"State": ctx.parts.accounts.reset(call, account, wait_deadline(call)).await?}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct DeleteRequest {
    account: AccountId,
}

pub(crate) struct DeleteAccount;

impl Operation for DeleteAccount {
    type Context = Context;
    type Request = DeleteRequest;
    type Response = Value;
    const NAME: &'static str = "DeleteAccount";
    const ACTION: &'static str = "breakwater:DeleteAccount";
    const FURTHER_ACTIONS: &'static [&'static str] = &[CLOSE];
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<DeleteRequest, AwsError> {
        decode(body)
    }

    fn further_actions(_: &DeleteRequest) -> Vec<&'static str> {
        vec![CLOSE]
    }

    fn resources(_: &Context, call: &Call, request: &DeleteRequest) -> Vec<Arn> {
        account_arn(call, Some(&request.account))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.check_owner(call, None)?;
        Ok(json!({"State": ctx.parts.accounts.delete(call, request.account, wait_deadline(call)).await?}))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyRequest {}

pub(crate) struct ListAccounts;

impl Operation for ListAccounts {
    type Context = Context;
    type Request = EmptyRequest;
    type Response = Value;
    const NAME: &'static str = "ListAccounts";
    const ACTION: &'static str = "breakwater:ListAccounts";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "account";

    fn decode(body: &[u8]) -> Result<EmptyRequest, AwsError> {
        decode(body)
    }

    fn resources(ctx: &Context, call: &Call, _: &EmptyRequest) -> Vec<Arn> {
        account_arn(call, ctx.listed_account(call, None).as_ref())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, _: EmptyRequest) -> Result<Value, AwsError> {
        let accounts = match ctx.listed_account(call, None) {
            Some(own) => vec![(own.clone(), ctx.parts.accounts.state(own, call.deadline).await?)],
            None => ctx.parts.accounts.list(call.deadline).await?,
        };
        let described = accounts.into_iter().map(|(account, state)| json!({"Account": account, "State": state}));
        Ok(json!({"Accounts": Vec::from_iter(described)}))
    }
}
