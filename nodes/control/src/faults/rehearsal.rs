//! The admin actions behind `chaos rehearsal`.

use super::api::{TIMEOUT, reason};
use breakwater_node::Pages;
use breakwater_region_api::Context;
use breakwater_region_api::rehearsal::Change;
use breakwater_resources::Platform;
use serde_json::json;
use std::sync::Arc;
use tokio::time::Instant;

pub fn serve(platform: &Platform, region_api: &Arc<Context>, pages: &Pages) {
    let rehearsals = platform.rehearsals.clone();
    pages.action(breakwater_rehearsal::LIST_PATH, move |_| std::future::ready(Ok(json!(rehearsals.switches()))));
    let region_api = region_api.clone();
    pages.action("/faults/rehearsal/switch", move |body| {
        let region_api = region_api.clone();
        async move {
            let change: Change = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
            Ok(json!(region_api.switch_rehearsal(&change, Instant::now() + TIMEOUT).await.map_err(reason)?))
        }
    });
}
