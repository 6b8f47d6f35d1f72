//! `breakwater status`.

use super::RegionArgs;
use super::output::print;
use crate::status::format_partitions;
use crate::tables::{self, Target};
use crate::{HostStatus, Region, Status, faults, init_hooks};
use anyhow::Result;
use breakwater_types::AccountId;
use clap::Args;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// An election, or a follower that falls behind for a moment, is over within this time and isn't reported.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const CLEAR_SCREEN: &str = "\x1b[2J\x1b[H";

fn settled(region: &Region) -> Status {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let status = Status::gather(region);
        if status.problems.is_empty() || !status.hosts.iter().all(HostStatus::is_well) || Instant::now() > deadline {
            return status;
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

#[derive(Args)]
pub struct ShowStatus {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Print the status every second until interrupted.
    #[arg(long)]
    watch: bool,
    /// Show the partitions of a DynamoDB table and of its global indexes instead.
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// The table's account, if several accounts have a table of that name.
    #[arg(long, requires = "table")]
    account: Option<AccountId>,
}

impl ShowStatus {
    fn show_table(&self, region: &Region, name: &str) -> Result<()> {
        let target = Target { account: self.account.clone(), ..Target::table(name) };
        loop {
            let description = tables::describe_json(region, &target)?;
            if self.json {
                print(&description.to_string())?;
            } else {
                let clear = if self.watch { CLEAR_SCREEN } else { "" };
                print(&format!("{clear}{}", format_partitions(&tables::parse_description(&description)?)))?;
            }
            if !self.watch {
                return Ok(());
            }
            std::thread::sleep(WATCH_INTERVAL);
        }
    }

    pub fn run(&self, args: &RegionArgs) -> Result<ExitCode> {
        let region = args.existing()?;
        if let Some(name) = &self.table {
            return self.show_table(&region, name).map(|()| ExitCode::SUCCESS);
        }
        loop {
            let mut status = if self.watch { Status::gather(&region) } else { settled(&region) };
            status.faults = faults::list(&region, &status);
            status.rehearsals = faults::rehearsal::list(&region, &status);
            // After the hosts: `up --init` publishes its progress before it starts them.
            status.problems.extend(init_hooks::problem(&region));
            status.problems.extend(crate::backup::schedule::problem(&region));
            status.problems.extend(crate::backup::restore::must_be_finished(&region).err().map(|it| it.to_string()));
            if self.json {
                print(&serde_json::to_string(&status)?)?;
            } else if self.watch {
                print(&format!("{CLEAR_SCREEN}{}", status.table()))?;
            } else {
                print(&status.table())?;
            }
            if !self.watch {
                let well = status.hosts.iter().all(HostStatus::is_well) && status.problems.is_empty();
                return Ok(if well { ExitCode::SUCCESS } else { ExitCode::FAILURE });
            }
            std::thread::sleep(WATCH_INTERVAL);
        }
    }
}
