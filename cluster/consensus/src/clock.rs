//! The clock and the runtime that openraft sees.
//!
//! openraft's timeouts are fixed when a replica starts, and its leader accepts no write while a round trip is longer than
//! the lease. So its clock runs slower by the process's [`slowdown::factor`], which stretches all of them alike, and it
//! skips most of a pause of the process.
//!
//! Invariant: this clock never runs faster than real time. A follower therefore honours a lease for at least its nominal
//! length, and the leader, which measures the lease for reads in real time, needs no knowledge of the follower's factor.

use breakwater_runtime::{slowdown, spawn_priority};
use openraft::{AsyncRuntime, TokioRuntime};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// A longer gap between two readings is a pause. [`crate::rest`] reads the clock more often than this. With a heartbeat's
/// interval, it is less than a follower waits before it starts an election.
const GAP_MAX: Duration = Duration::from_millis(400);
/// A sleep then reads the clock again, because the factor may have fallen.
const SLEEP_MAX: Duration = Duration::from_secs(1);

static LAST_READING: Mutex<Option<RaftInstant>> = Mutex::new(None);

/// Unlike `Instant`, it goes on while the machine is suspended, as the other nodes' clocks do.
fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).expect("the time since the boot isn't negative")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftInstant {
    slowed: Instant,
    /// See [`since_boot`].
    real: Duration,
}

impl RaftInstant {
    /// The real time since the clock was read.
    pub(crate) fn real_elapsed(self) -> Duration {
        since_boot().saturating_sub(self.real)
    }

    fn advance(self, real: Duration, factor: f64) -> RaftInstant {
        let gap = real.saturating_sub(self.real).min(GAP_MAX);
        RaftInstant { slowed: self.slowed + if factor > 1.0 { gap.div_f64(factor) } else { gap }, real }
    }
}

impl openraft::Instant for RaftInstant {
    fn now() -> Self {
        let factor = slowdown::factor();
        let mut last = LAST_READING.lock();
        let real = since_boot();
        let now = last.map_or_else(|| RaftInstant { slowed: Instant::now(), real }, |last| last.advance(real, factor));
        *last = Some(now);
        now
    }
}

impl Add<Duration> for RaftInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        RaftInstant { slowed: self.slowed + duration, real: self.real + duration }
    }
}

impl Sub<Duration> for RaftInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        RaftInstant { slowed: self.slowed - duration, real: self.real.saturating_sub(duration) }
    }
}

impl Sub for RaftInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.slowed.duration_since(earlier.slowed)
    }
}

impl AddAssign<Duration> for RaftInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for RaftInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

pub(crate) fn now() -> RaftInstant {
    openraft::Instant::now()
}

pub struct Sleep {
    deadline: RaftInstant,
    /// None until the first poll, which most timeouts never need.
    timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(timer) = &mut self.timer {
                ready!(timer.as_mut().poll(cx));
            }
            let left = self.deadline - now();
            if left.is_zero() {
                return Poll::Ready(());
            }
            let real = slowdown::stretch(left.min(SLEEP_MAX)).min(SLEEP_MAX);
            self.timer = Some(Box::pin(tokio::time::sleep(real)));
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => Pin::new(&mut self.sleep).poll(cx).map(|()| Err(Elapsed)),
        }
    }
}

/// Tokio with [`RaftInstant`], on the priority runtime.
#[derive(Debug)]
pub struct RaftRuntime(TokioRuntime);

impl AsyncRuntime for RaftRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: Send + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = RaftInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, F: Future<Output = R> + Send> = Timeout<F>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        spawn_priority(future)
    }

    fn sleep(duration: Duration) -> Sleep {
        Self::sleep_until(now() + duration)
    }

    fn sleep_until(deadline: RaftInstant) -> Sleep {
        Sleep { deadline, timer: None }
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(now() + duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: RaftInstant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep_until(deadline) }
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        RaftRuntime(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_slowed_by_the_factor_and_skips_a_pause() {
        let real = since_boot();
        let start = RaftInstant { slowed: Instant::now(), real };
        let after = |ms, factor| start.advance(real + Duration::from_millis(ms), factor);
        assert_eq!(after(200, 1.0) - start, Duration::from_millis(200));
        assert_eq!(after(200, 8.0) - start, Duration::from_millis(25));
        assert_eq!(after(60_000, 1.0) - start, GAP_MAX);
        // The lease for reads still ends in real time.
        assert_eq!(after(60_000, 8.0).real - real, Duration::from_secs(60));
    }
}
