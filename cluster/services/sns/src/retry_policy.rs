//! Retry policies: how often a delivery is retried, and after which delays.

use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

const DELAY_S_MAX: u64 = 3_600;
const RETRIES_MAX: u32 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Backoff {
    #[default]
    Linear,
    Arithmetic,
    Geometric,
    Exponential,
}

/// AWS's `healthyRetryPolicy`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RetryPolicy {
    num_retries: u32,
    num_no_delay_retries: u32,
    num_min_delay_retries: u32,
    num_max_delay_retries: u32,
    min_delay_target: u64,
    max_delay_target: u64,
    backoff_function: Backoff,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        RetryPolicy {
            num_retries: 3,
            num_no_delay_retries: 0,
            num_min_delay_retries: 0,
            num_max_delay_retries: 0,
            min_delay_target: 20,
            max_delay_target: 20,
            backoff_function: Backoff::Linear,
        }
    }
}

impl RetryPolicy {
    /// E-mail is retried for six hours.
    pub fn for_mail() -> Self {
        RetryPolicy {
            num_retries: 50,
            num_no_delay_retries: 0,
            num_min_delay_retries: 2,
            num_max_delay_retries: 38,
            min_delay_target: 10,
            max_delay_target: 600,
            backoff_function: Backoff::Exponential,
        }
    }

    /// Queues are retried for 23 days.
    pub fn for_queues() -> Self {
        RetryPolicy {
            num_retries: 100_015,
            num_no_delay_retries: 3,
            num_min_delay_retries: 2,
            num_max_delay_retries: 100_000,
            min_delay_target: 1,
            max_delay_target: 20,
            backoff_function: Backoff::Exponential,
        }
    }

    pub fn parse(policy: &Value) -> Result<Self, String> {
        if !policy.is_object() {
            return Err("healthyRetryPolicy must be an object".to_owned());
        }
        let parsed: RetryPolicy = serde_json::from_value(policy.clone()).map_err(|e| e.to_string())?;
        let fixed = [parsed.num_no_delay_retries, parsed.num_min_delay_retries, parsed.num_max_delay_retries];
        let is_valid = parsed.num_retries <= RETRIES_MAX
            && fixed.iter().map(|n| u64::from(*n)).sum::<u64>() <= parsed.num_retries.into()
            && (1..=DELAY_S_MAX).contains(&parsed.min_delay_target)
            && (parsed.min_delay_target..=DELAY_S_MAX).contains(&parsed.max_delay_target);
        if is_valid { Ok(parsed) } else { Err("healthyRetryPolicy has values that are out of range".to_owned()) }
    }

    /// Returns the delay before a retry, counted from 0, or None if no retries are left.
    pub fn delay(&self, retry: u32) -> Option<Duration> {
        let (min, max) = (self.min_delay_target as f64, self.max_delay_target as f64);
        let backoff =
            self.num_retries - self.num_no_delay_retries - self.num_min_delay_retries - self.num_max_delay_retries;
        let Some(retry) = retry.checked_sub(self.num_no_delay_retries) else { return Some(Duration::ZERO) };
        let Some(retry) = retry.checked_sub(self.num_min_delay_retries) else {
            return Some(Duration::from_secs_f64(min));
        };
        if retry < backoff {
            let part = f64::from(retry) / f64::from((backoff - 1).max(1));
            let seconds = match self.backoff_function {
                Backoff::Linear => min + (max - min) * part,
                Backoff::Arithmetic => min + (max - min) * part * part,
                Backoff::Geometric | Backoff::Exponential => min * (max / min).powf(part),
            };
            return Some(Duration::from_secs_f64(seconds));
        }
        (retry - backoff < self.num_max_delay_retries).then(|| Duration::from_secs_f64(max))
    }

    pub fn describe(&self) -> Value {
        let function = match self.backoff_function {
            Backoff::Linear => "linear",
            Backoff::Arithmetic => "arithmetic",
            Backoff::Geometric => "geometric",
            Backoff::Exponential => "exponential",
        };
        json!({
            "minDelayTarget": self.min_delay_target,
            "maxDelayTarget": self.max_delay_target,
            "numRetries": self.num_retries,
            "numMaxDelayRetries": self.num_max_delay_retries,
            "numNoDelayRetries": self.num_no_delay_retries,
            "numMinDelayRetries": self.num_min_delay_retries,
            "backoffFunction": function,
        })
    }
}

/// A target of `tests/fuzz`. A policy has a bounded delay for each of its retries, and for no other.
pub fn fuzz_retry_policy(data: &[u8]) {
    let Some(policy) = serde_json::from_slice(data).ok().and_then(|json| RetryPolicy::parse(&json).ok()) else {
        return;
    };
    let delays: Vec<Duration> = (0..=RETRIES_MAX).filter_map(|retry| policy.delay(retry)).collect();
    assert_eq!(delays.len(), policy.num_retries as usize);
    assert!(delays.iter().all(|delay| delay.as_secs() <= policy.max_delay_target));
    assert_eq!(RetryPolicy::parse(&policy.describe()), Ok(policy));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(policy: &RetryPolicy) -> Vec<u64> {
        (0..).map_while(|n| policy.delay(n)).map(|delay| delay.as_secs()).collect()
    }

    #[test]
    fn delays_follow_the_policy() {
        assert_eq!(delays(&RetryPolicy::default()), [20, 20, 20]);
        let policy = json!({"numRetries": 7, "numNoDelayRetries": 1, "numMinDelayRetries": 1, "numMaxDelayRetries": 2,
                            "minDelayTarget": 1, "maxDelayTarget": 9});
        assert_eq!(delays(&RetryPolicy::parse(&policy).unwrap()), [0, 1, 1, 5, 9, 9, 9]);
        assert_eq!(delays(&RetryPolicy::for_mail()).len(), 50);
        assert!(delays(&RetryPolicy::parse(&json!({"numRetries": 0})).unwrap()).is_empty());
    }

    #[test]
    fn invalid_policies_are_rejected() {
        for bad in [
            json!({"numRetries": 101}),
            json!({"numRetries": 1, "numNoDelayRetries": 2}),
            json!({"minDelayTarget": 30}),
            json!({"maxDelayTarget": 3_601}),
            json!({"backoffFunction": "none"}),
            json!([]),
        ] {
            assert!(RetryPolicy::parse(&bad).is_err(), "{bad}");
        }
    }
}
