//! The deadline of a client's request, which moves once the request may have changed something.
//!
//! A client retries after a 500. If the first attempt did create the resource, the retry fails with "already exists", and
//! the client never learns that the resource is its own. So a request that has sent a write gets more time, to find out
//! what became of it and to finish. A request that has changed nothing fails at its deadline.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

const OVERTIME: Duration = Duration::from_secs(30);

struct Request {
    deadline: Instant,
    /// The number of writes that are applied, or may yet be.
    writes: Cell<u32>,
}

tokio::task_local! {
    static REQUEST: Request;
}

/// Runs `work` as a request. Tasks that it spawns aren't part of it.
pub fn scope<F: Future>(deadline: Instant, work: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(Request { deadline, writes: Cell::new(0) }, work)
}

/// Adds the overtime to the request's own deadline once it has written. An earlier deadline is a step's timeout, and stays.
pub fn extend(deadline: Instant) -> Instant {
    let overtime = |request: &Request| {
        (request.writes.get() > 0 && deadline >= request.deadline).then(|| deadline.max(request.deadline + OVERTIME))
    };
    REQUEST.try_with(overtime).ok().flatten().unwrap_or(deadline)
}

/// Whether this is the current request's deadline.
pub fn is_deadline(deadline: Instant) -> bool {
    REQUEST.try_with(|request| request.deadline == deadline).unwrap_or(false)
}

/// Like [`tokio::time::timeout_at`], with the overtime.
pub async fn timeout_at<F: Future>(deadline: Instant, work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    if let Ok(output) = tokio::time::timeout_at(deadline, &mut work).await {
        return Some(output);
    }
    tokio::time::timeout_at(extend(deadline), work).await.ok()
}

/// Call it before a write is sent.
pub fn begin_write() {
    // Background tasks have no request.
    let _ = REQUEST.try_with(|request| request.writes.set(request.writes.get() + 1));
}

/// Call it when that write is known not to have been applied.
pub fn cancel_write() {
    let _ = REQUEST.try_with(|request| request.writes.set(request.writes.get().saturating_sub(1)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_request_that_may_have_written_gets_overtime() {
        let deadline = Instant::now();
        let step = deadline - Duration::from_secs(1);
        let slow = || tokio::time::sleep(Duration::from_millis(300));
        begin_write();
        assert_eq!(extend(deadline), deadline);
        scope(deadline, async {
            assert_eq!(timeout_at(deadline, std::future::pending::<()>()).await, None);
            begin_write();
            assert_eq!((extend(deadline), extend(step)), (deadline + OVERTIME, step));
            assert_eq!(timeout_at(deadline, slow()).await, Some(()));
            cancel_write();
            assert_eq!(extend(deadline), deadline);
        })
        .await;
    }
}
