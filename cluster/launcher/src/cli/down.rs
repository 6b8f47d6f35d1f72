//! `breakwater down`.

use super::RegionArgs;
use super::output::say;
use crate::{Settings, faults, sandbox, upgrade};
use anyhow::Result;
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
        // First, so that the controller doesn't start a host meanwhile.
        let faults_ended = faults::shut_down(&region);
        region.stop(&mut |line| say(&format!("  {line}")))?;
        if let Err(error) = faults_ended {
            say(&format!("  failed to end the injected faults: {error:#}"));
        }
        upgrade::discard_progress(&region);
        if !self.wipe {
            say("The region is down.");
            return Ok(());
        }
        let profiles = region.profiles().join(", ");
        // Containers keep their data in the same folder.
        sandbox::remove_all(&region.root)?;
        say(&format!("The region is down, and its data removed. Its AWS profiles were not removed: {profiles}."));
        Ok(())
    }
}
