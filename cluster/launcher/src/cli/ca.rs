//! `breakwater ca`.

use super::RegionArgs;
use super::output::{say, step};
use crate::ca_rotation::{self, Mode};
use anyhow::Result;
use clap::Subcommand;

#[derive(Subcommand)]
pub enum Ca {
    /// Creates a new CA, renews all certificates with it, and stops trusting the previous one. No host restarts.
    Rotate {
        /// Only add the new CA to operator/ca.pem, so that you can give it to clients first.
        #[arg(long)]
        prepare: bool,
        /// Rotate although running instances or peer regions don't trust the new CA.
        #[arg(long, conflicts_with = "prepare")]
        force: bool,
    },
}

impl Ca {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let mode = match self {
            Ca::Rotate { prepare: true, .. } => Mode::Prepare,
            Ca::Rotate { force: true, .. } => Mode::Force,
            Ca::Rotate { .. } => Mode::Rotate,
        };
        let outdated = ca_rotation::run(&region, mode, &mut step)?;
        if !outdated.is_empty() {
            say(&format!("These instances get the new CA when you reboot them: {}", outdated.join(", ")));
        }
        say(&match mode {
            Mode::Prepare => format!("Give that file to clients, then run {}.", region.hints.command("ca rotate")),
            Mode::Rotate | Mode::Force => format!("The region has a new CA: {}", region.ca_pem().display()),
        });
        Ok(())
    }
}
