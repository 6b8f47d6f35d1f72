//! The command line of `breakwater`: each subcommand has a file of its own.

mod account;
mod chaos;
mod down;
mod generate;
mod host_profile;
mod init;
mod input;
mod kms;
mod logs;
mod output;
mod status;
mod trail_files;
mod up;
mod upgrade;

use crate::{Region, Settings, default_root, find_programs};
use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::ExitCode;

/// Runs a private AWS region of real distributed parts, on this machine.
#[derive(Parser)]
#[command(name = "breakwater", version, propagate_version = true)]
struct Cli {
    #[command(flatten)]
    which: Which,
    #[command(subcommand)]
    command: Command,
}

#[derive(Args)]
struct Which {
    /// Name of the region on this machine.
    #[arg(long, global = true, default_value = "breakwater", env = "BREAKWATER_NAME", hide_env_values = true)]
    name: String,
    /// Folder of all regions. The default is breakwater in the user's data folder: $XDG_DATA_HOME, or else ~/.local/share.
    #[arg(long, global = true, value_name = "FOLDER", env = "BREAKWATER_ROOT", hide_env_values = true)]
    root: Option<PathBuf>,
    /// The region's hosts are the containers of docker-compose.yml.
    #[arg(long, global = true)]
    docker: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Starts the region, or those of its hosts that aren't running.
    Up(up::Up),
    /// Restarts, one at a time, the hosts that run another build or other settings, until the newest format is active.
    Upgrade(upgrade::Upgrade),
    /// Stops the region. Its data is kept.
    Down(down::Down),
    /// Shows hosts, zones, roles and leaders. Exits with 1 if a host isn't well.
    Status(status::ShowStatus),
    /// Shows the logs of hosts.
    Logs(logs::Logs),
    /// Injects a fault, or ends one.
    Chaos(chaos::Chaos),
    /// Creates and lists AWS accounts of the region.
    #[command(subcommand)]
    Account(account::Account),
    /// Shows or sets the instance profile of a host, whose role's credentials the host's metadata service serves.
    HostProfile(host_profile::HostProfile),
    /// Seals and unseals the root key of the kms-nodes.
    #[command(subcommand)]
    Kms(kms::Kms),
    /// Lists, copies and validates the files that CloudTrail's trails have delivered.
    #[command(subcommand)]
    TrailFiles(trail_files::TrailFiles),
    /// Writes manual pages and shell completions.
    Generate(generate::Generate),
    /// Creates the CA, join tokens and settings of a region of containers without starting it.
    Init(init::Init),
}

impl Which {
    /// The region's folder.
    fn folder(&self) -> Result<PathBuf> {
        let root = self.root.clone().filter(|root| !root.as_os_str().is_empty()).or_else(default_root);
        let root = root.context("HOME is not set: choose the folder of regions with --root")?;
        Ok(std::path::absolute(root.join(&self.name))?)
    }

    /// `settings` are for a region that was never started.
    fn open(&self, settings: Settings) -> Result<Region> {
        Region::open(self.folder()?, settings, find_programs()?, self.docker)
    }

    /// An error where it was never started.
    fn existing(&self) -> Result<Region> {
        let region = self.open(Settings::new(&self.name))?;
        region.must_exist()?;
        Ok(region)
    }
}

/// Runs the command that the arguments of this process name.
#[must_use]
pub fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(code) => code,
        Err(e) if e.downcast_ref::<std::io::Error>().is_some_and(|e| e.kind() == ErrorKind::BrokenPipe) => {
            ExitCode::SUCCESS
        }
        Err(e) => {
            eprintln!("breakwater: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(Cli { which, command }: Cli) -> Result<ExitCode> {
    match command {
        Command::Up(command) => command.run(&which)?,
        Command::Upgrade(command) => command.run(&which)?,
        Command::Down(command) => command.run(&which)?,
        Command::Status(command) => return command.run(&which),
        Command::Logs(command) => command.run(&which)?,
        Command::Chaos(command) => command.run(&which)?,
        Command::Account(command) => command.run(&which)?,
        Command::HostProfile(command) => command.run(&which)?,
        Command::Kms(command) => command.run(&which)?,
        Command::TrailFiles(command) => return command.run(&which),
        Command::Generate(command) => command.run()?,
        Command::Init(command) => command.run(&which)?,
    }
    Ok(ExitCode::SUCCESS)
}
