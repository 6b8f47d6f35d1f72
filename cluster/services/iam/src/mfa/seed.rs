//! A device's seed and usage state. Each code is accepted once, and repeated failures lock the device.

use super::totp;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// The seed's size: 64 characters of base32, as at AWS.
pub const SEED_BYTES: usize = 40;
/// The number of time steps before and after the device's current step in which a code is accepted.
const WINDOW: i64 = 1;
/// The clock drift allowed when a device is enabled and when it is resynchronized, in steps.
const ENABLE_WINDOW: i64 = 20;
const RESYNC_WINDOW: i64 = 2_880;
/// After this many consecutive failures, each further one doubles the lockout.
const FAILURES_MAX: u32 = 5;
const LOCKOUT_S: i64 = 30;
const LOCKOUT_MAX_S: i64 = 900;

#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Seed {
    bytes: Vec<u8>,
    /// The newest step whose code was used.
    used: i64,
    /// The number of steps by which the device's clock is ahead.
    ahead: i64,
    wrong: u32,
    wrong_unix_s: i64,
}

impl Seed {
    pub fn new(bytes: &[u8; SEED_BYTES]) -> Seed {
        Seed { bytes: bytes.to_vec(), used: i64::MIN, ahead: 0, wrong: 0, wrong_unix_s: 0 }
    }

    fn is_code(&self, step: i64, code: u32) -> bool {
        totp::is_code(&self.bytes, step, code)
    }

    /// Whether the device is locked out after too many failures.
    pub fn is_locked_out(&self, now_unix_s: i64) -> bool {
        let Some(over) = self.wrong.checked_sub(FAILURES_MAX) else { return false };
        let wait_s = (LOCKOUT_S << over.min(10)).min(LOCKOUT_MAX_S);
        // A negative age is not a lockout, so a clock that was set back cannot extend it.
        (0..wait_s).contains(&(now_unix_s - self.wrong_unix_s))
    }

    /// Whether the code is current and unused. Records the success or failure.
    pub fn accept(&mut self, code: u32, now_unix_s: i64) -> bool {
        if self.is_locked_out(now_unix_s) {
            return false;
        }
        let middle = totp::step(now_unix_s) + self.ahead;
        let found = (middle - WINDOW..=middle + WINDOW).find(|step| *step > self.used && self.is_code(*step, code));
        match found {
            Some(step) => {
                self.used = step;
                self.wrong = 0;
                true
            }
            None => {
                self.wrong = self.wrong.saturating_add(1);
                self.wrong_unix_s = now_unix_s;
                false
            }
        }
    }

    /// Finds two consecutive codes within the window and records the device's clock drift.
    fn synchronise(&mut self, codes: [u32; 2], now_unix_s: i64, window: i64) -> bool {
        let now = totp::step(now_unix_s);
        // Used steps are accepted again only if this node's clock was set back since.
        let free = |step: i64| step > self.used || self.used > now + window;
        let is_pair = |step: &i64| free(*step) && self.is_code(*step, codes[0]) && self.is_code(step + 1, codes[1]);
        // Search the nearest steps first, since a distant pair may match by chance.
        let nearest = (0..=window).flat_map(|off| [now - 1 - off, now - 1 + off]);
        let Some(step) = { nearest }.find(is_pair) else { return false };
        self.used = step + 1;
        // The normal window already covers a drift of one step.
        let ahead = step + 1 - now;
        self.ahead = if ahead.abs() <= WINDOW { 0 } else { ahead };
        self.wrong = 0;
        true
    }

    pub fn enable(&mut self, codes: [u32; 2], now_unix_s: i64) -> bool {
        self.synchronise(codes, now_unix_s, ENABLE_WINDOW)
    }

    pub fn resynchronise(&mut self, codes: [u32; 2], now_unix_s: i64) -> bool {
        !self.is_locked_out(now_unix_s) && self.synchronise(codes, now_unix_s, RESYNC_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_790_000_010;

    fn seed() -> Seed {
        Seed::new(&[7; SEED_BYTES])
    }

    fn code(off: i64) -> u32 {
        let step = (totp::step(NOW) + off).unsigned_abs();
        totp::generator(&[7; SEED_BYTES]).unwrap().generate(step).to_string().parse().unwrap()
    }

    #[test]
    fn a_code_counts_once_and_none_before_it_does() {
        let mut seed = seed();
        assert!(seed.enable([code(-1), code(0)], NOW));
        assert!(!seed.accept(code(0), NOW), "it was used to enable");
        assert!(seed.accept(code(1), NOW));
        for old in [1, 0, -1] {
            assert!(!seed.accept(code(old), NOW));
        }
        assert!(seed.accept(code(2), NOW + 30));
    }

    #[test]
    fn codes_that_dont_follow_each_other_enable_nothing() {
        for pair in [[0, 0], [0, -1], [-2, 0], [-40, -39], [30, 31]] {
            assert!(!seed().enable(pair.map(code), NOW), "{pair:?}");
        }
        assert!(!seed().enable([code(0).wrapping_add(1) % 1_000_000, code(1)], NOW));
    }

    #[test]
    fn clock_drift_is_tracked() {
        let mut seed = seed();
        assert!(seed.enable([code(-11), code(-10)], NOW));
        assert!(!seed.accept(code(0), NOW));
        assert!(seed.accept(code(-9), NOW));
        // Only a resynchronization finds a drift of an hour.
        assert!(!seed.accept(code(120), NOW));
        assert!(seed.resynchronise([code(120), code(121)], NOW));
        assert!(!seed.resynchronise([code(120), code(121)], NOW), "they were used");
        assert!(seed.accept(code(122), NOW + 30));
    }

    #[test]
    fn repeated_failures_lock_the_device_temporarily() {
        let mut seed = seed();
        assert!(seed.enable([code(-1), code(0)], NOW));
        let wrong = (0..).find(|guess| ![code(-1), code(0), code(1), code(2)].contains(guess)).unwrap();
        for _ in 0..FAILURES_MAX {
            assert!(!seed.is_locked_out(NOW));
            assert!(!seed.accept(wrong, NOW));
        }
        assert!(seed.is_locked_out(NOW) && !seed.accept(code(1), NOW));
        let later = NOW + LOCKOUT_S;
        assert!(!seed.is_locked_out(later) && seed.accept(code(2), later));
        assert!(!seed.is_locked_out(NOW), "a correct code ends the lockout");
        seed.wrong = u32::MAX;
        assert!(!seed.is_locked_out(seed.wrong_unix_s + LOCKOUT_MAX_S));
    }

    #[test]
    fn a_clock_that_jumped_and_came_back_needs_two_codes() {
        let mut seed = seed();
        let ahead = 90 * 24 * 3_600;
        assert!(seed.enable([code(-1), code(0)], NOW));
        assert!(seed.accept(code(1 + ahead / 30), NOW + ahead));
        assert!(!seed.accept(code(2), NOW + 30), "older than what was used");
        assert!(seed.resynchronise([code(2), code(3)], NOW + 60));
        assert!(seed.accept(code(4), NOW + 90));
    }
}
