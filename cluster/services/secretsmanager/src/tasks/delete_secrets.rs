//! Deletes secrets whose recovery window has ended.

use super::deadline;
use crate::context::Context;
use crate::record::SecretRecord;
use breakwater_meta::Txn;
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

pub struct DeleteSecrets(pub Arc<Context>);

impl Task for DeleteSecrets {
    const NAME: &'static str = "secretsmanager.delete_secrets";
    const INTERVAL: Duration = Duration::from_secs(30);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let now = self.0.clock.unix_s();
        let mut secrets = pass.scan::<SecretRecord>("secretsmanager/secret/");
        while let Some((scope, secret)) = secrets.next().await? {
            if secret.record.deleted_unix_ms.is_none() || secret.record.due_unix_s > now {
                continue;
            }
            let delete = async {
                let txn = Txn {
                    compares: vec![secret.unchanged()],
                    success: secret.record.delete_ops(&scope),
                    failure: vec![],
                };
                if self.0.meta.txn(txn, deadline()).await?.succeeded {
                    tracing::info!(secret = secret.record.arn(&scope), "deleted secret after its recovery window");
                }
                Ok(())
            };
            pass.process("task.secret", secret.id(), delete).await;
        }
        Ok(())
    }
}
