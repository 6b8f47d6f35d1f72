//! `breakwater chaos rehearsal`.

use super::output::say;
use crate::Region;
use crate::faults::rehearsal::{switch_off, switch_on};
use anyhow::{Error, Result};
use breakwater_rehearsal::{Behaviour, Behaviours, LIST_PATH, Rehearsal};
use breakwater_types::AccountId;
use clap::{Args, Subcommand};
use serde_json::Value;

#[derive(Args)]
pub struct RehearsalMode {
    /// Without it, lists the behaviours and shows which are on.
    #[command(subcommand)]
    switching: Option<Switching>,
    /// Only this account. Its own switch overrides the region's.
    #[arg(long, global = true, value_name = "ID")]
    account: Option<AccountId>,
}

#[derive(Subcommand)]
enum Switching {
    /// Adds behaviours to those that are on.
    On {
        /// Behaviours, or the groups default, names and all [default: default].
        #[arg(value_delimiter = ',')]
        behaviours: Vec<String>,
        /// Multiplies the region's own delays, from 0.01 to 10 [default: 1]. Your timeouts aren't scaled.
        #[arg(long, value_name = "S")]
        scale: Option<f64>,
        /// The same seed draws the same delays. Random if omitted.
        #[arg(long, value_name = "N")]
        seed: Option<u64>,
    },
    /// Switches behaviours off, and ends their delays. Without --account, it does so in every account.
    Off {
        /// Behaviours, or the groups default, names and all [default: all].
        #[arg(value_delimiter = ',')]
        behaviours: Vec<String>,
    },
}

fn parse(names: &[String], default: Behaviours) -> Result<Behaviours> {
    if names.is_empty() { Ok(default) } else { Behaviours::parse(names).map_err(Error::msg) }
}

impl RehearsalMode {
    pub fn run(&self, region: &Region) -> Result<()> {
        let account = self.account.as_ref();
        let switches = match &self.switching {
            Some(Switching::On { behaviours, scale, seed }) => {
                switch_on(region, account, parse(behaviours, Behaviours::DEFAULT)?, *scale, *seed)?
            }
            Some(Switching::Off { behaviours }) => switch_off(region, account, parse(behaviours, Behaviours::ALL)?)?,
            None => serde_json::from_value(region.call_control(LIST_PATH, &Value::Null)?)?,
        };
        let find = |account: Option<&AccountId>| switches.iter().find(|switch| switch.account.as_ref() == account);
        let applying = find(account).or(find(None));
        if self.switching.is_none() {
            list(applying);
        }
        match (applying, account) {
            (Some(switch), _) => say(&switch.to_string()),
            (None, Some(account)) => say(&format!("rehearsal mode is off in account {account}")),
            (None, None) => say("rehearsal mode is off in the region"),
        }
        for switch in switches.iter().filter(|switch| account.is_none() && switch.account.is_some()) {
            say(&switch.to_string());
        }
        Ok(())
    }
}

fn list(switch: Option<&Rehearsal>) {
    for behaviour in Behaviour::all() {
        let state = if switch.is_some_and(|switch| switch.behaviours.contains(behaviour)) { "on" } else { "off" };
        let group = if Behaviours::NAMES.contains(behaviour) { "names" } else { "default" };
        say(&format!("{:<21} {state:<4} {group:<8} {}", behaviour.name(), behaviour.summary()));
    }
}
