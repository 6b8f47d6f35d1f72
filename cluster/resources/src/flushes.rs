//! Lets services write out what they buffer in memory, before their node stops.

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use std::time::Duration;

type Flush = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Default)]
pub struct Flushes(Mutex<Vec<Flush>>);

impl Flushes {
    /// A flush may run several times, and while the node still serves requests.
    pub fn add(&self, flush: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        self.0.lock().push(Box::new(flush));
    }

    /// Runs all flushes at once.
    pub async fn run(&self, timeout: Duration) {
        let running: Vec<_> = self.0.lock().iter().map(|flush| flush()).collect();
        if tokio::time::timeout(timeout, join_all(running)).await.is_err() {
            tracing::warn!("timed out flushing the services' buffers, some of their records may be lost");
        }
    }
}
