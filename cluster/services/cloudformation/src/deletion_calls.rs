//! The calls that delete one resource.

use crate::calls::{UniqueStep, is_missing, status_reason};
use crate::execution::Stop;
use crate::kinds::{Kind, Properties, Reaction, Step};
use crate::prelude::*;
use crate::worker::Worker;
use std::time::Duration;
use tokio::time::Instant;

/// How long a deletion waits for other resources to stop using its own. An instance may take 120 s to shut down.
pub const IN_USE_TIMEOUT: Duration = Duration::from_secs(180);
/// Each failed attempt is an audit event.
const IN_USE_RETRY_DELAY: Duration = Duration::from_secs(1);

fn is_being_deleted(description: &Value) -> bool {
    let shows_deletion = |(name, value): (&String, &Value)| {
        let is_deleting = matches!(value.as_str(), Some("deleting" | "DELETING" | "PendingDeletion"));
        name == "DeletedDate" || is_deleting && (name.ends_with("Status") || name.ends_with("State"))
    };
    description.as_object().is_some_and(|members| members.iter().any(shows_deletion))
}

fn is_being_created(description: &Value) -> bool {
    let shows_creation = |(name, value): (&String, &Value)| {
        matches!(value.as_str(), Some("creating" | "CREATING")) && (name.ends_with("Status") || name == "State")
    };
    description.as_object().is_some_and(|members| members.iter().any(shows_creation))
}

impl Worker {
    /// Returns whether the service is still working on a cancelled creation. Waits for that of a table or a database's
    /// snapshot, which can't be deleted earlier.
    pub async fn settle_creation(&self, kind: &Kind, id: &str) -> Result<bool, Stop> {
        let is_affected = kind.has_snapshots || matches!(kind.service, "dynamodb" | "rds");
        // A complete creation has stored attributes.
        if !is_affected || self.resource.attributes != "{}" {
            return Ok(false);
        }
        let started = Instant::now();
        loop {
            let is_creating = self.describe(kind, id).await.ok().flatten().as_ref().is_some_and(is_being_created);
            if !is_creating || kind.has_snapshots || started.elapsed() > IN_USE_TIMEOUT {
                return Ok(is_creating);
            }
            self.pause().await?;
        }
    }

    pub async fn deletion_steps(
        &self,
        kind: &Kind,
        id: &str,
        properties: &Properties,
        snapshot: Option<&str>,
    ) -> Result<Vec<Step>, Stop> {
        let Some(delete) = kind.delete_described else { return Ok((kind.delete)(id, properties, snapshot)) };
        let description = self.describe(kind, id).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
        Ok(description.as_ref().map(delete).unwrap_or_default())
    }

    /// Repeats the call while the resource is in use.
    pub async fn call_to_delete(&self, kind: &Kind, step: &UniqueStep) -> Result<Result<Value, AwsError>, Stop> {
        let started = Instant::now();
        loop {
            let result = self.call_step(kind, step).await.result;
            // A user, or an earlier operation of the stack, may have begun the deletion.
            if result.as_ref().is_err_and(|e| e.status < 500 && !is_missing(e))
                && let Ok(Some(description)) = self.describe(kind, &self.resource.physical).await
                && is_being_deleted(&description)
            {
                return Ok(Ok(Value::Null));
            }
            let is_in_use =
                result.as_ref().is_err_and(|e| (kind.on_error)(step.operation, e) == Reaction::WaitUntilUnused);
            if !is_in_use || started.elapsed() > IN_USE_TIMEOUT {
                return Ok(result);
            }
            let next_attempt = Instant::now() + IN_USE_RETRY_DELAY;
            while Instant::now() < next_attempt {
                self.pause().await?;
            }
        }
    }
}
