//! The accounts behind the region's API.

use crate::Context;
use breakwater_accounts_contract::records::Phase;
use breakwater_aws::Call;
use breakwater_region_api::accounts::{AccountState, Accounts, NewAccount, Pending};
use breakwater_types::AccountId;
use std::sync::Arc;
use tokio::time::Instant;

pub struct RegionAccounts(pub Arc<Context>);

impl Accounts for RegionAccounts {
    fn create(&self, account: Option<AccountId>, deadline: Instant) -> Pending<'_, NewAccount> {
        Box::pin(async move {
            let (account, created) = self.0.create(account, false, deadline).await?;
            let secret_access_key = created.secret_access_key.to_string();
            Ok(NewAccount { account, access_key_id: created.access_key_id, secret_access_key })
        })
    }

    fn reset<'a>(&'a self, call: &'a Call, account: AccountId, wait_deadline: Instant) -> Pending<'a, AccountState> {
        Box::pin(async move { self.0.request(call, &account, Phase::Resetting, wait_deadline).await })
    }

    fn delete<'a>(&'a self, call: &'a Call, account: AccountId, wait_deadline: Instant) -> Pending<'a, AccountState> {
        Box::pin(async move { self.0.request(call, &account, Phase::Deleting, wait_deadline).await })
    }

    fn state(&self, account: AccountId, deadline: Instant) -> Pending<'_, AccountState> {
        Box::pin(async move { Ok(self.0.read(&account, deadline).await?.state()) })
    }

    fn list(&self, deadline: Instant) -> Pending<'_, Vec<(AccountId, AccountState)>> {
        Box::pin(self.0.list(deadline))
    }
}
