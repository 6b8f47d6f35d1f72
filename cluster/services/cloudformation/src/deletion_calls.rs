//! The calls that delete one resource.

use crate::calls::UniqueStep;
use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{IN_USE_TIMEOUT, Properties, Reaction, Step, Stop, is_missing};
use std::time::Duration;
use tokio::time::Instant;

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
    pub async fn settle_creation(&self, kind: &ResourceType, id: &str) -> Result<bool, Stop> {
        let is_affected = kind.stack_type().deletion.has_snapshots || matches!(kind.service, "dynamodb" | "rds");
        // A complete creation has stored attributes.
        if !is_affected || self.resource.attributes != "{}" {
            return Ok(false);
        }
        let started = Instant::now();
        loop {
            let is_creating = self.describe(kind, id).await.ok().flatten().as_ref().is_some_and(is_being_created);
            if !is_creating || kind.stack_type().deletion.has_snapshots || started.elapsed() > IN_USE_TIMEOUT {
                return Ok(is_creating);
            }
            self.pause().await?;
        }
    }

    pub async fn deletion_steps(
        &self,
        kind: &ResourceType,
        id: &str,
        properties: &Properties,
        snapshot: Option<&str>,
    ) -> Result<Vec<Step>, Stop> {
        let Some(delete) = kind.stack_type().calls.delete_described else {
            return Ok((kind.stack_type().calls.delete)(id, properties, snapshot));
        };
        let description = self.describe(kind, id).await.map_err(|e| kind.failure(&e))?;
        Ok(description.as_ref().map(delete).unwrap_or_default())
    }

    /// Makes each call once, and ignores what doesn't exist.
    pub async fn delete_with(&self, kind: &ResourceType, steps: Vec<Step>) -> Result<(), Stop> {
        for step in self.unique(steps) {
            match self.call_to_delete(kind, &step).await? {
                Err(e) if !is_missing(&e) => return Err(kind.failure(&e)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Repeats the call while the resource is in use.
    async fn call_to_delete(&self, kind: &ResourceType, step: &UniqueStep) -> Result<Result<Value, AwsError>, Stop> {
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
            let is_in_use = result
                .as_ref()
                .is_err_and(|e| (kind.stack_type().calls.on_error)(step.operation, e) == Reaction::WaitUntilUnused);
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
