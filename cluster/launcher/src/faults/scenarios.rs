//! Starts, lists and ends scenarios. An API outage is a fault of the [`api`], and the others are impairments.

use super::{CHAOS, api, now_unix_ms};
use crate::{Host, Region, Status};
use anyhow::Result;
use breakwater_faults_contract::api::ApiFault;
use breakwater_faults_contract::impairments::ImpairmentRecord;
use breakwater_types::NodeKind;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

const LIST_PATH: &str = "/faults/scenarios/list";
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Stored {
    Api(ApiFault),
    Impairment(ImpairmentRecord),
}

pub struct Started {
    pub id: String,
    pub description: String,
    pub duration_ms: i64,
}

/// `request` is that of InjectFault.
pub fn start(region: &Region, request: &Value) -> Result<Started> {
    let stored = serde_json::from_value(region.call_control("/faults/scenarios/start", request)?)?;
    let started = |description, id, start: i64, end: Option<i64>| Started {
        id,
        description,
        duration_ms: end.unwrap_or(start) - start,
    };
    Ok(match stored {
        Stored::Api(fault) => {
            api::wait_for_front_doors(region, std::slice::from_ref(&fault.id), &[])?;
            started(fault.to_string(), fault.id, fault.started_unix_ms, fault.ends_unix_ms)
        }
        Stored::Impairment(record) => {
            started(record.to_string(), record.id, record.started_unix_ms, record.ends_unix_ms)
        }
    })
}

/// Ends one impairment, or all. Returns those that were active.
pub fn end(region: &Region, id: Option<&str>) -> Result<Vec<ImpairmentRecord>> {
    // A node of an earlier release has neither these actions nor impairments.
    let Ok(active) = region.call_control(LIST_PATH, &Value::Null) else { return Ok(Vec::new()) };
    if active == json!([]) {
        return Ok(Vec::new());
    }
    Ok(serde_json::from_value(region.call_control("/faults/scenarios/end", &json!(id))?)?)
}

/// One line for each impairment that the first healthy control node has.
pub fn list(region: &Region, status: &Status) -> Vec<String> {
    let is_well = |host: &&Host| status.hosts.iter().any(|other| other.name == host.name.as_str() && other.is_well());
    let listed_by = |host: &Host| -> Option<Vec<ImpairmentRecord>> {
        let response = region.post_action(host, LIST_PATH, "", LIST_TIMEOUT).ok()?;
        serde_json::from_str(&response).ok()
    };
    let mut controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control).filter(is_well);
    controls.find_map(listed_by).iter().flatten().map(describe).collect()
}

fn describe(record: &ImpairmentRecord) -> String {
    let left = record.ends_unix_ms.map(|end| format!(", {} s left", (end - now_unix_ms()).max(0) / 1_000));
    let source = if record.source == CHAOS { String::new() } else { format!(", from {}", record.source) };
    format!("{record} (id {}{source}{})", record.id, left.unwrap_or_default())
}
