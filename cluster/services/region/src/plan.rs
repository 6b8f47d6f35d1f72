//! Turns a request of InjectFault into the fault that it describes. It does no I/O.

mod scenarios;

use crate::access::ANY;
use crate::addresses::{self, ReplaceAddresses};
use crate::fault::{ALL, Fault};
use crate::invalid;
use breakwater_aws::AwsError;
use breakwater_faults_contract::api::{ApiFault, DELAY_MS_MAX, Effect, ErrorKind};
use breakwater_faults_contract::hosts::{FaultKind, INSTANCE_PREFIX, Injection, OrderedFault, SLOW_MS_MAX};
use breakwater_types::AccountId;
use data_encoding::HEXLOWER;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::ops::RangeInclusive;

const DURATION_S_MAX: f64 = 7.0 * 86_400.0;
const STALE_MS_MAX: u64 = 60_000;
const RANDOM_COUNT: u64 = 5;
const RANDOM_COUNT_MAX: u64 = 100;
const RANDOM_DURATION_MS: u64 = 60_000;
/// A split or a move is no longer followed after this time.
const PARTITION_CHANGE_MS: u64 = 3_600_000;
/// It is longer than a role with a table's name and a partition.
pub const TARGET_BYTES_MAX: usize = 300;
const TOKEN_BYTES_MAX: usize = 256;
const PATTERNS_MAX: usize = 50;
const PATTERN_BYTES_MAX: usize = 512;
const ID_BYTES: usize = 12;

/// The actions that take no further members.
const PLAIN_KINDS: [FaultKind; 11] = [
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Cut,
    FaultKind::Isolate,
    FaultKind::Stop,
    FaultKind::KillAgent,
    FaultKind::KillNode,
    FaultKind::Restart,
    FaultKind::FillDisk,
    FaultKind::Wipe,
    FaultKind::Replace,
];
const OTHER_ACTIONS: &str = "slow, errors, delay, stale, throttle, split, move, random, replace-addresses";

/// Each member is taken out when it is used, so those that are left don't apply to the action.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Members {
    action: String,
    target: String,
    account: Option<String>,
    client_token: Option<String>,
    duration_seconds: Option<f64>,
    recovery_seconds: Option<f64>,
    milliseconds: Option<u64>,
    error: Option<ErrorKind>,
    operations: Option<Vec<String>>,
    resources: Option<Vec<String>>,
    principals: Option<Vec<String>>,
    percent: Option<f64>,
    burst: Option<bool>,
    index: Option<String>,
    seed: Option<u64>,
    count: Option<u64>,
}

pub fn check_text(member: &str, text: &str, bytes_max: usize) -> Result<(), AwsError> {
    if text.is_empty() || text.len() > bytes_max || text.chars().any(char::is_control) {
        return Err(invalid(format!("{member} must have 1 to {bytes_max} bytes, and no control characters.")));
    }
    Ok(())
}

fn within(member: &str, value: u64, range: RangeInclusive<u64>) -> Result<u64, AwsError> {
    let error = || invalid(format!("{member} must be between {} and {}.", range.start(), range.end()));
    range.contains(&value).then_some(value).ok_or_else(error)
}

fn patterns(member: &str, patterns: Option<Vec<String>>) -> Result<Vec<String>, AwsError> {
    let patterns = patterns.unwrap_or_default();
    if patterns.len() > PATTERNS_MAX {
        return Err(invalid(format!("{member} may have at most {PATTERNS_MAX} entries.")));
    }
    patterns
        .iter()
        .try_for_each(|pattern| check_text(&format!("Each entry of {member}"), pattern, PATTERN_BYTES_MAX))?;
    Ok(patterns)
}

/// The same caller gets the same id for the same token, and no other caller does.
fn fault_id(caller_arn: &str, token: Option<&str>) -> String {
    let token = token.map_or_else(|| rand::random::<u128>().to_string(), str::to_owned);
    let digest = Sha256::new().chain_update(caller_arn).chain_update([0]).chain_update(token).finalize();
    format!("fault-{}", HEXLOWER.encode(&digest[..ID_BYTES]))
}

impl Members {
    /// The fault starts at time 0, and has no hosts yet.
    pub fn plan(mut self, caller: &AccountId, caller_arn: &str) -> Result<Fault, AwsError> {
        check_text("Target", &self.target, TARGET_BYTES_MAX)?;
        self.client_token.iter().try_for_each(|token| check_text("ClientToken", token, TOKEN_BYTES_MAX))?;
        let id = fault_id(caller_arn, self.client_token.as_deref());
        let fault = match self.action.as_str() {
            "errors" | "delay" => Fault::Api(self.api_fault(id, caller, caller_arn)?),
            _ => Fault::Ordered(OrderedFault::starting(self.injection(id, caller, caller_arn)?, 0)),
        };
        match self.unused() {
            Some(member) => Err(invalid(format!("{member} doesn't apply to the action {}.", self.action))),
            None => Ok(fault),
        }
    }

    /// None if the request has another action.
    pub fn plan_addresses(&self, caller: &AccountId, caller_arn: &str) -> Result<Option<ReplaceAddresses>, AwsError> {
        if self.action != addresses::ACTION {
            return Ok(None);
        }
        check_text("Target", &self.target, TARGET_BYTES_MAX)?;
        self.client_token.iter().try_for_each(|token| check_text("ClientToken", token, TOKEN_BYTES_MAX))?;
        if let Some(member) = self.unused() {
            return Err(invalid(format!("{member} doesn't apply to the action {}.", self.action)));
        }
        let id = fault_id(caller_arn, self.client_token.as_deref());
        Ok(Some(ReplaceAddresses { id, account: self.account(caller)?, name: self.target.clone() }))
    }

    fn unused(&self) -> Option<&'static str> {
        let members = [
            ("DurationSeconds", self.duration_seconds.is_some()),
            ("RecoverySeconds", self.recovery_seconds.is_some()),
            ("Milliseconds", self.milliseconds.is_some()),
            ("Error", self.error.is_some()),
            ("Operations", self.operations.is_some()),
            ("Resources", self.resources.is_some()),
            ("Principals", self.principals.is_some()),
            ("Percent", self.percent.is_some()),
            ("Burst", self.burst.is_some()),
            ("Index", self.index.is_some()),
            ("Seed", self.seed.is_some()),
            ("Count", self.count.is_some()),
        ];
        members.into_iter().find(|(_, is_set)| *is_set).map(|(member, _)| member)
    }

    fn account(&self, caller: &AccountId) -> Result<AccountId, AwsError> {
        let parse = |text| AccountId::new(text).map_err(|_| invalid("Account must have 12 digits."));
        self.account.as_deref().map_or_else(|| Ok(caller.clone()), parse)
    }

    fn take_duration_ms(&mut self) -> Result<Option<u64>, AwsError> {
        match self.duration_seconds.take() {
            Some(seconds) if seconds > 0.0 && seconds <= DURATION_S_MAX => Ok(Some((seconds * 1e3).ceil() as u64)),
            Some(_) => Err(invalid(format!("DurationSeconds must be above 0 and at most {DURATION_S_MAX}."))),
            None => Ok(None),
        }
    }

    fn take_milliseconds(&mut self, ms_max: u64) -> Result<u64, AwsError> {
        let missing = || invalid(format!("The action {} needs Milliseconds.", self.action));
        within("Milliseconds", self.milliseconds.take().ok_or_else(missing)?, 1..=ms_max)
    }

    fn take_percent(&mut self) -> Result<f64, AwsError> {
        let percent = self.percent.take().unwrap_or(100.0);
        if percent <= 0.0 || percent > 100.0 {
            return Err(invalid("Percent must be above 0 and at most 100."));
        }
        Ok(percent)
    }

    fn api_fault(&mut self, id: String, caller: &AccountId, source: &str) -> Result<ApiFault, AwsError> {
        let effect = match self.action.as_str() {
            "delay" => Effect::Delay { ms: self.take_milliseconds(DELAY_MS_MAX)? },
            _ => Effect::Error(self.error.take().unwrap_or(ErrorKind::Internal)),
        };
        let percent = self.take_percent()?;
        let services = self.target.split(',').filter(|_| self.target != ALL).map(|name| name.trim().to_owned());
        Ok(ApiFault {
            id,
            account: if self.account.as_deref() == Some(ANY) { None } else { Some(self.account(caller)?) },
            services: services.collect(),
            operations: patterns("Operations", self.operations.take())?,
            resources: patterns("Resources", self.resources.take())?,
            principals: patterns("Principals", self.principals.take())?,
            percent,
            effect,
            started_unix_ms: 0,
            ends_unix_ms: self.take_duration_ms()?.map(|ms| 0_i64.saturating_add_unsigned(ms)),
            source: source.to_owned(),
        })
    }

    fn kind(&mut self) -> Result<FaultKind, AwsError> {
        Ok(match self.action.as_str() {
            "slow" => FaultKind::Slow { ms: self.take_milliseconds(SLOW_MS_MAX)? },
            "stale" => FaultKind::Stale { ms: self.take_milliseconds(STALE_MS_MAX)? },
            "throttle" => FaultKind::Throttle { has_burst: self.burst.take().unwrap_or(true) },
            "split" => FaultKind::Split,
            "move" => FaultKind::Move,
            "random" => FaultKind::Random {
                // A short seed is easy to type again.
                seed: self.seed.take().unwrap_or_else(|| rand::random_range(1..1_000_000)),
                count: within("Count", self.count.take().unwrap_or(RANDOM_COUNT), 1..=RANDOM_COUNT_MAX)? as u32,
            },
            "start" | "resume" | "heal" => return Err(invalid("EndFault and RestoreHosts undo faults.")),
            action => PLAIN_KINDS.into_iter().find(|kind| kind.word() == action).ok_or_else(|| {
                invalid(format!(
                    "Action must be one of {}, {OTHER_ACTIONS}, {}.",
                    PLAIN_KINDS.map(FaultKind::word).join(", "),
                    breakwater_faults_contract::scenarios::ALL.join(", ")
                ))
            })?,
        })
    }

    fn injection(&mut self, id: String, caller: &AccountId, source: &str) -> Result<Injection, AwsError> {
        let kind = self.kind()?;
        let changes_partitions = matches!(kind, FaultKind::Split | FaultKind::Move);
        if kind.is_of_table() || matches!(kind, FaultKind::Random { .. }) {
            check_table(&self.target, changes_partitions)?;
        } else if self.target.starts_with(INSTANCE_PREFIX) && !matches!(kind, FaultKind::Kill | FaultKind::Pause) {
            return Err(invalid("The actions of an instance are kill and pause."));
        } else if matches!(kind, FaultKind::Slow { .. }) && self.target == ALL {
            return Err(invalid(
                "slow delays the links between its target and the other hosts: name a zone or a host.",
            ));
        }
        let duration_ms = match kind {
            FaultKind::Split | FaultKind::Move => Some(PARTITION_CHANGE_MS),
            FaultKind::KillNode | FaultKind::Restart => None,
            FaultKind::Random { .. } => self.take_duration_ms()?.or(Some(RANDOM_DURATION_MS)),
            _ => self.take_duration_ms()?,
        };
        let index = self.index.take_if(|_| changes_partitions);
        index.iter().try_for_each(|index| check_text("Index", index, TARGET_BYTES_MAX))?;
        let injection = Injection::new(id, kind, self.target.clone(), duration_ms, source.to_owned());
        Ok(Injection { account: Some(self.account(caller)?), index, ..injection })
    }
}

fn check_table(target: &str, takes_partition: bool) -> Result<(), AwsError> {
    let name = match target.split_once('/') {
        Some((name, partition)) if takes_partition && partition.parse::<u32>().is_ok() => name,
        _ => target,
    };
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte)) {
        let form = if takes_partition { "TABLE or TABLE/PARTITION" } else { "a table's name" };
        return Err(invalid(format!("Target must be {form}.")));
    }
    Ok(())
}
