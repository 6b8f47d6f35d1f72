//! Sends orders to the fault controller, and waits for their effects.

use crate::{Context, conflict, not_found, wait_deadline};
use breakwater_aws::{AwsError, Call};
use breakwater_faults_contract::hosts::{FaultKind, FaultState, Order, OrderError, OrderedFault, Report};
use breakwater_types::AccountId;
use std::sync::Arc;
use tokio::time::timeout_at;

fn unreachable() -> AwsError {
    AwsError::new("ServiceUnavailable", 503, OrderError::Unreachable.to_string())
}

fn order_error(e: OrderError) -> AwsError {
    match e {
        OrderError::Refused(reason) => conflict(reason),
        OrderError::Unreachable => unreachable(),
    }
}

impl Context {
    async fn try_order(&self, call: &Call, order: Order) -> Result<Vec<String>, OrderError> {
        let result = timeout_at(wait_deadline(call), self.parts.controller.send(order)).await;
        result.unwrap_or(Err(OrderError::Unreachable))
    }

    pub(crate) async fn order(&self, call: &Call, order: Order) -> Result<Vec<String>, AwsError> {
        self.try_order(call, order).await.map_err(order_error)
    }

    /// For an order that may take longer than the call. Returns the state of its result, `ended` or `ending`.
    pub(crate) async fn order_undo(&self, call: &Call, order: Order) -> Result<&'static str, AwsError> {
        self.report()?;
        let controller = self.parts.controller.clone();
        // The order must reach the controller even if the caller hangs up.
        let task = tokio::spawn(async move { controller.send(order).await });
        match timeout_at(wait_deadline(call), task).await {
            Ok(result) => result.map_err(AwsError::internal)?.map(|_| "ended").map_err(order_error),
            Err(_) => Ok("ending"),
        }
    }

    pub(crate) async fn resolve(
        &self,
        call: &Call,
        target: &str,
        account: Option<AccountId>,
        kind: Option<FaultKind>,
    ) -> Result<Vec<String>, AwsError> {
        let order = Order::Resolve { target: target.to_owned(), account, kind };
        self.try_order(call, order).await.map_err(|e| match e {
            OrderError::Refused(reason) => not_found(reason),
            OrderError::Unreachable => unreachable(),
        })
    }

    /// The latest report that this node has received.
    pub(crate) fn report(&self) -> Result<Arc<Report>, AwsError> {
        self.parts.controller.report().ok_or_else(unreachable)
    }

    /// A report that has every order that any control node has sent.
    pub(crate) async fn current_report(&self, call: &Call) -> Result<Arc<Report>, AwsError> {
        self.order(call, Order::Refresh).await?;
        self.report()
    }

    pub(crate) fn reported_fault(&self, id: &str) -> Option<OrderedFault> {
        self.report().ok()?.faults.iter().find(|fault| fault.id == id).cloned()
    }

    /// Returns the fault once it is neither starting nor ending, or as it is when the call has to respond.
    pub(crate) async fn settled(&self, call: &Call, fault: OrderedFault) -> Result<OrderedFault, AwsError> {
        loop {
            let report = self.report()?;
            let current = match report.faults.iter().find(|other| other.id == fault.id) {
                Some(current) => current.clone(),
                // A report leaves out only faults that have ended.
                None => OrderedFault { state: FaultState::Ended, ..fault.clone() },
            };
            if !matches!(current.state, FaultState::Starting | FaultState::Ending)
                || timeout_at(wait_deadline(call), self.parts.controller.next_report(report)).await.is_err()
            {
                return Ok(current);
            }
        }
    }
}
