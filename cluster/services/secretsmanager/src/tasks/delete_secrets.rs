//! Deletes secrets whose recovery window has ended.

use crate::record::SecretRecord;
use breakwater_meta::Op;
use breakwater_resources::{Expire, Expiring, Versioned};
use breakwater_types::Scope;
use std::time::Duration;

pub type DeleteSecrets = Expire<SecretRecord>;

impl Expiring for SecretRecord {
    const TASK: &'static str = "secretsmanager.delete_secrets";
    const PREFIX: &'static str = "secretsmanager/secret/";
    const INTERVAL: Duration = Duration::from_secs(30);
    const FAULT_POINT: &'static str = "task.secret";
    const LOGS_DELETION: bool = true;

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        self.deleted_unix_ms.is_some() && self.due_unix_s <= now_unix_ms / 1_000
    }

    fn deletion(secret: &Versioned<SecretRecord>, scope: &Scope) -> Vec<Op> {
        secret.record.delete_ops(scope)
    }
}
