//! What a worker offers the lifecycles in the descriptions of services.

use super::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Delivery, Pending, Progress, Properties, Step, Work};
use breakwater_resources::Attempted;
use futures::future::BoxFuture;
use serde_json::Value;

impl Work for Worker {
    fn progress(&self) -> Progress<'_> {
        Progress {
            scope: &self.stack.scope,
            id: &self.resource.physical,
            is_rollback: self.stack.is_rollback(),
            started_unix_ms: self.stack.started_unix_ms,
            changed_unix_ms: self.resource.changed_unix_ms,
            now_unix_ms: self.ctx.clock.unix_ms(),
        }
    }

    fn resource_name(&self, kind: &ResourceType, properties: &Properties) -> String {
        self.name(kind, properties)
    }

    fn attributes(&self) -> Value {
        serde_json::from_str(&self.resource.attributes).unwrap_or_default()
    }

    fn attributes_to_restore(&mut self) -> Option<Value> {
        if self.stack.is_rollback() {
            return serde_json::from_str(&self.details.previous_attributes).ok();
        }
        self.details.previous_attributes.clone_from(&self.resource.attributes);
        None
    }

    fn first_attempt_unix_ms(&mut self, purpose: &'static str) -> Pending<'_, i64> {
        Box::pin(async move {
            // Without a timeout, the deadline is the time at which the wait began.
            if self.begin_wait(purpose, 0) {
                self.store(false).await?;
            }
            Ok(self.details.wait.deadline_unix_ms)
        })
    }

    fn record_id(&mut self, id: String) -> Pending<'_, ()> {
        self.resource.physical = id;
        Box::pin(self.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated"))
    }

    fn record_absence(&mut self) {
        self.resource.may_exist = false;
    }

    fn existing_id<'w>(&'w self, kind: &'w ResourceType, properties: &'w Properties) -> Pending<'w, Option<String>> {
        Box::pin(async move { self.find_id(kind, properties).await.map_err(|e| kind.failure(&e)) })
    }

    fn create_plain(&mut self, kind: &'static ResourceType, properties: Properties) -> Pending<'_, Value> {
        Box::pin(self.create_with_calls(kind, properties))
    }

    fn update_plain<'w>(&'w mut self, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(self.apply(change))
    }

    fn delete_plain(&mut self, kind: &'static ResourceType, properties: Properties) -> Pending<'_, ()> {
        Box::pin(self.delete_with_calls(kind, properties))
    }

    fn read<'w>(&'w self, kind: &'w ResourceType, id: &'w str) -> Pending<'w, Option<Value>> {
        Box::pin(async move { self.describe(kind, id).await.map_err(|e| kind.failure(&e)) })
    }

    fn ready<'w>(&'w self, kind: &'w ResourceType, id: &'w str) -> Pending<'w, Value> {
        Box::pin(self.wait_until_ready(kind, id))
    }

    fn dispatch<'w>(&'w self, kind: &'w ResourceType, step: Step, delivery: Delivery) -> BoxFuture<'w, Attempted> {
        let (operation, request) = step;
        Box::pin(async move {
            let result = match delivery {
                Delivery::Idempotent => return self.attempt(kind, operation, request).await,
                Delivery::Verbatim => return self.deliver(kind.service, operation, request, None).await,
                Delivery::AllPages => self.call_pages(kind, operation, request).await,
                Delivery::Creation => self.call_once(kind, operation, request).await,
            };
            Attempted { result, was_retried: false }
        })
    }

    fn run_steps<'w>(&'w self, kind: &'w ResourceType, steps: Vec<Step>) -> Pending<'w, ()> {
        Box::pin(async move {
            for step in self.unique(steps) {
                self.call_step(kind, &step).await.result.map_err(|e| kind.failure(&e))?;
            }
            Ok(())
        })
    }

    fn run_deletion_steps<'w>(&'w self, kind: &'w ResourceType, steps: Vec<Step>) -> Pending<'w, ()> {
        Box::pin(self.delete_with(kind, steps))
    }

    fn resolve_references<'w>(&'w self, value: &'w mut Value) -> Pending<'w, ()> {
        Box::pin(async move { Ok(self.resolve(value).await.map(drop)?) })
    }

    fn wait_to_poll(&self) -> Pending<'_, ()> {
        Box::pin(self.pause())
    }
}
