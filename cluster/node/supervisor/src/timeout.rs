//! Timeouts for other processes, which tell a slow machine from a process that hangs.
//!
//! Time passes in ticks, and a tick that comes late counts at most twice. So a pause of this node isn't held against
//! the process. A wait that ends before the first tick costs nothing.

use crate::processes::Activity;
use std::time::Duration;
use tokio::time::Instant;

const TICKS: u32 = 12;
const TICK_MAX: Duration = Duration::from_secs(2);
/// A response may take this many times longer while its server waits for a CPU.
const SLOWDOWN_MAX: u32 = 10;

#[derive(Clone, Copy, Debug)]
enum Rule {
    Response,
    Progress,
}

#[derive(Debug)]
pub struct Timeout {
    rule: Rule,
    limit: Duration,
    /// The process, including its descendants. Without one, only this node's pauses are left out.
    pid: Option<u32>,
    counted: Duration,
    last_tick: Instant,
    last_cpu: Option<Duration>,
}

impl Timeout {
    /// For a server's response. The time in which the server waits for a CPU counts only in part. A server that is
    /// stopped, blocked or spinning times out as promptly as ever.
    pub fn for_response(limit: Duration, pid: Option<u32>) -> Timeout {
        let last_tick = Instant::now();
        Timeout { rule: Rule::Response, limit, pid, counted: Duration::ZERO, last_tick, last_cpu: None }
    }

    /// For finite work of unknown length. It expires when the process has used neither a CPU nor the disk for `limit`.
    pub fn for_progress(limit: Duration, pid: Option<u32>) -> Timeout {
        Timeout { rule: Rule::Progress, ..Timeout::for_response(limit, pid) }
    }

    fn tick(&self) -> Duration {
        (self.limit / TICKS).min(TICK_MAX)
    }

    fn count(&mut self, elapsed: Duration, activity: Activity) {
        let elapsed = elapsed.min(2 * self.tick());
        let used = activity.cpu.abs_diff(self.last_cpu.replace(activity.cpu).unwrap_or(activity.cpu));
        self.counted = match self.rule {
            Rule::Response if activity.is_runnable => self.counted + used.clamp(elapsed / SLOWDOWN_MAX, elapsed),
            Rule::Progress if activity.is_working() || !used.is_zero() => Duration::ZERO,
            Rule::Response | Rule::Progress => self.counted + elapsed,
        };
    }

    /// The caller polls this while it waits.
    pub fn has_expired(&mut self) -> bool {
        let elapsed = self.last_tick.elapsed();
        if elapsed >= self.tick() {
            self.last_tick = Instant::now();
            self.count(elapsed, self.pid.map(Activity::of).unwrap_or_default());
        }
        self.counted >= self.limit
    }

    /// Returns None if the timeout expires first.
    pub async fn run<T>(mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        while !self.has_expired() {
            if let Ok(result) = tokio::time::timeout(self.tick(), &mut work).await {
                return Some(result);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(12);
    const SECOND: Duration = Duration::from_secs(1);

    /// The number of ticks after which a timeout expires, for a process with this share of a CPU.
    fn ticks(mut timeout: Timeout, percent: u32, is_runnable: bool) -> Option<u32> {
        (1..1_000).find(|tick| {
            timeout.count(SECOND, Activity { cpu: SECOND * *tick * percent / 100, is_runnable, waits_for_disk: false });
            timeout.counted >= LIMIT
        })
    }

    #[test]
    fn only_a_starved_server_gets_longer_for_its_response() {
        let response = |percent, is_runnable| ticks(Timeout::for_response(LIMIT, None), percent, is_runnable);
        assert_eq!([response(0, false), response(100, true)], [Some(12), Some(13)]);
        assert_eq!([response(25, true), response(0, true)], [Some(49), Some(120)]);
    }

    #[test]
    fn work_may_take_as_long_as_it_makes_progress() {
        let progress = |percent, is_runnable| ticks(Timeout::for_progress(LIMIT, None), percent, is_runnable);
        assert_eq!([progress(1, false), progress(0, true), progress(0, false)], [None, None, Some(12)]);
    }

    #[test]
    fn a_pause_of_this_node_is_no_failure_of_the_process() {
        let mut timeout = Timeout::for_response(LIMIT, None);
        timeout.count(100 * LIMIT, Activity::default());
        assert!(timeout.counted < LIMIT / 4);
    }
}
