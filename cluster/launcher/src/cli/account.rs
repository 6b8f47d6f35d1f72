//! `breakwater account`.

use super::RegionArgs;
use super::output::{print, say};
use crate::names;
use anyhow::Result;
use clap::Subcommand;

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
    /// Deletes an account, all its resources, and its AWS profile.
    Delete {
        /// The 12-digit account ID, or the name of its AWS profile.
        account: String,
    },
    /// Lists the accounts.
    List,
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
            Account::Delete { account } => {
                let account = region.delete_account(&account)?;
                say(&format!("Deleted account {account} and all its resources."));
            }
            Account::List => region.accounts()?.iter().try_for_each(|account| print(account))?,
        }
        Ok(())
    }
}
