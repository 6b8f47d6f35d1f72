//! `breakwater region`: a region on several machines.

mod access;
mod create;
pub mod hosts;
mod init;

use super::RegionArgs;
use super::output::{say, step};
use crate::faults::{self, controller_process};
use crate::remote::{self, Contact, Remote};
use anyhow::{Result, bail, ensure};
use breakwater_membership::{Change, Failure};
use clap::{Subcommand, value_parser};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Subcommand)]
pub enum RegionCommand {
    /// Creates the keys, your operator's certificate and the join tokens on this workstation. It calls no host.
    Create(Box<create::Create>),
    /// Sends the keys to the first hosts, and waits until the region is ready. It can be repeated.
    Init(init::Init),
    /// Changes where this workstation looks for the control hosts.
    Connect {
        /// DNS names or addresses, each with an optional port.
        #[arg(required = true, value_delimiter = ',')]
        control_hosts: Vec<String>,
    },
    /// Creates, lists and revokes join tokens.
    #[command(subcommand)]
    Token(access::Tokens),
    /// Adds, lists and revokes operators.
    #[command(subcommand)]
    Operator(access::Operators),
    /// Allows or denies injected faults. They are off at first.
    #[command(subcommand)]
    Faults(Faults),
}

#[derive(Subcommand)]
pub enum Faults {
    /// Allows faults from `chaos`, FIS, the console and the region's API.
    Allow {
        /// A host ends its faults by itself after this time.
        #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = value_parser!(u32).range(1..=86_400))]
        seconds_max: u32,
    },
    /// Ends all faults, and refuses new ones.
    Deny,
}

/// `check` fails with what it is waiting for.
fn wait(timeout: Duration, mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    let mut reported = (String::new(), began);
    loop {
        let reason = match check() {
            Err(error) if !Failure::is_final(&error) => format!("{error:#}"),
            result => return result,
        };
        if began.elapsed() > timeout {
            bail!("timed out waiting for {reason}. The command can be repeated");
        }
        if reason != reported.0 && reported.1.elapsed() > REPORT_INTERVAL {
            step(&format!("waiting for {reason}"));
            reported = (reason, Instant::now());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn folder(args: &RegionArgs) -> Result<PathBuf> {
    let root = args.folder()?;
    ensure!(
        remote::exists(&root),
        "{} has no region on several machines: `breakwater region create` makes one",
        root.display()
    );
    Ok(root)
}

fn set_control_hosts(args: &RegionArgs, names: &[String]) -> Result<PathBuf> {
    let root = folder(args)?;
    let mut contact = Contact::load(&root)?;
    contact.control_hosts = names.iter().map(|name| name.trim().to_owned()).collect();
    contact.save(&root).map(|()| root)
}

impl RegionCommand {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        ensure!(!args.docker, "--docker is for a region on one machine");
        let open = || Remote::open(&folder(args)?);
        match self {
            RegionCommand::Create(create) => create.run(args)?,
            RegionCommand::Init(init) => init.run(args)?,
            RegionCommand::Connect { control_hosts } => {
                set_control_hosts(args, control_hosts)?;
                let region = args.existing()?;
                region.write_profile()?;
                say(&format!("The region has {} hosts.", region.hosts.len()));
            }
            RegionCommand::Token(tokens) => tokens.run(&*open()?, &folder(args)?)?,
            RegionCommand::Operator(operators) => operators.run(&*open()?, &folder(args)?)?,
            RegionCommand::Faults(Faults::Allow { seconds_max }) => {
                open()?.change(Change::SetFaults(Some(*seconds_max)))?;
                controller_process::start(&args.existing()?)?;
                say(&format!("Faults are allowed. Each host ends its own after at most {seconds_max} s."));
                say(
                    "A process on this workstation now carries out the faults of hosts that FIS and the console order.",
                );
            }
            RegionCommand::Faults(Faults::Deny) => {
                let remote = open()?;
                let region = args.existing()?;
                controller_process::stop(&region);
                // Faults may keep the control store from having a quorum.
                let cleared = faults::clear(&region, faults::CHAOS, &mut step);
                remote.change(Change::SetFaults(None))?;
                say("Faults are off.");
                cleared?;
            }
        }
        Ok(())
    }
}
