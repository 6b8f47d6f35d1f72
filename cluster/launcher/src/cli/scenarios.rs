//! `breakwater chaos scenario`.

use super::output::say;
use crate::Region;
use crate::faults::scenarios::{self, Started};
use anyhow::{Result, ensure};
use breakwater_faults_contract::scenarios::{
    API_OUTAGE, DEFAULT_SERVICES, NO_ADDRESSES, POWER_INTERRUPTION, SLOW_ZONE,
};
use breakwater_types::AccountId;
use clap::{Args, Subcommand};
use serde_json::json;

#[derive(Args)]
pub struct Scenarios {
    /// Without it, lists the scenarios.
    #[command(subcommand)]
    scenario: Option<Scenario>,
    /// How long it lasts [default: 1800, times the scale if rehearsal mode is on].
    #[arg(long, global = true, value_name = "S", value_parser = clap::value_parser!(u64).range(1..))]
    seconds: Option<u64>,
    /// The account that it affects [default: the region's first account].
    #[arg(long, global = true, value_name = "ID")]
    account: Option<AccountId>,
}

#[derive(Subcommand)]
enum Scenario {
    /// A zone's instances, databases and caches lose their power, and launches there fail.
    ZonePowerInterruption {
        /// As az-b or us-east-1b.
        zone: String,
        /// How long the I/O of one data volume is paused afterwards [default: as long as the interruption].
        #[arg(long, value_name = "S")]
        recovery_seconds: Option<u64>,
    },
    /// Packets to and from a zone's instances, load balancers, databases and caches are delayed or lost.
    SlowZone {
        /// As az-b or us-east-1b.
        zone: String,
        /// The delay in each direction [default: 200].
        #[arg(long, value_name = "MS")]
        delay_ms: Option<u64>,
        /// The share of the packets that is lost [default: 15].
        #[arg(long, value_name = "N")]
        loss_percent: Option<f64>,
    },
    /// API calls fail or hang, and Auto Scaling launches nothing. What is running keeps working.
    ApiOutage {
        /// Services (ec2,sts), all, or default, which is all but dynamodb and s3.
        #[arg(default_value = DEFAULT_SERVICES)]
        services: String,
        /// The share of the calls that fails [default: 100].
        #[arg(long, value_name = "N")]
        percent: Option<f64>,
        /// How long half of those hang first [default: 65000, times the scale if rehearsal mode is on].
        #[arg(long, value_name = "MS")]
        hang_ms: Option<u64>,
    },
    /// A service's name has no addresses, so new connections fail and open ones continue.
    NameWithoutAddresses {
        /// Services, as dynamodb.
        services: String,
    },
}

impl Scenarios {
    pub fn run(&self, region: &Region) -> Result<()> {
        let Some(scenario) = &self.scenario else {
            list(region);
            return Ok(());
        };
        let (action, target, milliseconds, percent, recovery_seconds) = match scenario {
            Scenario::ZonePowerInterruption { zone, recovery_seconds } => {
                (POWER_INTERRUPTION, zone, None, None, *recovery_seconds)
            }
            Scenario::SlowZone { zone, delay_ms, loss_percent } => (SLOW_ZONE, zone, *delay_ms, *loss_percent, None),
            Scenario::ApiOutage { services, percent, hang_ms } => (API_OUTAGE, services, *hang_ms, *percent, None),
            Scenario::NameWithoutAddresses { services } => (NO_ADDRESSES, services, None, None, None),
        };
        ensure!(percent.is_none_or(f64::is_finite), "the percentage must be a number");
        let request = json!({
            "Action": action,
            "Target": target,
            "Account": self.account,
            "DurationSeconds": self.seconds,
            "RecoverySeconds": recovery_seconds,
            "Milliseconds": milliseconds,
            "Percent": percent,
            // The request is sent to another control node if the first doesn't respond.
            "ClientToken": rand::random::<u128>().to_string(),
        });
        let Started { id, description, duration_ms } = scenarios::start(region, &request)?;
        let clear = region.hints.command(&format!("chaos clear {id}"));
        say(&format!("{description}, for {} s; {clear} ends it", duration_ms as f64 / 1e3));
        Ok(())
    }
}

fn list(region: &Region) {
    for command in Scenario::augment_subcommands(clap::Command::new("scenario")).get_subcommands() {
        let describe = |argument: &clap::Arg| {
            let value = argument.get_value_names().and_then(<[_]>::first).map(ToString::to_string).unwrap_or_default();
            match argument.get_long() {
                Some(option) => format!(" [--{option} {value}]"),
                None if argument.is_required_set() => format!(" {value}"),
                None => format!(" [{value}]"),
            }
        };
        let arguments: String = command.get_arguments().map(describe).collect();
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        say(&format!("{}{arguments}\n    {about}", command.get_name()));
    }
    let example = region.hints.command("chaos scenario slow-zone az-b --seconds 60");
    say(&format!("\nEach takes --seconds S and --account ID, as in {example}"));
}
