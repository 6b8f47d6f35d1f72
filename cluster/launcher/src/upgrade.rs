//! A rolling upgrade: hosts that run another build or other settings are restarted one at a time.
//!
//! A host is stopped only while all other hosts of its kind are healthy, and while the region has no problem that it didn't
//! have when the upgrade began. Which hosts remain follows from what runs, so an interrupted upgrade continues where it stopped.

use crate::region::write_private;
use crate::{Host, HostStatus, Region, Status, programs};
use anyhow::{Context, Result, bail};
use breakwater_types::NodeKind;
use breakwater_types::formats::NEWEST;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::time::{Duration, Instant};

const PROGRESS_FILE: &str = "upgrade.json";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Waits that are shorter than this aren't reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// How long problems that exist at the beginning get to heal before the upgrade accepts them.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(30);
/// Control nodes learn the state of databases and caches by polling, so a healthy status right after a restart may be stale.
const ENGINE_SETTLE_TIME: Duration = Duration::from_secs(2);

/// What a repeated upgrade needs from an interrupted one.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// The host that is being replaced. It may still be stopping, or may have failed to start.
    host: Option<String>,
    /// The keys of the problems that existed before the first host was stopped.
    baseline: BTreeSet<String>,
}

/// Something that is unhealthy.
struct Problem {
    /// Identifies it from one poll to the next. For an unhealthy host it is the host's name.
    key: String,
    description: String,
}

struct Upgrade<'a> {
    region: &'a Region,
    /// The hosts that take part so far, in the order in which they are replaced.
    hosts: Vec<&'a Host>,
    timeout: Duration,
    report: &'a mut dyn FnMut(&str),
    progress: Progress,
}

/// Returns the number of hosts that were replaced. `timeout` bounds each wait. With `new_baseline`, the problems that
/// exist now are ignored, even if an interrupted upgrade has caused them.
pub fn run(region: &Region, timeout: Duration, new_baseline: bool, report: &mut dyn FnMut(&str)) -> Result<usize> {
    let _lock = lock(region)?;
    programs::all_must_be_there(&programs::find_programs()?, &region.hosts)?;
    region.ports_must_be_free()?;
    // A new build may have new kinds of hosts.
    region.initialise(None)?;
    let stored = fs::read(region.root.join(PROGRESS_FILE)).ok().and_then(|text| serde_json::from_slice(&text).ok());
    let needs_baseline = new_baseline || stored.is_none();
    let (new_hosts, hosts) = in_order(&region.hosts).into_iter().partition(|host| region.driver.awaits_upgrade(host));
    let mut upgrade = Upgrade { region, hosts, timeout, report, progress: stored.unwrap_or_default() };
    let replaced = upgrade.replace_hosts(needs_baseline)?;
    upgrade.add_hosts(new_hosts)?;
    upgrade.wait_for_format()?;
    discard_progress(region);
    Ok(replaced)
}

/// Makes the next upgrade begin from the region's state at that time.
pub fn discard_progress(region: &Region) {
    let _ = fs::remove_file(region.root.join(PROGRESS_FILE));
}

/// Two upgrades at once would stop two hosts at once, and so would the removal of a data node during an upgrade.
pub(crate) fn lock(region: &Region) -> Result<File> {
    let path = region.root.join("upgrade.lock");
    let file = File::create(&path).with_context(|| path.display().to_string())?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!("another upgrade of this region is running, or its hosts or its CA are being changed")
        }
        Err(TryLockError::Error(e)) => Err(e).with_context(|| path.display().to_string()),
    }
}

/// The edge is first, because an older edge lets clients forge their source address through newer front doors. The others
/// follow kind by kind, control nodes first.
fn in_order(hosts: &[Host]) -> Vec<&Host> {
    let mut hosts: Vec<&Host> = hosts.iter().collect();
    hosts.sort_by_key(|host| host.kind != NodeKind::Edge);
    hosts
}

fn problems(status: &Status) -> Vec<Problem> {
    let describe = |host: &HostStatus| {
        let reason = host.condition.as_ref().map(|condition| condition.why.as_str()).or(host.reason.as_deref());
        let reason = reason.unwrap_or(if host.rebuilding { "rebuilding its store" } else { "not ready" });
        Problem { key: host.name.clone(), description: format!("{} ({reason})", host.name) }
    };
    let reported =
        status.problems.iter().map(|sentence| Problem { key: key_of(sentence), description: sentence.clone() });
    status.hosts.iter().filter(|host| !host.is_well()).map(describe).chain(reported).collect()
}

/// A host's report, `HOST: TEXT`, may have figures that change while the problem stays, such as free disk space.
fn key_of(sentence: &str) -> String {
    match sentence.split_once(": ") {
        Some((host, text)) if !host.contains(' ') => {
            format!("{host}: {}", text.replace(|c: char| c.is_ascii_digit(), ""))
        }
        _ => sentence.to_owned(),
    }
}

impl<'a> Upgrade<'a> {
    fn replace_hosts(&mut self, needs_baseline: bool) -> Result<usize> {
        let region = self.region;
        let interrupted = region.hosts.iter().find(|host| self.progress.host.as_deref() == Some(host.name.as_str()));
        let mut replaced = 0;
        if let Some(host) = interrupted
            && !region.driver.is_current(host)?
        {
            self.restart(host)?;
            replaced += 1;
        }
        for host in self.hosts.iter().copied().filter(|host| Some(*host) != interrupted && !region.driver.is_up(host)) {
            (self.report)(&format!("starting {}", host.name));
            region.driver.start(host)?;
        }
        if needs_baseline {
            self.take_baseline();
        }
        if let Some(host) = interrupted {
            self.wait_for_recovery(host)?;
        }
        while let Some(host) = self.next_host()? {
            self.wait_until_safe_to_stop(host)?;
            self.restart(host)?;
            self.wait_for_recovery(host)?;
            replaced += 1;
        }
        Ok(replaced)
    }

    /// Starts the hosts of a kind that the replaced release didn't know.
    fn add_hosts(&mut self, hosts: Vec<&'a Host>) -> Result<()> {
        for host in hosts {
            (self.report)(&format!("starting {}", host.name));
            self.region.driver.start(host)?;
            self.hosts.push(host);
            self.wait_for_recovery(host)?;
        }
        Ok(())
    }

    /// Of the first kind that has outdated hosts, an unhealthy one goes first: the others can't be stopped before it is back.
    fn next_host(&self) -> Result<Option<&'a Host>> {
        let mut outdated = Vec::new();
        for &host in &self.hosts {
            if !self.region.driver.is_current(host)? {
                outdated.push(host);
            }
        }
        let Some(&first) = outdated.first() else { return Ok(None) };
        let was_unhealthy =
            |host: &&Host| host.kind == first.kind && self.progress.baseline.contains(host.name.as_str());
        Ok(Some(outdated.into_iter().find(was_unhealthy).unwrap_or(first)))
    }

    fn take_baseline(&mut self) {
        let deadline = Instant::now() + self.timeout.min(BASELINE_TIMEOUT);
        let mut found = problems(&Status::gather_from(self.region, &self.hosts));
        while !found.is_empty() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            found = problems(&Status::gather_from(self.region, &self.hosts));
        }
        for problem in found {
            (self.report)(&format!("unhealthy before the upgrade: {}", problem.description));
            self.progress.baseline.insert(problem.key);
        }
    }

    fn save(&self) -> Result<()> {
        write_private(&self.region.root.join(PROGRESS_FILE), &serde_json::to_vec(&self.progress)?)
    }

    fn restart(&mut self, host: &Host) -> Result<()> {
        self.progress.host = Some(host.name.to_string());
        // The host and its replicas have to be healthy afterwards. Only what it reports itself, such as a full disk, may stay.
        let own_report = format!("{}: ", host.name);
        self.progress.baseline.retain(|key| key.starts_with(&own_report) || !key.contains(host.name.as_str()));
        self.save()?;
        (self.report)(&format!("replacing {}", host.name));
        self.region.driver.stop(host)?;
        self.region.driver.start(host)
    }

    /// The problems that aren't in the baseline, and those of the hosts that are `required`.
    fn blockers(&self, status: &Status, required: impl Fn(&Host) -> bool) -> Vec<String> {
        let is_required =
            |name: &str| self.region.hosts.iter().any(|host| host.name.as_str() == name && required(host));
        let blocks = |problem: &Problem| !self.progress.baseline.contains(&problem.key) || is_required(&problem.key);
        problems(status).into_iter().filter(blocks).map(|problem| problem.description).collect()
    }

    fn wait_until_safe_to_stop(&mut self, host: &Host) -> Result<()> {
        self.wait(&format!("{} can't be stopped safely", host.name), Duration::ZERO, |upgrade, status| {
            Ok(upgrade.blockers(status, |other| other.kind == host.kind && other != host))
        })
    }

    fn wait_for_recovery(&mut self, host: &Host) -> Result<()> {
        let has_engines = matches!(host.kind, NodeKind::Sql | NodeKind::Cache);
        let settle_time = if has_engines { ENGINE_SETTLE_TIME } else { Duration::ZERO };
        let restarts = |status: &Status| status.hosts.iter().find(|h| h.name == host.name.as_str())?.restarts;
        let before = restarts(&Status::gather_from(self.region, &[host])).unwrap_or_default();
        self.wait(
            &format!("the region hasn't recovered from the restart of {}", host.name),
            settle_time,
            |upgrade, status| {
                let region = upgrade.region;
                let keeps_failing =
                    restarts(status).is_some_and(|count| count >= before + 2) || region.driver.is_down(host);
                if keeps_failing && let Some(error) = region.driver.last_error(host) {
                    let (logs, again) =
                        (region.hints.command(&format!("logs {}", host.name)), region.hints.command("upgrade"));
                    bail!(
                        "{} doesn't start: {error}. {logs} shows more; once the cause is removed, {again} continues",
                        host.name
                    );
                }
                Ok(upgrade.blockers(status, |other| other == host))
            },
        )?;
        self.progress.host = None;
        self.save()
    }

    fn wait_for_format(&mut self) -> Result<()> {
        let hosts = &self.region.hosts;
        // The edge stores nothing, and declares no format.
        let older = hosts.iter().filter(|host| host.kind != NodeKind::Edge && reads_previous_format(self.region, host));
        let older: Vec<&str> = older.map(|host| host.name.as_str()).collect();
        if !older.is_empty() {
            bail!("format {NEWEST} can't become active: the setting previous_format is on for {}", older.join(", "));
        }
        self.wait(&format!("format {NEWEST} isn't active on all hosts"), Duration::ZERO, |upgrade, status| {
            // A node declares its format when it starts, and one that isn't ready may not have come that far.
            let unhealthy = upgrade.blockers(status, |_| true);
            if !unhealthy.is_empty() {
                return Ok(unhealthy);
            }
            let behind = |host: &HostStatus| {
                let format = host.format.filter(|format| *format < u64::from(NEWEST))?;
                Some(format!("{} (writes format {format})", host.name))
            };
            Ok(status.hosts.iter().filter_map(behind).collect())
        })
    }

    /// Polls until `blockers` has been empty for `settle_time`. `failure` begins the error after the timeout.
    fn wait(
        &mut self,
        failure: &str,
        settle_time: Duration,
        blockers: impl Fn(&Self, &Status) -> Result<Vec<String>>,
    ) -> Result<()> {
        let began = Instant::now();
        let (mut clear_since, mut reported) = (None, began);
        loop {
            let blocking = blockers(self, &Status::gather_from(self.region, &self.hosts))?.join(", ");
            if blocking.is_empty() {
                if clear_since.get_or_insert_with(Instant::now).elapsed() >= settle_time {
                    return Ok(());
                }
            } else if began.elapsed() > self.timeout {
                let (seconds, again) = (self.timeout.as_secs(), self.region.hints.command("upgrade"));
                bail!("{failure} after {seconds} s: {blocking}. Once that is resolved, {again} continues");
            } else {
                clear_since = None;
                if reported.elapsed() > REPORT_AFTER.max(began.elapsed() / 2) {
                    (self.report)(&format!("waiting: {blocking}"));
                    reported = Instant::now();
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn reads_previous_format(region: &Region, host: &Host) -> bool {
    let config = fs::read_to_string(host.dir(&region.root).join("node.toml")).unwrap_or_default();
    config.parse::<toml::Table>().is_ok_and(|config| config.get("previous_format") == Some(&true.into()))
}
