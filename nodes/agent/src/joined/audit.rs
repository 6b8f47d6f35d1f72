//! Records an operator's request before it is carried out: in a file, which needs no quorum, and in CloudTrail.
//!
//! Requests that only read the region's state aren't recorded unless they are refused. Bodies may be secret, so only
//! the fields that name a target are.

use super::host::Host;
use super::http::PAGE_TIMEOUT;
use anyhow::{Context, Result};
use breakwater_faults_contract::hosts::POLL_PATH;
use breakwater_hosts_contract::{AuditEntry, Command};
use breakwater_membership::{Change, Fault, HostRequest, HostState, Member, Request};
use breakwater_types::{SystemClock, rfc3339};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write;
use std::net::IpAddr;

const FILE: &str = "log/operators.log";
const TARGET_CHARACTERS_MAX: usize = 500;
const TARGET_FIELDS: [&str; 4] = ["account", "user", "table", "id"];

/// The event's name and its target.
fn describe(request: &Request) -> Option<(&'static str, String)> {
    Some(match request {
        Request::Change(change) => match change {
            Change::CreateToken(id, token) => ("CreateToken", format!("{id} {}", token.kind)),
            Change::RevokeToken(id) => ("RevokeToken", id.clone()),
            Change::ApproveHost(id) => ("ApproveHost", id.clone()),
            Change::DismissHost(id) => ("DismissHost", id.clone()),
            Change::SetState(name, HostState::Active) => ("ActivateHost", name.to_string()),
            Change::SetState(name, HostState::Draining) => ("DrainHost", name.to_string()),
            Change::SetState(name, HostState::Removed) => ("RemoveHost", name.to_string()),
            Change::SetFaults(Some(seconds)) => ("AllowFaults", format!("{seconds} s")),
            Change::SetFaults(None) => ("DenyFaults", String::new()),
            Change::EndRestore => ("EndRestore", String::new()),
            Change::AddOperator { name, .. } => ("AddOperator", name.to_string()),
            Change::RevokeOperator(name) => ("RevokeOperator", name.to_string()),
        },
        Request::Formats { finalizes: true } => ("FinalizeUpgrade", String::new()),
        Request::Host(name, request) => match request {
            HostRequest::Http { path, .. }
                if path.ends_with("/list") || [POLL_PATH, "/dynamodb/partitions"].contains(&&**path) =>
            {
                return None;
            }
            HostRequest::Http { path, body: Some(body), .. } => {
                let body: Value = serde_json::from_str(body).unwrap_or_default();
                let named =
                    TARGET_FIELDS.iter().filter_map(|field| Some(format!(" {field}={}", body[field].as_str()?)));
                ("RunAction", format!("{name} {path}{}", String::from_iter(named)))
            }
            HostRequest::Fault(fault @ Fault::Set(_)) if fault.is_undo() => return None,
            HostRequest::Fault(fault) => {
                (if fault.is_undo() { "EndFault" } else { "InjectFault" }, format!("{name} {}", json!(fault)))
            }
            HostRequest::ReadKeys => ("ReadKeys", name.to_string()),
            HostRequest::WriteRootKey { .. } => ("WriteRootKey", name.to_string()),
            HostRequest::OpenBackup => ("ReadData", name.to_string()),
            HostRequest::Http { .. }
            | HostRequest::Interruption
            | HostRequest::Restore(_)
            | HostRequest::AcceptImport => return None,
        },
        _ => return None,
    })
}

/// Fails if the request could be recorded in neither place.
pub async fn record(
    host: &Host,
    operator: &Member,
    source: IpAddr,
    request: &Request,
    refusal: Option<&anyhow::Error>,
) -> Result<()> {
    let Some((action, target)) = describe(request).or(refusal.map(|_| ("DescribeRegion", String::new()))) else {
        return Ok(());
    };
    let entry = AuditEntry {
        operator: operator.name.to_string(),
        source,
        action: action.to_owned(),
        target: target.chars().take(TARGET_CHARACTERS_MAX).collect(),
        refusal: refusal.map(ToString::to_string),
    };
    let mut line = json!(entry);
    line["time"] = rfc3339(SystemClock::shared().unix_s()).into();
    let file = File::options().create(true).append(true).open(host.settings.dir.join(FILE));
    let written =
        file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()).and_then(|()| file.sync_data()));
    match tokio::time::timeout(PAGE_TIMEOUT, host.command(&Command::Audit(entry))).await {
        Ok(Ok(())) => Ok(()),
        _ => written.context("failed to record the request"),
    }
}
