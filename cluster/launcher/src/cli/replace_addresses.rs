//! `breakwater chaos replace-addresses`.

use super::output::say;
use crate::Region;
use crate::signed_calls::error_message;
use anyhow::{Context, Result, ensure};
use breakwater_types::AccountId;
use clap::Args;
use serde_json::{Value, json};

#[derive(Args)]
pub struct ReplaceAddresses {
    /// The load balancer's name.
    #[arg(value_name = "LOAD-BALANCER")]
    balancer: String,
    /// The load balancer's account. The default is the region's first account.
    #[arg(long, value_name = "ID")]
    account: Option<AccountId>,
}

impl ReplaceAddresses {
    pub fn run(&self, region: &Region) -> Result<()> {
        let request = json!({"Action": "replace-addresses", "Target": self.balancer, "Account": self.account});
        let client = region.client(region.admin()?.into());
        let (status, response) = client.call("breakwater", "Breakwater.InjectFault", &request)?;
        ensure!(status == 200, "{}", error_message(&response));
        let response: Value = serde_json::from_str(&response)?;
        let time = |member: &str| response["Fault"][member].as_f64().context("the region's response has no times");
        let seconds = time("SilentTime")? - time("StartTime")?;
        say(&format!("replaced the addresses of {}: the previous ones go silent in {seconds:.0} s", self.balancer));
        Ok(())
    }
}
