//! The admin actions behind `chaos errors`, `chaos delay` and `chaos clear`.

use breakwater_aws::AwsError;
use breakwater_faults_contract::api::{self, ApiFault, ApiFaults};
use breakwater_node::Pages;
use breakwater_region_api::Context;
use breakwater_resources::Platform;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the faults that this node's front door has to apply.
pub fn serve(platform: &Platform, region_api: &Arc<Context>, pages: &Pages) -> Arc<ApiFaults> {
    let faults = breakwater_topology::api_faults::follow(platform.api_faults.clone());
    let (listed, clock) = (faults.clone(), platform.clock.clone());
    pages.action(api::LIST_PATH, move |_| std::future::ready(Ok(json!(listed.active(clock.unix_ms())))));
    let (adding, removing) = (region_api.clone(), region_api.clone());
    pages.action("/faults/api/add", move |body| add(adding.clone(), body));
    pages.action("/faults/api/remove", move |body| remove(removing.clone(), body));
    faults
}

/// The operator may see the internal cause.
pub(super) fn reason(e: AwsError) -> String {
    e.cause.map_or_else(|| e.message.into_owned(), String::from)
}

async fn add(region_api: Arc<Context>, body: Bytes) -> Result<Value, String> {
    let fault: ApiFault = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    region_api.add_api_fault(fault, Instant::now() + TIMEOUT).await.map(|_| Value::Null).map_err(reason)
}

/// Removes the fault with the given id, or all. Returns those that were active.
async fn remove(region_api: Arc<Context>, body: Bytes) -> Result<Value, String> {
    let id: Option<String> = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    let is_selected = |fault: &ApiFault| id.as_ref().is_none_or(|id| *id == fault.id);
    Ok(json!(region_api.remove_api_faults(&is_selected, Instant::now() + TIMEOUT).await.map_err(reason)?))
}
