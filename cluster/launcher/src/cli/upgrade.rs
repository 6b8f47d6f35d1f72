//! `breakwater upgrade`.

use super::RegionArgs;
use super::output::say;
use crate::{faults, upgrade};
use anyhow::{Result, ensure};
use breakwater_types::formats::NEWEST;
use clap::{Args, value_parser};
use std::time::Duration;

#[derive(Args)]
pub struct Upgrade {
    /// How long to wait for the region after each host, and for the new format at the end.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = value_parser!(u32).range(1..))]
    timeout: u32,
    /// Continue an upgrade that is blocked by a Raft group, database or cache that doesn't recover.
    #[arg(long)]
    ignore_current_problems: bool,
    /// On several machines, where this command restarts nothing: activate the newest format. No rollback is possible afterwards.
    #[arg(long)]
    finalize: bool,
}

impl Upgrade {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        ensure!(
            !args.docker,
            "containers run the programs of their image: build it, then `docker compose up -d --no-deps HOST` for one host \
             at a time, the edge first"
        );
        let region = args.existing()?;
        if let Some(remote) = &region.remote {
            return super::region::hosts::upgrade(remote, self.finalize);
        }
        // First, because the previous controller would start hosts with the previous programs.
        if let Err(error) = faults::controller_process::start(&region) {
            say(&format!("  the console's buttons and FIS can't act on hosts: {error:#}"));
        }
        let timeout = Duration::from_secs(self.timeout.into());
        let replaced =
            upgrade::run(&region, timeout, self.ignore_current_problems, &mut |line| say(&format!("  {line}")))?;
        say(&format!(
            "All {} hosts are up to date ({replaced} replaced). Format {NEWEST} is active.",
            region.hosts.len()
        ));
        Ok(())
    }
}
