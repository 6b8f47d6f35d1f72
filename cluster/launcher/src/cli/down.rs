//! `breakwater down`.

use super::RegionArgs;
use super::output::say;
use crate::{Settings, upgrade};
use anyhow::{Context, Result};
use clap::Args;

#[derive(Args)]
pub struct Down {
    /// Remove the region's data too.
    #[arg(long)]
    wipe: bool,
}

impl Down {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.open(Settings::new(&args.name))?;
        // The data of containers may still exist after the containers are removed.
        if !region.root.exists() {
            region.must_exist()?;
        }
        region.stop(&mut |line| say(&format!("  {line}")))?;
        upgrade::discard_progress(&region);
        if !self.wipe {
            say("The region is down.");
            return Ok(());
        }
        let profiles = region.profiles().join(", ");
        // Containers keep their data in the same folder.
        if region.root.exists() {
            std::fs::remove_dir_all(&region.root).with_context(|| format!("removing {}", region.root.display()))?;
        }
        say(&format!("The region is down, and its data removed. Its AWS profiles were not removed: {profiles}."));
        Ok(())
    }
}
