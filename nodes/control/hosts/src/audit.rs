//! Records an operator's request in the CloudTrail of the region's first account.

use crate::{Context, deadline};
use anyhow::{Result, anyhow};
use breakwater_aws::Event;
use breakwater_aws::audit::{new_id, uuid};
use breakwater_hosts_contract::AuditEntry;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub async fn record(ctx: &Context, entry: AuditEntry) -> Result<()> {
    let unix_ms = ctx.platform.clock.unix_ms();
    let id = new_id();
    let mut record = json!({
        "eventVersion": "1.11",
        // An operator is no principal of the account.
        "userIdentity": {"type": "Unknown", "accountId": ctx.first_account, "userName": entry.operator},
        "eventTime": OffsetDateTime::from_unix_timestamp(unix_ms / 1_000)?.format(&Rfc3339)?,
        "eventSource": "operator.breakwater",
        "eventName": entry.action,
        "awsRegion": ctx.platform.region,
        "sourceIPAddress": entry.source,
        "userAgent": "breakwater",
        "requestParameters": {"target": entry.target},
        "responseElements": null,
        "eventID": uuid(id),
        "readOnly": false,
        "eventType": "AwsServiceEvent",
        "managementEvent": true,
        "recipientAccountId": ctx.first_account,
        "eventCategory": "Management",
    });
    if let Some(refusal) = &entry.refusal {
        record["errorCode"] = "AccessDenied".into();
        record["errorMessage"] = refusal.as_str().into();
    }
    let event = Event {
        account: ctx.first_account.clone(),
        unix_ms,
        id,
        done: entry.refusal.is_none(),
        access_key_id: String::new(),
        user_name: entry.operator,
        resources: Vec::new(),
        record: record.to_string(),
    };
    ctx.platform.recorder.record(vec![event], deadline()).await.map_err(|error| anyhow!("{error}"))
}
