//! The actions of CloudWatch's alarms on instances.

use super::lifecycle::{reboot, stop, terminate};
use crate::context::Context;
use crate::errors::invalid_value;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::Instance;
use breakwater_meta::Txn;
use breakwater_types::AccountId;
use tokio::time::Instant;

impl Context {
    /// Returns the transaction that performs `stop`, `terminate`, `reboot` or `recover`, for the caller to commit together
    /// with the alarm's new state. The caller has authorized it.
    pub async fn plan_alarm_action(
        &self,
        account: &AccountId,
        action: &str,
        instance_id: &str,
        deadline: Instant,
    ) -> Result<Txn, AwsError> {
        let mut store = self.read(account, deadline).await?;
        let mut instance: Instance = store.get(instance_id)?;
        match action {
            "stop" => stop(&mut store, &mut instance, false)?,
            "terminate" => terminate(&mut store, &mut instance, false)?,
            "reboot" => reboot(&mut store, &mut instance, false)?,
            // Its volumes are on its host, so it can't move to another.
            "recover" => reboot(&mut store, &mut instance, true)?,
            _ => return Err(invalid_value(format!("EC2 has no action {action}"))),
        }
        Ok(store.into_txn())
    }
}
