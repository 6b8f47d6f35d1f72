//! Restarts the loops of a data node after a panic, which would otherwise stop a replica's splits or feeds for good.

use std::time::Duration;

const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Runs `run` in the background until it returns. Each start gets its own copy of `arguments`, so a loop must read its
/// state from those.
pub(super) fn spawn<A, F>(name: &'static str, arguments: A, run: fn(A) -> F)
where
    A: Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    tokio::spawn(async move {
        loop {
            let attempt = tokio::spawn(run(arguments.clone()));
            if !attempt.await.is_err_and(|error| error.is_panic()) {
                return;
            }
            tracing::error!(task = name, "background task panicked, will restart");
            tokio::time::sleep(RESTART_DELAY).await;
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn a_loop_restarts_after_a_panic_and_not_after_it_returns() {
        let starts = Arc::new(AtomicU32::new(0));
        let (sender, mut receiver) = tokio::sync::mpsc::channel::<()>(1);
        super::spawn("test", (starts.clone(), sender), |(starts, _)| async move {
            assert!(starts.fetch_add(1, Ordering::Relaxed) > 0);
        });
        // The channel closes when the supervisor drops its arguments.
        receiver.recv().await;
        assert_eq!(starts.load(Ordering::Relaxed), 2);
    }
}
