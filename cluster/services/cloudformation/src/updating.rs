//! Updates a resource in place.

use crate::prelude::*;
use crate::resource_types::lifecycle;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Comparison, Effect, Properties, Stop, Update, Work, is_missing};
use breakwater_resources::Attempted;

impl Worker {
    pub async fn update(
        mut self,
        kind: &'static ResourceType,
        mut comparison: Comparison,
        mut properties: Properties,
    ) -> Result<(), Stop> {
        let resource = &self.resource;
        let mut notice = if self.stack.is_rollback() {
            // A rollback never replaces a resource, and records what it can't restore: a promoted replica stays
            // promoted.
            let names: Vec<&str> = comparison.with(Effect::Refused).collect();
            let old = resource.properties();
            for name in &names {
                match old.get(*name) {
                    Some(value) => properties.insert((*name).to_owned(), value.clone()),
                    None => properties.remove(*name),
                };
            }
            let notice = match names.is_empty() {
                true => String::new(),
                false => format!("The following properties can't be rolled back: [{}]", names.join(", ")),
            };
            comparison = Comparison::new(kind, &old, &properties);
            notice
        } else {
            if let Some(reason) = comparison.refusal(&resource.logical) {
                return self.fail("UPDATE_FAILED", reason).await;
            }
            comparison.notice()
        };
        // After an interrupted or failed attempt, the resource is somewhere between its old and its new properties.
        let is_partial = !resource.status.ends_with("_COMPLETE");
        self.begin_tagging();
        self.begin("UPDATE_IN_PROGRESS").await?;
        let mut change = Change { comparison, is_partial, is_changed: is_partial };
        let mut is_retagged = false;
        // Tags are first, so that nothing has to be undone if the stack may not change them.
        let outcome = match self.update_tags(kind, &change.comparison, &mut is_retagged).await {
            Ok(of_tags) => {
                notice = format!("{notice} {of_tags}");
                lifecycle(kind).update(&mut self, &mut change).await
            }
            Err(stop) => Err(stop),
        };
        let outcome = match outcome {
            Ok(attributes) => self.concealed_attributes(kind, &properties, attributes).await,
            stopped => stopped,
        };
        if let Err(Stop::Retry) = outcome {
            return Err(Stop::Retry);
        }
        // Also after a failure, so that the rollback undoes a partial update.
        if outcome.is_ok() || change.is_changed {
            self.resource.properties = Value::Object(properties).to_string();
        } else if let Some(name) = kind.stack_tagging().filter(|_| is_retagged).map(|tagging| tagging.property()) {
            let mut stored = self.resource.properties();
            stored.remove(name);
            stored.extend(properties.remove_entry(name));
            self.resource.properties = Value::Object(stored).to_string();
        }
        match outcome {
            Ok(attributes) => {
                self.resource.attributes = attributes.to_string();
                if self.stack.is_rollback() {
                    self.details.tagged_by = None;
                }
                self.set_status("UPDATE_COMPLETE", notice.trim()).await
            }
            Err(Stop::Failed(reason)) => self.fail("UPDATE_FAILED", reason).await,
            Err(stop) => Err(stop),
        }
    }

    /// Records the resource as rolled back, without a call.
    pub async fn skip(mut self, properties: Properties) -> Result<(), Stop> {
        self.resource.properties = Value::Object(properties).to_string();
        self.details.tagged_by = None;
        self.set_status("UPDATE_COMPLETE", "Resource skipped during UpdateRollback").await
    }

    /// Makes the type's calls for what differs, and returns the attributes.
    pub async fn apply(&self, change: &mut Change) -> Result<Value, Stop> {
        if !change.needs_calls() {
            return Ok(self.attributes());
        }
        let kind = change.kind();
        let id = &self.resource.physical;
        let failed = |e: AwsError| kind.failure(&e);
        let Change { ref comparison, is_partial, ref mut is_changed } = *change;
        if is_partial {
            // An earlier call may still be in progress. If the resource has failed, the calls below may repair it.
            if let Err(Stop::Retry) = self.wait_until_ready(kind, id).await {
                return Err(Stop::Retry);
            }
        }
        if !is_partial && !self.stack.is_rollback() {
            self.check_additions_absent(comparison).await?;
        }
        let mut update = Update {
            id,
            scope: &self.stack.scope,
            old: &comparison.old,
            new: &comparison.new,
            uncertain: &comparison.uncertain,
            description: self.describe(kind, id).await.map_err(failed)?.unwrap_or_default(),
            response: Value::Null,
            token: format!("{}-{}", self.stack.id, self.stack.started_unix_ms),
            is_rollback: self.stack.is_rollback(),
        };
        if let Some((operation, request)) = (kind.stack_type().calls.lookup)(&update) {
            match self.call_pages(kind, operation, request).await {
                Ok(response) => update.response = response,
                // S3 reports a setting that a bucket doesn't have as an error.
                Err(e) if e.code == "NoSuchPublicAccessBlockConfiguration" => {}
                Err(e) => return Err(failed(e)),
            }
        }
        for step in self.unique((kind.stack_type().calls.update)(&update)) {
            let is_removal =
                ["Delete", "Deregister", "Detach", "Remove"].iter().any(|verb| step.operation.starts_with(verb));
            let Attempted { result, was_retried } = self.call_step(kind, &step).await;
            match result {
                Err(e) if !(is_missing(&e) && (is_removal || (is_partial && update.is_rollback))) => {
                    *is_changed |= e.status >= 500 || was_retried;
                    return Err(failed(e));
                }
                Err(_) | Ok(Value::Null) if is_removal => {
                    *is_changed = true;
                    self.close_step(&step).await?;
                }
                _ => *is_changed = true,
            }
            self.wait_until_ready(kind, id).await?;
        }
        self.wait_until_ready(kind, id).await
    }
}
