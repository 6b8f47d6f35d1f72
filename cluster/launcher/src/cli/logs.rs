//! `breakwater logs`.

use super::RegionArgs;
use anyhow::Result;
use clap::Args;

#[derive(Args)]
pub struct Logs {
    /// Name of the host, such as dynamo-node-a1. All hosts if omitted.
    host: Option<String>,
    /// Print new lines as they are written, until interrupted.
    #[arg(short, long)]
    follow: bool,
}

impl Logs {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        args.existing()?.show_logs(self.host.as_deref(), self.follow)
    }
}
