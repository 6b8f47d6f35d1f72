//! The cache of one provider's keys, which decides when to fetch them. It uses no clock or network.
//!
//! A failed fetch never discards valid keys: any caller can trigger a fetch with an unknown key id, and could do so
//! while the provider is down.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Keys older than this are fetched again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
/// If fetching fails, cached keys are used up to this age.
const STALE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The minimum time between fetches, whether they succeed or fail.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The minimum time between fetches that unknown key ids trigger.
const UNKNOWN_KEY_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// The delay after a failed fetch, while cached keys are usable.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Keys, and when they were fetched.
#[derive(Debug)]
pub struct Fetched<K> {
    pub keys: Arc<K>,
    pub at: Instant,
}

impl<K> Clone for Fetched<K> {
    fn clone(&self) -> Self {
        Fetched { keys: self.keys.clone(), at: self.at }
    }
}

pub struct KeyCache<K, E> {
    cached: Option<Fetched<K>>,
    /// The time of the last fetch, and its error if it failed.
    last_fetch: Option<(Instant, Option<E>)>,
    /// The time of the last fetch that an unknown key id triggered.
    last_fetch_for_unknown: Option<Instant>,
}

#[derive(Debug)]
pub enum Next<K, E> {
    Serve(Fetched<K>),
    Refuse(E),
    Fetch,
}

impl<K, E> Default for KeyCache<K, E> {
    fn default() -> Self {
        KeyCache { cached: None, last_fetch: None, last_fetch_for_unknown: None }
    }
}

impl<K, E: Clone> KeyCache<K, E> {
    /// The cached keys, if they are still usable even though stale.
    pub fn usable(&self, now: Instant) -> Option<Fetched<K>> {
        self.cached.clone().filter(|cached| now.duration_since(cached.at) < STALE_MAX)
    }

    /// Decides how to serve a caller. `newer_than` is set if the keys fetched at that time lacked the token's key.
    pub fn next(&self, now: Instant, newer_than: Option<Instant>) -> Next<K, E> {
        let within = |at: Instant, time| now.duration_since(at) < time;
        let fetched_within = |time| self.last_fetch.as_ref().is_some_and(|(at, _)| within(*at, time));
        let failure = self.last_fetch.as_ref().and_then(|(_, failure)| failure.clone());
        match (self.usable(now), newer_than) {
            (Some(cached), None)
                if within(cached.at, REFRESH_INTERVAL) || (failure.is_some() && fetched_within(RETRY_DELAY)) =>
            {
                Next::Serve(cached)
            }
            (Some(cached), Some(newer_than)) if cached.at > newer_than => Next::Serve(cached),
            (Some(cached), Some(_))
                if fetched_within(FETCH_INTERVAL_MIN)
                    || self.last_fetch_for_unknown.is_some_and(|at| within(at, UNKNOWN_KEY_INTERVAL_MIN)) =>
            {
                failure.map_or(Next::Serve(cached), Next::Refuse)
            }
            (None, _) if fetched_within(FETCH_INTERVAL_MIN) => failure.map_or(Next::Fetch, Next::Refuse),
            _ => Next::Fetch,
        }
    }

    /// Records the result of a fetch.
    pub fn record(&mut self, now: Instant, for_unknown: bool, result: Result<K, E>) {
        if for_unknown {
            self.last_fetch_for_unknown = Some(now);
        }
        self.last_fetch = Some((now, None));
        match result {
            Ok(keys) => self.cached = Some(Fetched { keys: Arc::new(keys), at: now }),
            Err(failure) => self.last_fetch = Some((now, Some(failure))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(next: &Next<&'static str, &'static str>) -> &'static str {
        match next {
            Next::Serve(fetched) => *fetched.keys,
            Next::Refuse(failure) => failure,
            Next::Fetch => "ask",
        }
    }

    #[test]
    fn a_failure_leaves_good_keys_in_force_for_a_day() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut cache = KeyCache::default();
        assert_eq!(describe(&cache.next(start, None)), "ask");
        cache.record(start, false, Ok("keys"));
        assert_eq!(describe(&cache.next(start + 599 * second, None)), "keys");
        // A caller presents an invented key id while the provider is down.
        let later = start + 100 * second;
        assert_eq!(describe(&cache.next(later, Some(start))), "ask");
        cache.record(later, true, Err("failed"));
        assert_eq!(describe(&cache.next(later, Some(start))), "failed");
        assert_eq!(describe(&cache.next(later, None)), "keys");
        assert_eq!(describe(&cache.next(later + 60 * second, None)), "keys");
        // Stale keys are still served, with periodic retries.
        let old = start + 601 * second;
        assert_eq!(describe(&cache.next(old, None)), "ask");
        cache.record(old, false, Err("failed"));
        assert_eq!(describe(&cache.next(old, None)), "keys");
        assert_eq!(describe(&cache.next(old + 9 * second, None)), "keys");
        assert_eq!(describe(&cache.next(old + 10 * second, None)), "ask");
        let day = start + 24 * 3_600 * second;
        cache.record(day - second, false, Err("failed"));
        assert_eq!(describe(&cache.next(day - second, None)), "keys");
        cache.record(day, false, Err("failed"));
        assert_eq!(describe(&cache.next(day, None)), "failed");
        cache.record(day + second, false, Ok("new"));
        assert_eq!(describe(&cache.next(day + second, None)), "new");
    }

    #[test]
    fn unknown_keys_trigger_rate_limited_fetches() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut cache = KeyCache::<_, &str>::default();
        cache.record(start, false, Ok("old"));
        // The first unknown key id triggers a fetch within a second, since the provider may have rotated its keys.
        assert_eq!(describe(&cache.next(start, Some(start))), "old");
        let at = start + second;
        assert_eq!(describe(&cache.next(at, Some(start))), "ask");
        cache.record(at, true, Ok("new"));
        // A caller that saw the old keys gets the new ones. One that saw the new ones must wait for the next fetch.
        assert_eq!(describe(&cache.next(at, Some(start))), "new");
        for wait in [0, 1, 4] {
            assert_eq!(describe(&cache.next(at + wait * second, Some(at))), "new");
        }
        assert_eq!(describe(&cache.next(at + 5 * second, Some(at))), "ask");
    }

    #[test]
    fn without_keys_a_failure_is_cached_briefly() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut cache = KeyCache::<&str, _>::default();
        cache.record(start, false, Err("failed"));
        assert_eq!(describe(&cache.next(start, None)), "failed");
        assert_eq!(describe(&cache.next(start + second, None)), "ask");
    }
}
