//! `breakwater run`.

use super::RegionArgs;
use super::identity::IdentityArgs;
use crate::environment::{ClientIdentity, Scheme};
use crate::{admin_key, data_folder};
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

// These are the exit codes of env(1) and `docker run`.
const OWN_FAILURE_CODE: u8 = 125;
const NOT_EXECUTABLE_CODE: u8 = 126;
const NOT_FOUND_CODE: u8 = 127;

pub const EXIT_STATUS: &str = "\
Exit status:
  That of the command, or 125 if the region or the account is
  unavailable, 126 if the command can't be run, 127 if it isn't found.";

#[derive(Args)]
#[command(after_help = EXIT_STATUS)]
pub struct Run {
    #[command(flatten)]
    identity: IdentityArgs,
    /// Use the HTTPS endpoints, which the CDK needs.
    #[arg(long)]
    https: bool,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Replaces this process with the command, so that signals, the terminal and the exit code are the command's own.
pub fn exec(command: Result<Command>) -> ExitCode {
    let mut command = match command {
        Ok(command) => command,
        Err(error) => {
            eprintln!("breakwater: {error:#}");
            return ExitCode::from(OWN_FAILURE_CODE);
        }
    };
    let error = command.exec();
    eprintln!("breakwater: failed to run {}: {error}", command.get_program().display());
    ExitCode::from(if error.kind() == ErrorKind::NotFound { NOT_FOUND_CODE } else { NOT_EXECUTABLE_CODE })
}

impl Run {
    pub fn run(&self, args: &RegionArgs) -> ExitCode {
        exec(self.command(args))
    }

    fn command(&self, args: &RegionArgs) -> Result<Command> {
        let region = args.existing()?;
        ensure!(
            !region.hosts.iter().all(|host| region.driver.is_down(host)),
            "the region {:?} is stopped: {} starts it",
            region.settings.name,
            region.hints.command("up")
        );
        let identity = ClientIdentity::Key(self.identity.credentials(&region)?);
        let (program, arguments) = self.command.split_first().context("no command is given")?;
        let mut command = Command::new(program);
        command.args(arguments);
        region.client_environment(identity, if self.https { Scheme::Https } else { Scheme::Http }).apply(&mut command);
        // A `breakwater chaos` in the command acts on the same region.
        command.env("BREAKWATER_NAME", &args.name).envs(region.root.parent().map(|root| (data_folder::ROOT, root)));
        // The command may run as a less privileged identity than the administrator.
        for name in admin_key::VARIABLES {
            command.env_remove(name);
        }
        Ok(command)
    }
}
