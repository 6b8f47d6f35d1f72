//! Finds the services whose resources may have changed, from an account's management events.

use breakwater_audit::AuditService;
use breakwater_resources::TaskError;
use breakwater_types::AccountId;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

const PAGE_BYTES_MAX: usize = 1 << 20;
/// Further events wait for the next pass.
const PAGES_MAX: usize = 32;

#[derive(Debug, Default)]
pub struct ChangeEvents {
    /// For example, `s3.amazonaws.com`.
    pub sources: BTreeSet<String>,
    /// Whether events expired before they were read.
    pub has_gap: bool,
    /// The position after the last event that was read.
    pub position: u64,
}

/// Reads the events after a position. Without a position, it returns only the current one.
pub async fn read(
    audit: &Arc<AuditService>,
    account: &AccountId,
    after: Option<u64>,
    now_unix_ms: i64,
) -> Result<ChangeEvents, TaskError> {
    if !audit.knows_order() {
        return Err(TaskError::other("the audit log isn't ready"));
    }
    let Some(after) = after else {
        return Ok(ChangeEvents { position: audit.before(now_unix_ms), ..ChangeEvents::default() });
    };
    let (audit, account) = (audit.clone(), account.clone());
    tokio::task::spawn_blocking(move || read_blocking(&audit, &account, after)).await.map_err(TaskError::other)?
}

fn read_blocking(audit: &AuditService, account: &AccountId, after: u64) -> Result<ChangeEvents, TaskError> {
    let mut changes = ChangeEvents { position: after, ..ChangeEvents::default() };
    for _ in 0..PAGES_MAX {
        let page = audit.arrivals(account, changes.position, PAGE_BYTES_MAX).map_err(TaskError::other)?;
        let completed = page.events.iter().filter(|(_, event)| event.done);
        changes.sources.extend(completed.filter_map(|(_, event)| source_of_change(&event.record)));
        changes.has_gap |= page.lost;
        changes.position = page.up_to;
        if !page.more {
            break;
        }
    }
    Ok(changes)
}

/// Returns the source of a management event that isn't read-only.
fn source_of_change(record: &str) -> Option<String> {
    let record: Value = serde_json::from_str(record).ok()?;
    let is_change = record["readOnly"] == false && record["managementEvent"] == true;
    record["eventSource"].as_str().filter(|_| is_change).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_management_events_that_write_are_changes() {
        let source = |read_only: bool, management: bool| {
            let record =
                json!({"readOnly": read_only, "managementEvent": management, "eventSource": "s3.amazonaws.com"});
            source_of_change(&record.to_string())
        };
        assert_eq!(source(false, true).as_deref(), Some("s3.amazonaws.com"));
        assert_eq!((source(true, true), source(false, false), source_of_change("{")), (None, None, None));
    }
}
