//! Deletes parameters whose Expiration policy is due.

use crate::context::Context;
use crate::parameters::record::ParameterRecord;
use breakwater_meta::Txn;
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct ExpireParameters(pub Arc<Context>);

impl Task for ExpireParameters {
    const NAME: &'static str = "ssm.expire_parameters";
    const INTERVAL: Duration = Duration::from_secs(30);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let now = self.0.clock.unix_s();
        let mut parameters = pass.scan::<ParameterRecord>("ssm/parameter/");
        while let Some((scope, stored)) = parameters.next().await? {
            if !stored.record.is_expired(now) {
                continue;
            }
            let delete = async {
                let success = vec![stored.delete(), stored.record.delete_versions(&scope)];
                let txn = Txn { compares: vec![stored.unchanged()], success, failure: vec![] };
                if self.0.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await?.succeeded {
                    tracing::info!(parameter = stored.record.name, "deleted expired parameter");
                }
                Ok(())
            };
            pass.process("task.parameter", stored.id(), delete).await;
        }
        Ok(())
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
        let status = node.run_once(&ExpireParameters(context)).await.unwrap();
        assert_eq!(status.unreadable_records.len(), 1);
        for (name, exists) in [("/expired", false), ("/valid", true)] {
            let record = node.get::<ParameterRecord>(&PARAMETER.key(&node.scope, name)).await.unwrap();
            assert_eq!(record.is_some(), exists, "{name}");
        }
    }
}
