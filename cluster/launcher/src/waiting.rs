//! Waits for hosts to be ready, or to fail.

use crate::hosts::METRICS_PORT;
use crate::{Host, Region, Status};
use anyhow::{Result, bail};
use breakwater_membership::Failure;
use breakwater_runtime::load::{self, Load};
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

/// A start fails once a node has crashed this often. A single crash may be transient, such as a port that was still in
/// use.
const RESTARTS_MAX: u64 = 2;
/// The time between checks for a crash loop.
const CRASH_CHECK_INTERVAL: Duration = Duration::from_millis(300);
const RETRY_DELAY: Duration = Duration::from_millis(400);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// A shorter wait isn't reported.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// Measures for how long no host has made progress. Time on an overloaded machine counts less.
#[derive(Default)]
struct Progress {
    /// Each host's steps so far, and each number of hosts that weren't ready. A host in a crash loop repeats its steps.
    seen: HashSet<String>,
    stalled: Duration,
}

impl Progress {
    fn record<'a>(&mut self, waiting: impl ExactSizeIterator<Item = (&'a str, &'a str)>, elapsed: Duration) {
        let known = self.seen.len();
        self.seen.insert(waiting.len().to_string());
        // What follows a colon is an error's text, which may differ each time.
        let step = |reason: &str| reason.split(':').next().unwrap_or_default().replace(char::is_numeric, "");
        self.seen.extend(waiting.map(|(host, reason)| format!("{host} {}", step(reason))));
        self.stalled = if self.seen.len() > known { Duration::ZERO } else { self.stalled + elapsed };
    }
}

/// The number of times that each host's node has been restarted after a crash.
pub type RestartCounts = HashMap<String, u64>;

impl Region {
    /// Call this before a start, and pass the result to [`Region::wait_started`].
    pub fn restart_counts(&self) -> RestartCounts {
        let hosts = Status::gather(self).hosts;
        hosts.into_iter().map(|host| (host.name, host.restarts.unwrap_or_default())).collect()
    }

    /// Waits until all hosts are ready, and reports which ones are not. Fails after `timeout` without progress.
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

    /// A host that can't start, with its last error.
    pub(crate) fn crash_loop<'a>(&self, waiting: &[&'a Host], before: &RestartCounts) -> Option<(&'a Host, String)> {
        waiting.iter().zip(Status::gather_from(self, waiting).hosts).find_map(|(host, status)| {
            let restarts = status.restarts.unwrap_or_default();
            let is_crash_looping = restarts >= before.get(&status.name).copied().unwrap_or_default() + RESTARTS_MAX;
            let error = (is_crash_looping || self.driver.is_down(host)).then(|| self.driver.last_error(host));
            Some((*host, error??))
        })
    }

    fn ensure_no_crash_loop(&self, waiting: &[&Host], before: &RestartCounts) -> Result<()> {
        let Some((host, error)) = self.crash_loop(waiting, before) else { return Ok(()) };
        let hint = |words: &str| self.hints.command(words);
        bail!(
            "{} doesn't start: {error}. {} shows more; once the cause is removed, {} and {} start it again",
            host.name,
            hint(&format!("logs {}", host.name)),
            hint("down"),
            hint("up")
        );
    }

    fn wait(
        &self,
        hosts: &[Host],
        timeout: Duration,
        report: &mut dyn FnMut(&str),
        check: &mut dyn FnMut(&[&Host]) -> Result<()>,
    ) -> Result<()> {
        let began = Instant::now();
        let mut polled_at = began;
        let mut progress = Progress::default();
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
            let factor = load::factor();
            let elapsed = std::mem::replace(&mut polled_at, Instant::now()).elapsed().div_f64(factor);
            progress.record(waiting.iter().map(|(host, reason)| (host.name.as_str(), reason.as_str())), elapsed);
            if progress.stalled > timeout {
                let overload = Load::read().and_then(Load::warning).map(|text| format!("; {text}")).unwrap_or_default();
                let logs = self.hints.command("logs");
                bail!("not ready after {} s: {line}{overload}. {logs} shows why", began.elapsed().as_secs());
            }
            if line != reported && began.elapsed() > REPORT_DELAY {
                if let Some(warning) = Load::read().and_then(Load::warning).filter(|_| reported.is_empty()) {
                    report(&warning);
                }
                report(&format!("waiting for {line}"));
                reported = line;
            }
            std::thread::sleep(POLL_INTERVAL.mul_f64(factor));
        }
    }

    pub fn why_not_ready(&self, host: &Host) -> Option<String> {
        match self.get_page(host, METRICS_PORT, "/ready", Duration::from_millis(500)) {
            Ok((200, _)) => None,
            Ok((_, reason)) => Some(reason.trim().to_owned()),
            Err(_) if self.driver.page(host, METRICS_PORT).is_none() => Some("not running".to_owned()),
            Err(_) => Some("no answer".to_owned()),
        }
    }
}

/// Returns the first success, a control host's final refusal, or the last error after the timeout.
pub fn retry<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + load::stretch(timeout);
    loop {
        match attempt() {
            Err(error) if Instant::now() < deadline && !Failure::is_final(&error) => std::thread::sleep(RETRY_DELAY),
            result => return result,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_final_refusal_is_not_retried() {
        let mut results = [Err(anyhow::anyhow!("unreachable")), Err(Failure::refused("revoked")), Ok(())].into_iter();
        let error = retry(Duration::from_secs(60), || results.next().unwrap()).unwrap_err();
        assert_eq!(error.to_string(), "revoked");
    }

    #[test]
    fn a_new_step_or_a_ready_host_is_progress_and_a_crash_loop_is_not() {
        let mut progress = Progress::default();
        let mut stalled_s = |waiting: &[(&str, &str)]| {
            progress.record(waiting.iter().copied(), Duration::from_secs(50));
            progress.stalled.as_secs()
        };
        assert_eq!(stalled_s(&[("a1", "starting"), ("b1", "starting")]), 0);
        assert_eq!(stalled_s(&[("a1", "starting"), ("b1", "starting")]), 50);
        assert_eq!(stalled_s(&[("a1", "waiting for keys: attempt 1"), ("b1", "starting")]), 0);
        assert_eq!(stalled_s(&[("a1", "waiting for keys: timed out")]), 0);
        assert_eq!(stalled_s(&[("a1", "starting")]), 50);
        assert_eq!(stalled_s(&[("a1", "waiting for keys: refused")]), 100);
    }
}
