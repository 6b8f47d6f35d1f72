//! How much slower than normal this process and its peers are, and timeouts that follow it.
//!
//! The timeouts in the code are those of a quiet machine, where the [`factor`] is 1. It is the longest recent delay in
//! units of [`NORMAL_DELAY_MAX`]. A peer that doesn't respond at all gives no measurement, so it is detected as fast as
//! ever.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Raft's shortest timeout, the 200 ms of a vote, covers a round trip of this length with a margin.
pub const NORMAL_DELAY_MAX: Duration = Duration::from_millis(125);
const DELAY_MAX: Duration = Duration::from_secs(4);
/// A round trip counts for this long, plus [`ROUND_TRIPS_RETAINED`] times its own length. Slow links are measured every
/// second.
const ROUND_TRIP_RETENTION: Duration = Duration::from_secs(3);
const ROUND_TRIPS_RETAINED: u32 = 3;
const WAKE_UP_RETENTION: Duration = Duration::from_secs(10);
/// Fewer late wake-ups are pauses of the process, which say nothing about the machine.
const LATE_WAKE_UPS_MIN: usize = 3;
/// A round trip needs a wake-up in each direction.
const WAKE_UPS_PER_ROUND_TRIP: u32 = 2;
/// What [`grace`] grows by for each unit of the factor: twelve round trips, as a write needs with a redirect.
const GRACE_STEP: Duration = Duration::from_millis(1_500);
/// A timed sleep counts at most this much of a pause.
const SLICE: Duration = Duration::from_millis(100);

static DELAYS: Mutex<Delays> = Mutex::new(Delays::new());
/// Spares a quiet process the lock.
static HAS_DELAYS: AtomicBool = AtomicBool::new(false);

/// The longest of the delays that haven't expired. Later entries are shorter and expire later.
struct Peak(VecDeque<(Instant, Duration)>);

impl Peak {
    fn record(&mut self, now: Instant, delay: Duration) {
        let expires = now + ROUND_TRIP_RETENTION + delay * ROUND_TRIPS_RETAINED;
        self.0.retain(|(_, earlier)| *earlier > delay);
        if self.0.back().is_none_or(|(last, _)| *last < expires) {
            self.0.push_back((expires, delay));
        }
    }

    fn get(&mut self, now: Instant) -> Duration {
        while self.0.pop_front_if(|(expires, _)| *expires <= now).is_some() {}
        self.0.front().map_or(Duration::ZERO, |(_, delay)| *delay)
    }
}

struct Delays {
    round_trips: Peak,
    reported: Peak,
    /// When each late wake-up expires, and how late it was.
    wake_ups: VecDeque<(Instant, Duration)>,
    /// The lateness that [`LATE_WAKE_UPS_MIN`] of them have reached.
    scheduling: Duration,
}

impl Delays {
    const fn new() -> Self {
        Delays {
            round_trips: Peak(VecDeque::new()),
            reported: Peak(VecDeque::new()),
            wake_ups: VecDeque::new(),
            scheduling: Duration::ZERO,
        }
    }

    fn record_wake_up(&mut self, now: Instant, lateness: Duration) {
        self.wake_ups.push_back((now + WAKE_UP_RETENTION, lateness));
        self.rank_wake_ups();
    }

    fn rank_wake_ups(&mut self) {
        let mut all: Vec<Duration> = self.wake_ups.iter().map(|(_, lateness)| *lateness).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        self.scheduling = all.get(LATE_WAKE_UPS_MIN - 1).copied().unwrap_or_default();
    }

    fn measure(&mut self, now: Instant) -> Measurement {
        while self.wake_ups.pop_front_if(|(expires, _)| *expires <= now).is_some() {
            self.rank_wake_ups();
        }
        Measurement {
            scheduling: self.scheduling,
            round_trip: self.round_trips.get(now),
            reported: self.reported.get(now),
        }
    }

    fn is_empty(&self) -> bool {
        self.round_trips.0.is_empty() && self.reported.0.is_empty() && self.wake_ups.is_empty()
    }
}

/// The recent delays of this process. Each is zero while it is normal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measurement {
    /// How late its timers fire, because it waits for a processor.
    pub scheduling: Duration,
    /// To the slowest Raft peer or control node that responds.
    pub round_trip: Duration,
    /// What its Raft peers have measured.
    pub reported: Duration,
}

impl Measurement {
    /// Leaves out what peers have reported, so that a report doesn't circulate forever.
    pub fn own_delay(self) -> Duration {
        self.round_trip.max(self.scheduling * WAKE_UPS_PER_ROUND_TRIP).min(DELAY_MAX)
    }

    pub fn factor(self) -> f64 {
        factor_of(self.own_delay().max(self.reported))
    }
}

pub fn measure() -> Measurement {
    if !HAS_DELAYS.load(Ordering::Relaxed) {
        return Measurement::default();
    }
    let mut delays = DELAYS.lock();
    let measurement = delays.measure(Instant::now());
    HAS_DELAYS.store(!delays.is_empty(), Ordering::Relaxed);
    measurement
}

fn record(change: impl FnOnce(&mut Delays, Instant)) {
    let mut delays = DELAYS.lock();
    change(&mut delays, Instant::now());
    HAS_DELAYS.store(true, Ordering::Relaxed);
}

pub fn record_round_trip(elapsed: Duration) {
    if elapsed > NORMAL_DELAY_MAX {
        record(|delays, now| delays.round_trips.record(now, elapsed.min(DELAY_MAX)));
    }
}

/// Records a peer's [`Measurement::own_delay`].
pub fn record_reported(delay: Duration) {
    if delay > NORMAL_DELAY_MAX {
        record(|delays, now| delays.reported.record(now, delay.min(DELAY_MAX)));
    }
}

/// Only one timer of a process may call this, or one pause would count several times.
pub fn record_wake_up(lateness: Duration) {
    if lateness * WAKE_UPS_PER_ROUND_TRIP > NORMAL_DELAY_MAX {
        record(|delays, now| delays.record_wake_up(now, lateness));
    }
}

/// From 1 to 32.
pub fn factor_of(delay: Duration) -> f64 {
    delay.clamp(NORMAL_DELAY_MAX, DELAY_MAX).div_duration_f64(NORMAL_DELAY_MAX)
}

pub fn factor() -> f64 {
    measure().factor()
}

/// For a timeout of at most a few seconds that detects a failure.
pub fn stretch(timeout: Duration) -> Duration {
    timeout.mul_f64(factor())
}

/// The time to add to the timeout of one call to another node. It is zero on a quiet machine.
pub fn grace() -> Duration {
    grace_at(factor())
}

pub fn grace_at(factor: f64) -> Duration {
    GRACE_STEP.mul_f64(factor - 1.0)
}

/// Sleeps while this process runs for about `duration`. A pause of the process hardly counts, so that it isn't mistaken for
/// the silence of a peer whose response is waiting to be read.
pub async fn sleep_while_running(duration: Duration) {
    let mut left = duration;
    while !left.is_zero() {
        let slice = left.min(SLICE);
        tokio::time::sleep(slice).await;
        left -= slice;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_longest_round_trip_counts_until_it_expires() {
        let start = Instant::now();
        let mut delays = Delays::new();
        assert_eq!(delays.measure(start).factor(), 1.0);
        delays.round_trips.record(start, ms(1_000));
        delays.round_trips.record(start + ms(5_000), ms(250));
        let factors = [5_900, 6_000, 8_750].map(|at| delays.measure(start + ms(at)).factor());
        assert_eq!(factors, [8.0, 2.0, 1.0]);
        assert!(delays.is_empty());
    }

    #[test]
    fn pauses_are_ignored_and_repeated_late_wake_ups_are_not() {
        let start = Instant::now();
        let mut delays = Delays::new();
        delays.record_wake_up(start, ms(30_000));
        delays.record_wake_up(start + ms(1_000), ms(500));
        assert_eq!(delays.measure(start + ms(1_000)).factor(), 1.0);
        delays.record_wake_up(start + ms(2_000), ms(250));
        assert_eq!(delays.measure(start + ms(2_000)).factor(), 4.0);
        assert_eq!(delays.measure(start + WAKE_UP_RETENTION).factor(), 1.0);
    }

    #[test]
    fn a_reported_delay_stretches_timeouts_and_is_not_reported_again() {
        let measurement = Measurement { reported: ms(500), ..Measurement::default() };
        assert_eq!((measurement.factor(), measurement.own_delay()), (4.0, Duration::ZERO));
        assert_eq!((factor_of(Duration::MAX), grace_at(1.0)), (32.0, Duration::ZERO));
    }
}
