//! Creates and replaces the resources of a stack.

use crate::calls::{is_missing, status_reason};
use crate::comparison::{Comparison, notice, refusal};
use crate::execution::{Execution, Stop};
use crate::kinds::{self, Id, Kind, Naming};
use crate::prelude::*;
use crate::properties::Interpreted;
use breakwater_resources::Attempted;
use breakwater_templates::Resource;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout for a resource to become ready, or to be deleted.
pub const STABILIZE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The timeout for a new resource to appear.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of the random suffix of generated names.
const SUFFIX_CHARS: usize = 12;

impl Execution {
    /// Creates, updates or replaces one resource, or leaves it unchanged.
    pub async fn reconcile(&mut self, resource: &Resource, properties: Map<String, Value>) -> Result<(), Stop> {
        let kind = kinds::find(&resource.kind)
            .ok_or_else(|| Stop::Failed(format!("Unrecognized resource types: [{}]", resource.kind)))?;
        let index =
            self.stack.resources.iter().position(|deployed| deployed.logical == resource.name && !deployed.is_obsolete);
        let deletion_policy = resource.deletion_policy.clone().unwrap_or_default();
        let replace_policy = resource.replace_policy.clone().unwrap_or_default();
        let is_rollback = self.is_rollback();
        if let Some(index) = index {
            let deployed = &mut self.stack.resources[index];
            deployed.deletion_policy.clone_from(&deletion_policy);
            deployed.replace_policy.clone_from(&replace_policy);
            match deployed.status.as_str() {
                _ if deployed.kind != resource.kind => {}
                "CREATE_IN_PROGRESS" => return self.create(index, kind, properties, true).await,
                "CREATE_FAILED" => {}
                status => {
                    let comparison = Comparison::new(kind, &deployed.properties(), &properties);
                    if comparison.changes.is_empty() && status.ends_with("_COMPLETE") {
                        deployed.properties = Value::Object(properties).to_string();
                        return Ok(());
                    }
                    if is_rollback || !comparison.is_replacement() {
                        return self.update(index, kind, comparison, properties).await;
                    }
                }
            }
            deployed.is_obsolete = true;
        }
        self.stack.resources.push(StackResource {
            logical: resource.name.clone(),
            kind: resource.kind.clone(),
            physical: String::new(),
            status: String::new(),
            reason: String::new(),
            changed_unix_ms: 0,
            properties: Value::Object(properties.clone()).to_string(),
            attributes: "{}".to_owned(),
            deletion_policy,
            replace_policy,
            is_obsolete: false,
            suffix: Uuid::new_v4().simple().to_string()[..SUFFIX_CHARS].to_uppercase(),
            may_exist: false,
        });
        self.create(self.stack.resources.len() - 1, kind, properties, false).await
    }

    /// Records the failure of a resource, and returns the stack's status reason.
    pub async fn fail(&mut self, index: usize, verb: &str, reason: String) -> Result<(), Stop> {
        let logical = self.stack.resources[index].logical.clone();
        self.set_resource_status(index, &format!("{}_FAILED", verb.to_uppercase()), reason).await?;
        Err(Stop::Failed(format!("The following resource(s) failed to {verb}: [{logical}].")))
    }

    /// See [`Kind::planned_id`].
    pub fn planned_id(&self, index: usize, kind: &Kind, properties: &Map<String, Value>) -> Option<String> {
        kind.planned_id(&self.stack.scope, &self.name(index, kind, properties), properties)
    }

    /// If `is_resumed`, an earlier attempt may have created the resource.
    async fn create(
        &mut self,
        index: usize,
        kind: &'static Kind,
        given: Map<String, Value>,
        is_resumed: bool,
    ) -> Result<(), Stop> {
        let given = Interpreted::new(kind, &given);
        if let Some(reason) = refusal(&self.stack.resources[index].logical, given.findings.iter()) {
            return self.fail(index, "create", reason).await;
        }
        let notice = notice(&given, std::iter::empty());
        let mut properties = given.effective;
        let name = self.name(index, kind, &properties);
        if let Some(naming) = &kind.naming {
            properties.insert(naming.property.to_owned(), name.clone().into());
        }
        if !is_resumed {
            // An existing resource doesn't belong to the stack.
            let existing = match self.planned_id(index, kind, &properties) {
                Some(id) => self.describe(kind, &id).await,
                None => Ok(None),
            };
            match existing {
                Ok(None) => {}
                Ok(Some(_)) => {
                    return self.fail(index, "create", format!("{name} already exists in this account.")).await;
                }
                Err(e) => return self.fail(index, "create", status_reason(kind, &e)).await,
            }
            self.stack.resources[index].may_exist = true;
            self.set_resource_status(index, "CREATE_IN_PROGRESS", "").await?;
        }
        match self.create_and_wait(index, kind, &name, properties, is_resumed).await {
            Ok(attributes) => {
                self.stack.resources[index].attributes = attributes.to_string();
                self.set_resource_status(index, "CREATE_COMPLETE", notice).await
            }
            Err(Stop::Failed(reason)) => self.fail(index, "create", reason).await,
            Err(stop) => Err(stop),
        }
    }

    async fn create_and_wait(
        &mut self,
        index: usize,
        kind: &'static Kind,
        name: &str,
        mut properties: Map<String, Value>,
        is_resumed: bool,
    ) -> Result<Value, Stop> {
        let failed = |e: AwsError| Stop::Failed(status_reason(kind, &e));
        let is_created = !self.stack.resources[index].physical.is_empty();
        let planned = self.planned_id(index, kind, &properties);
        let is_prepared = !is_created || !(kind.complete)(name, &properties).is_empty();
        if let Some((operation, request)) = (kind.prepare)(&properties).filter(|_| is_prepared) {
            let response = self.call(kind, operation, request).await.map_err(failed)?;
            (kind.check_prepared)(&properties, &response).map_err(|reason| Stop::Failed(reason.to_owned()))?;
            (kind.add_prepared)(&mut properties, &response);
        }
        if !is_created {
            let response = match (kind.create)(&properties) {
                None => Value::Null,
                Some((operation, request)) => match self.attempt(kind, operation, request).await {
                    Attempted { result: Ok(response), .. } => response,
                    Attempted { result: Err(e), was_retried } => {
                        let may_exist = is_resumed || was_retried;
                        let existing = match planned.as_ref().filter(|_| may_exist) {
                            Some(id) => self.describe(kind, id).await,
                            None => Ok(None),
                        };
                        if !matches!(existing, Ok(Some(_))) {
                            self.stack.resources[index].may_exist = e.status >= 500;
                            return Err(failed(e));
                        }
                        tracing::info!(name, error = %e, "an earlier attempt created the resource");
                        Value::Null
                    }
                },
            };
            let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or(name).to_owned();
            self.stack.resources[index].physical = match kind.id {
                Id::Created(pointer) => text(response.pointer(pointer)),
                Id::Described(pointer) => {
                    text(self.describe(kind, name).await.map_err(failed)?.unwrap_or_default().pointer(pointer))
                }
                Id::Name | Id::Arn(_) | Id::Given(_) => planned.unwrap_or_else(|| name.to_owned()),
            };
            self.set_resource_status(index, "CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
        }
        let id = self.stack.resources[index].physical.clone();
        self.wait_until_ready(kind, &id).await?;
        for (operation, request) in (kind.complete)(&id, &properties) {
            self.call(kind, operation, request).await.map_err(failed)?;
        }
        self.wait_until_ready(kind, &id).await
    }

    /// The description of a resource; `None` if it doesn't exist, or if its type has no such operation.
    pub async fn describe(&self, kind: &Kind, id: &str) -> Result<Option<Value>, AwsError> {
        let Some((operation, request)) = (kind.find)(id) else { return Ok(None) };
        match self.call(kind, operation, request).await {
            Ok(response) => Ok(response.pointer(kind.description_pointer).cloned()),
            Err(e) if is_missing(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Waits until a resource is ready, and returns its attributes.
    pub async fn wait_until_ready(&self, kind: &Kind, id: &str) -> Result<Value, Stop> {
        let started = Instant::now();
        if (kind.find)(id).is_none() {
            return Ok((kind.attributes)(id, &Value::Null));
        }
        loop {
            let description = self.describe(kind, id).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
            let timeout = if description.is_some() { STABILIZE_TIMEOUT } else { APPEAR_TIMEOUT };
            match description {
                Some(description) if (kind.is_ready)(&description) => return Ok((kind.attributes)(id, &description)),
                Some(description) if (kind.is_failed)(&description) => {
                    return Err(Stop::Failed(format!("{id} has failed.")));
                }
                _ if self.is_interrupted() => return Err(Stop::Retry),
                _ if self.is_timed_out() => return Err(Stop::Failed("Resource creation cancelled".to_owned())),
                _ if started.elapsed() > timeout => return Err(Stop::Failed(format!("{id} did not stabilize."))),
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// The name in the template, or a generated one: `STACK-RESOURCE-SUFFIX`.
    fn name(&self, index: usize, kind: &Kind, properties: &Map<String, Value>) -> String {
        let deployed = &self.stack.resources[index];
        let given =
            kind.naming.as_ref().and_then(|naming| breakwater_templates::text(properties.get(naming.property)?));
        let default_naming = Naming { property: "", chars_max: 255, is_lowercase: false };
        // SNS requires the suffix.
        let suffix = if kinds::is_set(properties, "FifoTopic") { ".fifo" } else { "" };
        given.unwrap_or_else(|| {
            new_name(&self.stack.name, deployed, kind.naming.as_ref().unwrap_or(&default_naming), suffix)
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
