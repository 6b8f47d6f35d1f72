//! Sends snapshots: at a limited rate to replicas that are moving, and without a time limit while they make progress.

use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// An upload fails when the receiver takes no chunk for this long. It also covers the sync after the last chunk.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// An empty chunk is sent at this interval while the rate limit holds data back, or the receiver would time out.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A rate that all uploads which use it share.
pub struct RateLimit {
    bytes_per_second: u64,
    next_free: Mutex<Instant>,
}

impl RateLimit {
    pub fn new(bytes_per_second: u64) -> Arc<Self> {
        Arc::new(RateLimit { bytes_per_second: bytes_per_second.max(1), next_free: Mutex::new(Instant::now()) })
    }

    /// Returns the time at which this many bytes may be sent.
    fn reserve(&self, bytes: usize, now: Instant) -> Instant {
        let mut next_free = self.next_free.lock();
        *next_free = now.max(*next_free) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        *next_free
    }
}

/// The snapshot uploads of one replica.
#[derive(Default)]
pub(crate) struct Uploads {
    active: AtomicUsize,
    limited: Mutex<Option<(u64, Arc<RateLimit>)>>,
}

impl Uploads {
    pub(crate) fn limit(&self, member: u64, limit: Arc<RateLimit>) {
        *self.limited.lock() = Some((member, limit));
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active.load(Ordering::SeqCst) > 0
    }

    pub(crate) fn begin(self: &Arc<Self>, member: u64) -> ActiveUpload {
        self.active.fetch_add(1, Ordering::SeqCst);
        let limit = self.limited.lock().as_ref().filter(|(id, _)| *id == member).map(|(_, limit)| limit.clone());
        ActiveUpload { uploads: self.clone(), limit, advanced: Arc::new(Mutex::new(Instant::now())) }
    }
}

pub(crate) struct ActiveUpload {
    uploads: Arc<Uploads>,
    limit: Option<Arc<RateLimit>>,
    advanced: Arc<Mutex<Instant>>,
}

impl ActiveUpload {
    /// Applies the rate limit to the chunks, and records their progress.
    pub(crate) fn pace<S>(&self, chunks: S) -> impl Stream<Item = Result<Bytes, ()>> + Send + use<S>
    where
        S: Stream<Item = Result<Bytes, ()>> + Send + 'static,
    {
        let (limit, advanced) = (self.limit.clone(), self.advanced.clone());
        let paced = chunks.flat_map(move |chunk| {
            let bytes = chunk.as_ref().map_or(0, Bytes::len);
            let due = limit.as_ref().map(|limit| limit.reserve(bytes, Instant::now()));
            futures::stream::unfold(Some(chunk), move |chunk| async move {
                let chunk = chunk?;
                if let Some(due) = due {
                    if due > Instant::now() + KEEPALIVE_INTERVAL {
                        tokio::time::sleep(KEEPALIVE_INTERVAL).await;
                        return Some((Ok(Bytes::new()), Some(chunk)));
                    }
                    tokio::time::sleep_until(due).await;
                }
                Some((chunk, None))
            })
        });
        paced.inspect(move |_| *advanced.lock() = Instant::now())
    }

    /// Completes when the upload has stopped making progress.
    pub(crate) async fn stalled(&self) {
        loop {
            let deadline = *self.advanced.lock() + STALL_TIMEOUT;
            if deadline <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
    }
}

impl Drop for ActiveUpload {
    fn drop(&mut self) {
        self.uploads.active.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_share_the_rate_and_save_nothing_while_idle() {
        let (limit, now) = (RateLimit::new(1_000), Instant::now());
        assert_eq!(limit.reserve(500, now), now + Duration::from_millis(500));
        assert_eq!(limit.reserve(2_000, now), now + Duration::from_millis(2_500));
        let later = now + Duration::from_secs(60);
        assert_eq!(limit.reserve(1_000, later), later + Duration::from_secs(1));
    }

    #[test]
    fn only_the_named_member_is_limited() {
        let uploads = Arc::<Uploads>::default();
        uploads.limit(7, RateLimit::new(1));
        let (limited, other) = (uploads.begin(7), uploads.begin(8));
        assert!(limited.limit.is_some() && other.limit.is_none() && uploads.is_active());
        drop((limited, other));
        assert!(!uploads.is_active());
    }
}
