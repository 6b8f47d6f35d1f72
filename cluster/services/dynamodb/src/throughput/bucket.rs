//! A token bucket whose balance may be negative. Times are seconds of a monotonic clock.

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    pub per_second: f64,
    /// How many seconds of unused tokens are saved.
    pub burst_s: f64,
}

impl Rate {
    pub fn capacity(self) -> f64 {
        self.per_second * self.burst_s
    }
}

/// The rate is an argument of each call, so that a change of the limit applies at once.
#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    balance: f64,
    updated_s: f64,
}

impl Bucket {
    pub fn new(balance: f64, now_s: f64) -> Bucket {
        Bucket { balance, updated_s: now_s }
    }

    pub fn balance(&self, rate: Rate, now_s: f64) -> f64 {
        (self.balance + rate.per_second * (now_s - self.updated_s).max(0.0)).min(rate.capacity())
    }

    /// Returns the new balance.
    pub fn debit(&mut self, rate: Rate, tokens: f64, now_s: f64) -> f64 {
        *self = Bucket::new(self.balance(rate, now_s) - tokens, now_s);
        self.balance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debt_is_repaid_and_savings_are_bounded() {
        let rate = Rate { per_second: 10.0, burst_s: 300.0 };
        let mut bucket = Bucket::new(5.0, 0.0);
        assert_eq!(bucket.debit(rate, 25.0, 0.0), -20.0);
        assert_eq!(bucket.balance(rate, 2.0), 0.0);
        assert_eq!(bucket.balance(rate, 1_000.0), 3_000.0);
        assert_eq!(bucket.balance(Rate { burst_s: 1.0, ..rate }, 1_000.0), 10.0);
    }
}
