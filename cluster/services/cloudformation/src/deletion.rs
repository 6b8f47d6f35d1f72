//! Deletes the resources of a stack.

use crate::calls::{is_missing, status_reason};
use crate::execution::{Execution, Stop};
use crate::kinds::{self, Kind};
use crate::prelude::*;
use crate::properties::Interpreted;
use crate::provisioning::{POLL_INTERVAL, STABILIZE_TIMEOUT};
use tokio::time::Instant;

impl Execution {
    /// Deletes resources in the reverse order of their creation.
    pub async fn remove(&mut self, is_selected: fn(&StackResource) -> bool) -> Result<(), Stop> {
        let (mut failed, resources) = (Vec::new(), &self.stack.resources);
        let mut order: Vec<usize> = (0..resources.len()).rev().collect();
        order.sort_by_key(|index| !kinds::find(&resources[*index].kind).is_some_and(|kind| kind.is_deleted_first));
        for index in order {
            let deployed = &self.stack.resources[index];
            if !is_selected(deployed) || matches!(deployed.status.as_str(), "DELETE_COMPLETE" | "DELETE_SKIPPED") {
                continue;
            }
            if self.is_retained(deployed) {
                self.set_resource_status(index, "DELETE_SKIPPED", "").await?;
                continue;
            }
            let Some(kind) = kinds::find(&deployed.kind) else { continue };
            self.set_resource_status(index, "DELETE_IN_PROGRESS", "").await?;
            match self.delete(index, kind).await {
                Ok(()) => self.set_resource_status(index, "DELETE_COMPLETE", "").await?,
                Err(Stop::Failed(reason)) => {
                    failed.push(self.stack.resources[index].logical.clone());
                    self.set_resource_status(index, "DELETE_FAILED", reason).await?;
                }
                Err(stop) => return Err(stop),
            }
        }
        match failed.is_empty() {
            true => Ok(()),
            false => Err(Stop::Failed(format!("The following resource(s) failed to delete: [{}].", failed.join(", ")))),
        }
    }

    /// Current resources of the same type as a replaced or removed one.
    fn others<'s>(&'s self, deployed: &'s StackResource) -> impl Iterator<Item = &'s StackResource> {
        self.stack
            .resources
            .iter()
            .filter(|other| deployed.is_obsolete && !other.is_obsolete && other.kind == deployed.kind)
    }

    /// The deletion or replacement policy that applies.
    fn policy<'s>(&'s self, deployed: &'s StackResource) -> &'s str {
        let is_replaced = deployed.is_obsolete && self.stack.resource(&deployed.logical).is_some();
        if is_replaced { &deployed.replace_policy } else { &deployed.deletion_policy }
    }

    fn is_retained(&self, deployed: &StackResource) -> bool {
        // The template only gives the resource another logical id.
        let is_renamed =
            !deployed.physical.is_empty() && self.others(deployed).any(|other| other.physical == deployed.physical);
        let has_retain_policy = match self.policy(deployed) {
            "Retain" => !(self.stack.retains_except_on_create && self.is_creation_rolled_back(deployed)),
            "RetainExceptOnCreate" => !self.stack.status.starts_with("ROLLBACK_"),
            _ => false,
        };
        is_renamed || has_retain_policy || self.stack.retained.contains(&deployed.logical)
    }

    /// Whether the resource was created by the operation that is being rolled back.
    fn is_creation_rolled_back(&self, deployed: &StackResource) -> bool {
        // A resumed rollback finds the status DELETE_IN_PROGRESS.
        let is_new = deployed.changed_unix_ms >= self.stack.started_unix_ms && !deployed.status.starts_with("UPDATE_");
        self.stack.status.starts_with("ROLLBACK_") || (self.stack.status.starts_with("UPDATE_ROLLBACK_") && is_new)
    }

    async fn delete(&self, index: usize, kind: &'static Kind) -> Result<(), Stop> {
        let deployed = &self.stack.resources[index];
        let failed = |e: AwsError| Stop::Failed(status_reason(kind, &e));
        let effective = |resource: &StackResource| Interpreted::new(kind, &resource.properties()).effective;
        let mut properties = effective(deployed);
        let id = match (deployed.physical.is_empty(), self.planned_id(index, kind, &properties)) {
            (false, _) => deployed.physical.clone(),
            // The previous leader may have created it without recording its id.
            (true, Some(id)) if deployed.may_exist => match self.describe(kind, &id).await.map_err(failed)? {
                Some(_) => id,
                None => return Ok(()),
            },
            (true, _) => return Ok(()),
        };
        if let Some(naming) = &kind.naming {
            properties.entry(naming.property).or_insert_with(|| id.clone().into());
        }
        for other in self.others(deployed) {
            (kind.exclude_shared)(&mut properties, &effective(other));
        }
        let snapshot = self.final_snapshot(deployed, kind, &properties);
        for (operation, request) in (kind.delete)(&id, &properties, snapshot.as_deref()) {
            match self.call(kind, operation, request).await {
                // SNS issued the ARN, so the only invalid one is that of a subscription that was never confirmed. Such
                // a subscription can't be deleted. As in AWS, it only leaves the stack.
                Err(e) if operation == "Unsubscribe" && e.code == "InvalidParameter" => {}
                Err(e) if !is_missing(&e) => return Err(failed(e)),
                _ => {}
            }
        }
        let started = Instant::now();
        while kind.is_deletion_asynchronous && self.describe(kind, &id).await.map_err(failed)?.is_some() {
            if started.elapsed() > STABILIZE_TIMEOUT {
                return Err(Stop::Failed(format!("{id} did not stabilize.")));
            }
            if self.is_interrupted() {
                return Err(Stop::Retry);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The name of the final snapshot. As in AWS, databases have one by default, but not when their creation is rolled
    /// back.
    fn final_snapshot(&self, deployed: &StackResource, kind: &Kind, properties: &Map<String, Value>) -> Option<String> {
        let is_database = kind.service == "rds" && !kinds::has(properties, "SourceDBInstanceIdentifier");
        let policy = self.policy(deployed);
        let is_requested = policy == "Snapshot" || (policy.is_empty() && is_database);
        let was_used = !self.stack.status.starts_with("ROLLBACK_");
        (kind.has_snapshots && is_requested && was_used)
            .then(|| format!("{}-snapshot-{}-{}", self.stack.name, deployed.logical, deployed.suffix).to_lowercase())
    }
}
