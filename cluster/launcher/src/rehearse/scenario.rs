//! Runs one scenario, from a healthy application to the end of its faults.

use super::api::EC2;
use super::check::command_in;
use super::inventory::Inventory;
use super::load::Load;
use super::outage::{Outage, unix_s};
use super::plan::Plan;
use super::{Session, progress};
use crate::init_hooks::process;
use anyhow::{Context, Result, anyhow, bail};
use breakwater_rehearsal_report::{Evaluation, Progress, Scenario};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RESOURCES_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// With the default health checks, a target that has booted needs 150 s to be healthy.
const RESOURCES_TIMEOUT: Duration = Duration::from_secs(300);
/// Requests must succeed for this long before a fault.
const LEAD_IN_S: f64 = 2.0;
/// The wait for an application that should be working, or that has already failed to recover.
pub const SHORT_WAIT: Duration = Duration::from_secs(10);
/// The wait for an application that may be starting.
const LONG_WAIT: Duration = Duration::from_secs(90);
/// A wait lasts this much longer while no request has failed, because the application may only be slow.
const SLOW_START: Duration = Duration::from_secs(30);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);

/// No later scenario can be evaluated.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Fatal(String);

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unhealthy(String);

impl Session<'_> {
    /// Returns a running load of which no request has failed.
    pub fn healthy_load(&self, wait: Duration) -> Result<Load> {
        let deadline = Instant::now() + wait;
        let mut load = Load::start(&self.runtime, &self.options.load);
        let mut last_error = None;
        loop {
            self.interrupt.sleep(POLL_INTERVAL)?;
            let recording = load.recording();
            let is_healthy = recording.is_healthy(LEAD_IN_S);
            let error = recording.last_error();
            drop(recording);
            match (is_healthy, error) {
                (true, None) => return Ok(load),
                // The earlier errors aren't those of the next fault.
                (true, Some(_)) if Instant::now() < deadline + SLOW_START => {
                    load = Load::start(&self.runtime, &self.options.load);
                    last_error = None;
                }
                (_, error) => last_error = error.or(last_error),
            }
            if Instant::now() > deadline + if last_error.is_some() { Duration::ZERO } else { SLOW_START } {
                bail!(Unhealthy(last_error.unwrap_or_else(|| "no response".to_owned())));
            }
        }
    }

    /// Waits until the region has repaired what earlier faults have broken.
    pub fn ready_inventory(&self, step: &str, needs_targets: bool) -> Result<Inventory> {
        let deadline = Instant::now() + RESOURCES_TIMEOUT;
        let mut reported = None;
        loop {
            let inventory = Inventory::read(&self.survey.api)?;
            let Some(awaited) = inventory.unready(&self.survey.initial, needs_targets) else { return Ok(inventory) };
            if Instant::now() > deadline {
                bail!("waited {} s in vain for {awaited}", RESOURCES_TIMEOUT.as_secs());
            }
            if reported.as_ref() != Some(&awaited) {
                progress(&format!("{step}: waiting for {awaited}"));
                reported = Some(awaited);
            }
            self.interrupt.sleep(RESOURCES_POLL_INTERVAL)?;
        }
    }

    /// Returns a note for the report, or None if there is no way to restart the application.
    fn restart(&self) -> Result<Option<String>> {
        if let Some(line) = &self.options.restart {
            progress("restarting the application");
            let mut command = command_in(&self.options.environment, "/bin/sh".as_ref());
            command.arg("-c").arg(line);
            // If this process exits first, the command's processes are killed.
            let thread = std::thread::spawn(move || process::run(command, RESTART_TIMEOUT, &mut std::io::sink()));
            while !thread.is_finished() {
                self.interrupt.sleep(POLL_INTERVAL)?;
            }
            if let Err(error) = thread.join().unwrap_or_else(|_| Err(anyhow!("its thread panicked"))) {
                bail!(Fatal(format!(
                    "--restart failed: {}",
                    self.options.load.secrets.head(format!("{error:#}").as_bytes())
                )));
            }
            return Ok(Some("The application was down before this scenario, and --restart was run.".to_owned()));
        }
        // Targets that fail their health checks by now need the reboot most.
        let current = Inventory::read(&self.survey.api)?;
        let running = |id: &&str| current.instances.iter().any(|instance| instance.id == *id);
        let targets = [self.survey.initial.targets(), current.targets()].concat();
        let mut ids = Vec::from_iter(targets.iter().map(|instance| instance.id.as_str()).filter(running));
        ids.sort_unstable();
        ids.dedup();
        for id in &ids {
            progress(&format!("rebooting {id}, because the application is down"));
            self.survey.api.query(EC2, "RebootInstances", &[("InstanceId.1", id)])?;
        }
        let note = format!("The application was down before this scenario, so {} rebooted.", ids.join(", "));
        Ok((!ids.is_empty()).then_some(note))
    }

    /// Returns once the application works, if necessary after a restart. `is_stuck` means that it has failed to recover.
    pub fn revive(&self, is_stuck: bool, notes: &mut Vec<String>) -> Result<Load> {
        let unhealthy = match self.healthy_load(if is_stuck { SHORT_WAIT } else { LONG_WAIT }) {
            Ok(load) => return Ok(load),
            Err(error) => error.downcast::<Unhealthy>()?,
        };
        let Some(note) = self.restart()? else {
            bail!(Fatal(format!("the application is still down ({unhealthy}); --restart COMMAND would restart it")));
        };
        notes.push(note);
        self.healthy_load(LONG_WAIT).map_err(|error| match error.downcast::<Unhealthy>() {
            Ok(unhealthy) => Fatal(format!("the application is still down after a restart ({unhealthy})")).into(),
            Err(error) => error,
        })
    }

    /// Ends the faults whatever happens.
    pub fn evaluate(&self, scenario: Scenario, plan: &Plan, load: Load) -> Result<Evaluation> {
        let mut outage = Outage::new(self);
        let result = self.observe(scenario, plan, load, &mut outage);
        let clear = self.survey.region.hints.command("chaos clear");
        outage
            .end()
            .with_context(|| Fatal(format!("failed to end a fault, which {clear} or its duration will end")))?;
        result
    }

    fn observe(&self, scenario: Scenario, plan: &Plan, load: Load, outage: &mut Outage<'_>) -> Result<Evaluation> {
        let limits = &self.options.limits;
        let fault_s = load.recording().end_s;
        let end_unix_s = outage.run(plan)?;
        {
            let mut recording = load.recording();
            recording.fault_s = fault_s;
            let Inventory { instances, balancers, .. } = &self.survey.initial;
            recording.is_outside_region = instances.is_empty() && balancers.is_empty();
            recording.outage_end_s = fault_s.max(recording.end_s - (unix_s() - end_unix_s));
        }
        loop {
            let recording = load.recording();
            if Progress::of(scenario, &recording, limits) == Progress::Decided {
                return Ok(Evaluation::new(scenario, recording.clone(), limits, &plan.single_points));
            }
            drop(recording);
            self.interrupt.sleep(POLL_INTERVAL)?;
        }
    }
}
