//! `breakwater shell`.

use super::RegionArgs;
use crate::signed_calls::Credentials;
use crate::{Region, profile, shell};
use anyhow::{Context, Result};
use clap::Args;
use std::process::ExitCode;

/// As with ssh, it sets the command's own failures apart from those of the shell.
const FAILURE_CODE: u8 = 255;

#[derive(Args)]
pub struct Shell {
    /// The id of a managed EC2 instance.
    instance: String,
    /// The AWS profile whose access key starts the session. The default is the key in AWS_ACCESS_KEY_ID, then
    /// AWS_PROFILE, then the region's own profile.
    #[arg(long)]
    profile: Option<String>,
    /// Why the session is opened. It appears in the session's history and in CloudTrail.
    #[arg(long)]
    reason: Option<String>,
}

impl Shell {
    pub fn run(&self, args: &RegionArgs) -> ExitCode {
        let result = args.existing().and_then(|region| {
            shell::run(&region.client(self.credentials(&region)?), &self.instance, self.reason.as_deref())
        });
        ExitCode::from(result.unwrap_or_else(|error| {
            eprintln!("breakwater: {error:#}");
            FAILURE_CODE
        }))
    }

    fn credentials(&self, region: &Region) -> Result<Credentials> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        if let (None, Some(access_key_id)) = (&self.profile, variable("AWS_ACCESS_KEY_ID")) {
            let secret_access_key = variable("AWS_SECRET_ACCESS_KEY").context("AWS_SECRET_ACCESS_KEY is not set")?;
            return Ok(Credentials { access_key_id, secret_access_key, session_token: variable("AWS_SESSION_TOKEN") });
        }
        let Some(name) = self.profile.clone().or_else(|| variable("AWS_PROFILE")) else {
            return profile::credentials(&region.settings.name).map_or_else(|| region.admin().map(Into::into), Ok);
        };
        profile::credentials(&name).with_context(|| {
            format!(
                "the profile {name} has no access key: if it assumes a role, set the variables that \
                 `aws configure export-credentials --profile {name} --format env` prints"
            )
        })
    }
}
