//! The order in which an account's resource types are scanned and evaluated. This module does no IO.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The times of the further scans after an event.
const RESCAN_DELAYS: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(90)];
/// The delay after a failure. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// For this long, later urgent work overtakes work of the priority [`Priority::Soon`].
const SOON_DELAY: Duration = Duration::from_secs(2);
/// Background work gets a turn this often, even if there is always urgent work.
const BACKGROUND_WAIT_MAX: Duration = Duration::from_secs(10);

/// What is to be done for one type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// Scans the resources, and evaluates those that changed.
    pub scans: bool,
    /// Evaluates all recorded resources, after the scan if there is one.
    pub evaluates_all: bool,
}

impl Work {
    pub const SCAN: Work = Work { scans: true, evaluates_all: false };
    pub const EVALUATE: Work = Work { scans: false, evaluates_all: true };
    pub const FULL: Work = Work { scans: true, evaluates_all: true };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A call was about a resource of this type.
    Now,
    /// A call may have changed the type as a side effect, or an evaluation was requested.
    Soon,
    Background,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub kind: &'static str,
    pub work: Work,
    pub is_urgent: bool,
}

struct Queued {
    step: Step,
    /// Urgent steps run in the order of this time. Others don't run before it.
    at: Instant,
}

#[derive(Default)]
pub struct Schedule {
    queue: BTreeMap<&'static str, Queued>,
    /// The rescans after each type's latest event.
    rescans: BTreeMap<&'static str, Vec<Instant>>,
    /// The failures in a row of each type.
    failures: BTreeMap<&'static str, u32>,
    /// Since when background work has been waiting for urgent work.
    overtaken_since: Option<Instant>,
}

impl Schedule {
    /// Queues work, or merges it into the step that the type has in the queue.
    pub fn add(&mut self, kind: &'static str, mut work: Work, priority: Priority, now: Instant) {
        let mut is_urgent = priority != Priority::Background;
        let mut at = if priority == Priority::Soon { now + SOON_DELAY } else { now };
        if let Some(queued) = self.queue.get(kind) {
            work.scans |= queued.step.work.scans;
            work.evaluates_all |= queued.step.work.evaluates_all;
            if (!queued.step.is_urgent, queued.at) < (!is_urgent, at) {
                (is_urgent, at) = (queued.step.is_urgent, queued.at);
            }
        }
        self.queue.insert(kind, Queued { step: Step { kind, work, is_urgent }, at });
    }

    /// Queues the scans that follow an event.
    pub fn add_change(&mut self, kind: &'static str, priority: Priority, now: Instant) {
        self.add(kind, Work::SCAN, priority, now);
        self.rescans.insert(kind, RESCAN_DELAYS.map(|delay| now + delay).into());
    }

    pub fn retry(&mut self, kind: &'static str, work: Work, now: Instant) {
        let failures = self.failures.entry(kind).or_default();
        let delay = (RETRY_DELAY * (1 << (*failures).min(16))).min(RETRY_DELAY_MAX);
        *failures = failures.saturating_add(1);
        self.add(kind, work, Priority::Background, now + delay);
    }

    pub fn succeeded(&mut self, kind: &str) {
        self.failures.remove(kind);
    }

    pub fn has_work(&self, now: Instant) -> bool {
        self.queue.values().any(|queued| queued.step.is_urgent || queued.at <= now)
            || self.rescans.values().flatten().any(|at| *at <= now)
    }

    /// Removes the next step from the queue.
    pub fn next(&mut self, now: Instant) -> Option<Step> {
        for (kind, mut times) in std::mem::take(&mut self.rescans) {
            if times.iter().any(|at| *at <= now) {
                times.retain(|at| *at > now);
                self.add(kind, Work::SCAN, Priority::Background, now);
            }
            self.rescans.extend((!times.is_empty()).then_some((kind, times)));
        }
        let first = |is_urgent: bool| {
            let of_class = self.queue.values().filter(|queued| queued.step.is_urgent == is_urgent);
            let runnable = of_class.filter(|queued| is_urgent || queued.at <= now);
            runnable.min_by_key(|queued| queued.at).map(|queued| queued.step)
        };
        let (urgent, background) = (first(true), first(false));
        let since = self.overtaken_since.take().unwrap_or(now);
        let step = match (urgent, background) {
            (Some(urgent), Some(_)) if now < since + BACKGROUND_WAIT_MAX => {
                self.overtaken_since = Some(since);
                urgent
            }
            _ => background.or(urgent)?,
        };
        self.queue.remove(step.kind);
        Some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(schedule: &mut Schedule, now: Instant) -> Vec<&'static str> {
        std::iter::from_fn(|| schedule.next(now)).map(|step| step.kind).collect()
    }

    #[test]
    fn a_change_overtakes_a_full_scan_and_keeps_its_evaluation() {
        let (mut schedule, now) = (Schedule::default(), Instant::now());
        for kind in ["a", "b", "c", "d"] {
            schedule.add(kind, Work::FULL, Priority::Background, now);
        }
        assert_eq!(schedule.next(now).map(|step| step.kind), Some("a"));
        schedule.add_change("c", Priority::Soon, now);
        schedule.add_change("d", Priority::Now, now);
        assert_eq!(schedule.next(now), Some(Step { kind: "d", work: Work::FULL, is_urgent: true }));
        assert_eq!(drain(&mut schedule, now), ["c", "b"]);
    }

    #[test]
    fn only_the_latest_event_of_a_type_has_rescans() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let mut scans = Vec::new();
        for second in 0..200 {
            let now = start + Duration::from_secs(second);
            if second == 0 || second == 5 {
                schedule.add_change("a", Priority::Now, now);
            }
            assert_eq!(schedule.has_work(now), [0, 5, 20, 95].contains(&second));
            scans.extend(schedule.next(now).map(|_| second));
        }
        assert_eq!(scans, [0, 5, 20, 95]);
    }

    #[test]
    fn constant_changes_starve_no_other_work() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        schedule.add("background", Work::FULL, Priority::Background, start);
        schedule.add("soon", Work::SCAN, Priority::Soon, start);
        let mut others = Vec::new();
        for second in 0..12 {
            let now = start + Duration::from_secs(second);
            schedule.add("busy", Work::SCAN, Priority::Now, now);
            others.extend(schedule.next(now).filter(|step| step.kind != "busy").map(|step| (second, step.kind)));
        }
        assert_eq!(others, [(3, "soon"), (10, "background")]);
    }

    #[test]
    fn retries_back_off_but_a_change_does_not_wait_for_them() {
        let (mut schedule, mut now) = (Schedule::default(), Instant::now());
        for delay_ms in [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000] {
            schedule.retry("a", Work::FULL, now);
            now += Duration::from_millis(delay_ms);
            assert_eq!(schedule.next(now - Duration::from_millis(1)), None);
            assert_eq!(drain(&mut schedule, now), ["a"]);
        }
        schedule.retry("a", Work::FULL, now);
        schedule.add("a", Work::SCAN, Priority::Now, now);
        assert_eq!(schedule.next(now).map(|step| step.work), Some(Work::FULL));
    }
}
