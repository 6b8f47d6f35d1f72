//! Finds work on a record that doesn't return to its caller.
//!
//! Neither a busy machine nor a pause of the process may look like a hang. So the watchdog counts the processor time
//! of the work's thread, and its own checks instead of the time between them.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The unit of times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

thread_local! {
    static STAT_FILE: Option<Arc<Path>> =
        std::fs::read_link("/proc/thread-self").ok().map(|thread| Path::new("/proc").join(thread).join("stat").into());
}

/// When work counts as hanging.
#[derive(Clone, Copy)]
pub(super) struct Allowance {
    pub cpu_time: Duration,
    /// For work that is blocked, and so uses no processor.
    pub checks: u32,
}

struct Work {
    key: Arc<[u8]>,
    allowance: Allowance,
    stat_file: Option<Arc<Path>>,
    checks: u32,
    cpu_time_at_first_check: Option<Duration>,
    is_hanging: bool,
}

#[derive(Default)]
pub(super) struct Watchdog {
    next_id: AtomicU64,
    running: Mutex<HashMap<u64, Work>>,
}

/// Ends the watch when it is dropped.
pub(super) struct Watch<'a>(&'a Watchdog, u64);

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.0.running.lock().remove(&self.1);
    }
}

fn cpu_time(stat_file: &Path) -> Option<Duration> {
    let stat = std::fs::read_to_string(stat_file).ok()?;
    // The thread's name ends with the last parenthesis. `utime` and `stime` are the 12th and 13th fields after it.
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    ticks.map(|ticks| CLOCK_TICK.checked_mul(ticks.parse().ok()?)).sum()
}

impl Watchdog {
    /// Watches what the calling thread does next.
    pub(super) fn watch(&self, key: Arc<[u8]>, allowance: Allowance) -> Watch<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let stat_file = STAT_FILE.with(Clone::clone);
        let work = Work { key, allowance, stat_file, checks: 0, cpu_time_at_first_check: None, is_hanging: false };
        self.running.lock().insert(id, work);
        Watch(self, id)
    }

    /// Returns the records whose work has begun to hang since the previous check.
    pub(super) fn check(&self) -> Vec<Arc<[u8]>> {
        let check = |work: &mut Work| {
            work.checks = work.checks.saturating_add(1);
            let now = work.stat_file.as_deref().and_then(cpu_time);
            let used = now.map(|now| now.saturating_sub(*work.cpu_time_at_first_check.get_or_insert(now)));
            work.is_hanging = work.checks > work.allowance.checks || used > Some(work.allowance.cpu_time);
            work.is_hanging.then(|| work.key.clone())
        };
        self.running.lock().values_mut().filter(|work| !work.is_hanging).filter_map(check).collect()
    }

    pub(super) fn hanging(&self) -> Vec<Arc<[u8]>> {
        self.running.lock().values().filter(|work| work.is_hanging).map(|work| work.key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_loop_is_reported_once() {
        let watchdog = Watchdog::default();
        let key: Arc<[u8]> = Arc::from(*b"busy");
        let watch = watchdog.watch(key.clone(), Allowance { cpu_time: 2 * CLOCK_TICK, checks: u32::MAX });
        while watchdog.check().is_empty() {}
        assert!(watchdog.check().is_empty());
        assert_eq!(watchdog.hanging(), [key]);
        drop(watch);
        assert!(watchdog.hanging().is_empty());
    }

    #[test]
    fn blocked_work_is_reported_after_its_checks() {
        let watchdog = Watchdog::default();
        let _watch = watchdog.watch(Arc::from(*b"blocked"), Allowance { cpu_time: Duration::MAX, checks: 2 });
        assert_eq!([(); 4].map(|()| watchdog.check().len()), [0, 0, 1, 0]);
    }
}
