//! The rehearsal behaviour `instance-replacement`: hides an instance's failure from the planner for as long as a group
//! at AWS takes to act on it.

use crate::context::Context;
use crate::planner::{Check, InstanceStatus, Power};
use crate::records::{Group, Health, Lifecycle, Member};
use breakwater_compute_contract::delays::{self, InstanceDelay, Stage};
use breakwater_compute_contract::instances::Instance;
use breakwater_rehearsal::Behaviour;
use std::time::Duration;

/// How long a group takes to notice that an instance is stopped, or that a target group reports it as unhealthy.
const NOTICE_TIME: Duration = Duration::from_secs(60);

struct Timing {
    notice_ms: i64,
    /// How long the instance has had its state in EC2.
    state_age_ms: i64,
    /// Whether its status checks have failed for long enough.
    is_replacement_due: bool,
    uses_target_health: bool,
}

pub fn apply(ctx: &Context, group: &Group, member: &Member, instance: &Instance, status: &mut InstanceStatus) {
    let rehearsals = &ctx.platform.rehearsals;
    let Some(rehearsal) = rehearsals.active(&instance.account, Behaviour::InstanceReplacement) else { return };
    if member.state != Lifecycle::InService || member.health != Health::Healthy {
        return;
    }
    let now = ctx.now_ms();
    let is_due = |delay: InstanceDelay| {
        delay.is_of(instance) && delay.stage == Stage::Replacement && delay.has_ended(rehearsal.started_unix_ms, now)
    };
    let timing = Timing {
        notice_ms: rehearsal.scaled(NOTICE_TIME).as_millis() as i64,
        state_age_ms: now - instance.state_changed_unix_ms,
        is_replacement_due: rehearsals.records(&delays::key(&instance.account, &instance.id)).into_iter().any(is_due),
        uses_target_health: group.settings.uses_target_health,
    };
    hide_failures(status, &timing);
}

fn hide_failures(status: &mut InstanceStatus, timing: &Timing) {
    if matches!(status.power, Power::Stopped(_) | Power::Terminated(_)) && timing.state_age_ms < timing.notice_ms {
        let unknown = Check::Unknown;
        *status = InstanceStatus { power: Power::Running, host: unknown, status_check: unknown, target: unknown };
    }
    if matches!(status.target, Check::Failing { for_ms } if for_ms < timing.notice_ms) {
        status.target = Check::Unknown;
    }
    // The planner ignores the target groups' checks of an instance whose host is down, so it must see the host's failure.
    let is_unhealthy_target = timing.uses_target_health && matches!(status.target, Check::Failing { .. });
    for check in [&mut status.host, &mut status.status_check] {
        if matches!(check, Check::Failing { .. }) && !timing.is_replacement_due && !is_unhealthy_target {
            *check = Check::Unknown;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Check, InstanceStatus, Power, Timing, hide_failures};

    const TIMING: Timing =
        Timing { notice_ms: 60_000, state_age_ms: 59_000, is_replacement_due: false, uses_target_health: false };
    const FAILING: Check = Check::Failing { for_ms: 90_000 };

    fn observed(power: Power, target: Check, timing: &Timing) -> (Power, Check) {
        let mut status = InstanceStatus { power, host: FAILING, status_check: FAILING, target };
        hide_failures(&mut status, timing);
        assert_eq!(status.host, status.status_check);
        (status.power, status.host)
    }

    #[test]
    fn a_lost_host_shows_when_the_replacement_is_due_or_the_target_has_long_been_unhealthy() {
        let host = |target, timing| observed(Power::Running, target, &timing).1;
        assert_eq!(host(FAILING, TIMING), Check::Unknown);
        assert_eq!(host(Check::Unknown, Timing { is_replacement_due: true, ..TIMING }), FAILING);
        assert_eq!(
            host(Check::Failing { for_ms: 59_000 }, Timing { uses_target_health: true, ..TIMING }),
            Check::Unknown
        );
        assert_eq!(host(FAILING, Timing { uses_target_health: true, ..TIMING }), FAILING);
    }

    #[test]
    fn a_stop_shows_after_the_notice_time() {
        let stopped = Power::Stopped(String::new());
        assert_eq!(observed(stopped.clone(), FAILING, &TIMING).0, Power::Running);
        assert_eq!(observed(stopped.clone(), FAILING, &Timing { state_age_ms: 60_000, ..TIMING }).0, stopped);
    }
}
