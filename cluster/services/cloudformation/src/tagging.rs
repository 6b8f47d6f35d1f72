//! Gives a resource its own tags and those of its stack.
//!
//! A service's refusal of the resource's own tags fails the resource. If it refuses only the stack's, the resource goes
//! without them, and its event says so. The system tags travel beside the creation's request, so nothing refuses them.

use crate::prelude::*;
use crate::record::ResourceDetails;
use crate::worker::Worker;
use breakwater_descriptions::stack::{Comparison, Properties, Stop, is_missing};
use breakwater_descriptions::tags::{TagChange, described_tags, merge_tags, read_tags};
use breakwater_descriptions::{Form, ResourceType, Tagging};
use breakwater_resources::{Attempted, Tags};
use breakwater_types::formats::INTEGRITY;

impl Stack {
    /// The tags that the current update or rollback takes from a resource, if they aren't those of the plan.
    fn outdated_tags(&self, details: Option<&ResourceDetails>) -> Option<&Tags> {
        let outdated = match self.status.as_str() {
            "UPDATE_IN_PROGRESS" => self.previous_plan.as_ref().map(|plan| &plan.tags),
            "UPDATE_ROLLBACK_IN_PROGRESS" if self.has_tagged(details) => self.update.failed_tags.as_ref(),
            _ => None,
        };
        outdated.filter(|tags| **tags != self.plan.tags)
    }

    /// Whether the current operation has begun to tag a resource, and its rollback hasn't undone that.
    pub fn has_tagged(&self, details: Option<&ResourceDetails>) -> bool {
        details.is_some_and(|details| details.tagged_by == Some(self.started_unix_ms))
    }

    /// Whether a complete resource must be updated because of the stack's tags.
    pub fn must_retag(&self, kind: &ResourceType, resource: &StackResource) -> bool {
        let details = self.details.get(&resource.suffix);
        let is_done = !self.is_rollback() && self.has_tagged(details);
        kind.stack_tagging().is_some() && self.outdated_tags(details).is_some() && !is_done
    }
}

fn without_stack_tags(reason: &str) -> String {
    format!("The stack's tags were not applied to the resource: {reason}")
}

/// Whether a status reason may come from the tags of a request. KMS, for one, doesn't name the action that it denies.
fn may_be_about_tags(reason: &str) -> bool {
    let reason = reason.to_lowercase();
    let words = ["tag", "accessdenied", "unauthorized", "authorizationerror"];
    reason.contains("status code: 4") && words.iter().any(|word| reason.contains(word))
}

impl Worker {
    /// A rollback can undo the stack's tags only from format 8 on.
    fn with_stack_tags(&self, of_stack: &Tags, own: &Tags) -> Tags {
        merge_tags(&self.ctx.if_storable(of_stack.clone()), own)
    }

    /// Notes that this operation tags the resource. Call it before the resource's first status is stored.
    pub fn begin_tagging(&mut self) {
        if !self.stack.is_rollback() {
            self.details.tagged_by = Some(self.stack.started_unix_ms);
        }
    }

    /// Returns None while there may be nodes that treat system tags like any others.
    fn system_tags(&self) -> Option<Tags> {
        let values =
            [("stack-name", &self.stack.name), ("stack-id", &self.stack.arn()), ("logical-id", &self.resource.logical)];
        let tags = values.into_iter().map(|(name, value)| (format!("aws:cloudformation:{name}"), value.clone()));
        self.ctx.require(INTEGRITY, "A system tag").is_ok().then(|| tags.collect())
    }

    /// Creates a resource with its tags, so that policies can require them. Returns its attributes, and a notice.
    pub async fn create_tagged(
        &mut self,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Result<(Value, String), Stop> {
        self.set_system_tags(kind.tagging.and_then(|_| self.system_tags()));
        let outcome = self.create_with_user_tags(kind, properties).await;
        self.set_system_tags(None);
        outcome
    }

    async fn create_with_user_tags(
        &mut self,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Result<(Value, String), Stop> {
        let Some(tagging) = kind.stack_tagging() else {
            return Ok((self.create_and_wait(kind, properties).await?, String::new()));
        };
        let with = |tags: &Tags| {
            let mut tagged = properties.clone();
            tagged.extend((!tags.is_empty()).then(|| ("Tags".to_owned(), tagging.at_creation(tags, &properties))));
            tagged
        };
        let own = tagging.own(&properties);
        let all = self.with_stack_tags(&self.stack.plan.tags, &own);
        self.begin_tagging();
        match self.create_and_wait(kind, with(&all)).await {
            Err(Stop::Failed(reason)) if all != own && may_be_about_tags(&reason) => {
                Ok((self.create_and_wait(kind, with(&own)).await?, without_stack_tags(&reason)))
            }
            outcome => Ok((outcome?, String::new())),
        }
    }

    /// Changes the tags of a resource, and returns a notice. Sets `is_changed` once a call may have changed them.
    pub async fn update_tags(
        &self,
        kind: &ResourceType,
        comparison: &Comparison,
        is_changed: &mut bool,
    ) -> Result<String, Stop> {
        let Some(tagging) = kind.stack_tagging() else { return Ok(String::new()) };
        let [old, new] = [&comparison.old, &comparison.new].map(|properties| tagging.own(&properties.effective));
        let (of_stack, outdated) = (&self.stack.plan.tags, self.stack.outdated_tags(Some(&self.details)));
        let (all_old, all_new) =
            (self.with_stack_tags(outdated.unwrap_or(of_stack), &old), self.with_stack_tags(of_stack, &new));
        let (mut own, mut all) = (TagChange::between(&old, &new), TagChange::between(&all_old, &all_new));
        if outdated.is_some() && !self.stack.is_rollback() {
            // Earlier releases didn't pass the stack's tags on, so the unchanged ones may be missing too.
            all.added.extend(all_new.into_iter().filter(|(key, _)| !new.contains_key(key)));
        }
        if tagging.form == Form::Group {
            own.added.clear();
            all.added.retain(|key, _| !new.contains_key(key));
        }
        let failed = |e: AwsError| kind.failure(&e);
        match self.change_tags(kind, tagging, &all, &all_old, is_changed).await {
            Err(e) if e.status < 500 && all != own => {
                self.change_tags(kind, tagging, &own, &old, is_changed).await.map_err(failed)?;
                Ok(without_stack_tags(&kind.status_reason(&e)))
            }
            result => result.map(|()| String::new()).map_err(failed),
        }
    }

    async fn read_tags(&self, kind: &ResourceType, tagging: &Tagging, description: &Value) -> Result<Tags, AwsError> {
        let Some(query) = tagging.query(kind.service) else {
            return Ok(described_tags(description).unwrap_or_default());
        };
        match self.call(kind, query.operation, tagging.request_to_read(&self.resource.physical, description)).await {
            Ok(response) => Ok(query.result(&response).as_ref().map(read_tags).unwrap_or_default()),
            Err(e) if is_missing(&e) => Ok(Tags::new()),
            Err(e) => Err(e),
        }
    }

    /// `assumed` stands in for the current tags if the service needs them, and the stack may not read them.
    async fn change_tags(
        &self,
        kind: &ResourceType,
        tagging: &Tagging,
        change: &TagChange,
        assumed: &Tags,
        is_changed: &mut bool,
    ) -> Result<(), AwsError> {
        if *change == TagChange::default() {
            return Ok(());
        }
        let id = &self.resource.physical;
        let description = match self.describe(kind, id).await? {
            None if kind.find.is_some() && self.stack.is_rollback() => return Ok(()),
            None if kind.find.is_some() => {
                return Err(AwsError::new("NotFound", 404, format!("{id} not found.")));
            }
            description => description.unwrap_or_default(),
        };
        let current = match tagging.form {
            Form::Set => match self.read_tags(kind, tagging, &description).await {
                Ok(tags) => tags,
                Err(e) if e.status == 403 => assumed.clone(),
                Err(e) => return Err(e),
            },
            Form::List | Form::Kms | Form::Map | Form::Group => Tags::new(),
        };
        for step in self.unique(tagging.steps(id, &description, change, current)) {
            let Attempted { result, was_retried } = self.call_step(kind, &step).await;
            match result {
                Ok(_) => *is_changed = true,
                // The service refuses to remove the invalid key that has failed the update.
                Err(e) if self.stack.is_rollback() && step.operation == tagging.remove && is_invalid(&e) => {}
                Err(e) => {
                    *is_changed |= e.status >= 500 || was_retried;
                    return Err(e);
                }
            }
        }
        Ok(())
    }
}

fn is_invalid(e: &AwsError) -> bool {
    ["Invalid", "Validation", "TagException"].iter().any(|word| e.code.contains(word))
}
