//! Deletes the resources of a stack.

use crate::calls::{is_missing, reason};
use crate::execution::{Execution, Stop};
use crate::kinds::{self, Kind};
use crate::prelude::*;
use crate::properties::Interpreted;
use crate::provisioning::{LOOK, READY};
use tokio::time::Instant;

impl Execution {
    /// Deletes resources in the reverse order of their creation.
    pub async fn remove(&mut self, meant: fn(&StackResource) -> bool) -> Result<(), Stop> {
        let (mut failed, resources) = (Vec::new(), &self.stack.resources);
        let mut order: Vec<usize> = (0..resources.len()).rev().collect();
        order.sort_by_key(|at| !kinds::find(&resources[*at].kind).is_some_and(|kind| kind.goes_first));
        for at in order {
            let made = &self.stack.resources[at];
            if !meant(made) || matches!(made.status.as_str(), "DELETE_COMPLETE" | "DELETE_SKIPPED") {
                continue;
            }
            if self.stays(made) {
                self.note(at, "DELETE_SKIPPED", "").await?;
                continue;
            }
            let Some(kind) = kinds::find(&made.kind) else { continue };
            self.note(at, "DELETE_IN_PROGRESS", "").await?;
            match self.delete(at, kind).await {
                Ok(()) => self.note(at, "DELETE_COMPLETE", "").await?,
                Err(Stop::Failed(why)) => {
                    failed.push(self.stack.resources[at].logical.clone());
                    self.note(at, "DELETE_FAILED", why).await?;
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
    fn others<'s>(&'s self, made: &'s StackResource) -> impl Iterator<Item = &'s StackResource> {
        self.stack.resources.iter().filter(|other| made.is_former && !other.is_former && other.kind == made.kind)
    }

    /// The deletion or replacement policy that applies.
    fn policy<'s>(&'s self, made: &'s StackResource) -> &'s str {
        let is_replaced = made.is_former && self.stack.made(&made.logical).is_some();
        if is_replaced { &made.replace_policy } else { &made.deletion_policy }
    }

    fn stays(&self, made: &StackResource) -> bool {
        // The template only gives the resource another logical id.
        let is_still_had = !made.physical.is_empty() && self.others(made).any(|other| other.physical == made.physical);
        let is_retained = match self.policy(made) {
            "Retain" => true,
            "RetainExceptOnCreate" => !self.stack.status.starts_with("ROLLBACK_"),
            _ => false,
        };
        is_still_had || is_retained || self.stack.retained.contains(&made.logical)
    }

    async fn delete(&self, at: usize, kind: &'static Kind) -> Result<(), Stop> {
        let made = &self.stack.resources[at];
        let failed = |e: AwsError| Stop::Failed(reason(kind, &e));
        let effective = |resource: &StackResource| Interpreted::new(kind, &resource.properties()).effective;
        let mut properties = effective(made);
        let id = match (made.physical.is_empty(), self.planned_id(at, kind, &properties)) {
            (false, _) => made.physical.clone(),
            // The previous leader may have created it without recording its id.
            (true, Some(id)) if made.may_exist => match self.look(kind, &id).await.map_err(failed)? {
                Some(_) => id,
                None => return Ok(()),
            },
            (true, _) => return Ok(()),
        };
        if let Some(naming) = &kind.naming {
            properties.entry(naming.property).or_insert_with(|| id.clone().into());
        }
        for other in self.others(made) {
            (kind.keep)(&mut properties, &effective(other));
        }
        let snapshot = self.last_snapshot(made, kind, &properties);
        for (operation, request) in (kind.delete)(&id, &properties, snapshot.as_deref()) {
            match self.calls.make(kind, operation, request).await {
                // SNS can't delete a subscription that was never confirmed. As in AWS, it only leaves the stack.
                Err(e) if operation == "Unsubscribe" && e.message.contains("pending confirmation") => {}
                Err(e) if !is_missing(&e) => return Err(failed(e)),
                _ => {}
            }
        }
        let begun = Instant::now();
        while kind.lingers && self.look(kind, &id).await.map_err(failed)?.is_some() {
            if begun.elapsed() > READY {
                return Err(Stop::Failed(format!("{id} did not stabilize.")));
            }
            if self.is_over() {
                return Err(Stop::Again);
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(())
    }

    /// The name of the final snapshot. As in AWS, databases have one by default, but not when their creation is rolled back.
    fn last_snapshot(&self, made: &StackResource, kind: &Kind, properties: &Map<String, Value>) -> Option<String> {
        let is_database = kind.service == "rds" && !kinds::has(properties, "SourceDBInstanceIdentifier");
        let policy = self.policy(made);
        let is_wanted = policy == "Snapshot" || (policy.is_empty() && is_database);
        let was_used = !self.stack.status.starts_with("ROLLBACK_");
        (kind.has_snapshots && is_wanted && was_used)
            .then(|| format!("{}-snapshot-{}-{}", self.stack.name, made.logical, made.suffix).to_lowercase())
    }
}
