//! Executes the creation, update or deletion of one stack.
//!
//! Every step is recorded before and after it is executed, so that another leader can resume. A step that may already
//! have been executed is checked first, or is idempotent.

use crate::context::STORE_TIMEOUT;
use crate::environment::{Environment, RegionState, mirrored, texts, values};
use crate::prelude::*;
use crate::record::Output;
use crate::stacks::archive;
use crate::{imports, masking, outputs};
use breakwater_meta::Txn;
use breakwater_meta::records::from_stored;
use breakwater_resources::{Leadership, TaskError};
use breakwater_templates::{Budget, Scope, Template, TemplateError};
use tokio::time::Instant;

/// The limit of all resource properties of a stack. A record also holds those of replaced resources.
const PROPERTIES_BYTES_MAX: usize = 256 << 10;

/// Why an operation stopped.
pub enum Stop {
    /// The record was changed by another request, or the control store is unavailable. A new worker resumes from the
    /// record.
    Retry,
    Failed(String),
}

impl From<TemplateError> for Stop {
    fn from(e: TemplateError) -> Stop {
        Stop::Failed(e.0)
    }
}

pub struct Execution {
    pub ctx: Arc<Context>,
    leadership: Leadership,
    pub client: Client,
    key: Vec<u8>,
    revision: u64,
    pub stack: Stack,
    /// Values that must not appear in events.
    secrets: Vec<String>,
}

impl Execution {
    /// Executes until the stack reaches a final state, or this node is no longer the leader.
    pub async fn run(ctx: Arc<Context>, leadership: Leadership, key: Vec<u8>) -> Result<(), TaskError> {
        let Some(entry) = ctx.meta.get(&key, Instant::now() + STORE_TIMEOUT).await? else { return Ok(()) };
        let stack: Stack = from_stored(&entry.value).map_err(TaskError::other)?;
        let client = ctx.client(stack.caller.principal());
        let plans = [Some(&stack.plan), stack.previous_plan.as_ref()];
        let secrets = plans.into_iter().flatten().flat_map(masking::secrets_of).collect();
        let mut execution = Execution { ctx, leadership, client, key, revision: entry.mod_revision, stack, secrets };
        while execution.stack.is_in_progress() {
            match execution.advance().await {
                Ok(()) => {}
                Err(Stop::Retry) => return Ok(()),
                Err(Stop::Failed(reason)) => {
                    return Err(TaskError::other(format!("failed to store the stack: {reason}")));
                }
            }
        }
        tracing::info!(stack = execution.stack.name, status = execution.stack.status, "stack operation finished");
        Ok(())
    }

    fn now(&self) -> i64 {
        self.ctx.clock.unix_ms()
    }

    /// Whether this node is no longer the leader, or the stack was changed by another request.
    pub fn is_interrupted(&self) -> bool {
        let mirrored = self.ctx.mirror.get(&self.key);
        !self.leadership.is_leader() || mirrored.is_some_and(|entry| entry.mod_revision > self.revision)
    }

    /// Whether the creation has taken longer than its `TimeoutInMinutes`.
    pub fn is_timed_out(&self) -> bool {
        let has_passed = |minutes: u32| self.now() - self.stack.started_unix_ms > i64::from(minutes) * 60_000;
        self.stack.status == "CREATE_IN_PROGRESS" && self.stack.timeout_minutes.is_some_and(has_passed)
    }

    pub fn is_rollback(&self) -> bool {
        self.stack.status == "UPDATE_ROLLBACK_IN_PROGRESS"
    }

    /// Stores the stack together with its events.
    async fn save(&mut self, mut ops: Vec<Op>) -> Result<(), Stop> {
        if !self.leadership.is_leader() {
            return Err(Stop::Retry);
        }
        ops.push(put(self.key.clone(), &self.stack).map_err(|e| Stop::Failed(e.message.into_owned()))?);
        self.write(ops).await
    }

    async fn write(&mut self, ops: Vec<Op>) -> Result<(), Stop> {
        let unchanged = Compare::ModRevision(self.key.clone(), self.revision);
        let txn = Txn { compares: vec![unchanged], success: ops, failure: vec![] };
        match self.ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await {
            Ok(outcome) if outcome.succeeded => {
                self.revision = outcome.revision;
                Ok(())
            }
            _ => Err(Stop::Retry),
        }
    }

    async fn set_status(&mut self, status: &str, reason: impl Into<String>) -> Result<(), Stop> {
        let reason = masking::masked(&self.secrets, reason.into());
        (self.stack.status, self.stack.reason) = (status.to_owned(), reason);
        let event = self.stack.event(self.now()).map_err(|_| Stop::Retry)?;
        self.save(vec![event]).await
    }

    /// Records the new status of a resource.
    pub async fn set_resource_status(
        &mut self,
        index: usize,
        status: &str,
        reason: impl Into<String>,
    ) -> Result<(), Stop> {
        let (now, reason) = (self.now(), masking::masked(&self.secrets, reason.into()));
        let deployed = &mut self.stack.resources[index];
        (deployed.status, deployed.reason, deployed.changed_unix_ms) = (status.to_owned(), reason, now);
        let deployed = &self.stack.resources[index];
        let event = self
            .stack
            .resource_event(deployed, masking::masked_properties(&self.secrets, deployed))
            .map_err(|_| Stop::Retry)?;
        self.save(vec![event]).await
    }

    /// Executes the current state, and enters the next one.
    async fn advance(&mut self) -> Result<(), Stop> {
        match self.stack.status.as_str() {
            "CREATE_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.set_status("CREATE_COMPLETE", "").await,
                Err(Stop::Failed(reason)) if self.stack.on_failure == "DO_NOTHING" => {
                    self.set_status("CREATE_FAILED", reason).await
                }
                Err(Stop::Failed(reason)) if self.stack.on_failure == "DELETE" => {
                    self.set_status("DELETE_IN_PROGRESS", reason).await
                }
                Err(Stop::Failed(reason)) => {
                    self.set_status("ROLLBACK_IN_PROGRESS", format!("{reason} Rollback requested by user.")).await
                }
                Err(stop) => Err(stop),
            },
            "ROLLBACK_IN_PROGRESS" => match self.remove(|_| true).await {
                Ok(()) => self.set_status("ROLLBACK_COMPLETE", "").await,
                Err(Stop::Failed(reason)) => self.set_status("ROLLBACK_FAILED", reason).await,
                Err(stop) => Err(stop),
            },
            "UPDATE_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.set_status("UPDATE_COMPLETE_CLEANUP_IN_PROGRESS", "").await,
                Err(Stop::Failed(reason)) => {
                    self.restore_previous_plan();
                    self.set_status("UPDATE_ROLLBACK_IN_PROGRESS", reason).await
                }
                Err(stop) => Err(stop),
            },
            "UPDATE_ROLLBACK_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.set_status("UPDATE_ROLLBACK_COMPLETE_CLEANUP_IN_PROGRESS", "").await,
                Err(Stop::Failed(reason)) => self.set_status("UPDATE_ROLLBACK_FAILED", reason).await,
                Err(stop) => Err(stop),
            },
            "DELETE_IN_PROGRESS" => match self.remove(|_| true).await {
                Ok(()) => self.finish_deletion().await,
                Err(Stop::Failed(reason)) => self.set_status("DELETE_FAILED", reason).await,
                Err(stop) => Err(stop),
            },
            status => {
                let done = status.replace("_CLEANUP_IN_PROGRESS", "");
                match self.remove(|deployed| deployed.is_obsolete).await {
                    Err(Stop::Retry) => Err(Stop::Retry),
                    // As in AWS, resources whose deletion fails here are no longer part of the stack.
                    _ => {
                        self.stack.resources.retain(|deployed| !deployed.is_obsolete);
                        self.set_status(&done, "").await
                    }
                }
            }
        }
    }

    async fn finish_deletion(&mut self) -> Result<(), Stop> {
        let now = self.now();
        (self.stack.status, self.stack.reason) = ("DELETE_COMPLETE".to_owned(), String::new());
        let mut ops = vec![self.stack.event(now).map_err(|_| Stop::Retry)?];
        ops.extend(archive(&mut self.stack, now).map_err(|_| Stop::Retry)?);
        self.write(ops).await
    }

    /// Restores the previous template after a failed update. Replaced resources become current again.
    fn restore_previous_plan(&mut self) {
        let replaced: Vec<String> = self
            .stack
            .resources
            .iter()
            .filter(|deployed| deployed.is_obsolete)
            .map(|deployed| deployed.logical.clone())
            .collect();
        for deployed in &mut self.stack.resources {
            deployed.is_obsolete = !deployed.is_obsolete && replaced.contains(&deployed.logical);
        }
        self.stack.plan = self.stack.previous_plan.take().unwrap_or_default();
        self.stack.options = std::mem::take(&mut self.stack.previous_options);
    }

    /// Creates and updates resources as the template requires. Removed ones are only marked, and deleted during the
    /// cleanup.
    async fn build(&mut self) -> Result<(), Stop> {
        let template = Template::read_stored(&self.stack.plan.template)?;
        let texts = texts(&self.client, &template, &self.stack.plan).await?;
        let parameters = values(&template, &texts);
        let region = RegionState::of(&self.ctx, &mirrored(&self.ctx, &self.stack.scope));
        self.stack.description.clone_from(&template.description);
        let order = template.order()?;
        let (mut desired, mut bytes, budget) = (Vec::new(), 0, Budget::default());
        for name in &order {
            let resource = &template.resources[name];
            let properties = {
                let environment = Environment::new(&self.stack, &region);
                let scope = Scope::with_budget(&template, &parameters, &environment, &budget);
                if !scope.holds(resource.condition.as_deref())? {
                    continue;
                }
                scope.properties(resource)?
            };
            bytes += Value::Object(properties.clone()).to_string().len();
            if bytes > PROPERTIES_BYTES_MAX {
                let message = format!("The resources' properties have more than {PROPERTIES_BYTES_MAX} bytes.");
                return Err(Stop::Failed(message));
            }
            if self.is_timed_out() {
                return Err(Stop::Failed("Stack creation time exceeded the specified timeout.".to_owned()));
            }
            desired.push(name);
            self.reconcile(resource, properties).await?;
        }
        for deployed in &mut self.stack.resources {
            deployed.is_obsolete |= !desired.contains(&&deployed.logical);
        }
        let position = |deployed: &StackResource| order.iter().position(|name| *name == deployed.logical);
        self.stack.resources.sort_by_key(|deployed| (!deployed.is_obsolete, position(deployed)));
        let outputs = {
            let environment = Environment::new(&self.stack, &region);
            outputs::of(&template, &Scope::with_budget(&template, &parameters, &environment, &budget))?
        };
        let duplicate =
            outputs.iter().filter_map(|output| region.exporter(output.export.as_ref()?, &self.stack)).next();
        if let Some((export, stack)) = duplicate {
            return Err(Stop::Failed(format!("Export with name {export} is already exported by stack {stack}.")));
        }
        if !self.is_rollback() {
            self.check_exports(&outputs).await?;
        }
        self.stack.outputs = outputs;
        Ok(())
    }

    /// Refuses to remove or change an export that another stack imports.
    async fn check_exports(&self, outputs: &[Output]) -> Result<(), Stop> {
        let value =
            |export: &String| outputs.iter().find(|new| new.export.as_ref() == Some(export)).map(|new| &new.value);
        let exports = self.stack.outputs.iter().filter_map(|old| Some((old.export.as_ref()?, &old.value)));
        let changed: Vec<&String> =
            exports.filter(|(export, old)| value(export) != Some(*old)).map(|(export, _)| export).collect();
        if changed.is_empty() {
            return Ok(());
        }
        match imports::first_in_use(&self.ctx, &mirrored(&self.ctx, &self.stack.scope), &self.stack, &changed).await {
            None => Ok(()),
            Some((export, importer)) => {
                let verb = if value(&export).is_some() { "updated" } else { "deleted" };
                Err(Stop::Failed(format!("Export {export} cannot be {verb} as it is in use by {importer}")))
            }
        }
    }
}
