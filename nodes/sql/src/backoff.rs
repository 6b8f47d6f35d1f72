//! Spaces out the retries of expensive work: copies, restores and backups.

use std::time::Duration;
use tokio::time::Instant;

const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Backoff {
    attempts: u32,
    next: Option<Instant>,
}

impl Backoff {
    pub fn is_due(&self) -> bool {
        self.next.is_none_or(|next| Instant::now() >= next)
    }

    /// Counts an attempt that has just finished, and returns the number of attempts.
    pub fn attempted(&mut self) -> u32 {
        self.next = Some(Instant::now() + delay(self.attempts));
        self.attempts = self.attempts.saturating_add(1);
        self.attempts
    }
}

fn delay(earlier_attempts: u32) -> Duration {
    DELAY_MIN.saturating_mul(2_u32.saturating_pow(earlier_attempts)).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_limit() {
        assert_eq!([0, 1, 4, 5, u32::MAX].map(|attempts| delay(attempts).as_secs()), [1, 2, 16, 30, 30]);
    }
}
