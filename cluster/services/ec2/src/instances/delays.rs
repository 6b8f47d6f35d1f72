//! The rehearsal behaviour `instance-replacement`: draws how long an instance takes to boot, and how long its failure
//! goes unnoticed.

use super::hosts;
use super::status::Check;
use super::tasks::STORE_TIMEOUT;
use crate::context::Context;
use breakwater_compute_contract::delays::{self, InstanceDelay, Stage};
use breakwater_compute_contract::instances::{Instance, InstanceState, Tags};
use breakwater_meta::{Mirror, Op};
use breakwater_rehearsal::{Behaviour, DelayRequest, SWITCHES};
use breakwater_resources::{Pass, Task, TaskError, put};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const BEHAVIOUR: Behaviour = Behaviour::InstanceReplacement;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A single probe that fails draws nothing, so that a busy machine doesn't change the sequence of delays.
const CONFIRMATION_MS: i64 = 900;
const GROUP_TAG: &str = "aws:autoscaling:groupName";

/// The checks of an instance's host and of the instance itself, as users see them.
pub fn noticed(ctx: &Context, instance: &Instance, checks: (Check, Check)) -> (Check, Check) {
    let rehearsals = &ctx.platform.rehearsals;
    if checks.1 != Check::Failed || rehearsals.active(&instance.account, BEHAVIOUR).is_none() {
        return checks;
    }
    let delay = rehearsals.records::<InstanceDelay>(&delays::key(&instance.account, &instance.id)).pop();
    let is_noticed = delay.is_some_and(|delay| delay.is_of(instance) && delay.stage == Stage::Replacement);
    if is_noticed { checks } else { (Check::Passed, Check::Passed) }
}

pub struct DrawDelays {
    pub ctx: Arc<Context>,
    /// Has the switches and the instances' delays.
    pub mirror: Arc<Mirror>,
}

impl Task for DrawDelays {
    const NAME: &'static str = "ec2.draw_instance_delays";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::from_millis(100);
    /// Since when each instance has failed its checks.
    type State = BTreeMap<String, i64>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.mirror)
    }

    async fn run_once(&self, pass: &Pass, failing: &mut Self::State) -> Result<(), TaskError> {
        let rehearsals = &self.ctx.platform.rehearsals;
        // This mirror may have a switch before `rehearsals` applies it.
        if !self.mirror.scan_prefix(SWITCHES.as_bytes()).is_empty() {
            pass.run_again_in(POLL_INTERVAL);
        }
        let mut instances = if rehearsals.is_on_anywhere(BEHAVIOUR) { self.ctx.view.all() } else { Vec::new() };
        instances.retain(|instance: &Instance| rehearsals.active(&instance.account, BEHAVIOUR).is_some());
        let stored = pass.decode_all::<InstanceDelay>(&self.mirror.scan_prefix(delays::PREFIX.as_bytes()));
        let mut unused: BTreeMap<_, _> = stored.into_iter().map(|one| (one.record.id.clone(), one.record)).collect();
        // A record that is replaced mustn't be deleted afterwards.
        let mut take = |instance: &Instance| unused.remove(&instance.id).filter(|delay| delay.is_of(instance));

        for instance in instances.iter().filter(|instance| instance.state == InstanceState::Pending) {
            if take(instance).is_none() {
                self.begin(pass, instance, Stage::Boot, instance.state_changed_unix_ms).await?;
            }
        }

        instances.retain(|instance| instance.state == InstanceState::Running);
        let now_unix_ms = self.ctx.platform.clock.unix_ms();
        let reachable = hosts::probe(&self.ctx, instances.iter().map(|one| one.host.clone()).collect()).await;
        instances.retain(|instance| Check::both(instance, &reachable, now_unix_ms).1 == Check::Failed);
        let since = |one: &Instance| (one.id.clone(), failing.get(&one.id).copied().unwrap_or(now_unix_ms));
        *failing = instances.iter().map(since).collect();
        for instance in &instances {
            let Some(rehearsal) = rehearsals.active(&instance.account, BEHAVIOUR) else { continue };
            let since_unix_ms = failing[&instance.id];
            match take(instance).filter(|delay| delay.stage != Stage::Boot) {
                None if now_unix_ms - since_unix_ms >= CONFIRMATION_MS => {
                    self.begin(pass, instance, Stage::StatusCheck, since_unix_ms).await?;
                }
                Some(delay)
                    if delay.stage == Stage::StatusCheck && delay.has_ended(rehearsal.started_unix_ms, now_unix_ms) =>
                {
                    self.begin(pass, instance, Stage::Replacement, delay.ends_unix_ms.min(now_unix_ms)).await?;
                }
                _ => {}
            }
        }

        for delay in unused.values() {
            pass.write(Vec::new(), vec![Op::Delete { key: delays::key(&delay.account, &delay.id).into() }]).await?;
        }
        Ok(())
    }
}

impl DrawDelays {
    async fn begin(
        &self,
        pass: &Pass,
        instance: &Instance,
        stage: Stage,
        started_unix_ms: i64,
    ) -> Result<(), TaskError> {
        let Instance { account, id, generation, .. } = instance;
        let platform = &self.ctx.platform;
        let Some(rehearsal) = platform.rehearsals.active(account, BEHAVIOUR) else { return Ok(()) };
        let tags = self.ctx.view.get::<Tags>(account, id).map(|record| record.tags).unwrap_or_default();
        let (label, seconds_min, seconds_max) = match stage {
            Stage::Boot => ("boot", 20, 40),
            Stage::StatusCheck => ("status check", 45, 75),
            Stage::Replacement => ("replacement", 120, 180),
        };
        let request = DelayRequest {
            account: account.clone(),
            behaviour: BEHAVIOUR,
            // An instance's id is random, and would defeat the seed.
            resource: format!("{} ({label})", tags.get("Name").map_or("instance", String::as_str)),
            occurrence: format!("{id}/{started_unix_ms}"),
            started_unix_ms,
            range: Duration::from_secs(seconds_min)..=Duration::from_secs(seconds_max),
        };
        let deadline = Instant::now() + STORE_TIMEOUT;
        let has_delay = stage != Stage::Replacement || tags.contains_key(GROUP_TAG);
        let drawn = if has_delay { platform.delays.draw(&request, deadline).await? } else { None };
        let delay = InstanceDelay {
            account: account.clone(),
            id: id.clone(),
            generation: *generation,
            rehearsal_unix_ms: rehearsal.started_unix_ms,
            stage,
            ends_unix_ms: drawn.map_or(started_unix_ms, |drawn| drawn.ends_unix_ms()),
        };
        pass.write(Vec::new(), vec![put(delays::key(account, id).into_bytes(), &delay)?]).await?;
        // Otherwise the next pass could miss the record, and draw again.
        match self.mirror.wait_for(platform.meta.revision(deadline).await?, deadline).await {
            true => Ok(()),
            false => Err(TaskError::other("this node's mirror of instances' delays is behind")),
        }
    }
}
