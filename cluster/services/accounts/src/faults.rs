//! Ends the injected faults of an account that is reset or deleted.

use breakwater_faults_contract::api::{self, ApiFault};
use breakwater_faults_contract::hosts::{FaultController, FaultState, Order, OrderedFault};
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_resources::{TaskError, Versioned};
use breakwater_types::AccountId;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const SOURCE: &str = "account";
/// The controller retries a fault that it can't undo yet, as while a host is down.
const END_TIMEOUT: Duration = Duration::from_secs(3);

pub struct FaultCleanup(pub Arc<dyn FaultController>);

impl FaultCleanup {
    /// The fault controller may be down, and that must not keep the account closed.
    async fn end_ordered_faults(&self, account: &AccountId) {
        let Some(report) = self.0.report() else { return };
        let mut ending = Vec::new();
        // A target with a colon is an instance or a role, as `sql-primary:shop`.
        let is_of_resource = |fault: &&OrderedFault| fault.hosts.is_empty() || fault.target.contains(':');
        for fault in report.faults.iter().filter(|fault| fault.account.as_ref() == Some(account)).filter(is_of_resource)
        {
            if matches!(fault.state, FaultState::Starting | FaultState::Active) {
                match self.0.send(Order::End { id: fault.id.clone(), source: SOURCE.to_owned() }).await {
                    Ok(_) => ending.push(&fault.id),
                    Err(error) => {
                        tracing::warn!(fault = fault.id, %error, "failed to end an account's fault, leaving it")
                    }
                }
            }
        }
        let deadline = Instant::now() + END_TIMEOUT;
        while let Some(report) = self.0.report()
            && report.faults.iter().any(|fault| ending.contains(&&fault.id) && !fault.has_ended())
            && timeout_at(deadline, self.0.next_report(report)).await.is_ok()
        {}
    }
}

impl AccountCleanup for FaultCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![api::PREFIX.into()]
    }

    /// Faults of all accounts' calls, and of hosts and zones that were named as such, belong to the region.
    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let account = Some(purge.account());
            let faults =
                purge.find(api::PREFIX.as_bytes(), |fault: &ApiFault| fault.account.as_ref() == account).await?;
            purge.write_all(faults.iter().map(Versioned::delete).collect()).await?;
            self.end_ordered_faults(purge.account()).await;
            Ok(())
        })
    }
}
