//! Deletes parameters whose Expiration policy is due.

use crate::parameters::record::ParameterRecord;
use breakwater_meta::Op;
use breakwater_resources::{Expire, Expiring, Versioned};
use breakwater_types::Scope;
use std::time::Duration;

pub type ExpireParameters = Expire<ParameterRecord>;

impl Expiring for ParameterRecord {
    const TASK: &'static str = "ssm.expire_parameters";
    const PREFIX: &'static str = "ssm/parameter/";
    const INTERVAL: Duration = Duration::from_secs(30);
    const FAULT_POINT: &'static str = "task.parameter";
    const LOGS_DELETION: bool = true;

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        self.is_expired(now_unix_ms / 1_000)
    }

    fn deletion(stored: &Versioned<ParameterRecord>, scope: &Scope) -> Vec<Op> {
        vec![stored.delete(), stored.record.delete_versions(scope)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parameters::record::PARAMETER;
    use serde_json::json;

    #[tokio::test]
    async fn an_unreadable_record_does_not_stop_expiry() {
        let (node, context) = crate::testing::start().await;
        for (name, time) in [("/expired", "2020-01-01T00:00:00Z"), ("/valid", "2100-01-01T00:00:00Z")] {
            let policies = json!([{"Type": "Expiration", "Attributes": {"Timestamp": time}}]).to_string();
            let request = json!({"Name": name, "Value": "x", "Type": "String", "Policies": policies});
            node.invoke("ssm", "PutParameter", request).await.unwrap();
        }
        node.put(PARAMETER.key(&node.scope, "/damaged"), vec![0xff]).await.unwrap();
        let status = node.run_once(&ExpireParameters::new(context.clock.clone())).await.unwrap();
        assert_eq!(status.unreadable_records.len(), 1);
        for (name, exists) in [("/expired", false), ("/valid", true)] {
            let record = node.get::<ParameterRecord>(&PARAMETER.key(&node.scope, name)).await.unwrap();
            assert_eq!(record.is_some(), exists, "{name}");
        }
    }
}
