//! Creates one resource of a stack.

use crate::calls::{is_missing, status_reason};
use crate::comparison::{notice, refusal};
use crate::execution::Stop;
use crate::kinds::{self, Id, Kind, Naming, Properties};
use crate::prelude::*;
use crate::properties::Interpreted;
use crate::worker::{Worker, is_transient};
use breakwater_resources::Attempted;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for a resource to become ready, or to be deleted.
pub const STABILIZE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The timeout for a new resource to appear.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of the stack's name is in that of a load balancer or a target group.
const BALANCER_STACK_CHARS: usize = 6;

impl Worker {
    /// See [`Kind::planned_id`]. References to plain parameters are resolved.
    pub async fn planned_id(&self, kind: &Kind, properties: &Properties) -> Result<Option<String>, AwsError> {
        match kind.planned_id(&self.stack.scope, &self.name(kind, properties), properties) {
            Some(id) => self.resolve_plain(id).await.map(Some),
            None => Ok(None),
        }
    }

    pub async fn create(mut self, kind: &'static Kind, given: Properties) -> Result<(), Stop> {
        let given = Interpreted::new(kind, &given);
        if let Some(reason) = refusal(&self.resource.logical, given.findings.iter()) {
            return self.fail("CREATE_FAILED", reason).await;
        }
        let notice = notice(&given, std::iter::empty());
        let created: Result<_, Stop> = async {
            let (attributes, of_tags) = self.create_tagged(kind, given.effective.clone()).await?;
            self.fulfill_creation_policy().await?;
            Ok((self.concealed_attributes(kind, &given.effective, attributes).await?, of_tags))
        }
        .await;
        match created {
            Ok((attributes, of_tags)) => {
                self.resource.attributes = attributes.to_string();
                self.set_status("CREATE_COMPLETE", format!("{notice} {of_tags}").trim()).await
            }
            Err(Stop::Failed(reason)) => self.fail("CREATE_FAILED", reason).await,
            Err(stop) => Err(stop),
        }
    }

    /// Returns the attributes.
    pub async fn create_and_wait(&mut self, kind: &'static Kind, mut properties: Properties) -> Result<Value, Stop> {
        let failed = |e: AwsError| Stop::Failed(status_reason(kind, &e));
        let name = &self.resolve_plain(self.name(kind, &properties)).await.map_err(failed)?;
        if let Some(naming) = &kind.naming {
            properties.insert(naming.property.to_owned(), name.clone().into());
        }
        // If so, an earlier attempt may have created the resource.
        let is_resumed = self.resource.may_exist;
        if !is_resumed {
            // An existing resource doesn't belong to the stack.
            if let Some(id) = self.planned_id(kind, &properties).await.map_err(failed)?
                && self.describe(kind, &id).await.map_err(failed)?.is_some()
            {
                let name = if kind.naming.is_some() { name } else { &id };
                return Err(Stop::Failed(format!("{name} already exists in this account.")));
            }
            self.resource.may_exist = true;
            self.set_status("CREATE_IN_PROGRESS", "").await?;
        }
        if let Some(handler) = kind.handler {
            return handler.create(self, &properties).await;
        }
        let is_created = !self.resource.physical.is_empty();
        let is_prepared = !is_created || !(kind.complete)(name, &properties).is_empty();
        if let Some((operation, request)) = (kind.prepare)(&properties).filter(|_| is_prepared) {
            let response = self.call(kind, operation, request).await.map_err(failed)?;
            (kind.check_prepared)(&properties, &response).map_err(|reason| Stop::Failed(reason.to_owned()))?;
            (kind.add_prepared)(&mut properties, &response);
        }
        if !is_created {
            let id = self.call_create(kind, name, &properties, is_resumed).await.map_err(failed)?;
            self.resource.physical = self.concealed_id(name, id).await?;
            self.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
        }
        let id = self.resource.physical.clone();
        let mut attributes = self.wait_until_ready(kind, &id).await?;
        let target = kind.completed_by.and_then(|attribute| attributes[attribute].as_str());
        let steps = (kind.complete)(target.unwrap_or(&id), &properties);
        if !steps.is_empty() {
            for step in self.unique(steps) {
                self.call_step(kind, &step).await.result.map_err(failed)?;
            }
            attributes = self.wait_until_ready(kind, &id).await?;
        }
        if let Some(after_creation) = kind.after_creation {
            after_creation(self).await?;
        }
        Ok(attributes)
    }

    /// Returns the physical id.
    async fn call_create(
        &mut self,
        kind: &Kind,
        name: &str,
        properties: &Properties,
        is_resumed: bool,
    ) -> Result<String, AwsError> {
        let planned = self.planned_id(kind, properties).await?;
        let Attempted { result, was_retried } = match (kind.create)(properties) {
            None => Attempted { result: Ok(Value::Null), was_retried: false },
            // Only the receipt can show whether an earlier attempt created a resource whose id the service assigns.
            Some((operation, request)) if planned.is_none() => {
                Attempted { result: self.call_once(kind, operation, request).await, was_retried: false }
            }
            Some((operation, request)) => self.attempt(kind, operation, request).await,
        };
        let response = match (result, planned.as_ref().filter(|_| is_resumed || was_retried)) {
            (Ok(response), _) => response,
            (Err(e), Some(id)) if self.describe(kind, id).await?.is_some() => {
                tracing::info!(resource = self.resource.logical, code = %e.code, "an earlier attempt created the resource");
                Value::Null
            }
            (Err(e), _) => {
                self.resource.may_exist = is_transient(&e);
                return Err(e);
            }
        };
        let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or(name).to_owned();
        Ok(match kind.id {
            Id::Created(pointer) => planned.unwrap_or_else(|| text(response.pointer(pointer))),
            Id::Described(pointer) => text(self.describe(kind, name).await?.unwrap_or_default().pointer(pointer)),
            Id::Name | Id::Arn(_) | Id::Given(_) => planned.unwrap_or_else(|| name.to_owned()),
        })
    }

    /// The description of a resource; `None` if it doesn't exist, or if its type has no such operation.
    pub async fn describe(&self, kind: &Kind, id: &str) -> Result<Option<Value>, AwsError> {
        if (kind.find)(id).is_none() {
            return Ok(None);
        }
        let id = &self.resolve_text(id).await?;
        let Some((operation, request)) = (kind.find)(id) else { return Ok(None) };
        let response = match self.call(kind, operation, request).await {
            Err(e) if is_missing(&e) => return Ok(None),
            result => result?,
        };
        let parent = response.pointer(kind.description_pointer);
        let description = parent.and_then(|parent| (kind.select)(id, parent));
        let Some(mut description) = description else { return Ok(None) };
        for (operation, request) in (kind.related)(&description) {
            let response = self.call(kind, operation, request).await?;
            if let (Value::Object(all), Value::Object(more)) = (&mut description, response) {
                all.extend(more);
            }
        }
        Ok(Some(description))
    }

    /// Waits until a resource is ready, and returns its attributes. They may have secrets of dynamic references.
    pub async fn wait_until_ready(&self, kind: &Kind, id: &str) -> Result<Value, Stop> {
        let started = Instant::now();
        let resolved = &self.resolve_text(id).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
        if (kind.find)(id).is_none() {
            return Ok((kind.attributes)(resolved, &Value::Null));
        }
        loop {
            let description = self.describe(kind, id).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
            let timeout = if description.is_some() { STABILIZE_TIMEOUT } else { APPEAR_TIMEOUT };
            match description {
                Some(description) if (kind.is_ready)(&description) => {
                    return Ok((kind.attributes)(resolved, &description));
                }
                Some(description) if (kind.is_failed)(&description) => {
                    let cause = kind.failure_pointer.and_then(|pointer| description.pointer(pointer)?.as_str());
                    let cause = cause.map(|cause| format!(" {cause}")).unwrap_or_default();
                    return Err(Stop::Failed(format!("{id} has failed.{cause}")));
                }
                _ if started.elapsed() > timeout => return Err(Stop::Failed(format!("{id} did not stabilize."))),
                _ => self.pause().await?,
            }
        }
    }

    /// See [`Stack::resource_name`].
    pub fn name(&self, kind: &Kind, properties: &Properties) -> String {
        self.stack.resource_name(&self.resource, kind, properties)
    }
}

impl Stack {
    /// The name in the template, or a generated one: `STACK-RESOURCE-SUFFIX`.
    pub fn resource_name(&self, deployed: &StackResource, kind: &Kind, properties: &Properties) -> String {
        let given =
            kind.naming.as_ref().and_then(|naming| breakwater_templates::text(properties.get(naming.property)?));
        let default_naming = Naming { property: "", chars_max: 255, is_lowercase: false };
        // SNS requires the suffix.
        let suffix = if kinds::is_set(properties, "FifoTopic") { ".fifo" } else { "" };
        // The name of a load balancer must not begin with `internal-`.
        let stack = match kind.service {
            "elasticloadbalancing" => self.name.chars().take(BALANCER_STACK_CHARS).collect(),
            _ => self.name.clone(),
        };
        given.unwrap_or_else(|| new_name(&stack, deployed, kind.naming.as_ref().unwrap_or(&default_naming), suffix))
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
