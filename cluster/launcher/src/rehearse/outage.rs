//! Carries out a plan: injects its faults, waits for the end of the outage, and ends the faults.

use super::api::{ELASTICACHE, RDS};
use super::plan::{Action, Condition, Plan, Step};
use super::{Session, inventory};
use anyhow::{Context, Result, bail, ensure};
use breakwater_rehearsal::Behaviour;
use breakwater_rehearsal_report::seconds;
use serde_json::{Value, json};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FAULT_POLL_INTERVAL: Duration = Duration::from_millis(250);
const FAULT_TIMEOUT: Duration = Duration::from_secs(120);
/// The APIs report a database or a cache as available two seconds after it is, and are polled every second.
const STATUS_LAG_S: f64 = 3.0;
/// A fault must outlast the wait for a recovery, which may take this much longer than its limit.
const MARGIN_S: f64 = 45.0;

pub fn unix_s() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

fn token() -> String {
    format!("{:032x}", rand::random::<u128>())
}

pub struct Outage<'a> {
    session: &'a Session<'a>,
    /// The ids of the faults that haven't been ended.
    faults: Vec<String>,
}

impl<'a> Outage<'a> {
    pub fn new(session: &'a Session<'a>) -> Outage<'a> {
        Outage { session, faults: Vec::new() }
    }

    /// Returns the time at which the outage ended.
    pub fn run(&mut self, plan: &Plan) -> Result<f64> {
        let longest_s = plan.hold_s.unwrap_or(plan.outage_timeout_s + self.session.options.limits.recovery_s);
        let deadline = Instant::now() + Duration::from_secs_f64(plan.outage_timeout_s);
        let mut end_unix_s = unix_s();
        for step in plan.steps.iter().filter(|step| !step.actions.is_empty()) {
            end_unix_s = self.run_step(step, longest_s + MARGIN_S, deadline)?;
        }
        if let Some(hold_s) = plan.hold_s {
            self.session.interrupt.sleep(Duration::from_secs_f64(hold_s))?;
            self.end()?;
            end_unix_s = unix_s();
        }
        Ok(end_unix_s)
    }

    fn run_step(&mut self, step: &Step, fault_s: f64, deadline: Instant) -> Result<f64> {
        let start_unix_s = unix_s();
        let mut pending = step.until.clone();
        for action in &step.actions {
            pending.extend(self.perform(action, fault_s)?);
        }
        let mut end_unix_s = unix_s();
        while let Some(first) = pending.first() {
            let waited = seconds(unix_s() - start_unix_s);
            ensure!(Instant::now() < deadline, "after {waited}, still waiting for {}", awaited(first));
            self.session.interrupt.sleep(POLL_INTERVAL)?;
            let mut remaining = Vec::new();
            for condition in pending {
                match self.met_since(&condition, start_unix_s)? {
                    Some(since_unix_s) => end_unix_s = end_unix_s.max(since_unix_s),
                    None => remaining.push(condition),
                }
            }
            pending = remaining;
        }
        Ok(end_unix_s)
    }

    fn inject(&self, mut members: Value) -> Result<Value> {
        members["Account"] = self.session.survey.account.as_str().into();
        members["ClientToken"] = token().into();
        Ok(self.session.survey.admin.region("InjectFault", &members)?["Fault"].clone())
    }

    /// `fault_s` is the time after which the region ends a fault, in case this process is killed.
    fn perform(&mut self, action: &Action, fault_s: f64) -> Result<Option<Condition>> {
        let api = &self.session.survey.api;
        match action {
            Action::Inject(members) => {
                let mut members = members.clone();
                members["DurationSeconds"] = (fault_s.ceil() as u64).into();
                let fault = self.inject(members)?;
                self.faults.push(fault["Id"].as_str().context("InjectFault returned no id")?.to_owned());
                let fault = self.settled(fault)?;
                ensure!(
                    fault["State"] == "active",
                    "the fault has failed: {}",
                    fault["Reason"].as_str().unwrap_or("it ended")
                );
            }
            Action::ReplaceAddresses { balancer } => {
                let fault = self.inject(json!({"Action": "replace-addresses", "Target": balancer}))?;
                let unix_s = fault["SilentTime"].as_f64().context("InjectFault returned no SilentTime")?;
                return Ok(Some(Condition::Time { unix_s }));
            }
            Action::RebootDatabase { name, fails_over } => {
                let force = fails_over.to_string();
                api.query(RDS, "RebootDBInstance", &[("DBInstanceIdentifier", name), ("ForceFailover", &force)])?;
            }
            Action::PromoteCacheNode { cache, node } => {
                let members = [
                    ("ReplicationGroupId", cache.as_str()),
                    ("PrimaryClusterId", node.as_str()),
                    ("ApplyImmediately", "true"),
                ];
                api.query(ELASTICACHE, "ModifyReplicationGroup", &members)?;
            }
            Action::TestCacheFailover { cache, shard } => {
                api.query(ELASTICACHE, "TestFailover", &[("ReplicationGroupId", cache), ("NodeGroupId", shard)])?;
            }
            Action::RotateSecret { name } => {
                let version = token();
                let request = json!({"SecretId": name, "ClientRequestToken": version});
                api.call("secretsmanager", "secretsmanager.RotateSecret", &request)?;
                return Ok(Some(Condition::SecretVersion { name: name.clone(), version }));
            }
        }
        Ok(None)
    }

    fn settled(&self, mut fault: Value) -> Result<Value> {
        let deadline = Instant::now() + FAULT_TIMEOUT;
        while fault["State"] == "starting" || fault["State"] == "ending" {
            if Instant::now() > deadline {
                bail!("the fault {} is still {}", fault["Id"], fault["State"]);
            }
            std::thread::sleep(FAULT_POLL_INTERVAL);
            fault = self.session.survey.admin.region("GetFault", &json!({"Id": fault["Id"]}))?["Fault"].clone();
        }
        Ok(fault)
    }

    /// It may be repeated, and isn't interrupted.
    pub fn end(&mut self) -> Result<()> {
        while let Some(id) = self.faults.last() {
            self.settled(self.session.survey.admin.region("EndFault", &json!({"Id": id}))?["Fault"].clone())?;
            self.faults.pop();
        }
        Ok(())
    }

    /// The time since which a condition has been true, or None if it isn't yet.
    fn met_since(&self, condition: &Condition, start_unix_s: f64) -> Result<Option<f64>> {
        let api = &self.session.survey.api;
        let is_met = match condition {
            Condition::Database { name, left_zone } => {
                let databases = inventory::databases(api)?;
                let is_back = databases
                    .iter()
                    .any(|it| it.name == *name && it.is_available && Some(&it.zone) != left_zone.as_ref());
                return if is_back { self.delay_end(Behaviour::RdsOutage, name, start_unix_s) } else { Ok(None) };
            }
            Condition::Cache { name, old_primary } => {
                let is_back = inventory::replication_groups(api)?.iter().filter(|it| it.name == *name).any(|cache| {
                    match old_primary {
                        Some(old) => cache.node("primary").is_some_and(|node| node.name != *old),
                        None => cache.is_available,
                    }
                });
                return if is_back { self.delay_end(Behaviour::CacheNodeLoss, name, start_unix_s) } else { Ok(None) };
            }
            Condition::TargetsRemoved { group_arn, targets, needs_another } => {
                let healthy = inventory::healthy_targets(api, group_arn)?;
                !(targets.iter().any(|target| healthy.contains(target)) || *needs_another && healthy.is_empty())
            }
            Condition::SecretVersion { name, version } => {
                let secret = api.call("secretsmanager", "secretsmanager.DescribeSecret", &json!({"SecretId": name}))?;
                secret["VersionIdsToStages"][version]
                    .as_array()
                    .is_some_and(|stages| stages.iter().any(|it| it == "AWSCURRENT"))
            }
            Condition::Time { unix_s: time } => return Ok(Some(*time).filter(|time| *time <= unix_s())),
        };
        Ok(is_met.then(unix_s))
    }

    /// The end of the outage of a resource that its API now reports as working. The drawn delay is more exact than that.
    fn delay_end(&self, behaviour: Behaviour, resource: &str, start_unix_s: f64) -> Result<Option<f64>> {
        let now_unix_s = unix_s();
        let response =
            self.session.survey.admin.region("GetRehearsal", &json!({"Account": self.session.survey.account}))?;
        let mut delays = response["Delays"].as_array().into_iter().flatten();
        let delay = delays.find(|delay| delay["Behaviour"] == behaviour.name() && delay["Resource"] == resource);
        let times = delay.and_then(|delay| delay["StartTime"].as_f64().zip(delay["Seconds"].as_f64()));
        Ok(match times.map(|(start_s, delay_s)| start_s + delay_s).filter(|end_s| *end_s > start_unix_s) {
            Some(end_s) => (end_s <= now_unix_s).then_some(end_s.max(now_unix_s - STATUS_LAG_S)),
            None => Some(now_unix_s),
        })
    }
}

fn awaited(condition: &Condition) -> String {
    match condition {
        Condition::Database { name, left_zone: Some(_) } => format!("the database {name} to fail over"),
        Condition::Database { name, left_zone: None } => format!("the database {name} to be available"),
        Condition::Cache { name, .. } => format!("the cache {name} to fail over"),
        Condition::TargetsRemoved { needs_another: true, .. } => "Auto Scaling to provide a healthy target".to_owned(),
        Condition::TargetsRemoved { targets, .. } => format!("the health checks of {} to fail", targets.join(", ")),
        Condition::SecretVersion { name, .. } => format!("the rotation of {name} to finish"),
        Condition::Time { .. } => "the old addresses to go silent".to_owned(),
    }
}
