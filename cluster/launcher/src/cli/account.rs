//! `breakwater account`.

use super::RegionArgs;
use super::output::{print, say};
use crate::names;
use crate::root_reset::ResetRequest;
use anyhow::{Result, ensure};
use clap::{ArgGroup, Subcommand};

#[derive(Subcommand)]
pub enum Account {
    /// Creates an account with the user administrator, and an AWS profile with the user's access key.
    Create {
        /// The 12-digit account ID. Generated if omitted.
        #[arg(required_unless_present = "temporary")]
        account: Option<String>,
        /// Name of the AWS profile. The default is REGION-ACCOUNT, such as breakwater-444455556666.
        #[arg(long)]
        profile: Option<String>,
        /// For test runs: print only the AWS profile's name, and give the root user no password.
        #[arg(long)]
        temporary: bool,
    },
    /// Deletes all resources and data of an account, servers and instances included.
    ///
    /// The account retains the user administrator with its access keys, and the root user's credentials.
    Reset {
        /// The 12-digit account ID, or the name of its AWS profile. The default is the region's first account.
        account: Option<String>,
    },
    /// Deletes an account, all its resources, and its AWS profile.
    Delete {
        /// The 12-digit account ID, or the name of its AWS profile.
        account: String,
    },
    /// Lists the accounts.
    List,
    /// Resets lost or stolen credentials of an account's root user, and ends its console sessions.
    #[command(group(ArgGroup::new("credentials").required(true).multiple(true)))]
    ResetRoot {
        /// The 12-digit account ID.
        account: String,
        /// Generate a new password, and write it to the region's folder.
        #[arg(long, group = "credentials")]
        password: bool,
        /// Delete the root user's MFA devices.
        #[arg(long, group = "credentials")]
        mfa: bool,
        /// Delete the root user's access keys.
        #[arg(long, group = "credentials")]
        access_keys: bool,
    },
}

impl Account {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        match self {
            Account::Create { account, profile, temporary } => {
                let account = account.map(|account| account.parse()).transpose()?;
                if let Some(profile) = &profile {
                    names::must_fit("an AWS profile", profile)?;
                }
                let (account, profile) = region.create_account(account.as_ref(), profile, temporary)?;
                if temporary {
                    return Ok(print(&profile)?);
                }
                say(&format!("Created account {account} with the user administrator.\n\n  AWS profile    {profile}"));
            }
            Account::Reset { account } => {
                let profile = std::env::var("AWS_PROFILE").unwrap_or_default();
                let first = &region.settings.name;
                ensure!(
                    account.is_some() || profile == *first || !region.profiles().contains(&profile),
                    "AWS_PROFILE selects another account than the first: name the one to reset, {profile} or {first}"
                );
                let account = region.account_named(account.as_deref().unwrap_or(first))?;
                region.empty_account("/accounts/reset", &account)?;
                say(&format!("Reset account {account}: it has no resources, and the user administrator can use it."));
            }
            Account::Delete { account } => {
                let account = region.delete_account(&account)?;
                say(&format!("Deleted account {account} and all its resources."));
            }
            Account::List => region.accounts()?.iter().try_for_each(|account| print(account))?,
            Account::ResetRoot { account, password, mfa, access_keys } => {
                let summary =
                    region.reset_root(&ResetRequest { account: account.parse()?, password, mfa, access_keys })?;
                say(&format!("Reset the root user of account {account}.\n"));
                if let Some(path) = summary.password_file {
                    say(&format!("  New password           {}", path.display()));
                }
                if mfa {
                    say(&format!("  Deleted MFA devices    {}", summary.deleted_devices));
                }
                if access_keys {
                    say(&format!("  Deleted access keys    {}", summary.deleted_keys));
                }
            }
        }
        Ok(())
    }
}
