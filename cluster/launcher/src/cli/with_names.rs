//! `breakwater with-names`.

use super::RegionArgs;
use super::run::{EXIT_STATUS, exec};
use crate::environment::proxy_exception;
use crate::hosts::{DYNAMODB_PORT, FRONT_PORT};
use anyhow::{Context, Result};
use breakwater_names_contract::{SUFFIX, services};
use breakwater_types::AccountId;
use clap::Args;
use std::ffi::OsString;
use std::process::{Command, ExitCode};

#[derive(Args)]
#[command(after_help = EXIT_STATUS)]
pub struct WithNames {
    /// The account whose names of services the command uses. The default is the region's first account.
    #[arg(long, value_name = "ID")]
    account: Option<AccountId>,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl WithNames {
    pub fn run(&self, args: &RegionArgs) -> ExitCode {
        exec(self.command(args))
    }

    fn command(&self, args: &RegionArgs) -> Result<Command> {
        let region = args.existing()?;
        let account = self.account.as_ref().unwrap_or(&region.settings.account);
        let (program, arguments) = self.command.split_first().context("no command is given")?;
        let mut command = Command::new(program);
        command.args(arguments);
        let variable = |name: &str| std::env::var(name).ok();
        let is_https = variable("AWS_ENDPOINT_URL").is_some_and(|url| url.starts_with("https:"));
        let scheme = if is_https { "https" } else { "http" };
        let [front, dynamodb] = [FRONT_PORT, DYNAMODB_PORT].map(|port| region.published(port));
        for service in services::of_account(account, &region.settings.region) {
            let port = if service.service == services::DYNAMODB { dynamodb } else { front };
            command.envs(service.variable.map(|name| (name, format!("{scheme}://{}:{port}", service.name))));
        }
        command.envs(proxy_exception(SUFFIX, variable));
        // Without it, glibc may return only the first of a name's addresses.
        command.env("RESOLV_MULTI", "on");
        region.enter_names(account)?;
        Ok(command)
    }
}
