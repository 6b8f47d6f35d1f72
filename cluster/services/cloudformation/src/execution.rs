//! Executes the creation, update or deletion of one stack.
//!
//! Every step is recorded before and after it is executed, so that another leader can resume. A step that may already have been
//! executed is checked first, or is idempotent.

use crate::calls::Calls;
use crate::environment::{Environment, RegionState, mirrored, texts, values};
use crate::prelude::*;
use crate::record::Output;
use crate::stacks::end;
use crate::{imports, outputs, secrets};
use breakwater_meta::Txn;
use breakwater_meta::records::from_stored;
use breakwater_templates::{Budget, Scope, Template, TemplateError};
use std::time::Duration;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(10);
/// The limit of all resource properties of a stack. A record also holds those of replaced resources.
const PROPERTIES_BYTES_MAX: usize = 256 << 10;

/// Why an operation stopped.
pub enum Stop {
    /// The record was changed by another request, or the control store is unavailable. The keeper will retry from the record.
    Again,
    Failed(String),
}

impl From<TemplateError> for Stop {
    fn from(e: TemplateError) -> Stop {
        Stop::Failed(e.0)
    }
}

pub struct Execution {
    pub ctx: Arc<Context>,
    leads: Arc<dyn Fn() -> bool + Send + Sync>,
    pub calls: Calls,
    key: Vec<u8>,
    revision: u64,
    pub stack: Stack,
    /// Values that must not appear in events.
    secrets: Vec<String>,
}

impl Execution {
    /// Executes until the stack reaches a final state, or this node is no longer the leader.
    pub async fn begin(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>, key: Vec<u8>) {
        let Ok(Some(entry)) = ctx.meta.get(&key, Instant::now() + DEADLINE).await else { return };
        let Ok(stack) = from_stored::<Stack>(&entry.value) else {
            tracing::error!(key = %String::from_utf8_lossy(&key), "cannot read the record of a stack");
            return;
        };
        let calls = Calls::new(ctx.region.clone(), stack.caller.principal());
        let secrets = [Some(&stack.plan), stack.former.as_ref()].into_iter().flatten().flat_map(secrets::of).collect();
        let mut work = Execution { ctx, leads, calls, key, revision: entry.mod_revision, stack, secrets };
        while work.stack.is_under_way() {
            match work.go_on().await {
                Ok(()) => {}
                Err(Stop::Again) => return,
                Err(Stop::Failed(why)) => {
                    tracing::error!(stack = work.stack.name, why, "cannot store the state of a stack");
                    return;
                }
            }
        }
        tracing::info!(stack = work.stack.name, status = work.stack.status, "stack operation finished");
    }

    fn now(&self) -> i64 {
        self.ctx.clock.unix_ms()
    }

    /// Whether this node is no longer the leader, or the stack was changed by another request.
    pub fn is_over(&self) -> bool {
        let known = self.ctx.known.get(&self.key);
        !(self.leads)() || known.is_some_and(|entry| entry.mod_revision > self.revision)
    }

    pub fn is_rollback(&self) -> bool {
        self.stack.status == "UPDATE_ROLLBACK_IN_PROGRESS"
    }

    /// Stores the stack together with its events.
    async fn save(&mut self, mut ops: Vec<Op>) -> Result<(), Stop> {
        if !(self.leads)() {
            return Err(Stop::Again);
        }
        ops.push(put(self.key.clone(), &self.stack).map_err(|e| Stop::Failed(e.message.into_owned()))?);
        self.write(ops).await
    }

    async fn write(&mut self, ops: Vec<Op>) -> Result<(), Stop> {
        let unchanged = Compare::ModRevision(self.key.clone(), self.revision);
        let txn = Txn { compares: vec![unchanged], success: ops, failure: vec![] };
        match self.ctx.meta.txn(txn, Instant::now() + DEADLINE).await {
            Ok(outcome) if outcome.succeeded => {
                self.revision = outcome.revision;
                Ok(())
            }
            _ => Err(Stop::Again),
        }
    }

    async fn enter(&mut self, status: &str, reason: impl Into<String>) -> Result<(), Stop> {
        let reason = secrets::masked(&self.secrets, reason.into());
        (self.stack.status, self.stack.reason) = (status.to_owned(), reason);
        let event = self.stack.event(self.now()).map_err(|_| Stop::Again)?;
        self.save(vec![event]).await
    }

    /// Records the new status of a resource.
    pub async fn note(&mut self, at: usize, status: &str, reason: impl Into<String>) -> Result<(), Stop> {
        let (now, reason) = (self.now(), secrets::masked(&self.secrets, reason.into()));
        let made = &mut self.stack.resources[at];
        (made.status, made.reason, made.changed_unix_ms) = (status.to_owned(), reason, now);
        let made = &self.stack.resources[at];
        let event = self.stack.event_of(made, secrets::hidden(&self.secrets, made)).map_err(|_| Stop::Again)?;
        self.save(vec![event]).await
    }

    /// Executes the current state, and enters the next one.
    async fn go_on(&mut self) -> Result<(), Stop> {
        match self.stack.status.as_str() {
            "CREATE_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.enter("CREATE_COMPLETE", "").await,
                Err(Stop::Failed(why)) if self.stack.on_failure == "DO_NOTHING" => {
                    self.enter("CREATE_FAILED", why).await
                }
                Err(Stop::Failed(why)) if self.stack.on_failure == "DELETE" => {
                    self.enter("DELETE_IN_PROGRESS", why).await
                }
                Err(Stop::Failed(why)) => {
                    self.enter("ROLLBACK_IN_PROGRESS", format!("{why} Rollback requested by user.")).await
                }
                Err(stop) => Err(stop),
            },
            "ROLLBACK_IN_PROGRESS" => match self.remove(|_| true).await {
                Ok(()) => self.enter("ROLLBACK_COMPLETE", "").await,
                Err(Stop::Failed(why)) => self.enter("ROLLBACK_FAILED", why).await,
                Err(stop) => Err(stop),
            },
            "UPDATE_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.enter("UPDATE_COMPLETE_CLEANUP_IN_PROGRESS", "").await,
                Err(Stop::Failed(why)) => {
                    self.turn_back();
                    self.enter("UPDATE_ROLLBACK_IN_PROGRESS", why).await
                }
                Err(stop) => Err(stop),
            },
            "UPDATE_ROLLBACK_IN_PROGRESS" => match self.build().await {
                Ok(()) => self.enter("UPDATE_ROLLBACK_COMPLETE_CLEANUP_IN_PROGRESS", "").await,
                Err(Stop::Failed(why)) => self.enter("UPDATE_ROLLBACK_FAILED", why).await,
                Err(stop) => Err(stop),
            },
            "DELETE_IN_PROGRESS" => match self.remove(|_| true).await {
                Ok(()) => self.finish_deletion().await,
                Err(Stop::Failed(why)) => self.enter("DELETE_FAILED", why).await,
                Err(stop) => Err(stop),
            },
            status => {
                let done = status.replace("_CLEANUP_IN_PROGRESS", "");
                match self.remove(|made| made.is_former).await {
                    Err(Stop::Again) => Err(Stop::Again),
                    // As in AWS, resources whose deletion fails here are no longer part of the stack.
                    _ => {
                        self.stack.resources.retain(|made| !made.is_former);
                        self.enter(&done, "").await
                    }
                }
            }
        }
    }

    async fn finish_deletion(&mut self) -> Result<(), Stop> {
        let now = self.now();
        (self.stack.status, self.stack.reason) = ("DELETE_COMPLETE".to_owned(), String::new());
        let mut ops = vec![self.stack.event(now).map_err(|_| Stop::Again)?];
        ops.extend(end(&mut self.stack, now).map_err(|_| Stop::Again)?);
        self.write(ops).await
    }

    /// Restores the previous template after a failed update. Replaced resources become current again.
    fn turn_back(&mut self) {
        let replaced: Vec<String> =
            self.stack.resources.iter().filter(|made| made.is_former).map(|made| made.logical.clone()).collect();
        for made in &mut self.stack.resources {
            made.is_former = !made.is_former && replaced.contains(&made.logical);
        }
        self.stack.plan = self.stack.former.take().unwrap_or_default();
    }

    /// Creates and updates resources as the template requires. Removed ones are only marked, and deleted during the cleanup.
    async fn build(&mut self) -> Result<(), Stop> {
        let template = Template::read_stored(&self.stack.plan.template)?;
        let texts = texts(&self.calls, &template, &self.stack.plan).await?;
        let parameters = values(&template, &texts);
        let outside = RegionState::of(&self.ctx, &mirrored(&self.ctx, &self.stack.scope));
        self.stack.description.clone_from(&template.description);
        let order = template.order()?;
        let (mut wanted, mut bytes, budget) = (Vec::new(), 0, Budget::default());
        for name in &order {
            let resource = &template.resources[name];
            let properties = {
                let known = Environment::new(&self.stack, &outside);
                let scope = Scope::with_budget(&template, &parameters, &known, &budget);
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
            wanted.push(name);
            self.settle(resource, properties).await?;
        }
        for made in &mut self.stack.resources {
            made.is_former |= !wanted.contains(&&made.logical);
        }
        let place = |made: &StackResource| order.iter().position(|name| *name == made.logical);
        self.stack.resources.sort_by_key(|made| (!made.is_former, place(made)));
        let outputs = {
            let known = Environment::new(&self.stack, &outside);
            outputs::of(&template, &Scope::with_budget(&template, &parameters, &known, &budget))?
        };
        let taken = outputs.iter().filter_map(|output| outside.exporter(output.export.as_ref()?, &self.stack)).next();
        if let Some((export, stack)) = taken {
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
