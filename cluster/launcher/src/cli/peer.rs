//! `breakwater peer`.

use super::RegionArgs;
use super::output::{print, say};
use crate::Region;
use crate::hosts::FRONT_PORT;
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde_json::json;
use std::net::SocketAddr;

#[derive(Args)]
pub struct Peer {
    /// Name of the other region on this machine. Without it, the peers are listed.
    #[arg(value_name = "NAME")]
    other: Option<String>,
    /// End the peering, and with it all replication between the two regions.
    #[arg(long, requires = "other")]
    remove: bool,
}

#[derive(Deserialize)]
struct ListedPeer {
    name: String,
    /// The AWS Region name.
    region: String,
    address: SocketAddr,
}

impl Peer {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        ensure!(!args.docker, "a region of containers can't have peers");
        let region = args.existing()?;
        let Some(name) = self.other else {
            for ListedPeer { name, region, address } in peers(&region)? {
                print(&format!("{name}  {region}  {address}"))?;
            }
            return Ok(());
        };
        let other = RegionArgs { name: name.clone(), root: args.root.clone(), docker: false }.existing();
        if self.remove { remove(&region, &name, other) } else { add(&region, &other?) }
    }
}

fn peers(region: &Region) -> Result<Vec<ListedPeer>> {
    Ok(serde_json::from_value(region.call_control("/peers/list", &json!({}))?)?)
}

/// Repeating it replaces the secret, which also repairs a peering that only one region has stored.
fn add(one: &Region, other: &Region) -> Result<()> {
    let (first, second) = (&one.settings, &other.settings);
    ensure!(first.name != second.name, "a region can't be its own peer");
    ensure!(
        first.region != second.region,
        "both regions have the AWS Region name {}, so their ARNs are the same: create one of them with another \
         `--region`",
        first.region
    );
    // Both are checked first, so that a region that is down doesn't leave the other with a new secret.
    for (region, peer) in [(one, second), (other, first)] {
        let name = &region.settings.name;
        let listed = peers(region).with_context(|| format!("failed to list the peers of {name}"))?;
        if let Some(taken) = listed.iter().find(|old| old.region == peer.region.as_str() && old.name != peer.name) {
            let remove = region.hints.command(&format!("peer {} --remove", taken.name));
            bail!("{name} already has a peer with the AWS Region name {}: {remove} removes it", taken.region);
        }
    }
    let secret = HEXLOWER.encode(&rand::random::<[u8; 32]>());
    for (region, peer) in [(one, other), (other, one)] {
        let ca_pem = std::fs::read_to_string(peer.ca_pem()).with_context(|| peer.ca_pem().display().to_string())?;
        let address = SocketAddr::from((peer.settings.client_address(), peer.published(FRONT_PORT)));
        let request = json!({"region": peer.settings.region, "name": peer.settings.name, "address": address,
            "ca_pem": ca_pem, "secret": secret});
        region.call_control("/peers/add", &request)?;
    }
    say(&format!("{} ({}) and {} ({}) are peers.", first.name, first.region, second.name, second.region));
    Ok(())
}

/// It works even if the other region is down or gone, because one side's removal ends the trust.
fn remove(region: &Region, name: &str, other: Result<Region>) -> Result<()> {
    let own = &region.settings;
    let peer = peers(region)?.into_iter().find(|peer| peer.name == name);
    let peer = peer.with_context(|| format!("{name} is not a peer of {}", own.name))?;
    region.call_control("/peers/remove", &json!({"region": peer.region}))?;
    say(&format!("{} and {name} are no longer peers.", own.name));
    let remove_there = |other: Region| {
        if peers(&other)?.iter().any(|peer| peer.name == own.name) {
            other.call_control("/peers/remove", &json!({"region": own.region}))?;
        }
        Ok(())
    };
    if other.and_then(remove_there).is_err() {
        say(&format!("{name} isn't running, so it will still list {}, which refuses its requests.", own.name));
    }
    Ok(())
}
