//! Follows the states of registered instances. A stopped instance gets no requests, and a terminated one is
//! deregistered, because another interface may get its address.

use super::{scan, transact};
use crate::Context;
use crate::records::{Registration, TargetGroup, TargetType};
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::{Resource, key};
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub struct ReconcileTargets(pub Arc<Context>);

impl Task for ReconcileTargets {
    const NAME: &'static str = "elasticloadbalancing.reconcile_targets";
    const INTERVAL: Duration = Duration::from_secs(5);
    const FIRST_DELAY: Duration = Duration::ZERO;
    /// The revisions of each group's instances when it was last reconciled, by the group's key.
    type State = BTreeMap<Vec<u8>, Vec<Option<u64>>>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.view.mirror)
    }

    async fn run_once(&self, pass: &Pass, reconciled: &mut Self::State) -> Result<(), TaskError> {
        let previous = std::mem::take(reconciled);
        for stored in scan::<TargetGroup>(&self.0, pass) {
            let TargetGroup { account, target_type, registrations, .. } = &stored.record;
            if *target_type != TargetType::Instance || registrations.is_empty() {
                continue;
            }
            let revision = |one: &Registration| {
                self.0.view.mirror.get(&key(Instance::KIND, account, &one.target.id)).map(|entry| entry.mod_revision)
            };
            let revisions: Vec<_> = registrations.iter().map(revision).collect();
            if previous.get(&stored.key) == Some(&revisions)
                || pass.process("task.target_group", stored.id(), transact(&self.0, account, &|_| Ok(()))).await
            {
                reconciled.insert(stored.key, revisions);
            }
        }
        Ok(())
    }
}
