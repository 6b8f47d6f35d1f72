//! The rehearsal behaviour `instance-replacement`: a new or started instance stays pending for its drawn boot time.

use crate::host::Host;
use breakwater_compute_contract::delays::{self, InstanceDelay, Stage};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_rehearsal::Behaviour;

/// An instance boots after this long if no control node has drawn its delay.
const DRAW_TIMEOUT_MS: i64 = 20_000;

pub fn is_running(host: &Host, instance: &Instance) -> bool {
    let rehearsal = host.rehearsals.active(&instance.account, Behaviour::InstanceReplacement);
    let Some(rehearsal) = rehearsal.filter(|_| instance.state == InstanceState::Pending) else { return false };
    let now_unix_ms = host.clock.unix_ms();
    let delay = host.rehearsals.records::<InstanceDelay>(&delays::key(&instance.account, &instance.id)).pop();
    match delay.filter(|delay| delay.is_of(instance) && delay.stage == Stage::Boot) {
        Some(delay) => !delay.has_ended(rehearsal.started_unix_ms, now_unix_ms),
        None => now_unix_ms < instance.state_changed_unix_ms + DRAW_TIMEOUT_MS,
    }
}
