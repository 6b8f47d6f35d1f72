//! Creates and replaces the resources of a stack.

use crate::calls::{is_missing, reason};
use crate::comparison::{Comparison, notice, refusal};
use crate::execution::{Execution, Stop};
use crate::kinds::{self, Id, Kind, Naming};
use crate::prelude::*;
use crate::properties::Interpreted;
use breakwater_templates::Resource;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The polling interval.
pub const LOOK: Duration = Duration::from_millis(250);
/// The timeout for a resource to become ready, or to be deleted.
pub const READY: Duration = Duration::from_secs(3_600);
/// The timeout for a new resource to appear.
const SHOWN: Duration = Duration::from_secs(60);
/// The length of the random suffix of generated names.
const SUFFIX_CHARS: usize = 12;

impl Execution {
    /// Creates, updates or replaces one resource, or leaves it unchanged.
    pub async fn settle(&mut self, resource: &Resource, properties: Map<String, Value>) -> Result<(), Stop> {
        let kind = kinds::find(&resource.kind)
            .ok_or_else(|| Stop::Failed(format!("Unrecognized resource types: [{}]", resource.kind)))?;
        let at = self.stack.resources.iter().position(|made| made.logical == resource.name && !made.is_former);
        let deletion_policy = resource.deletion_policy.clone().unwrap_or_default();
        let replace_policy = resource.replace_policy.clone().unwrap_or_default();
        let is_rollback = self.is_rollback();
        if let Some(at) = at {
            let made = &mut self.stack.resources[at];
            made.deletion_policy.clone_from(&deletion_policy);
            made.replace_policy.clone_from(&replace_policy);
            match made.status.as_str() {
                _ if made.kind != resource.kind => {}
                "CREATE_IN_PROGRESS" => return self.create(at, kind, properties, true).await,
                "CREATE_FAILED" => {}
                status => {
                    let comparison = Comparison::new(kind, &made.properties(), &properties);
                    if comparison.changes.is_empty() && status.ends_with("_COMPLETE") {
                        made.properties = Value::Object(properties).to_string();
                        return Ok(());
                    }
                    if is_rollback || !comparison.is_replacement() {
                        return self.update(at, kind, comparison, properties).await;
                    }
                }
            }
            made.is_former = true;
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
            is_former: false,
            suffix: Uuid::new_v4().simple().to_string()[..SUFFIX_CHARS].to_uppercase(),
            may_exist: false,
        });
        self.create(self.stack.resources.len() - 1, kind, properties, false).await
    }

    /// Records the failure of a resource, and returns the stack's status reason.
    pub async fn fail(&mut self, at: usize, verb: &str, why: String) -> Result<(), Stop> {
        let logical = self.stack.resources[at].logical.clone();
        self.note(at, &format!("{}_FAILED", verb.to_uppercase()), why).await?;
        Err(Stop::Failed(format!("The following resource(s) failed to {verb}: [{logical}].")))
    }

    /// See [`Kind::planned_id`].
    pub fn planned_id(&self, at: usize, kind: &Kind, properties: &Map<String, Value>) -> Option<String> {
        kind.planned_id(&self.stack.scope, &self.name(at, kind, properties), properties)
    }

    /// `is_begun`: an earlier attempt may have created the resource.
    async fn create(
        &mut self,
        at: usize,
        kind: &'static Kind,
        given: Map<String, Value>,
        is_begun: bool,
    ) -> Result<(), Stop> {
        let given = Interpreted::new(kind, &given);
        if let Some(why) = refusal(&self.stack.resources[at].logical, given.findings.iter()) {
            return self.fail(at, "create", why).await;
        }
        let notice = notice(&given, std::iter::empty());
        let mut properties = given.effective;
        let name = self.name(at, kind, &properties);
        if let Some(naming) = &kind.naming {
            properties.insert(naming.property.to_owned(), name.clone().into());
        }
        if !is_begun {
            // An existing resource doesn't belong to the stack.
            let there = match self.planned_id(at, kind, &properties) {
                Some(id) => self.look(kind, &id).await,
                None => Ok(None),
            };
            match there {
                Ok(None) => {}
                Ok(Some(_)) => {
                    return self.fail(at, "create", format!("{name} already exists in this account.")).await;
                }
                Err(e) => return self.fail(at, "create", reason(kind, &e)).await,
            }
            self.stack.resources[at].may_exist = true;
            self.note(at, "CREATE_IN_PROGRESS", "").await?;
        }
        match self.make(at, kind, &name, properties, is_begun).await {
            Ok(attributes) => {
                self.stack.resources[at].attributes = attributes.to_string();
                self.note(at, "CREATE_COMPLETE", notice).await
            }
            Err(Stop::Failed(why)) => self.fail(at, "create", why).await,
            Err(stop) => Err(stop),
        }
    }

    async fn make(
        &mut self,
        at: usize,
        kind: &'static Kind,
        name: &str,
        mut properties: Map<String, Value>,
        is_begun: bool,
    ) -> Result<Value, Stop> {
        let failed = |e: AwsError| Stop::Failed(reason(kind, &e));
        let is_made = !self.stack.resources[at].physical.is_empty();
        let planned = self.planned_id(at, kind, &properties);
        let is_prepared = !is_made || !(kind.complete)(name, &properties).is_empty();
        if let Some((operation, request)) = (kind.prepare)(&properties).filter(|_| is_prepared) {
            let answer = self.calls.make(kind, operation, request).await.map_err(failed)?;
            (kind.prepared)(&mut properties, &answer);
        }
        if !is_made {
            let answer = match (kind.create)(&properties) {
                None => Value::Null,
                Some((operation, request)) => match self.calls.make(kind, operation, request).await {
                    Ok(answer) => answer,
                    Err(e) => {
                        let may_exist = is_begun || self.calls.is_repeated.load(Ordering::Relaxed);
                        let there = match planned.as_ref().filter(|_| may_exist) {
                            Some(id) => self.look(kind, id).await,
                            None => Ok(None),
                        };
                        if !matches!(there, Ok(Some(_))) {
                            self.stack.resources[at].may_exist = e.status >= 500;
                            return Err(failed(e));
                        }
                        tracing::info!(name, error = %e, "the resource was created by an earlier attempt whose response was lost");
                        Value::Null
                    }
                },
            };
            let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or(name).to_owned();
            self.stack.resources[at].physical = match kind.id {
                Id::Created(pointer) => text(answer.pointer(pointer)),
                Id::Shown(pointer) => {
                    text(self.look(kind, name).await.map_err(failed)?.unwrap_or_default().pointer(pointer))
                }
                Id::Name | Id::Arn(_) | Id::Given(_) => planned.unwrap_or_else(|| name.to_owned()),
            };
            self.note(at, "CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
        }
        let id = self.stack.resources[at].physical.clone();
        self.ready(kind, &id).await?;
        for (operation, request) in (kind.complete)(&id, &properties) {
            self.calls.make(kind, operation, request).await.map_err(failed)?;
        }
        self.ready(kind, &id).await
    }

    /// The description of a resource; `None` if it doesn't exist, or if its type has no such operation.
    pub async fn look(&self, kind: &Kind, id: &str) -> Result<Option<Value>, AwsError> {
        let Some((operation, request)) = (kind.find)(id) else { return Ok(None) };
        match self.calls.make(kind, operation, request).await {
            Ok(answer) => Ok(answer.pointer(kind.found).cloned()),
            Err(e) if is_missing(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Waits until a resource is ready, and returns its attributes.
    pub async fn ready(&self, kind: &Kind, id: &str) -> Result<Value, Stop> {
        let begun = Instant::now();
        if (kind.find)(id).is_none() {
            return Ok((kind.attributes)(id, &Value::Null));
        }
        loop {
            let shown = self.look(kind, id).await.map_err(|e| Stop::Failed(reason(kind, &e)))?;
            let patience = if shown.is_some() { READY } else { SHOWN };
            match shown {
                Some(shown) if (kind.is_ready)(&shown) => return Ok((kind.attributes)(id, &shown)),
                Some(shown) if (kind.is_failed)(&shown) => return Err(Stop::Failed(format!("{id} has failed."))),
                _ if self.is_over() => return Err(Stop::Again),
                _ if begun.elapsed() > patience => return Err(Stop::Failed(format!("{id} did not stabilize."))),
                _ => tokio::time::sleep(LOOK).await,
            }
        }
    }

    /// The name in the template, or a generated one: `STACK-RESOURCE-SUFFIX`.
    fn name(&self, at: usize, kind: &Kind, properties: &Map<String, Value>) -> String {
        let made = &self.stack.resources[at];
        let given =
            kind.naming.as_ref().and_then(|naming| breakwater_templates::text(properties.get(naming.property)?));
        let most = Naming { property: "", chars_max: 255, is_lower: false };
        // SNS requires the suffix.
        let suffix = if kinds::is_set(properties, "FifoTopic") { ".fifo" } else { "" };
        given.unwrap_or_else(|| new_name(&self.stack.name, made, kind.naming.as_ref().unwrap_or(&most), suffix))
    }
}

/// Stack names and logical ids are ASCII.
fn new_name(stack: &str, made: &StackResource, naming: &Naming, suffix: &str) -> String {
    let room = naming.chars_max.saturating_sub(made.suffix.len() + suffix.len() + 1);
    let begin: String = format!("{stack}-{}", made.logical).chars().take(room).collect();
    let name = format!("{}-{}{suffix}", begin.trim_end_matches('-'), made.suffix);
    match (naming.is_lower, naming.property) {
        // KMS requires the prefix.
        (_, "AliasName") => format!("alias/{name}"),
        (true, _) => name.to_lowercase(),
        (false, _) => name,
    }
}
