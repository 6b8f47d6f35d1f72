//! The command line of `breakwater`: each subcommand has a file of its own.

mod account;
mod api_faults;
mod backup;
mod ca;
mod chaos;
mod check;
mod console;
mod doctor;
mod down;
mod env;
mod generate;
mod host_profile;
mod identity;
mod image;
mod init;
mod input;
mod kms;
mod logs;
mod mail;
mod node;
mod output;
mod peer;
mod recover;
mod region;
mod rehearsal;
mod rehearse;
mod replace_addresses;
mod restore;
mod run;
mod scenarios;
mod shell;
mod status;
mod trail_files;
mod up;
mod upgrade;
mod vulnerabilities;
mod with_names;

use crate::{Region, Settings, default_root, find_programs};
use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::ExitCode;

/// Runs a private, distributed AWS region on this machine.
#[derive(Parser)]
#[command(name = "breakwater", version, propagate_version = true)]
struct Cli {
    #[command(flatten)]
    args: RegionArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Args)]
struct RegionArgs {
    /// Name of the region on this machine.
    #[arg(long, global = true, default_value = "breakwater", env = "BREAKWATER_NAME", hide_env_values = true)]
    name: String,
    /// Folder that holds all regions. The default is breakwater under $XDG_DATA_HOME or ~/.local/share.
    #[arg(long, global = true, value_name = "FOLDER", env = "BREAKWATER_ROOT", hide_env_values = true)]
    root: Option<PathBuf>,
    /// Use the containers of docker-compose.yml as the region's hosts.
    #[arg(long, global = true)]
    docker: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Starts the region, or those of its hosts that aren't running.
    Up(Box<up::Up>),
    /// Restarts hosts with an outdated build or settings one at a time, then waits for the newest storage format.
    Upgrade(upgrade::Upgrade),
    /// Stops the region. Its data is kept.
    Down(down::Down),
    /// Backs up the running region to a folder or a bucket, incrementally and encrypted. Also lists and verifies backups.
    Backup(Box<backup::Backup>),
    /// Creates a region from a backup, and starts it. The defaults of the options are those of the backed-up region.
    Restore(Box<restore::Restore>),
    /// Brings the region back after it has lost two zones, or any other majority of replicas.
    #[command(subcommand)]
    Recover(recover::Recover),
    /// Creates and founds a region on several machines, and manages its tokens, operators and faults.
    #[command(subcommand)]
    Region(region::RegionCommand),
    /// Rotates the region's certificate authority.
    #[command(subcommand)]
    Ca(ca::Ca),
    /// Shows hosts, zones, roles and leaders. Exits with 1 if the region is unhealthy.
    Status(status::ShowStatus),
    /// Shows which parts of a region work on this machine, what the others lack, and how to get it.
    Doctor(doctor::Doctor),
    /// Lists what a template, a CDK assembly or a Terraform plan needs that a region lacks or only records.
    Check(check::Check),
    /// Prints a link that signs in to the web console once.
    Console(console::Console),
    /// Prints the environment variables with which the SDKs, the CDK and Terraform use the region.
    Env(env::Env),
    /// Runs a command with the region's endpoint and an access key in its environment.
    Run(run::Run),
    /// Runs a command that resolves the DNS names of rehearsal mode, and calls services by name.
    WithNames(with_names::WithNames),
    /// Shows the logs of hosts.
    Logs(logs::Logs),
    /// Prints the e-mail of SNS's topics, which a region without a mail server stores.
    Mail(mail::Mail),
    /// Injects or reverts a fault.
    Chaos(Box<chaos::Chaos>),
    /// Puts load on an application, fails what its account runs as AWS would, and reports where it breaks.
    Rehearse(Box<rehearse::Rehearse>),
    /// Replaces, adds, drains, removes and lists hosts. On one machine, only DynamoDB's data nodes come and go.
    #[command(subcommand)]
    Node(node::Node),
    /// Creates, lists, resets and deletes the region's AWS accounts, and resets their root users.
    #[command(subcommand)]
    Account(account::Account),
    /// Lets this region and another replicate each other's databases and copy their snapshots, or lists the peers.
    Peer(peer::Peer),
    /// Shows or sets the instance profile of a host, whose role's credentials the host's metadata service serves.
    HostProfile(host_profile::HostProfile),
    /// Manages the base image of EC2 instances.
    #[command(subcommand)]
    Image(image::Image),
    /// Manages the runtimes of Lambda functions.
    #[command(subcommand)]
    Runtime(image::Runtime),
    /// Opens a shell in an EC2 instance through Systems Manager, and exits with its exit code.
    Shell(shell::Shell),
    /// Seals and unseals the root key of the kms-nodes, and replaces its shares.
    #[command(subcommand)]
    Kms(kms::Kms),
    /// Lists, copies and validates the files that CloudTrail's trails have delivered.
    #[command(subcommand)]
    TrailFiles(trail_files::TrailFiles),
    /// Imports, shows and removes the vulnerability data that Inspector compares installed packages with.
    #[command(subcommand)]
    Vulnerabilities(vulnerabilities::Vulnerabilities),
    /// Writes manual pages and shell completions.
    Generate(generate::Generate),
    /// Creates the CA, join tokens and settings of a region of containers without starting it.
    Init(init::Init),
    /// Carries out the faults that the console and FIS order, and takes scheduled backups. `up` starts it.
    #[command(name = crate::faults::controller_process::SUBCOMMAND, hide = true)]
    FaultController,
    /// Updates the hosts file of `with-names`, which starts it.
    #[command(name = crate::with_names::FOLLOWER_SUBCOMMAND, hide = true)]
    FollowNames(crate::with_names::Follower),
}

impl RegionArgs {
    /// The region's folder.
    fn folder(&self) -> Result<PathBuf> {
        let root = self.root.clone().filter(|root| !root.as_os_str().is_empty()).or_else(default_root);
        let root = root.context("HOME is not set: choose the folder of regions with --root")?;
        Ok(std::path::absolute(root.join(&self.name))?)
    }

    /// `settings` apply only if the region has never been started.
    fn open(&self, settings: Settings) -> Result<Region> {
        Region::open(self.folder()?, settings, find_programs()?, self.docker)
    }

    /// Fails if the region has never been started.
    fn existing(&self) -> Result<Region> {
        let region = self.open(Settings::new(&self.name))?;
        region.must_exist()?;
        Ok(region)
    }
}

/// Parses the arguments of this process and runs the subcommand.
#[must_use]
pub fn main() -> ExitCode {
    match run(Cli::parse_from(chaos::with_region_options_first(std::env::args_os().collect()))) {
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

impl Command {
    /// What to do instead in a region on several machines, if the command needs the hosts on this one.
    fn remote_alternative(&self) -> Option<&'static str> {
        Some(match self {
            Command::Up(_) | Command::Down(_) => "systemd or Kubernetes starts and stops its hosts",
            Command::Init(_) => "use `region init`",
            Command::Restore(_) | Command::Recover(_) => {
                "`region create --from` restores a backup under another --name"
            }
            Command::Logs(_) => "use journalctl or kubectl logs",
            Command::Ca(_) | Command::Rehearse(_) | Command::WithNames(_) => "this command works only on one machine",
            _ => return None,
        })
    }
}

fn run(Cli { args, command }: Cli) -> Result<ExitCode> {
    if let Some(alternative) = command.remote_alternative()
        && args.folder().is_ok_and(|root| crate::remote::exists(&root))
    {
        anyhow::bail!("the region {:?} is on several machines: {alternative}", args.name);
    }
    match command {
        Command::Up(command) => command.run(&args)?,
        Command::Upgrade(command) => command.run(&args)?,
        Command::Down(command) => command.run(&args)?,
        Command::Backup(command) => command.run(&args)?,
        Command::Restore(command) => command.run(&args)?,
        Command::Recover(command) => command.run(&args)?,
        Command::Region(command) => command.run(&args)?,
        Command::Ca(command) => command.run(&args)?,
        Command::Status(command) => return command.run(&args),
        Command::Doctor(command) => return command.run(&args),
        Command::Check(command) => return Ok(command.run()),
        Command::Console(command) => command.run(&args)?,
        Command::Env(command) => command.run(&args)?,
        Command::Run(command) => return Ok(command.run(&args)),
        Command::WithNames(command) => return Ok(command.run(&args)),
        Command::FollowNames(follower) => follower.run()?,
        Command::Logs(command) => command.run(&args)?,
        Command::Mail(command) => command.run(&args)?,
        Command::Chaos(command) => command.run(&args)?,
        Command::Rehearse(command) => return Ok(command.run(&args)),
        Command::Node(command) => command.run(&args)?,
        Command::Account(command) => command.run(&args)?,
        Command::Peer(command) => command.run(&args)?,
        Command::HostProfile(command) => command.run(&args)?,
        Command::Image(command) => command.run(args.docker)?,
        Command::Runtime(command) => command.run(args.docker)?,
        Command::Shell(command) => return Ok(command.run(&args)),
        Command::Kms(command) => command.run(&args)?,
        Command::TrailFiles(command) => return command.run(&args),
        Command::Vulnerabilities(command) => command.run(&args)?,
        Command::Generate(command) => command.run()?,
        Command::Init(command) => command.run(&args)?,
        Command::FaultController => {
            let region = args.existing()?;
            std::thread::spawn(move || crate::backup::schedule::run(&region));
            crate::faults::controller::run(&args.existing()?)
        }
    }
    Ok(ExitCode::SUCCESS)
}
