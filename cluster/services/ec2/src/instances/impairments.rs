//! EC2's part in a zone's power interruption, and the capacity errors of experiments.
//!
//! An instance that an interruption has stopped has the reason [`POWER_LOSS`]. That is all the state there is, so any
//! leader starts it again, whether the interruption's record has ended or is gone.

use super::hosts::Capacity;
use super::lifecycle::check_root_volume;
use super::record::{reason, set_state};
use super::tasks::STORE_TIMEOUT;
use super::types::InstanceType;
use crate::context::Context;
use crate::operation::Invocation;
use crate::store::{Store, VERSION_KEY};
use breakwater_aws::AwsError;
use breakwater_compute_contract::disruptions::{Disruption, DisruptionScope};
use breakwater_compute_contract::instances::{Instance, InstanceState, POWER_LOSS, StateReason};
use breakwater_compute_contract::networks::Subnet;
use breakwater_faults_contract::impairments::{Impairment, ImpairmentRecord, PREFIX, no_capacity_message};
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::{AccountId, Zone};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// It bounds the size of a transaction.
const CHANGES_MAX: usize = 50;
/// The id of an interruption's disruption is this prefix and the interruption's id.
const DISRUPTION_PREFIX: &str = "power-";

/// The zones in which one call finds no capacity.
pub struct ClosedZones(Vec<Zone>);

impl ClosedZones {
    pub fn draw(op: &Invocation<'_>, store: &Store<'_>) -> ClosedZones {
        let records: Vec<ImpairmentRecord> = op.ctx.platform.rehearsals.records(PREFIX);
        if records.is_empty() {
            return ClosedZones(Vec::new());
        }
        let account = &store.scope.account;
        let role = op.call.principal.session.as_ref().and_then(|session| session.role.as_ref());
        let drawn_percent = rand::random::<f64>() * 100.0;
        let closes = |record: &ImpairmentRecord, zone: &str| {
            let percent = role.and_then(|(_, arn)| record.impairment.capacity_error_percent(zone, arn));
            record.interrupts_power(account, zone, store.now_unix_ms)
                || record.applies(account, store.now_unix_ms) && percent.is_some_and(|percent| drawn_percent < percent)
        };
        let is_closed = |zone: &Zone| records.iter().any(|record| closes(record, zone.as_str()));
        ClosedZones(store.zones().into_iter().filter(is_closed).collect())
    }

    pub fn contains(&self, zone: &Zone) -> bool {
        self.0.contains(zone)
    }

    /// Fails if all zones that a request may use are closed.
    pub fn check(&self, store: &Store<'_>, zones: &[&Zone]) -> Result<(), AwsError> {
        match zones.first().filter(|_| zones.iter().all(|zone| self.contains(zone))) {
            Some(zone) => Err(super::hosts::no_capacity(no_capacity_message(&store.zone_name(zone)))),
            None => Ok(()),
        }
    }
}

/// An instance that its owner stops during an interruption stays stopped afterwards.
pub fn keep_stopped(store: &mut Store<'_>, instance: &mut Instance) -> Result<(), AwsError> {
    if !instance.has_lost_power() {
        return Ok(());
    }
    instance.reason = reason("Client.UserInitiatedShutdown", "User initiated shutdown");
    store.put(instance)
}

/// Stops and starts instances, and cuts subnets, as the power interruptions demand.
pub struct FollowPowerInterruptions {
    ctx: Arc<Context>,
    records: Arc<Mirror>,
}

impl FollowPowerInterruptions {
    pub fn new(ctx: &Arc<Context>) -> FollowPowerInterruptions {
        FollowPowerInterruptions { ctx: ctx.clone(), records: ctx.platform.mirror(PREFIX.as_bytes()) }
    }

    /// The accounts in which a previous leader has left something to undo.
    async fn affected_accounts(&self) -> Result<BTreeSet<AccountId>, TaskError> {
        let deadline = Instant::now() + STORE_TIMEOUT;
        let view = &self.ctx.view;
        let version = self.ctx.platform.meta.get(VERSION_KEY, deadline).await?.map_or(0, |entry| entry.mod_revision);
        if !view.mirror.wait_for(version, deadline).await || !self.records.filled(deadline).await {
            return Err(TaskError::other("a mirror is behind"));
        }
        let instances = view.all::<Instance>().into_iter().filter(Instance::has_lost_power);
        let disruptions = view.all::<Disruption>().into_iter().filter(|it| it.id.starts_with(DISRUPTION_PREFIX));
        Ok(instances.map(|instance| instance.account).chain(disruptions.map(|it| it.account)).collect())
    }
}

impl Task for FollowPowerInterruptions {
    const NAME: &'static str = "ec2.follow_power_interruptions";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::ZERO;
    /// The accounts that have an interruption, or something to undo. None before the first pass of a term.
    type State = Option<BTreeSet<AccountId>>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.records)
    }

    async fn run_once(&self, pass: &Pass, state: &mut Self::State) -> Result<(), TaskError> {
        if state.is_none() {
            *state = Some(self.affected_accounts().await?);
        }
        let accounts = state.get_or_insert_default();
        let stored = pass.decode_all::<ImpairmentRecord>(&self.records.scan_prefix(PREFIX.as_bytes()));
        let now_unix_ms = self.ctx.platform.clock.unix_ms();
        let mut records: Vec<ImpairmentRecord> = stored.into_iter().map(|stored| stored.record).collect();
        records.retain(|it| matches!(it.impairment, Impairment::PowerInterruption { .. }) && it.is_active(now_unix_ms));
        accounts.extend(records.iter().filter_map(|record| record.account.clone()));
        let mut result = Ok(());
        for account in accounts.clone() {
            let deadline = Instant::now() + STORE_TIMEOUT;
            match self.ctx.transact(&account, deadline, |store| reconcile(store, &records)).await {
                Ok(true) => drop(accounts.remove(&account)),
                Ok(false) => pass.run_again_in(POLL_INTERVAL),
                Err(error) => result = Err(error.into()),
            }
        }
        result
    }
}

/// Returns whether the account's interruptions are over, and nothing is left to undo.
fn reconcile(store: &mut Store<'_>, records: &[ImpairmentRecord]) -> Result<bool, AwsError> {
    let account = store.account();
    let now = store.now_unix_ms;
    let mut is_settled = !records.iter().any(|record| record.applies(&account, now));
    let mut changes = 0;
    for mut instance in store.all::<Instance>()? {
        is_settled &= !instance.has_lost_power();
        let zone = instance.zone.as_str();
        let state = match instance.state {
            _ if changes == CHANGES_MAX => continue,
            InstanceState::Pending | InstanceState::Running
                if records.iter().any(|record| record.has_cut_power(&account, zone, now)) =>
            {
                instance.reason = reason(POWER_LOSS, "The Availability Zone has lost its power");
                InstanceState::Stopping
            }
            InstanceState::Stopped
                if instance.has_lost_power() && !records.iter().any(|it| it.interrupts_power(&account, zone, now)) =>
            {
                instance.reason = obstacle_to_start(store, &instance)?;
                if instance.reason.is_some() {
                    store.put(&instance)?;
                    changes += 1;
                    continue;
                }
                instance.launched_unix_ms = now;
                InstanceState::Pending
            }
            _ => continue,
        };
        instance.generation += 1;
        instance.is_forced = state == InstanceState::Stopping;
        set_state(store, &mut instance, state)?;
        changes += 1;
    }
    cut_subnets(store, records)?;
    Ok(is_settled)
}

/// While it was stopped, the instance may have been changed, or others may have taken its room.
fn obstacle_to_start(store: &Store<'_>, instance: &Instance) -> Result<Option<StateReason>, AwsError> {
    let capacity = Capacity::of(store, |host| host.name == instance.host);
    let size = InstanceType::named(&instance.instance_type)?;
    Ok(if check_root_volume(store, instance).is_err() {
        reason("Client.InvalidParameterValue", "The instance has no root volume")
    } else if !capacity.is_ok_and(|capacity| capacity.has_room(size)) {
        reason("Server.InsufficientInstanceCapacity", "Insufficient capacity")
    } else {
        None
    })
}

fn cut_subnets(store: &mut Store<'_>, records: &[ImpairmentRecord]) -> Result<(), AwsError> {
    let account = store.account();
    let mut desired = Vec::new();
    for record in records.iter().filter(|record| record.applies(&account, store.now_unix_ms)) {
        let Impairment::PowerInterruption { zone, network_ms, .. } = &record.impairment else { continue };
        let ends_unix_ms = record.started_unix_ms.saturating_add_unsigned(*network_ms);
        if store.now_unix_ms < ends_unix_ms {
            let subnets = store.all::<Subnet>()?.into_iter().filter(|subnet| subnet.zone.as_str() == zone);
            desired.push(Disruption {
                id: format!("{DISRUPTION_PREFIX}{}", record.id),
                account: account.clone(),
                subnet_ids: subnets.map(|subnet| subnet.id).collect(),
                scope: DisruptionScope::All,
                ends_unix_ms,
            });
        }
    }
    let existing = store.all::<Disruption>()?;
    for disruption in existing.iter().filter(|it| it.id.starts_with(DISRUPTION_PREFIX) && !desired.contains(it)) {
        store.delete::<Disruption>(&disruption.id);
    }
    desired.iter().filter(|it| !existing.contains(it)).try_for_each(|disruption| store.put(disruption))
}
