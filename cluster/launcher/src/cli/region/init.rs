//! `breakwater region init`.

use super::{set_control_hosts, wait};
use crate::backup::{Source, remote_import};
use crate::cli::output::{say, step};
use crate::cli::{RegionArgs, kms};
use crate::remote::Remote;
use crate::remote::founding::Plan;
use anyhow::{Result, bail, ensure};
use breakwater_hosts_contract::Formats;
use breakwater_membership::{Change, Description, Request, ZONES};
use breakwater_types::NodeKind;
use clap::Args;
use std::time::Duration;

/// Each zone needs one of these. Without the other kinds, only their services are missing.
const REQUIRED: [NodeKind; 4] = [NodeKind::Control, NodeKind::Kms, NodeKind::Dynamo, NodeKind::Blob];

#[derive(Args)]
pub struct Init {
    /// Where this workstation reaches control hosts: DNS names or addresses, each with an optional port.
    #[arg(required = true, value_delimiter = ',')]
    control_hosts: Vec<String>,
    /// How long to wait for each step.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
}

/// Fails with what is missing.
fn check_hosts(remote: &Remote, must_be_settled: bool) -> Result<()> {
    let Description { view, present } = remote.describe()?;
    for (kind, zone) in REQUIRED.into_iter().flat_map(|kind| ZONES.map(|zone| (kind, zone))) {
        ensure!(view.roster.of_kind(kind).any(|(_, host)| host.zone.as_str() == zone), "a {kind} host in {zone}");
    }
    ensure!(view.roster.of_kind(NodeKind::Edge).next().is_some(), "an edge");
    for (name, host) in view.roster.members() {
        let Some(presence) = present.get(name) else { bail!("{name}, a {} host in {}", host.kind, host.zone) };
        if let Some(reason) = presence.unsettled.as_ref().filter(|_| must_be_settled) {
            bail!("{name} ({reason})");
        }
    }
    Ok(())
}

fn restore(args: &RegionArgs, remote: &Remote, source: &Source, timeout: Duration) -> Result<()> {
    let region = args.existing()?;
    wait(timeout, || {
        region.hosts.iter().try_for_each(|host| remote_import::order(remote, source, &host.name).map(drop))
    })?;
    // An unsealed kms-node isn't ready before the control store has been restored.
    let has_key =
        |host| region.ask(host, "/unseal", "{}").is_err_and(|error| error.to_string().contains("isn't sealed"));
    let is_unsealed = || region.hosts.iter().filter(|host| host.kind == NodeKind::Kms).any(has_key);
    if source.manifest.description.keys.needs_shares() && !is_unsealed() {
        kms::unseal_when_waiting(&region)?;
    }
    step("sending each host its data");
    remote_import::run(&region, remote, source, timeout, &step)?;
    wait(timeout, || remote.change(Change::EndRestore).map(drop))?;
    wait(timeout, || remote.call::<Formats>(&Request::Formats { finalizes: true }).map(drop))?;
    step("access keys, passwords and permissions are as in the backup: revoke again what was revoked since");
    Ok(())
}

impl Init {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let root = set_control_hosts(args, &self.control_hosts)?;
        let lock = std::fs::File::open(&root)?;
        ensure!(lock.try_lock().is_ok(), "another `region init` is running");
        let timeout = Duration::from_secs(self.timeout);
        let mut plan = Plan::load(&root)?;
        if let Some(plan) = &mut plan {
            // Each attempt resolves the names again.
            wait(timeout, || plan.found(&*Remote::open(&root)?))?;
            step("the first control host has the CA");
        }
        let remote = Remote::open(&root)?;
        if let Some(plan) = plan {
            wait(timeout, || plan.send_root_key(&remote))?;
            step("the kms hosts have the root key");
            wait(timeout, || check_hosts(&remote, false))?;
            if let Some(backup) = &plan.backup {
                restore(args, &remote, &backup.open()?, timeout)?;
            }
            plan.finish(&root)?;
        }
        wait(timeout, || check_hosts(&remote, true))?;
        let region = args.existing()?;
        region.write_profile()?;
        say(&format!("The region is ready, with {} hosts. Its endpoint is {}.", region.hosts.len(), region.endpoint()));
        say(&format!("Try: aws --profile {} sts get-caller-identity", args.name));
        Ok(())
    }
}
