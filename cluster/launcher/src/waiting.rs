//! Waits for hosts to be ready, or to fail.

use crate::hosts::METRICS_PORT;
use crate::{Host, Region, Status, pages};
use anyhow::{Result, bail};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A start fails once a node has crashed this often. A single crash may be transient, such as a port that was still in
/// use.
const RESTARTS_MAX: u64 = 2;
/// The time between checks for a crash loop.
const CRASH_CHECK_INTERVAL: Duration = Duration::from_millis(300);

/// The number of times that each host's node has been restarted after a crash.
pub type RestartCounts = HashMap<String, u64>;

impl Region {
    /// Call this before a start, and pass the result to [`Region::wait_started`].
    pub fn restart_counts(&self) -> RestartCounts {
        let hosts = Status::gather(self).hosts;
        hosts.into_iter().map(|host| (host.name, host.restarts.unwrap_or_default())).collect()
    }

    /// Waits until all hosts are ready, and reports which ones are not.
    pub fn wait_ready(&self, timeout: Duration, report: &mut dyn FnMut(&str)) -> Result<()> {
        self.wait(&self.hosts, timeout, report, &mut |_| Ok(()))
    }

    /// Like [`Region::wait_ready`], but fails early with the last error of a host that can't start.
    pub fn wait_started(&self, timeout: Duration, before: &RestartCounts, report: &mut dyn FnMut(&str)) -> Result<()> {
        self.wait_for_hosts(&self.hosts, timeout, before, report)
    }

    /// Like [`Region::wait_started`], for some of the hosts.
    pub(crate) fn wait_for_hosts(
        &self,
        hosts: &[Host],
        timeout: Duration,
        before: &RestartCounts,
        report: &mut dyn FnMut(&str),
    ) -> Result<()> {
        let mut last_check = Instant::now();
        self.wait(hosts, timeout, report, &mut |waiting| {
            if last_check.elapsed() < CRASH_CHECK_INTERVAL {
                return Ok(());
            }
            last_check = Instant::now();
            self.ensure_no_crash_loop(waiting, before)
        })
    }

    fn ensure_no_crash_loop(&self, waiting: &[&Host], before: &RestartCounts) -> Result<()> {
        let status = Status::gather_from(self, waiting);
        for (host, status) in waiting.iter().zip(status.hosts) {
            let restarts = status.restarts.unwrap_or_default();
            let is_crash_looping = restarts >= before.get(&status.name).copied().unwrap_or_default() + RESTARTS_MAX;
            if (is_crash_looping || self.driver.is_down(host))
                && let Some(error) = self.driver.last_error(host)
            {
                let hint = |words: &str| self.hints.command(words);
                bail!(
                    "{} doesn't start: {error}. {} shows more; once the cause is removed, {} and {} start it again",
                    host.name,
                    hint(&format!("logs {}", host.name)),
                    hint("down"),
                    hint("up")
                );
            }
        }
        Ok(())
    }

    fn wait(
        &self,
        hosts: &[Host],
        timeout: Duration,
        report: &mut dyn FnMut(&str),
        check: &mut dyn FnMut(&[&Host]) -> Result<()>,
    ) -> Result<()> {
        let deadline = Instant::now() + timeout;
        let mut reported = String::new();
        let hosts: Vec<&Host> = hosts.iter().filter(|host| !self.driver.awaits_upgrade(host)).collect();
        loop {
            let waiting: Vec<(&Host, String)> =
                hosts.iter().filter_map(|host| Some((*host, self.why_not_ready(host)?))).collect();
            if waiting.is_empty() {
                return Ok(());
            }
            check(&waiting.iter().map(|(host, _)| *host).collect::<Vec<_>>())?;
            let line = by_reason(&waiting);
            if Instant::now() > deadline {
                bail!("not ready after {} s: {line}. {} shows why", timeout.as_secs(), self.hints.command("logs"));
            }
            if line != reported && Instant::now() + timeout - Duration::from_secs(3) > deadline {
                report(&format!("waiting for {line}"));
                reported = line;
            }
            std::thread::sleep(Duration::from_millis(25));
        }
    }

    pub fn why_not_ready(&self, host: &Host) -> Option<String> {
        let Some(address) = self.driver.page(host, METRICS_PORT) else { return Some("not running".to_owned()) };
        match pages::get(address, "/ready", Duration::from_millis(500)) {
            Ok((200, _)) => None,
            Ok((_, reason)) => Some(reason.trim().to_owned()),
            Err(_) => Some("no answer".to_owned()),
        }
    }
}

/// Groups hosts by reason: `a1, b1 (reason); c1 (other reason)`.
fn by_reason(waiting: &[(&Host, String)]) -> String {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for (host, reason) in waiting {
        match groups.iter_mut().find(|(existing, _)| existing == reason) {
            Some((_, hosts)) => hosts.push(host.name.as_str()),
            None => groups.push((reason, vec![host.name.as_str()])),
        }
    }
    groups.iter().map(|(reason, hosts)| format!("{} ({reason})", hosts.join(", "))).collect::<Vec<_>>().join("; ")
}
