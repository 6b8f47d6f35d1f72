//! `breakwater host-profile`.

use super::RegionArgs;
use super::output::print;
use anyhow::Result;
use clap::Args;

#[derive(Args)]
pub struct HostProfile {
    /// Name of the host, such as dynamo-node-b1.
    host: String,
    /// Name of the instance profile to attach.
    #[arg(conflicts_with = "none")]
    profile: Option<String>,
    /// Remove the host's instance profile.
    #[arg(long)]
    none: bool,
    /// Account that owns the profile. The default is the region's first account.
    #[arg(long)]
    account: Option<String>,
}

impl HostProfile {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let account = self.account.as_ref().map_or(Ok(region.settings.account.clone()), |account| account.parse())?;
        let set = region.host_profile(&self.host, &account, self.profile.as_deref(), self.none)?;
        let word = |name: &str| set[name].as_str().unwrap_or("-").to_owned();
        print(&format!("{}  {}  {}  {}", self.host, word("instance_id"), word("account_id"), word("profile")))?;
        Ok(())
    }
}
