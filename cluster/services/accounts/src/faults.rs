//! Ends the injected faults of an account that is reset or deleted.

use breakwater_faults_contract::api::{self, ApiFault};
use breakwater_faults_contract::hosts::{FaultController, FaultState, Order};
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_resources::{TaskError, Versioned};
use futures::future::BoxFuture;
use std::sync::Arc;

const SOURCE: &str = "account";

pub struct FaultCleanup(pub Arc<dyn FaultController>);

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
            let Some(report) = self.0.report() else { return Ok(()) };
            for fault in report.faults.iter().filter(|fault| fault.account.as_ref() == account) {
                if matches!(fault.state, FaultState::Starting | FaultState::Active)
                    && let Err(error) =
                        self.0.send(Order::End { id: fault.id.clone(), source: SOURCE.to_owned() }).await
                {
                    tracing::warn!(fault = fault.id, %error, "failed to end the fault of an emptied account, leaving it");
                }
            }
            Ok(())
        })
    }
}
