//! The background tasks of environments.

use super::fleet::Fleet;
use super::health::{self, Activity, Status};
use super::record::{self, Environment, PREFIX, TERMINATED};
use super::{cnames, observation, worker};
use crate::Context;
use crate::events::Severity;
use breakwater_aws::AwsError;
use breakwater_meta::{Mirror, Op};
use breakwater_metrics::{Batcher, Datum, MetricName, Stats, Unit};
use breakwater_resources::{Expire, Expiring, Pass, Task, TaskError, Versioned};
use std::sync::Arc;
use std::time::Duration;

const TERMINATED_RETENTION_MS: i64 = 3_600_000;
const METRICS_PER_BATCH: usize = 500;

fn all(ctx: &Context, pass: &Pass) -> Vec<Versioned<Environment>> {
    pass.decode_all(&ctx.environments.mirror.scan_prefix(PREFIX.as_bytes()))
}

/// Runs a worker for each environment that has an operation or a request for logs in progress.
pub struct RunOperations(pub Arc<Context>);

impl Task for RunOperations {
    const NAME: &'static str = "elasticbeanstalk.run_operations";
    /// A worker that stopped early is restarted within this time.
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX.as_bytes()];
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.environments.mirror)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for stored in all(&self.0, pass).into_iter().filter(|stored| stored.record.has_work()) {
            let work = worker::run(self.0.clone(), pass.leadership().clone(), stored.key.clone());
            pass.spawn_worker("task.environment", stored.id(), work);
        }
        Ok(())
    }
}

/// Updates the health and the list of instances in a record, and returns an event for each change.
pub fn record_health(ctx: &Context, environment: &mut Environment, fleet: Option<&Fleet>) -> Result<Vec<Op>, AwsError> {
    let mut messages = Vec::new();
    let current = fleet.map(Fleet::ids).unwrap_or_default();
    let previous = std::mem::replace(&mut environment.instance_ids, current.clone());
    for (ids, others, verb, preposition) in
        [(&current, &previous, "Added", "to"), (&previous, &current, "Removed", "from")]
    {
        let changed = ids.iter().filter(|id| !others.contains(id));
        messages.extend(
            changed.map(|id| (Severity::Info, format!("{verb} instance [{id}] {preposition} your environment."))),
        );
    }
    let health = health::of_environment(fleet, environment.activity(), ctx.now_ms());
    let (from, to) = (std::mem::replace(&mut environment.health, health.status), health.status);
    if from != to {
        let message =
            format!("Environment health has transitioned from {from:?} to {to:?}. {}", health.causes.join(" "));
        // Terraform and CloudFormation fail at any error, so a transition is at most a warning.
        messages
            .push((if to >= Status::NoData { Severity::Warn } else { Severity::Info }, message.trim_end().to_owned()));
    }
    let mut ops = Vec::new();
    for (severity, message) in messages {
        ops.push(environment.event(ctx, None, severity, &message)?);
        ops.extend(environment.bus_event(ctx, severity, &message));
    }
    Ok(ops)
}

/// Records changes of health, and moves the CNAME of a single instance to its replacement.
pub struct MonitorEnvironments(pub Arc<Context>);

async fn monitor(ctx: Arc<Context>, mut stored: Versioned<Environment>) -> Result<(), TaskError> {
    let environment = &mut stored.record;
    let fleet = observation::fleet_with_targets(&ctx, environment).await?;
    let mut writes = record_health(&ctx, environment, fleet.as_ref())?;
    if let Some(fleet) = fleet.filter(|_| environment.activity() == Activity::Idle) {
        writes.extend(cnames::route(&worker::client(&ctx, environment), environment, &fleet, &[]).await?);
    }
    if !writes.is_empty() {
        writes.push(stored.put()?);
        record::write(&ctx, stored.unchanged(), writes).await?;
    }
    Ok(())
}

impl Task for MonitorEnvironments {
    const NAME: &'static str = "elasticbeanstalk.monitor_environments";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX.as_bytes()];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for stored in all(&self.0, pass) {
            let (key, revision) = (stored.key.clone(), stored.revision);
            pass.spawn_worker("task.environment_health", (&key, revision), monitor(self.0.clone(), stored));
        }
        Ok(())
    }
}

/// Publishes the metric `EnvironmentHealth` once a minute.
pub struct PublishHealth {
    pub ctx: Arc<Context>,
    pub batcher: Batcher,
}

impl Task for PublishHealth {
    const NAME: &'static str = "elasticbeanstalk.publish_health";
    const INTERVAL: Duration = Duration::from_secs(10);
    /// The last minute that was published.
    type State = i64;

    async fn run_once(&self, pass: &Pass, published: &mut i64) -> Result<(), TaskError> {
        let minute = self.ctx.now_ms().div_euclid(60_000);
        if std::mem::replace(published, minute) == minute {
            return Ok(());
        }
        let mut environments = all(&self.ctx, pass);
        environments.retain(|stored| stored.record.release.has_enhanced_health());
        let datum = |Versioned { record, .. }: &Versioned<Environment>| {
            let dimensions = [("EnvironmentName", record.name.as_str())];
            let metric =
                MetricName::new(&record.scope.account, "AWS/ElasticBeanstalk", "EnvironmentHealth", &dimensions);
            Datum {
                metric,
                unit: Unit::NONE,
                unix_s: minute * 60,
                by_second: false,
                stats: Stats::of(record.health.metric()),
            }
        };
        for batch in environments.chunks(METRICS_PER_BATCH) {
            let submitted = self.batcher.submit(batch.iter().map(datum).collect()).await;
            submitted.map_err(|error| TaskError::other(format_args!("failed to submit metrics: {error:?}")))?;
        }
        Ok(())
    }
}

pub type ExpireTerminated = Expire<Environment>;

impl Expiring for Environment {
    const TASK: &'static str = "elasticbeanstalk.expire_terminated_environments";
    const PREFIX: &'static str = TERMINATED;
    const INTERVAL: Duration = Duration::from_secs(300);

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        now_unix_ms - self.updated_unix_ms > TERMINATED_RETENTION_MS
    }
}
