//! `breakwater console`.

use super::RegionArgs;
use super::output::print;
use anyhow::{Context, Result};
use clap::Args;
use serde_json::json;

#[derive(Args)]
pub struct Console {
    /// The IAM user to sign in as. It needs no password.
    #[arg(long, default_value = "administrator")]
    user: String,
    /// The user's 12-digit account ID. The default is the region's first account.
    #[arg(long)]
    account: Option<String>,
    /// How long the link can be used.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    seconds: u32,
}

impl Console {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let account = self.account.as_deref().unwrap_or(region.settings.account.as_str());
        let request = json!({"account": account, "user": self.user, "seconds": self.seconds});
        let response = region.call_control("/console/link", &request)?;
        let token = response["token"].as_str().context("the control node returned no link")?;
        // Browsers don't send a fragment, so the token can't end up in a log of requests.
        print(&format!("{}/link#{token}", region.console().url))?;
        eprintln!("The link signs in once as {}, within {} s. Treat it as a password.", self.user, self.seconds);
        Ok(())
    }
}
