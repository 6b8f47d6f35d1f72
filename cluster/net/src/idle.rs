//! What keeps an idle process cheap. Waking up costs far more than the work of most timers and keep-alive pings.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const TICK_US: u64 = 250_000;
/// A timer that fires just before its tick, because the wall clock was adjusted, must not fire for that tick again.
const DELAY_MIN: Duration = Duration::from_millis(10);

static IS_NODE_IDLE: AtomicBool = AtomicBool::new(false);

/// Records whether this node has nothing to run. Such a node pings its peers less often while it waits for changes.
pub fn set_node_idle(is_idle: bool) {
    IS_NODE_IDLE.store(is_idle, Ordering::Relaxed);
}

pub fn is_node_idle() -> bool {
    IS_NODE_IDLE.load(Ordering::Relaxed)
}

/// Shortens the interval of a periodic task so that it ends on a tick of 250 ms, which lets the timers of a process
/// share one wake-up. An interval that isn't a multiple of the tick is returned as it is.
pub fn aligned(interval: Duration) -> Duration {
    aligned_at(interval, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn aligned_at(interval: Duration, now: Duration) -> Duration {
    if interval.is_zero() || !interval.as_micros().is_multiple_of(TICK_US.into()) {
        return interval;
    }
    let delay = interval - Duration::from_micros(u64::from(now.subsec_micros()) % TICK_US);
    if delay < DELAY_MIN { delay + Duration::from_micros(TICK_US) } else { delay }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiples_of_the_tick_end_on_a_tick() {
        let delay_ms =
            |interval, now| aligned_at(Duration::from_millis(interval), Duration::from_millis(now)).as_millis();
        assert_eq!([delay_ms(250, 7_000), delay_ms(250, 7_260), delay_ms(1_000, 7_990)], [250, 240, 760]);
        assert_eq!(delay_ms(250, 7_249), 251);
        assert_eq!([delay_ms(0, 7_100), delay_ms(300, 7_100)], [0, 300]);
    }
}
