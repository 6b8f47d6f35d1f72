//! Records the configurations of resources, and evaluates rules against them.
//!
//! Management events show which types of resources may have changed. Those are scanned at once, and again later,
//! because a database is created long after its call. All resources are also scanned and evaluated periodically,
//! regardless of events, and when a node becomes the leader.
//!
//! A pass only starts workers: one for each account that has something to do. A worker handles one type at a time, in
//! the order of its [`schedule`]. Workers take turns call by call ([`call_limit`]), so none waits for another's scan.

pub mod account;
mod call_limit;
mod changes;
pub mod index;
mod schedule;
mod worker;

use super::events;
use crate::context::PRINCIPAL;
use crate::prelude::*;
use crate::record::{RECORDER_KEY, Recorder};
use crate::writer::Term;
use account::report;
use breakwater_audit::AuditService;
use breakwater_meta::Entry;
use breakwater_resources::{Clients, Gateway, Pass, Scan, Task, TaskError};
use breakwater_types::Scope;
use call_limit::CallLimit;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use worker::Slot;

/// How often a pass checks for new events while a recorder is running. That check reads only memory.
const EVENTS_INTERVAL: Duration = Duration::from_millis(200);
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// The calls that the scans of all accounts have in progress: after a change, and otherwise.
const URGENT_CALLS_MAX: usize = 8;
const BACKGROUND_CALLS_MAX: usize = 4;

/// What the workers of all accounts share.
struct Shared {
    ctx: Arc<Context>,
    audit: Arc<AuditService>,
    urgent_clients: Clients,
    background_clients: Clients,
}

pub struct RecordResources(Arc<Shared>);

impl RecordResources {
    pub fn new(ctx: Arc<Context>, audit: Arc<AuditService>, gateway: &Arc<dyn Gateway>) -> RecordResources {
        let clients = |calls_max| Clients::new(Arc::new(CallLimit::new(gateway.clone(), calls_max)), PRINCIPAL);
        let (urgent_clients, background_clients) = (clients(URGENT_CALLS_MAX), clients(BACKGROUND_CALLS_MAX));
        RecordResources(Arc::new(Shared { ctx, audit, urgent_clients, background_clients }))
    }

    /// Finds the running recorders, unless nothing has been written to the control store since the last time.
    async fn refresh(&self, pass: &Pass, recorders: &mut Recorders) -> Result<(), TaskError> {
        let meta = &self.0.ctx.meta;
        let revision = Some(meta.revision(Instant::now() + STORE_TIMEOUT).await?);
        if revision == recorders.store_revision {
            return Ok(());
        }
        let (mut scan, mut running, mut unreadable) = (Scan::new(meta, RECORDER_KEY), HashMap::new(), Vec::new());
        while let Some((scope, entries)) = scan.next().await? {
            for entry in entries {
                match pass.decode::<Recorder>(&entry) {
                    Some(recorder) if recorder.record.is_recording => {
                        let slot = recorders.running.get(&scope).map(|(_, slot)| slot.clone()).unwrap_or_default();
                        slot.is_stale.store(true, Ordering::Relaxed);
                        running.insert(scope.clone(), (recorder, slot));
                    }
                    Some(_) => {}
                    None => unreadable.push(entry),
                }
            }
        }
        (recorders.running, recorders.unreadable, recorders.store_revision) = (running, unreadable, revision);
        Ok(())
    }
}

#[derive(Default)]
pub struct Recorders {
    running: HashMap<Scope, (Versioned<Recorder>, Arc<Slot>)>,
    unreadable: Vec<Entry>,
    store_revision: Option<u64>,
    refreshed: Option<Instant>,
}

impl Task for RecordResources {
    const NAME: &'static str = "config.record_resources";
    const INTERVAL: Duration = Duration::from_secs(2);
    type State = Recorders;

    async fn run_once(&self, pass: &Pass, recorders: &mut Recorders) -> Result<(), TaskError> {
        if recorders.refreshed.is_none_or(|last| last.elapsed() >= Self::INTERVAL) {
            self.refresh(pass, recorders).await?;
            recorders.refreshed = Some(Instant::now());
        }
        recorders.unreadable.iter().for_each(|entry| report::<Recorder>(pass, entry));
        let newest_event = events::newest(&self.0.audit);
        for (scope, (recorder, slot)) in &recorders.running {
            slot.unreadable.report(pass);
            if slot.has_work(newest_event) {
                let work = worker::run(self.0.clone(), scope.clone(), slot.clone(), Term::current(pass.leadership()));
                pass.spawn_worker("task.recorder", recorder.id(), work);
            }
            pass.run_again_in(EVENTS_INTERVAL);
        }
        Ok(())
    }
}
