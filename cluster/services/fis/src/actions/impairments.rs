//! The scenarios, capacity errors and paused volumes. Like the [`stored`](super::stored) faults they are records, which
//! the nodes that apply them ignore once their time is over.

use super::authorization::{self, Permission};
use super::stored::{put_api_fault, start_clock, with_tags};
use super::{ActionRun, Step, failed};
use crate::parameters::{RECOVERY_DURATION, parse_duration_ms, zone_name};
use crate::targets::{ResourceType, ZONE, ZONES};
use crate::{quota_exceeded, store};
use breakwater_aws::{Arn, AwsError, ConditionKeys};
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::volumes::Volume;
use breakwater_compute_contract::{Resource, prefix};
use breakwater_faults_contract::api::{ApiFault, DELAY_MS_MAX, Effect};
use breakwater_faults_contract::impairments::{self, Impairment, ImpairmentRecord, PREFIX, exceeded_limit};
use breakwater_faults_contract::scenarios::{HANG_MS, SLOW_DELAY_MS, SLOW_LOSS_PERCENT, power_interruption, scaled_ms};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Op, RangeRequest};
use breakwater_resources::{ServiceContext, Tags, put, zones};
use breakwater_types::formats::INTEGRITY;

/// More than an account has instances or volumes.
const RECORDS_MAX: usize = 5_000;

#[derive(Clone, Copy)]
pub enum ImpairmentKind {
    PowerInterruption,
    SlowZone,
    NoAddresses,
    /// The target has roles or Auto Scaling groups.
    NoCapacity,
    PausedVolumes,
}

fn key(run: &ActionRun<'_>) -> Vec<u8> {
    format!("{}{}", impairments::prefix(&run.scope.account), run.id()).into_bytes()
}

fn require_format(run: &ActionRun<'_>) -> Result<(), AwsError> {
    if run.ctx.platform.formats.active() < INTEGRITY {
        return Err(failed("The action needs all nodes on this release: finish the upgrade first.".to_owned()));
    }
    Ok(())
}

fn scale(run: &ActionRun<'_>) -> Option<f64> {
    run.ctx.platform.rehearsals.of(&run.scope.account).map(|rehearsal| rehearsal.scale)
}

fn zone(run: &ActionRun<'_>, identifier: &str) -> Result<String, AwsError> {
    let name = zone_name(&run.scope.region, identifier);
    let exists = zones::all(&run.ctx.platform.nodes).iter().any(|zone| zone.as_str() == name);
    exists.then_some(name).ok_or_else(|| failed(format!("There is no zone {identifier}.")))
}

/// Reads the control store, so that it leaves no audit events.
async fn read_all<R: Resource>(run: &ActionRun<'_>) -> Result<Vec<R>, AwsError> {
    let range = RangeRequest::prefix(&prefix(R::KIND, Some(&run.scope.account)), RECORDS_MAX);
    let entries = run.ctx.meta().range(range, store::deadline()).await.map_err(AwsError::unavailable)?.entries;
    Ok(entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect())
}

/// The role needs what a caller of the region's API needs. `kind` is `zone` or `service`.
async fn authorize_scenario(run: &ActionRun<'_>, kind: &str, names: &[String]) -> Result<(), AwsError> {
    let arn =
        |name: &String| Arn::new(run.scope, "breakwater", &format!("account/{}/{kind}/{name}", run.scope.account));
    let resources = names.iter().map(|name| (arn(name).as_str().to_owned(), Tags::new())).collect();
    let action = "breakwater:InjectFault";
    authorization::require(run, Permission { action, event: "InjectFault", resources, conditions: &|_| {} }).await
}

async fn authorized_zone(run: &ActionRun<'_>) -> Result<String, AwsError> {
    let zone = zone(run, run.parameters.text(ZONE).unwrap_or_default())?;
    authorize_scenario(run, "zone", std::slice::from_ref(&zone)).await?;
    Ok(zone)
}

async fn interrupt_power(run: &ActionRun<'_>) -> Result<Impairment, AwsError> {
    let zone = authorized_zone(run).await?;
    let outage_ms = run.parameters.text("duration").and_then(parse_duration_ms).unwrap_or(0).unsigned_abs();
    let volumes: Vec<Volume> = match run.parameters.text(RECOVERY_DURATION) {
        Some(_) => read_all(run).await?,
        None => Vec::new(),
    };
    let volume_id = volumes.into_iter().find(|volume| volume.outlives_instance_in(&zone)).map(|volume| volume.id);
    Ok(power_interruption(zone, outage_ms, scale(run), volume_id))
}

async fn withhold_capacity(run: &ActionRun<'_>) -> Result<Impairment, AwsError> {
    let zones = run.parameters.list(ZONES).iter().map(|name| zone(run, name)).collect::<Result<_, _>>()?;
    let action_id = match run.resource_type() {
        Some(ResourceType::Role) => "aws:ec2:api-insufficient-instance-capacity-error",
        _ => "aws:ec2:asg-insufficient-instance-capacity-error",
    };
    let conditions = |keys: &mut ConditionKeys| {
        keys.set("ec2:FisActionId", action_id);
        keys.set_many("ec2:FisTargetArns", run.arns.to_vec());
    };
    let resources = vec![("*".to_owned(), Tags::new())];
    let permission =
        Permission { action: "ec2:InjectApiError", event: "InjectApiError", resources, conditions: &conditions };
    authorization::require(run, permission).await?;
    let percent = run.parameters.number("percentage").unwrap_or(100).into();
    Ok(Impairment::NoCapacity { zones, percent, arns: run.arns.to_vec() })
}

async fn pause_volumes(run: &ActionRun<'_>) -> Result<Impairment, AwsError> {
    let resources = with_tags(&run.resources().await?);
    let permission = Permission { action: "ec2:PauseVolumeIO", event: "PauseVolumeIO", resources, conditions: &|_| {} };
    authorization::require(run, permission).await?;
    Ok(Impairment::PausedVolumes { volume_ids: run.names().into_iter().map(str::to_owned).collect() })
}

pub async fn begin(run: &ActionRun<'_>, kind: ImpairmentKind, step: &mut Step) -> Result<(), AwsError> {
    require_format(run)?;
    let impairment = match kind {
        ImpairmentKind::PowerInterruption => interrupt_power(run).await?,
        ImpairmentKind::SlowZone => Impairment::SlowZone {
            zone: authorized_zone(run).await?,
            delay_ms: run.parameters.number("delayMilliseconds").map_or(SLOW_DELAY_MS, u64::from),
            loss_percent: run.parameters.number("lossPercent").unwrap_or(SLOW_LOSS_PERCENT.into()).into(),
        },
        ImpairmentKind::NoAddresses => {
            let services = run.parameters.list("services");
            authorize_scenario(run, "service", &services).await?;
            Impairment::NoAddresses { services }
        }
        ImpairmentKind::NoCapacity => withhold_capacity(run).await?,
        ImpairmentKind::PausedVolumes => pause_volumes(run).await?,
    };
    let ends_unix_ms = Some(start_clock(run, step));
    let others: Vec<ImpairmentRecord> = run.ctx.platform.rehearsals.records(PREFIX);
    let active = others.iter().filter(|other| other.is_active(step.now_unix_ms));
    if let Some(message) = exceeded_limit(active, Some(&run.scope.account)) {
        return Err(quota_exceeded(message));
    }
    let record = ImpairmentRecord {
        id: run.id(),
        account: Some(run.scope.account.clone()),
        impairment,
        started_unix_ms: step.now_unix_ms,
        ends_unix_ms,
        source: run.experiment.id.clone(),
    };
    step.ops.push(put(key(run), &record)?);
    Ok(())
}

/// Returns whether the impairment has been undone.
pub async fn end(run: &ActionRun<'_>, kind: ImpairmentKind, step: &mut Step) -> Result<bool, AwsError> {
    let deletion = Op::Delete { key: key(run) };
    if !matches!(kind, ImpairmentKind::PowerInterruption) {
        step.ops.push(deletion);
        return Ok(true);
    }
    // EC2 starts the instances only once the record is gone.
    if run.ctx.meta().get(&key(run), store::deadline()).await.map_err(AwsError::unavailable)?.is_some() {
        run.ctx.write(Vec::new(), vec![deletion]).await?;
    }
    let zone = zone_name(&run.scope.region, run.parameters.text(ZONE).unwrap_or_default());
    let mut others = run.ctx.platform.rehearsals.records::<ImpairmentRecord>(PREFIX).into_iter();
    if others.any(|other| other.id != run.id() && other.interrupts_power(&run.scope.account, &zone, step.now_unix_ms)) {
        return Ok(true);
    }
    let instances: Vec<Instance> = read_all(run).await?;
    Ok(!instances.iter().any(|instance| instance.zone.as_str() == zone && instance.has_lost_power()))
}

pub async fn begin_api_outage(run: &ActionRun<'_>, step: &mut Step) -> Result<(), AwsError> {
    require_format(run)?;
    let services = run.parameters.list("services");
    let names = if services.is_empty() { vec!["*".to_owned()] } else { services.clone() };
    authorize_scenario(run, "service", &names).await?;
    let default_hang_ms = scaled_ms(HANG_MS, scale(run)).min(DELAY_MS_MAX);
    let ends_unix_ms = Some(start_clock(run, step));
    let fault = ApiFault {
        id: run.id(),
        account: Some(run.scope.account.clone()),
        services,
        operations: Vec::new(),
        resources: Vec::new(),
        principals: Vec::new(),
        percent: run.parameters.number("percentage").unwrap_or(100).into(),
        effect: Effect::Outage {
            hang_ms: run.parameters.number("hangMilliseconds").map_or(default_hang_ms, u64::from),
        },
        started_unix_ms: step.now_unix_ms,
        ends_unix_ms,
        source: run.experiment.id.clone(),
    };
    put_api_fault(run, step, &fault)
}
