//! The options with which `env` and `run` select an account.

use crate::signed_calls::Credentials;
use crate::{Region, profile};
use anyhow::{Context, Result};
use breakwater_types::AccountId;
use clap::Args;

#[derive(Args)]
pub struct IdentityArgs {
    /// Name of the AWS profile. The default is that of the region's first account.
    #[arg(long)]
    pub profile: Option<String>,
    /// The 12-digit ID of an account that `account create` has created, instead of its profile's name.
    #[arg(long, value_name = "ID", conflicts_with = "profile")]
    pub account: Option<AccountId>,
}

impl IdentityArgs {
    pub fn profile(&self, region: &Region) -> Result<String> {
        let Some(account) = self.account.as_ref().filter(|account| **account != region.settings.account) else {
            return Ok(self.profile.as_ref().unwrap_or(&region.settings.name).clone());
        };
        let stored = stored_keys(region).find(|key| key.account == account.as_str());
        stored.map(|key| key.profile).with_context(|| {
            let create = region.hints.command("account create");
            format!("this machine has no access key of the account {account}: {create} creates an account with one")
        })
    }

    /// Prefers the region's own files, because a profile in the user's files may belong to another region of the same name.
    pub fn credentials(&self, region: &Region) -> Result<Credentials> {
        let name = self.profile(region)?;
        let account = self.account.as_ref();
        if account.map_or(name == region.settings.name, |account| *account == region.settings.account) {
            return Ok(region.admin()?.into());
        }
        let is_selected = |key: &StoredKey| account.map_or(key.profile == name, |id| key.account == id.as_str());
        let stored = stored_keys(region).find(is_selected).map(|key| key.credentials);
        stored.or_else(|| profile::credentials(&name)).with_context(|| {
            format!(
                "there is no AWS profile {name:?} with an access key; the region has {}",
                region.profiles().join(", ")
            )
        })
    }
}

/// The contents of `operator/credentials-ACCOUNT`.
struct StoredKey {
    account: String,
    profile: String,
    credentials: Credentials,
}

fn stored_keys(region: &Region) -> impl Iterator<Item = StoredKey> {
    let files = std::fs::read_dir(region.root.join("operator")).into_iter().flatten().flatten();
    files.filter_map(|file| {
        let account = file.file_name().to_str()?.strip_prefix("credentials-")?.to_owned();
        let text = std::fs::read_to_string(file.path()).ok()?;
        let header = text.lines().next()?;
        let credentials = profile::credentials_in(&text, header)?;
        Some(StoredKey { account, profile: header.trim_matches(['[', ']']).to_owned(), credentials })
    })
}

/// Writes the AWS profiles of the accounts that `account create` has added.
pub fn write_profiles(region: &Region) -> Result<()> {
    stored_keys(region).try_for_each(|key| {
        let Credentials { access_key_id, secret_access_key, .. } = key.credentials;
        let admin =
            crate::AdminCredentials { access_key_id, secret_access_key, account_id: key.account, root_password: None };
        region.write_profile_of(&key.profile, &admin)
    })
}
