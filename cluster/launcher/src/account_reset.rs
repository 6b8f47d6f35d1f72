//! Empties an account, for its reset or its deletion.

use crate::Region;
use anyhow::{Context, Result, bail};
use breakwater_types::AccountId;
use serde_json::json;
use std::time::{Duration, Instant};

/// How long the control store may be unavailable, as after the death of its leader.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_secs(1_800);
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Region {
    /// Takes an account's id or the name of its AWS profile, and returns the id.
    pub(crate) fn account_named(&self, named: &str) -> Result<String> {
        if named == self.settings.name {
            return Ok(self.settings.account.to_string());
        }
        let accounts = self.call_control("/accounts/list", &json!({}))?["accounts"].take();
        let accounts: Vec<String> = serde_json::from_value(accounts)?;
        let by_profile = |account: &String| self.profile_of(account).is_some_and(|profile| profile == named);
        match accounts.into_iter().find(by_profile) {
            Some(account) => Ok(account),
            None if AccountId::new(named).is_ok() => Ok(named.to_owned()),
            None => {
                bail!("{named} is neither a 12-digit account ID nor the AWS profile of one of the region's accounts")
            }
        }
    }

    /// Starts the admin action at `path`, and returns when the region has completed it.
    pub(crate) fn empty_account(&self, path: &str, account: &str) -> Result<()> {
        let call = |start| self.call_control(path, &json!({"account": account, "start": start}));
        let mut next = call(json!([]))?["next"].take();
        let started = Instant::now();
        let mut responded = started;
        let goes_on = || {
            let status = self.hints.command("status");
            format!("account {account} isn't empty yet, and the region goes on emptying it: {status} shows problems")
        };
        while !next.is_null() {
            match call(next.clone()) {
                Ok(mut response) => {
                    next = response["next"].take();
                    responded = Instant::now();
                }
                Err(error) if responded.elapsed() > OUTAGE_MAX => return Err(error).with_context(goes_on),
                Err(_) => std::thread::sleep(RETRY_DELAY),
            }
            if started.elapsed() > WAIT_MAX {
                bail!(goes_on());
            }
        }
        Ok(())
    }
}
