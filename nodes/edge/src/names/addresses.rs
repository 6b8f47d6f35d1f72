//! Adds the addresses of names to this node's interface. A container needs that; loopback addresses are always there.

use serde::Deserialize;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use tokio::process::Command;

/// Marks the addresses that this node has added.
const LABEL_SUFFIX: &str = ":dns";

/// An interface as `ip -json address` describes it.
#[derive(Deserialize)]
struct Interface {
    #[serde(rename = "ifname")]
    name: String,
    #[serde(rename = "addr_info", default)]
    addresses: Vec<Address>,
}

#[derive(Deserialize)]
struct Address {
    local: Option<IpAddr>,
    #[serde(default)]
    label: String,
}

async fn ip(arguments: &[&str]) -> io::Result<Vec<u8>> {
    let output = Command::new("ip").args(arguments).kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(io::Error::other(format!("ip failed: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    Ok(output.stdout)
}

/// Gives the interface that has the address `own` these names, and removes those that it had before.
pub async fn assign(own: IpAddr, names: &BTreeSet<Ipv4Addr>) -> io::Result<()> {
    let interfaces: Vec<Interface> = serde_json::from_slice(&ip(&["-json", "address", "show"]).await?)?;
    let is_own = |interface: &&Interface| interface.addresses.iter().any(|address| address.local == Some(own));
    let interface =
        interfaces.iter().find(is_own).ok_or_else(|| io::Error::other("no interface has the node's address"))?;
    let labelled = interface.addresses.iter().filter(|address| address.label.ends_with(LABEL_SUFFIX));
    let current: BTreeSet<_> = labelled.filter_map(|address| address.local).collect();
    let desired: BTreeSet<_> = names.iter().filter(|name| !name.is_loopback()).map(|name| IpAddr::V4(*name)).collect();
    let (device, label) = (&interface.name, format!("{}{LABEL_SUFFIX}", interface.name));
    for address in current.difference(&desired) {
        ip(&["address", "delete", &format!("{address}/32"), "dev", device]).await?;
    }
    for address in desired.difference(&current) {
        ip(&["address", "add", &format!("{address}/32"), "dev", device, "label", &label]).await?;
    }
    Ok(())
}
