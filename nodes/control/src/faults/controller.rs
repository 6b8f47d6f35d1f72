//! Queues orders for the fault controller, which polls for them on the admin socket.

use breakwater_faults_contract::hosts::{FaultController, Order, OrderError, POLL_PATH, Poll, PollResponse, Report};
use breakwater_node::Pages;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

const WAIT_MAX: Duration = Duration::from_secs(10);
/// Without a poll for this long, the controller counts as stopped.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
const ORDER_TIMEOUT: Duration = Duration::from_secs(20);
const ORDERS_MAX: usize = 256;

#[derive(Default)]
pub struct ControllerLink {
    state: Mutex<State>,
    has_orders: Notify,
    has_report: Notify,
}

#[derive(Default)]
struct State {
    report: Option<Arc<Report>>,
    polled_at: Option<Instant>,
    queued: Vec<(u64, Order)>,
    waiting: HashMap<u64, oneshot::Sender<Result<Vec<String>, String>>>,
}

impl State {
    fn is_polled(&self) -> bool {
        self.polled_at.is_some_and(|at| at.elapsed() < POLL_TIMEOUT)
    }
}

impl ControllerLink {
    pub fn serve(self: &Arc<Self>, pages: &Pages) {
        let link = self.clone();
        pages.action(POLL_PATH, move |body| {
            let link = link.clone();
            async move { Ok(json!(link.poll(serde_json::from_slice(&body).map_err(|e| e.to_string())?).await)) }
        });
    }

    /// A poll that doesn't wait only delivers a report and results, so it takes no orders.
    async fn poll(&self, poll: Poll) -> PollResponse {
        {
            let mut state = self.state.lock();
            state.polled_at = Some(Instant::now());
            if let Some(report) = poll.report {
                state.report = Some(Arc::new(report));
                self.has_report.notify_waiters();
            }
            for (number, result) in poll.results {
                if let Some(sender) = state.waiting.remove(&number) {
                    let _ = sender.send(result);
                }
            }
            if poll.wait_ms == 0 || state.report.is_none() {
                return PollResponse { orders: Vec::new(), has_report: state.report.is_some() };
            }
        }
        let deadline = Instant::now() + Duration::from_millis(poll.wait_ms).min(WAIT_MAX);
        loop {
            let notified = self.has_orders.notified();
            let orders = std::mem::take(&mut self.state.lock().queued);
            if !orders.is_empty() || tokio::time::timeout_at(deadline, notified).await.is_err() {
                return PollResponse { orders, has_report: true };
            }
        }
    }

    async fn order(&self, order: Order) -> Result<Vec<String>, OrderError> {
        // Random, so that a result for an earlier process of this node matches nothing.
        let (number, (sender, receiver)) = (u64::from(rand::random::<u32>()), oneshot::channel());
        {
            let mut state = self.state.lock();
            let State { queued, waiting, .. } = &mut *state;
            waiting.retain(|_, sender| !sender.is_closed());
            queued.retain(|(number, _)| waiting.contains_key(number));
            if !state.is_polled() || state.waiting.len() >= ORDERS_MAX {
                return Err(OrderError::Unreachable);
            }
            state.queued.push((number, order));
            state.waiting.insert(number, sender);
        }
        self.has_orders.notify_waiters();
        let result = tokio::time::timeout(ORDER_TIMEOUT, receiver).await;
        // A controller that starts later must not find the order.
        self.state.lock().queued.retain(|(queued, _)| *queued != number);
        result.ok().and_then(Result::ok).ok_or(OrderError::Unreachable)?.map_err(OrderError::Refused)
    }
}

impl FaultController for ControllerLink {
    fn send(&self, order: Order) -> Pin<Box<dyn Future<Output = Result<Vec<String>, OrderError>> + Send + '_>> {
        Box::pin(self.order(order))
    }

    fn report(&self) -> Option<Arc<Report>> {
        let state = self.state.lock();
        state.report.clone().filter(|_| state.is_polled())
    }

    fn next_report(&self, previous: Arc<Report>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            let notified = self.has_report.notified();
            if self.state.lock().report.as_ref().is_some_and(|report| Arc::ptr_eq(report, &previous)) {
                notified.await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(wait_ms: u64, results: Vec<(u64, Result<Vec<String>, String>)>) -> Poll {
        Poll { report: Some(Report::default()), results, wait_ms }
    }

    #[tokio::test]
    async fn an_order_waits_for_its_result_and_fails_without_a_controller() {
        let (link, order) = (ControllerLink::default(), Order::End { id: "a".to_owned(), source: String::new() });
        assert_eq!((link.send(order.clone()).await, link.report()), (Err(OrderError::Unreachable), None));
        link.poll(poll(0, Vec::new())).await;
        let controller = async {
            let (number, received) = link.poll(poll(10_000, Vec::new())).await.orders.remove(0);
            link.poll(poll(0, vec![(number, Err("no".to_owned()))])).await;
            received
        };
        let refused = Err(OrderError::Refused("no".to_owned()));
        assert_eq!(tokio::join!(controller, link.send(order.clone())), (order, refused));
    }
}
