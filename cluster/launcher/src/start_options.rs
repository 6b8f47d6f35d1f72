//! The options of a region's first start, which can't be changed later.

use crate::{PORT_OFFSET_MAX, Region, Settings};
use anyhow::{Result, bail};
use breakwater_types::{AccountId, Region as RegionName};
use clap::{Args, value_parser};
use std::fmt::Display;
use std::net::Ipv4Addr;

/// The limit is a month, because an item that expired five years ago is never deleted.
const EXPIRY_DELAY_MAX_S: u32 = 31 * 24 * 3_600;

/// The options given on the command line, without defaults.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Options for the first start of a region")]
pub struct StartOptions {
    /// Number added to the published ports, 4566 and 8000 [default: 0].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(..=i64::from(PORT_OFFSET_MAX)))]
    pub port_offset: Option<u16>,
    /// IPv4 address of this machine at which the ports are published; 0.0.0.0 for all [default: 127.0.0.1].
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<Ipv4Addr>,
    /// AWS region name [default: us-east-1].
    #[arg(long)]
    pub region: Option<RegionName>,
    /// The 12-digit ID of the first account [default: 111122223333].
    #[arg(long)]
    pub account: Option<AccountId>,
    /// DynamoDB nodes in each zone [default: 1].
    #[arg(long, value_name = "N")]
    pub dynamo_nodes: Option<u8>,
    /// Minimum number of partitions of a table [default: 1].
    #[arg(long, value_name = "N")]
    pub partitions_min: Option<u32>,
    /// Seconds before expired DynamoDB items are deleted; AWS takes up to a few days [default: 0].
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u32).range(..=i64::from(EXPIRY_DELAY_MAX_S)))]
    pub expiry_delay: Option<u32>,
    /// Storage engine of the nodes, fjall or sled [default: fjall].
    #[arg(long)]
    pub engine: Option<String>,
}

/// Returns the option with its current value if a different value was requested.
fn other<T: PartialEq + Display>(option: &str, requested: Option<&T>, own: &T) -> Option<String> {
    requested.filter(|requested| *requested != own).map(|_| format!("{option} {own}"))
}

impl StartOptions {
    /// Returns the settings for a first start.
    pub fn settings(&self, name: &str) -> Settings {
        self.applied_to(Settings::new(name))
    }

    pub fn applied_to(&self, defaults: Settings) -> Settings {
        Settings {
            port_offset: self.port_offset.unwrap_or(defaults.port_offset),
            listen: self.listen.unwrap_or(defaults.listen),
            region: self.region.clone().unwrap_or(defaults.region),
            account: self.account.clone().unwrap_or(defaults.account),
            dynamo_nodes_per_zone: self.dynamo_nodes.unwrap_or(defaults.dynamo_nodes_per_zone),
            partitions_min: self.partitions_min.unwrap_or(defaults.partitions_min),
            expiry_delay_s: self.expiry_delay.unwrap_or(defaults.expiry_delay_s),
            engine: self.engine.clone().unwrap_or(defaults.engine),
            ..defaults
        }
    }
}

impl Region {
    /// Fails if the region was created with different options.
    pub fn must_have(&self, requested: &StartOptions) -> Result<()> {
        let own = &self.settings;
        let others = [
            other("--port-offset", requested.port_offset.as_ref(), &own.port_offset),
            other("--listen", requested.listen.as_ref(), &own.listen),
            other("--region", requested.region.as_ref(), &own.region),
            other("--account", requested.account.as_ref(), &own.account),
            other("--dynamo-nodes", requested.dynamo_nodes.as_ref(), &own.dynamo_nodes_per_zone),
            other("--partitions-min", requested.partitions_min.as_ref(), &own.partitions_min),
            other("--expiry-delay", requested.expiry_delay.as_ref(), &own.expiry_delay_s),
            other("--engine", requested.engine.as_ref(), &own.engine),
        ];
        let others: Vec<String> = others.into_iter().flatten().collect();
        if !others.is_empty() {
            let alternative = match others.iter().any(|other| other.starts_with("--dynamo-nodes")) {
                true => format!("; {} adds a data node and loses nothing", self.hints.command("node add ZONE")),
                false => String::new(),
            };
            bail!(
                "the region {:?} already exists with {}: to change that, remove it and its data with {}{alternative}",
                own.name,
                others.join(" "),
                self.hints.command("down --wipe")
            );
        }
        Ok(())
    }
}
