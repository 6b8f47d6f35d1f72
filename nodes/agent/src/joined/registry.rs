//! A control host's access to the roster, and its record of which hosts report.
//!
//! The control store has the roster, and every change is a compare-and-set. Until there is one, the founder's file has it.

use super::Agent;
use super::host::{Host, Mark};
use anyhow::{Result, bail, ensure};
use breakwater_hosts_contract::{Command, Records};
use breakwater_membership::{Failure, Observed, Presence, Roster};
use breakwater_types::{NodeName, SystemClock};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longer than three reports, and than the failovers of the host's databases.
const SILENCE: Duration = Duration::from_secs(15);
/// Control hosts also tell each other of their changes. This finds those whose author crashed first.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// They fit into the request of an admin action.
const BATCH_RECORDS: usize = 50;
const ATTEMPTS_MAX: usize = 20;

pub struct Registry {
    /// By name and generation.
    reports: Mutex<BTreeMap<(NodeName, u32), (Instant, Presence)>>,
    /// Since when this host has been in touch with a quorum. Before that, silence may have been its own fault.
    observing_since: Mutex<Instant>,
    writer: tokio::sync::Mutex<()>,
}

/// Returns the stored version.
async fn refresh(host: &Host) -> Result<u64> {
    let known_version = host.view().roster.version;
    let records: Records = host.command(&Command::Read { epoch: host.me.epoch, known_version }).await?;
    if records.version > known_version {
        let roster = Roster::from_records(&records.entries)?;
        host.update(|stored| stored.view.update_roster(roster))?;
    }
    Ok(records.version)
}

impl Registry {
    pub fn new() -> Registry {
        Registry {
            reports: Mutex::default(),
            observing_since: Mutex::new(Instant::now()),
            writer: tokio::sync::Mutex::default(),
        }
    }

    pub fn record(&self, name: &NodeName, generation: u32, presence: Presence) {
        self.reports.lock().insert((name.clone(), generation), (Instant::now(), presence));
    }

    pub fn present(&self, roster: &Roster) -> BTreeMap<NodeName, Presence> {
        let mut reports = self.reports.lock();
        reports.retain(|_, (at, _)| at.elapsed() < SILENCE);
        let present = roster
            .members()
            .filter_map(|(name, host)| Some((name.clone(), reports.get(&(name.clone(), host.generation))?.1.clone())));
        present.collect()
    }

    pub fn observe(&self, roster: &Roster) -> Observed {
        let present = self.present(roster);
        let can_tell = self.observing_since.lock().elapsed() > SILENCE;
        Observed {
            now_unix_s: SystemClock::shared().unix_s(),
            silent: roster.hosts.keys().filter(|name| can_tell && !present.contains_key(*name)).cloned().collect(),
            settled: present.into_iter().filter(|(_, it)| it.unsettled.is_none()).map(|(name, _)| name).collect(),
            sole_copies: Vec::new(),
        }
    }

    /// Fails without a quorum.
    pub async fn current(&self, host: &Host) -> Result<Roster> {
        ensure!(host.has(Mark::OwnsRoster) || refresh(host).await? > 0, "the region is still being founded");
        Ok(host.view().roster.clone())
    }

    pub async fn change<T>(&self, host: &Host, change: impl Fn(&mut Roster) -> Result<T>) -> Result<T> {
        let _writer = self.writer.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let previous = self.current(host).await?;
            let mut next = previous.clone();
            let result = change(&mut next).map_err(Failure::refused)?;
            if next == previous {
                return Ok(result);
            }
            next.version += 1;
            let before = previous.to_records();
            let after = next.to_records();
            let deleted = before.keys().filter(|key| !after.contains_key(*key)).map(|key| (key.clone(), None));
            let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
            let changes = changed.map(|(key, value)| (key.clone(), Some(value.clone()))).chain(deleted).collect();
            let write = Command::Write {
                epoch: next.epoch,
                previous_version: previous.version,
                version: next.version,
                changes,
            };
            if host.has(Mark::OwnsRoster) || host.command(&write).await? {
                return host.update(|stored| stored.view.update_roster(next)).map(|()| result);
            }
        }
        bail!("the roster was modified concurrently")
    }

    /// The version is written last. Once it is there, repeating any of the writes changes nothing.
    async fn hand_to_store(&self, host: &Host) -> Result<()> {
        let _writer = self.writer.lock().await;
        host.update(|stored| {
            stored.marks.remove(&Mark::OwnsRoster);
            stored.marks.insert(Mark::StoresRoster);
        })?;
        let roster = &host.view().roster;
        let records = Vec::from_iter(roster.to_records().into_iter().map(|(key, value)| (key, Some(value))));
        let writes = Vec::from_iter(records.chunks(BATCH_RECORDS).map(|batch| (0, batch.to_vec())));
        for (version, changes) in writes.into_iter().chain([(roster.version, Vec::new())]) {
            host.command::<bool>(&Command::Write { epoch: roster.epoch, previous_version: 0, version, changes })
                .await?;
        }
        host.clear(Mark::StoresRoster)
    }
}

pub async fn follow_store(agent: Arc<Agent>) {
    let host = &agent.host;
    let Some(registry) = &agent.registry else { return };
    loop {
        let is_founder = host.has(Mark::OwnsRoster) || host.has(Mark::StoresRoster);
        match refresh(host).await {
            Ok(_) if is_founder => {
                if let Err(error) = registry.hand_to_store(host).await {
                    tracing::warn!(%error, "failed to store the roster, will retry");
                }
            }
            Err(_) if !is_founder => *registry.observing_since.lock() = Instant::now(),
            _ => {}
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}
