//! Lets programs on the machine resolve the region's DNS names, through a hosts file that only they see.
//!
//! The wrapper enters a namespace and replaces itself with the command. A detached process, the [`Follower`], copies the
//! edge's table into the file until no process uses it, and then deletes it.

mod hosts_file;
mod namespace;

use crate::hosts::METRICS_PORT;
use crate::{Region, pages};
use anyhow::{Context, Result, ensure};
use breakwater_names_contract::{Record, Table, services};
use breakwater_types::{AccountId, NodeKind, Region as RegionName};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub const FOLLOWER_SUBCOMMAND: &str = "follow-names";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the wrapper waits for the edge to receive what the control nodes already report.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Follower {
    file: PathBuf,
    /// The edge's status page.
    edge: SocketAddr,
    account: AccountId,
    region: RegionName,
    /// The address of the services' names.
    front: Ipv4Addr,
    /// Without it, the process starts the follower and exits, so that the command has no child that it didn't start.
    #[arg(long)]
    detached: bool,
}

fn fetch(page: SocketAddr, target: &str) -> Result<Value> {
    Ok(serde_json::from_str(&pages::get(page, target, PAGE_TIMEOUT)?.1)?)
}

/// None while the edge has no table, because no control node has responded since it started.
fn fetch_table(edge: SocketAddr) -> Result<Option<Table>> {
    Ok(Deserialize::deserialize(&fetch(edge, "/status?names")?["names"])?)
}

/// The edge may have left out the addresses of dead nodes.
fn is_up_to_date(edge: &Table, control: &Table) -> bool {
    control.iter().all(|(name, desired)| {
        edge.get(name).is_some_and(|Record { addresses, .. }| {
            addresses.is_empty() == desired.addresses.is_empty()
                && addresses.iter().all(|address| desired.addresses.contains(address))
        })
    })
}

/// Programs such as nginx resolve a name only when they start, so a name that the API has just reported must be there.
fn current_table(region: &Region, edge: SocketAddr) -> Result<Table> {
    let controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
    let controls: Vec<SocketAddr> = controls.filter_map(|host| region.driver.page(host, METRICS_PORT)).collect();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let pages = controls.iter().filter_map(|control| fetch(*control, "/status?routes").ok());
        let newest = pages.max_by_key(|page| page["names"]["revision"].as_u64());
        let desired = newest.and_then(|page| Table::deserialize(&page["names"]["dns"]["table"]).ok());
        let table = fetch_table(edge).map(Option::unwrap_or_default);
        let is_current = |table: &Table| {
            let desired = desired.unwrap_or_default();
            is_up_to_date(table, &desired) && table.keys().all(|name| desired.contains_key(name))
        };
        if table.as_ref().is_ok_and(is_current) || Instant::now() >= deadline {
            return table;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

impl Region {
    /// From now on this process and its children resolve the region's names, and those of the account's services.
    pub(crate) fn enter_names(&self, account: &AccountId) -> Result<()> {
        let edge = self.hosts.iter().find(|host| host.kind == NodeKind::Edge);
        let is_down = || format!("the region's edge doesn't respond: {} starts it", self.hints.command("up"));
        let edge = edge.and_then(|edge| self.driver.page(edge, METRICS_PORT)).with_context(is_down)?;
        let table = current_table(self, edge).with_context(is_down)?;
        let machine = fs::read(namespace::HOSTS).context(namespace::HOSTS)?;
        let follower = Follower {
            file: std::path::absolute(std::env::temp_dir())?
                .join(format!("breakwater-hosts-{:032x}", rand::random::<u128>())),
            edge,
            account: account.clone(),
            region: self.settings.region.clone(),
            front: self.settings.client_address(),
            detached: false,
        };
        let failed = || format!("failed to create {}", follower.file.display());
        let file = File::create_new(&follower.file).with_context(failed)?;
        let start = || {
            // A server that root starts may change to another user.
            file.set_permissions(fs::Permissions::from_mode(0o644)).with_context(failed)?;
            file.write_all_at(&follower.contents(&hosts_file::initial(&machine), table), 0).with_context(failed)?;
            namespace::enter(&follower.file)?;
            let status = follower.command().status().context("failed to start the process that updates names")?;
            ensure!(status.success(), "failed to start the process that updates names: {status}");
            Ok(())
        };
        start().inspect_err(|_| drop(fs::remove_file(&follower.file)))
    }
}

impl Follower {
    /// It holds none of the command's pipes, and gets none of the signals for its group.
    fn command(&self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("breakwater").arg(FOLLOWER_SUBCOMMAND).arg(&self.file).arg(self.edge.to_string());
        command.args([self.account.as_str(), self.region.as_str()]).arg(self.front.to_string());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.env_clear().current_dir("/").process_group(0);
        command
    }

    fn contents(&self, current: &[u8], mut table: Table) -> Vec<u8> {
        for service in services::of_account(&self.account, &self.region) {
            table.entry(service.name).or_insert_with(|| Record::constant(self.front));
        }
        hosts_file::updated(current, &table)
    }

    pub fn run(&self) -> Result<()> {
        let file = File::options().write(true).open(&self.file)?;
        if !self.detached {
            return Ok(self.command().arg("--detached").spawn().map(drop)?);
        }
        let mut users = namespace::Users::of(&self.file);
        let mut current = fs::read(&self.file)?;
        while users.exist() {
            // While the edge is down, or the disk is full, the names keep their addresses.
            if let Ok(Some(table)) = fetch_table(self.edge) {
                let contents = self.contents(&current, table);
                if contents != current && file.write_all_at(&contents, 0).is_ok() {
                    current = contents;
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(fs::remove_file(&self.file)?)
    }
}
