//! Lets a control node wait until a front door acts on a change of an account.

use crate::fence::AccountFence;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_signatures::Credentials;
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::{AccountId, Region, SharedClock, rfc3339};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The handler responds within this time, so that the caller can tell a busy front door from an unreachable one.
const WAIT_MAX: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The service that every front door has signing keys for.
const SERVICE: &str = "dynamodb";

/// Control nodes send it as a call of the kind `Keys`. The response is whether all of it holds at the front door.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SyncRequest {
    /// IAM's records are at least this new.
    pub revision: u64,
    /// These access keys are accepted.
    pub access_key_ids: Vec<String>,
    /// No management call of this account that changes something is running.
    pub drained: Option<AccountId>,
}

pub struct SyncHandler {
    pub fence: Arc<AccountFence>,
    pub credentials: Arc<dyn Credentials>,
    pub region: Region,
    pub clock: SharedClock,
}

impl SyncHandler {
    fn holds(&self, request: &SyncRequest) -> bool {
        let today: String = rfc3339(self.clock.unix_s()).chars().filter(char::is_ascii_digit).take(8).collect();
        let is_accepted = |id: &String| self.credentials.signing_key(id, &today, self.region.as_str(), SERVICE).is_ok();
        self.fence.identities.revision() >= request.revision
            && request.access_key_ids.iter().all(is_accepted)
            && request.drained.as_ref().is_none_or(|account| !self.fence.has_running_changes(account))
    }
}

impl Handler for SyncHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: SyncRequest = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let deadline = Instant::now() + WAIT_MAX;
            let mut holds = self.holds(&request);
            while !holds && Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
                holds = self.holds(&request);
            }
            to_stored(&holds).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
