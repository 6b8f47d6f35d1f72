//! Creates one resource of a stack.

use crate::prelude::*;
use crate::resource_types::lifecycle;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{
    Id, Interpreted, Naming, Properties, STABILIZE_TIMEOUT, Stop, Work, is_missing, is_set, is_transient, notice,
    refusal,
};
use breakwater_resources::Attempted;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for a new resource to appear.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of the stack's name is in that of a load balancer or a target group.
const BALANCER_STACK_CHARS: usize = 6;

impl Worker {
    /// See [`ResourceType::planned_id`]. References to plain parameters are resolved.
    pub async fn planned_id(&self, kind: &ResourceType, properties: &Properties) -> Result<Option<String>, AwsError> {
        match kind.planned_id(&self.stack.scope, &self.name(kind, properties), properties) {
            Some(id) => self.resolve_plain(id).await.map(Some),
            None => Ok(None),
        }
    }

    pub async fn create(mut self, kind: &'static ResourceType, given: Properties) -> Result<(), Stop> {
        let outcome = self.provision(kind, &given).await;
        self.finish_creation(outcome).await
    }

    /// Creates the resource, and returns its attributes and its status reason.
    pub async fn provision(
        &mut self,
        kind: &'static ResourceType,
        given: &Properties,
    ) -> Result<(Value, String), Stop> {
        let given = Interpreted::new(kind, given);
        if let Some(reason) = refusal(&self.resource.logical, given.findings.iter()) {
            return Err(Stop::Failed(reason));
        }
        let (attributes, of_tags) = self.create_tagged(kind, given.effective.clone()).await?;
        self.fulfill_creation_policy().await?;
        let attributes = self.concealed_attributes(kind, &given.effective, attributes).await?;
        Ok((attributes, format!("{} {of_tags}", notice(&given, std::iter::empty()))))
    }

    pub async fn finish_creation(&mut self, outcome: Result<(Value, String), Stop>) -> Result<(), Stop> {
        match outcome {
            Ok((attributes, reason)) => {
                self.resource.attributes = attributes.to_string();
                self.set_status("CREATE_COMPLETE", reason.trim()).await
            }
            Err(Stop::Failed(reason)) => self.fail("CREATE_FAILED", reason).await,
            Err(stop) => Err(stop),
        }
    }

    /// Returns the attributes.
    pub async fn create_and_wait(
        &mut self,
        kind: &'static ResourceType,
        mut properties: Properties,
    ) -> Result<Value, Stop> {
        let failed = |e: AwsError| kind.failure(&e);
        let name = &self.resolve_plain(self.name(kind, &properties)).await.map_err(failed)?;
        let mut has_generated_name = false;
        if let Some(naming) = &kind.stack_type().naming {
            has_generated_name = properties.insert(naming.property.to_owned(), name.clone().into()).is_none();
        }
        self.is_resumed = self.resource.may_exist;
        if !self.is_resumed {
            // An existing resource doesn't belong to the stack.
            if let Some(id) = self.planned_id(kind, &properties).await.map_err(failed)?
                && self.describe(kind, &id).await.map_err(failed)?.is_some()
            {
                let name = if kind.stack_type().naming.is_some() { name } else { &id };
                return Err(Stop::Failed(format!("{name} already exists in this account.")));
            }
            if !has_generated_name {
                self.check_absent(kind, &properties).await?;
            }
            self.resource.may_exist = true;
            self.set_status("CREATE_IN_PROGRESS", "").await?;
        }
        lifecycle(kind).create(self, kind, properties).await
    }

    /// Makes the type's calls for a creation, and returns the attributes.
    pub async fn create_with_calls(
        &mut self,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Result<Value, Stop> {
        if self.resource.physical.is_empty() {
            let name = &self.name(kind, &properties);
            let id = self.call_create(kind, name, &properties).await.map_err(|e| kind.failure(&e))?;
            let id = self.concealed_id(name, id).await?;
            self.record_id(id).await?;
        }
        let id = &self.resource.physical;
        let attributes = self.wait_until_ready(kind, id).await?;
        let steps = (kind.stack_type().calls.complete)(id, &properties);
        if steps.is_empty() {
            return Ok(attributes);
        }
        self.run_steps(kind, steps).await?;
        self.wait_until_ready(kind, id).await
    }

    /// Returns the physical id.
    async fn call_create(
        &mut self,
        kind: &'static ResourceType,
        name: &str,
        properties: &Properties,
    ) -> Result<String, AwsError> {
        let planned = self.planned_id(kind, properties).await?;
        let Attempted { result, was_retried } = match (kind.stack_type().calls.create)(properties) {
            None => Attempted { result: Ok(Value::Null), was_retried: false },
            // Only the receipt can show whether an earlier attempt created a resource whose id the service assigns.
            Some((operation, request)) if planned.is_none() => {
                Attempted { result: self.call_once(kind, operation, request).await, was_retried: false }
            }
            Some((operation, request)) => self.attempt(kind, operation, request).await,
        };
        let response = match (result, planned.as_ref().filter(|_| self.is_resumed || was_retried)) {
            (Ok(response), _) => response,
            (Err(e), Some(id))
                if self.describe(kind, id).await?.is_some() || self.find_existing(kind, properties).await? =>
            {
                tracing::info!(resource = self.resource.logical, code = %e.code, "an earlier attempt created the resource");
                Value::Null
            }
            (Err(e), _) => {
                self.resource.may_exist = is_transient(&e);
                return Err(e);
            }
        };
        let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or(name).to_owned();
        Ok(match kind.stack_type().id {
            Id::Created(pointer) | Id::CreatedUnless(pointer, _) => {
                planned.unwrap_or_else(|| text(response.pointer(pointer)))
            }
            Id::Described(pointer) => text(self.describe(kind, name).await?.unwrap_or_default().pointer(pointer)),
            Id::Name | Id::Arn(_) | Id::Given(_) => planned.unwrap_or_else(|| name.to_owned()),
        })
    }

    /// The description of a resource; `None` if it doesn't exist, or if its type has no such operation.
    pub async fn describe(&self, kind: &ResourceType, id: &str) -> Result<Option<Value>, AwsError> {
        let Some(find) = &kind.find else { return Ok(None) };
        let id = &self.resolve_text(id).await?;
        let response = match self.call(kind, find.operation, (find.request)(id)).await {
            Err(e) if is_missing(&e) => return Ok(None),
            result => result?,
        };
        let Some(mut description) = find.description(id, &response) else { return Ok(None) };
        for (operation, request) in (find.related)(&description) {
            let response = self.call(kind, operation, request).await?;
            if let (Value::Object(all), Value::Object(more)) = (&mut description, response) {
                all.extend(more);
            }
        }
        Ok(Some(description))
    }

    /// Waits until a resource is ready, and returns its attributes. They may have secrets of dynamic references.
    pub async fn wait_until_ready(&self, kind: &ResourceType, id: &str) -> Result<Value, Stop> {
        let started = Instant::now();
        let resolved = &self.resolve_text(id).await.map_err(|e| kind.failure(&e))?;
        let Some(find) = &kind.find else { return Ok((kind.stack_type().attributes)(resolved, &Value::Null)) };
        loop {
            let description = self.describe(kind, id).await.map_err(|e| kind.failure(&e))?;
            let timeout = if description.is_some() { STABILIZE_TIMEOUT } else { APPEAR_TIMEOUT };
            match description {
                Some(description) if (find.is_ready)(&description) => {
                    return Ok((kind.stack_type().attributes)(resolved, &description));
                }
                Some(description) if (find.is_failed)(&description) => {
                    let cause = find.failure_pointer.and_then(|pointer| description.pointer(pointer)?.as_str());
                    let cause = cause.map(|cause| format!(" {cause}")).unwrap_or_default();
                    return Err(Stop::Failed(format!("{id} has failed.{cause}")));
                }
                _ if started.elapsed() > timeout => return Err(Stop::Failed(format!("{id} did not stabilize."))),
                _ => self.pause().await?,
            }
        }
    }

    /// See [`Stack::resource_name`].
    pub fn name(&self, kind: &ResourceType, properties: &Properties) -> String {
        self.stack.resource_name(&self.resource, kind, properties)
    }
}

impl Stack {
    /// The name in the template, or a generated one: `STACK-RESOURCE-SUFFIX`.
    pub fn resource_name(&self, deployed: &StackResource, kind: &ResourceType, properties: &Properties) -> String {
        let given = kind
            .stack_type()
            .naming
            .as_ref()
            .and_then(|naming| breakwater_templates::text(properties.get(naming.property)?));
        let default_naming = Naming { property: "", chars_max: 255, is_lowercase: false };
        // SNS and SQS require the suffix.
        let suffix = if is_set(properties, "FifoTopic") || is_set(properties, "FifoQueue") { ".fifo" } else { "" };
        // The name of a load balancer must not begin with `internal-`.
        let stack = match kind.service {
            "elasticloadbalancing" => self.name.chars().take(BALANCER_STACK_CHARS).collect(),
            _ => self.name.clone(),
        };
        given.unwrap_or_else(|| {
            new_name(&stack, deployed, kind.stack_type().naming.as_ref().unwrap_or(&default_naming), suffix)
        })
    }
}

/// Stack names and logical ids are ASCII.
fn new_name(stack: &str, deployed: &StackResource, naming: &Naming, suffix: &str) -> String {
    let room = naming.chars_max.saturating_sub(deployed.suffix.len() + suffix.len() + 1);
    let prefix: String = format!("{stack}-{}", deployed.logical).chars().take(room).collect();
    let name = format!("{}-{}{suffix}", prefix.trim_end_matches('-'), deployed.suffix);
    match (naming.is_lowercase, naming.property) {
        // KMS requires the prefix.
        (_, "AliasName") => format!("alias/{name}"),
        (true, _) => name.to_lowercase(),
        (false, _) => name,
    }
}
