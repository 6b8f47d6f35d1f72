//! Threads of low priority for hashing, encrypting and writing large contents.
//!
//! A few large uploads keep every processor busy. At the usual priority, each step of another request would wait its
//! turn behind them. A thread can't raise its priority again without privileges, so these are a pool of their own.

use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

const BULK_BYTES_MIN: usize = 256 << 10;
/// A tenth of another thread's share, so that uploads still advance on an overloaded host.
const NICENESS: i32 = 10;

/// Only its blocking threads are used. They start on demand and exit when they are idle.
static POOL: LazyLock<Runtime> = LazyLock::new(|| {
    let lower_priority = || {
        // On Linux this applies to the calling thread alone.
        if let Err(e) = rustix::process::nice(NICENESS) {
            tracing::debug!(error = %e, "failed to lower a thread's priority, continuing at the usual one");
        }
    };
    let pool = Builder::new_current_thread().thread_name("bulk").on_thread_start(lower_priority).build();
    pool.expect("a runtime without drivers needs no resources")
});

pub(crate) fn is_bulk(bytes: usize) -> bool {
    bytes >= BULK_BYTES_MIN
}

/// Like [`tokio::task::spawn_blocking`], but at a low priority if the work is on many `bytes`.
pub fn spawn_sized<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    if is_bulk(bytes) { POOL.spawn_blocking(work) } else { tokio::task::spawn_blocking(work) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_work_on_large_contents_has_a_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let usual = niceness();
        assert_eq!(spawn_sized(BULK_BYTES_MIN, niceness).await.unwrap(), (usual + NICENESS).min(19));
        assert_eq!(spawn_sized(BULK_BYTES_MIN - 1, niceness).await.unwrap(), usual);
        assert_eq!(niceness(), usual);
    }
}
