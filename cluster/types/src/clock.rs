//! One clock for everything, so that a test can move it.

use std::cell::Cell;
use std::ops::{Add, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Wall time for people and protocols, boot time (which counts suspension) for leases.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    /// Milliseconds since 1970, UTC.
    fn unix_ms(&self) -> i64;
    /// Nanoseconds since boot, suspended time included; never goes back.
    fn boot_ns(&self) -> u64;
    /// Seconds since 1970, UTC.
    fn unix_s(&self) -> i64 {
        self.unix_ms().div_euclid(1_000)
    }
}

pub type SharedClock = Arc<dyn Clock>;

/// Seconds since 1970 as `2026-11-23T20:15:00Z`.
pub fn rfc3339(unix_s: i64) -> String {
    let at = OffsetDateTime::from_unix_timestamp(unix_s).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(&Rfc3339).unwrap_or_default()
}

/// Milliseconds since 1970 as `2026-11-23T20:15:00.000Z`.
pub fn rfc3339_ms(unix_ms: i64) -> String {
    format!("{}.{:03}Z", rfc3339(unix_ms.div_euclid(1_000)).trim_end_matches('Z'), unix_ms.rem_euclid(1_000))
}

/// The machine's clock, moved by a fixed offset where a test says so (`clock_offset_s` of a node).
#[derive(Debug, Default)]
pub struct SystemClock {
    offset_ms: i64,
}

impl SystemClock {
    pub fn shared() -> SharedClock {
        Arc::new(SystemClock::default())
    }
    pub fn with_offset_s(offset_s: i64) -> SharedClock {
        Arc::new(SystemClock { offset_ms: offset_s.saturating_mul(1_000) })
    }
}

fn read(id: rustix::time::ClockId) -> (i64, i64) {
    let t = rustix::time::clock_gettime(id);
    (t.tv_sec, t.tv_nsec)
}

impl Clock for SystemClock {
    fn unix_ms(&self) -> i64 {
        let (s, ns) = read(rustix::time::ClockId::Realtime);
        s * 1_000 + ns / 1_000_000 + self.offset_ms
    }
    fn boot_ns(&self) -> u64 {
        let (s, ns) = read(rustix::time::ClockId::Boottime);
        s.unsigned_abs() * 1_000_000_000 + ns.unsigned_abs()
    }
}

thread_local! {
    /// See [`BootInstant::simulate_suspension`].
    static SIMULATED_SUSPENSION: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Like `Instant`, but it advances while the machine is suspended, as the clocks of other machines do.
///
/// Use it for leases, expiries and bounds on staleness. Timeouts and intervals use `Instant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootInstant(Duration);

impl BootInstant {
    pub fn now() -> BootInstant {
        BootInstant(Duration::from_nanos(SystemClock::default().boot_ns()) + SIMULATED_SUSPENSION.get())
    }

    pub fn elapsed(self) -> Duration {
        BootInstant::now().duration_since(self)
    }

    /// Zero if `earlier` is later.
    pub fn duration_since(self, earlier: BootInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// For tests: advances this clock, but not `Instant`, on the calling thread.
    pub fn simulate_suspension(duration: Duration) {
        SIMULATED_SUSPENSION.set(SIMULATED_SUSPENSION.get() + duration);
    }
}

impl Add<Duration> for BootInstant {
    type Output = BootInstant;

    fn add(self, duration: Duration) -> BootInstant {
        BootInstant(self.0.saturating_add(duration))
    }
}

impl Sub<Duration> for BootInstant {
    type Output = BootInstant;

    fn sub(self, duration: Duration) -> BootInstant {
        BootInstant(self.0.saturating_sub(duration))
    }
}

/// A clock that stands until a test moves it.
#[derive(Debug)]
pub struct ManualClock {
    unix_ms: AtomicI64,
    boot_ns: AtomicI64,
}

impl ManualClock {
    pub fn new(unix_ms: i64) -> Arc<Self> {
        Arc::new(ManualClock { unix_ms: AtomicI64::new(unix_ms), boot_ns: AtomicI64::new(1) })
    }
    /// Time passes on both clocks.
    pub fn advance_ms(&self, ms: i64) {
        self.unix_ms.fetch_add(ms, Ordering::SeqCst);
        self.boot_ns.fetch_add(ms.max(0) * 1_000_000, Ordering::SeqCst);
    }
    /// The wall clock is set, as by an administrator; boot time goes on.
    pub fn jump_ms(&self, ms: i64) {
        self.unix_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn unix_ms(&self) -> i64 {
        self.unix_ms.load(Ordering::SeqCst)
    }
    fn boot_ns(&self) -> u64 {
        self.boot_ns.load(Ordering::SeqCst).unsigned_abs()
    }
}
