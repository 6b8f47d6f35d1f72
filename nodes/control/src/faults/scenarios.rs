//! The admin actions behind `chaos scenario`, and its part in `chaos clear`.

use super::api::{TIMEOUT, reason};
use breakwater_faults_contract::impairments::ImpairmentRecord;
use breakwater_node::Pages;
use breakwater_region_api::Context;
use breakwater_resources::Platform;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

pub fn serve(platform: &Platform, region_api: &Arc<Context>, pages: &Pages) {
    let api = region_api.clone();
    pages.action("/faults/scenarios/start", move |body| {
        let api = api.clone();
        async move { api.start_scenario(&body, Instant::now() + TIMEOUT).await.map_err(reason) }
    });
    let api = region_api.clone();
    pages.action("/faults/scenarios/end", move |body| end(api.clone(), body));
    let api = region_api.clone();
    let clock = platform.clock.clone();
    pages.action("/faults/scenarios/list", move |_| {
        let api = api.clone();
        let now_unix_ms = clock.unix_ms();
        async move {
            let mut records = api.list_impairments().await;
            records.retain(|record| record.is_active(now_unix_ms));
            Ok(json!(records))
        }
    });
}

/// Ends the impairment with the given id, or all. Returns those that were active.
async fn end(region_api: Arc<Context>, body: Bytes) -> Result<Value, String> {
    let id: Option<String> = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    let is_selected = |record: &ImpairmentRecord| id.as_ref().is_none_or(|id| *id == record.id);
    Ok(json!(region_api.end_impairments(&is_selected, Instant::now() + TIMEOUT).await.map_err(reason)?))
}
