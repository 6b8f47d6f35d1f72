//! The admin actions behind `chaos errors`, `chaos delay` and `chaos clear`.

use breakwater_faults_contract::api::{self, ApiFault, ApiFaults, FAULTS_MAX};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Op, RangeRequest, Txn};
use breakwater_node::Pages;
use breakwater_resources::Platform;
use breakwater_types::formats::RECOVERY;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the faults that this node's front door has to apply.
pub fn serve(platform: &Arc<Platform>, pages: &Pages) -> Arc<ApiFaults> {
    let faults = breakwater_topology::api_faults::follow(platform.api_faults.clone());
    let (listed, clock) = (faults.clone(), platform.clock.clone());
    pages.action(api::LIST_PATH, move |_| std::future::ready(Ok(json!(listed.active(clock.unix_ms())))));
    let (adding, removing) = (platform.clone(), platform.clone());
    pages.action("/faults/api/add", move |body| add(adding.clone(), body));
    pages.action("/faults/api/remove", move |body| remove(removing.clone(), body));
    faults
}

async fn stored(platform: &Platform, deadline: Instant) -> Result<Vec<ApiFault>, String> {
    let range = RangeRequest::prefix(api::PREFIX.as_bytes(), 10 * FAULTS_MAX);
    let response = platform.meta.range(range, deadline).await.map_err(|e| e.to_string())?;
    Ok(response.entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect())
}

async fn commit(platform: &Platform, success: Vec<Op>, deadline: Instant) -> Result<(), String> {
    platform.meta.txn(Txn { success, ..Txn::default() }, deadline).await.map(drop).map_err(|e| e.to_string())
}

fn delete(fault: &ApiFault) -> Op {
    Op::Delete { key: api::key(&fault.id) }
}

/// A misspelt name would silently match no call.
fn check_names(fault: &ApiFault) -> Result<(), String> {
    let services = crate::all_services().into_iter().filter(|service| service.name() != api::EXEMPT_SERVICE);
    let prefix = |name: &'static str| if name == "monitoring" { "cloudwatch" } else { name };
    let is_named =
        |pattern: &str, name: &'static str| api::matches(pattern, name) || api::matches(pattern, prefix(name));
    if let Some(unknown) = fault.services.iter().find(|it| !services.clone().any(|one| is_named(it, one.name()))) {
        let mut names: Vec<&str> = services.map(|service| prefix(service.name())).collect();
        names.sort_unstable();
        names.dedup();
        return Err(format!("no service {unknown:?}: the services are {}", names.join(", ")));
    }
    let chosen = services
        .filter(|service| fault.services.is_empty() || fault.services.iter().any(|it| is_named(it, service.name())));
    let operations: Vec<&str> = chosen.flat_map(|service| service.operation_names()).collect();
    match fault.operations.iter().find(|it| !operations.iter().any(|name| api::matches(it, name))) {
        Some(unknown) => Err(format!("no operation {unknown:?}: write it as in the API's reference, such as PutItem")),
        None => Ok(()),
    }
}

async fn add(platform: Arc<Platform>, body: Bytes) -> Result<Value, String> {
    let mut fault: ApiFault = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    if platform.formats.active() < RECOVERY {
        return Err("faults of the API need all nodes on this release: finish the upgrade first".to_owned());
    }
    check_names(&fault)?;
    let (now, deadline) = (platform.clock.unix_ms(), Instant::now() + TIMEOUT);
    // The region's clock may have an offset.
    fault.ends_unix_ms = fault.ends_unix_ms.map(|end| now.saturating_add(end.saturating_sub(fault.started_unix_ms)));
    fault.started_unix_ms = now;
    let (active, ended): (Vec<_>, Vec<_>) =
        stored(&platform, deadline).await?.into_iter().partition(|fault| fault.is_active(now));
    if active.len() >= FAULTS_MAX {
        return Err(format!("the region already has {FAULTS_MAX} faults of the API"));
    }
    let put = Op::put(api::key(&fault.id), to_stored(&fault)?);
    commit(&platform, ended.iter().map(delete).chain([put]).collect(), deadline).await.map(|()| Value::Null)
}

/// Removes the fault with the given id, or all. Returns those that were active.
async fn remove(platform: Arc<Platform>, body: Bytes) -> Result<Value, String> {
    let id: Option<String> = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    let deadline = Instant::now() + TIMEOUT;
    let mut faults = stored(&platform, deadline).await?;
    faults.retain(|fault| id.as_ref().is_none_or(|id| *id == fault.id));
    if !faults.is_empty() {
        commit(&platform, faults.iter().map(delete).collect(), deadline).await?;
    }
    faults.retain(|fault| fault.is_active(platform.clock.unix_ms()));
    Ok(json!(faults))
}
