//! `breakwater chaos errors` and `breakwater chaos delay`.

use super::output::say;
use crate::Region;
use crate::faults::{self, CHAOS, now_unix_ms};
use anyhow::{Context, Result, ensure};
use breakwater_faults_contract::api::{ApiFault, DELAY_MS_MAX, Effect, ErrorKind};
use breakwater_types::AccountId;
use clap::{Args, ValueEnum};

const HEADING: &str = "Options of errors and delay";

#[derive(Clone, Copy, ValueEnum)]
enum Error {
    Internal,
    Unavailable,
    Throttling,
}

#[derive(Args)]
pub struct ApiOptions {
    /// Only these operations, as PutItem or 'Describe*'.
    #[arg(long, value_name = "NAME", value_delimiter = ',', help_heading = HEADING)]
    operation: Vec<String>,
    /// Only calls on this resource, by its name or ARN. May be repeated.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    resource: Vec<String>,
    /// Only calls by this user or role, by its name or ARN. May be repeated.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    principal: Vec<String>,
    /// The share of the matching calls [default: 100].
    #[arg(long, help_heading = HEADING)]
    percent: Option<f64>,
    /// For errors: the kind of error [default: internal].
    #[arg(long, value_name = "KIND", help_heading = HEADING)]
    error: Option<Error>,
}

impl ApiOptions {
    /// The first option that was given, other than `--error`.
    pub fn given_filter(&self) -> Option<&'static str> {
        let lists =
            [("--operation", &self.operation), ("--resource", &self.resource), ("--principal", &self.principal)];
        let list = lists.into_iter().find(|(_, values)| !values.is_empty());
        list.map(|(option, _)| option).or(self.percent.map(|_| "--percent"))
    }

    pub fn has_error(&self) -> bool {
        self.error.is_some()
    }

    pub fn error_effect(&self) -> Effect {
        Effect::Error(match self.error {
            None | Some(Error::Internal) => ErrorKind::Internal,
            Some(Error::Unavailable) => ErrorKind::Unavailable,
            Some(Error::Throttling) => ErrorKind::Throttling,
        })
    }

    pub fn inject(
        &self,
        region: &Region,
        services: Option<&str>,
        effect: Effect,
        account: Option<AccountId>,
        seconds: Option<u64>,
    ) -> Result<()> {
        let example = || region.hints.command("chaos errors dynamodb --operation PutItem --percent 30");
        let services = services.with_context(|| format!("name a service or all, as in {}", example()))?;
        let percent = self.percent.unwrap_or(100.0);
        ensure!(percent > 0.0 && percent <= 100.0, "--percent must be above 0 and at most 100");
        ensure!(seconds != Some(0), "--seconds must be at least 1");
        if let Effect::Delay { ms } = effect {
            ensure!((1..=DELAY_MS_MAX).contains(&ms), "the delay must be between 1 and {DELAY_MS_MAX} ms");
        }
        let started_unix_ms = now_unix_ms();
        let fault = ApiFault {
            id: format!("{:08x}", rand::random::<u32>()),
            account,
            services: services.split(',').filter(|_| services != "all").map(str::to_owned).collect(),
            operations: self.operation.clone(),
            resources: self.resource.clone(),
            principals: self.principal.clone(),
            percent,
            effect,
            started_unix_ms,
            ends_unix_ms: seconds.map(|s| started_unix_ms.saturating_add_unsigned(s.saturating_mul(1_000))),
            source: CHAOS.to_owned(),
        };
        faults::api::add(region, &fault)?;
        say(&format!("{fault}; {} ends it", region.hints.command(&format!("chaos clear {}", fault.id))));
        Ok(())
    }
}
