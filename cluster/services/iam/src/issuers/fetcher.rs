//! Fetches one provider's keys, with at most one fetch in flight however many callers wait.

use super::cache::{Fetched, KeyCache, Next};
use super::limiter::Limiter;
use parking_lot::Mutex;
use std::hash::Hash;
use std::sync::Arc;
use tokio::time::Instant;

pub struct KeyFetcher<K, E> {
    cache: Mutex<KeyCache<K, E>>,
    /// Held for the duration of a fetch.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

/// Limits on concurrent fetches and on callers that wait for one. Cached keys are served without either.
pub struct Limits<A> {
    pub fetching: Limiter<A>,
    pub waiting: Limiter<A>,
}

#[derive(Debug)]
pub enum KeysError<E> {
    Failed(E),
    TooMany,
}

impl<K, E> Default for KeyFetcher<K, E> {
    fn default() -> Self {
        KeyFetcher { cache: Mutex::default(), fetching: Arc::default() }
    }
}

impl<K, E: Clone> KeyFetcher<K, E> {
    fn cached(&self, newer_than: Option<Instant>) -> Option<Result<Fetched<K>, KeysError<E>>> {
        match self.cache.lock().next(Instant::now(), newer_than) {
            Next::Serve(fetched) => Some(Ok(fetched)),
            Next::Refuse(failure) => Some(Err(KeysError::Failed(failure))),
            Next::Fetch => None,
        }
    }

    /// The fallback for a caller that cannot fetch now: usable cached keys, unless it needs newer ones.
    fn fallback(&self, newer_than: Option<Instant>) -> Result<Fetched<K>, KeysError<E>> {
        let usable = || self.cache.lock().usable(Instant::now());
        newer_than.is_none().then(usable).flatten().ok_or(KeysError::TooMany)
    }
}

impl<K: Send + Sync + 'static, E: Clone + Send + 'static> KeyFetcher<K, E> {
    /// Returns the provider's keys, newer than `newer_than` if given. Runs `fetch` if necessary, counted against
    /// `owner`. A started fetch outlives its caller, so it needs its own timeout.
    pub async fn keys<A: Hash + Eq + Clone + Send + 'static>(
        self: &Arc<Self>,
        newer_than: Option<Instant>,
        limits: &Limits<A>,
        owner: &A,
        fetch: impl Future<Output = Result<K, E>> + Send + 'static,
    ) -> Result<Fetched<K>, KeysError<E>> {
        if let Some(cached) = self.cached(newer_than) {
            return cached;
        }
        let fetching = match self.fetching.clone().try_lock_owned() {
            Ok(fetching) => fetching,
            Err(_) => {
                // A hanging provider must not delay callers for which cached keys will do.
                if let Ok(fallback) = self.fallback(newer_than) {
                    return Ok(fallback);
                }
                let Some(_waiting) = limits.waiting.take(owner) else { return Err(KeysError::TooMany) };
                self.fetching.clone().lock_owned().await
            }
        };
        // The previous holder of the lock may have fetched the keys.
        if let Some(cached) = self.cached(newer_than) {
            return cached;
        }
        let Some(permit) = limits.fetching.take(owner) else { return self.fallback(newer_than) };
        let fetcher = self.clone();
        // The fetch runs in its own task so that its result is recorded even if the caller disconnects. Otherwise the
        // next caller could bypass the rate limit.
        let outcome = tokio::spawn(async move {
            let _until_recorded = (fetching, permit);
            let result = fetch.await;
            fetcher.cache.lock().record(Instant::now(), newer_than.is_some(), result);
            fetcher.cached(newer_than)
        });
        let outcome = outcome
            .await
            .inspect_err(|e| tracing::error!(error = %e, "the task that fetches an identity provider's keys failed"));
        outcome.ok().flatten().unwrap_or(Err(KeysError::TooMany))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;
    use tokio::sync::Notify;

    type TestFetcher = KeyFetcher<&'static str, &'static str>;

    fn limits(each: usize) -> Arc<Limits<u8>> {
        Arc::new(Limits { fetching: Limiter::new(2 * each, each), waiting: Limiter::new(20, 10) })
    }

    #[tokio::test]
    async fn concurrent_callers_share_one_fetch() {
        let (fetcher, limits) = (Arc::new(TestFetcher::default()), limits(1));
        let (fetches, go) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
        let wait = || {
            let (fetcher, limits, fetches, go) = (fetcher.clone(), limits.clone(), fetches.clone(), go.clone());
            tokio::spawn(async move {
                let fetch = async move {
                    fetches.fetch_add(1, Ordering::SeqCst);
                    go.notified().await;
                    Ok("keys")
                };
                fetcher.keys(None, &limits, &1, fetch).await.map(|fetched| *fetched.keys)
            })
        };
        let waiting: Vec<_> = (0..12).map(|_| wait()).collect();
        while fetches.load(Ordering::SeqCst) == 0 || waiting.iter().filter(|one| one.is_finished()).count() == 0 {
            tokio::task::yield_now().await;
        }
        go.notify_one();
        let mut outcome = Vec::new();
        for one in waiting {
            outcome.push(one.await.unwrap().is_ok());
        }
        // One caller fetched, ten waited, and the twelfth was rejected.
        assert_eq!(outcome.iter().filter(|ok| **ok).count(), 11);
        assert_eq!(fetches.load(Ordering::SeqCst), 1);
    }

    #[tokio::test]
    async fn cached_keys_need_no_permit_and_a_hanging_provider_blocks_only_its_account() {
        let limits = limits(2);
        let cached = Arc::new(TestFetcher::default());
        cached.keys(None, &limits, &1, async { Ok("keys") }).await.unwrap();
        let mut hanging: Vec<_> = Vec::new();
        for _ in 0..2 {
            let limits = limits.clone();
            let new = Arc::new(TestFetcher::default());
            hanging.push(tokio::spawn(async move { new.keys(None, &limits, &1, pending()).await.is_ok() }));
        }
        while limits.fetching.take(&1).is_some() {
            tokio::task::yield_now().await;
        }
        let new = Arc::new(TestFetcher::default());
        let refused = new.keys(None, &limits, &1, async { Ok("keys") }).await;
        assert!(matches!(refused, Err(KeysError::TooMany)));
        assert!(cached.keys(None, &limits, &1, pending()).await.is_ok());
        let others = Arc::new(TestFetcher::default());
        assert!(others.keys(None, &limits, &2, async { Ok("keys") }).await.is_ok());
        hanging.iter().for_each(|one| one.abort());
    }

    #[tokio::test]
    async fn a_fetch_outlives_its_caller_and_is_still_rate_limited() {
        let (fetcher, limits) = (Arc::new(TestFetcher::default()), limits(1));
        // The keys are old enough that an unknown key id triggers a fetch.
        let old = Instant::now() - Duration::from_secs(2);
        fetcher.cache.lock().record(old, false, Ok("keys"));
        let (begun, go) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let hanging = {
            let (begun, go) = (begun.clone(), go.clone());
            async move {
                begun.notify_one();
                go.notified().await;
                Err("failed")
            }
        };
        tokio::select! {
            biased;
            _ = fetcher.keys(Some(old), &limits, &1, hanging) => panic!("a hanging provider returned a result"),
            () = begun.notified() => {}
        }
        // The caller has gone, but the fetch still holds its permit.
        assert!(limits.fetching.take(&1).is_none());
        let again = Arc::new(AtomicUsize::new(0));
        let fetch = {
            let again = again.clone();
            async move {
                again.fetch_add(1, Ordering::SeqCst);
                Ok("new")
            }
        };
        let (next, ()) = tokio::join!(fetcher.keys(Some(old), &limits, &1, fetch), async { go.notify_one() });
        assert!(matches!(next, Err(KeysError::Failed("failed"))));
        assert_eq!(again.load(Ordering::SeqCst), 0);
        assert!(limits.fetching.take(&1).is_some());
    }
}
