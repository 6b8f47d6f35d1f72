//! The faults of scenarios, and those of capacity and volumes. They are records in the control store, under the prefix
//! that rehearsal mode mirrors, and apply whether or not that mode is on.

use crate::scenarios::{NO_ADDRESSES, POWER_INTERRUPTION, SLOW_ZONE};
use breakwater_types::{AccountId, Zone};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A key is this prefix, the account's id or `region`, and the impairment's id. They are stored from format 9 on.
pub const PREFIX: &str = "faults/rehearsal/impairment/";
/// The active impairments of all accounts together.
pub const IMPAIRMENTS_MAX: usize = 100;
/// So that no account can use up those of the region.
pub const ACCOUNT_IMPAIRMENTS_MAX: usize = 20;
/// Servers and instances lose their power this long after the record's start, so that the nodes which silence their
/// connections receive the record first.
pub const POWER_OFF_DELAY_MS: i64 = 1_000;

/// The prefix of one account's records.
#[must_use]
pub fn prefix(account: &AccountId) -> String {
    format!("{PREFIX}{account}/")
}

/// New variants go at the end. Zones are named as hosts name them, as `az-b`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Impairment {
    /// Packets to and from the zone's instances, load balancer nodes, databases and caches are delayed or lost.
    SlowZone {
        zone: String,
        /// In each direction.
        delay_ms: u64,
        loss_percent: f64,
    },
    /// The services' names have no addresses, so new connections fail and open ones continue.
    NoAddresses {
        /// Prefixes of IAM actions, as `dynamodb`.
        services: Vec<String>,
    },
    /// The zone's instances, databases and caches are off, and it has no capacity. The recovery follows, until the record
    /// ends.
    PowerInterruption {
        zone: String,
        /// From the record's start.
        outage_ms: u64,
        /// How long the zone's subnets are cut, from the record's start.
        network_ms: u64,
        /// The volumes whose I/O is paused during the recovery.
        volume_ids: Vec<String>,
    },
    /// A share of the launches and starts in the zones fails.
    NoCapacity {
        zones: Vec<String>,
        percent: f64,
        /// The roles or Auto Scaling groups whose launches it affects.
        arns: Vec<String>,
    },
    /// The volumes' I/O waits.
    PausedVolumes { volume_ids: Vec<String> },
}

impl Impairment {
    /// The `Action` of the region's API.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Impairment::SlowZone { .. } => SLOW_ZONE,
            Impairment::NoAddresses { .. } => NO_ADDRESSES,
            Impairment::PowerInterruption { .. } => POWER_INTERRUPTION,
            Impairment::NoCapacity { .. } => "no-capacity",
            Impairment::PausedVolumes { .. } => "pause-volumes",
        }
    }

    /// The `Target` of the region's API.
    #[must_use]
    pub fn target(&self) -> String {
        match self {
            Impairment::SlowZone { zone, .. } | Impairment::PowerInterruption { zone, .. } => zone.clone(),
            Impairment::NoAddresses { services: names }
            | Impairment::NoCapacity { zones: names, .. }
            | Impairment::PausedVolumes { volume_ids: names } => names.join(","),
        }
    }

    /// The zone of a scenario that has one.
    #[must_use]
    pub fn zone(&self) -> Option<&str> {
        match self {
            Impairment::SlowZone { zone, .. } | Impairment::PowerInterruption { zone, .. } => Some(zone),
            Impairment::NoAddresses { .. } | Impairment::NoCapacity { .. } | Impairment::PausedVolumes { .. } => None,
        }
    }

    /// The volumes that it pauses, now or later.
    #[must_use]
    pub fn volume_ids(&self) -> &[String] {
        match self {
            Impairment::PowerInterruption { volume_ids, .. } | Impairment::PausedVolumes { volume_ids } => volume_ids,
            Impairment::SlowZone { .. } | Impairment::NoAddresses { .. } | Impairment::NoCapacity { .. } => &[],
        }
    }

    /// The share of a role's or a group's launches in the zone that fails, if it is among the targets.
    #[must_use]
    pub fn capacity_error_percent(&self, zone: &str, arn: &str) -> Option<f64> {
        let Impairment::NoCapacity { zones, percent, arns } = self else { return None };
        (zones.iter().any(|own| own == zone) && arns.iter().any(|own| own == arn)).then_some(*percent)
    }
}

/// The message of an injected InsufficientInstanceCapacity.
#[must_use]
pub fn no_capacity_message(zone: &str) -> String {
    format!("We currently do not have sufficient capacity in the Availability Zone you requested ({zone}).")
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ImpairmentRecord {
    pub id: String,
    /// None affects all accounts.
    pub account: Option<AccountId>,
    pub impairment: Impairment,
    pub started_unix_ms: i64,
    /// Nodes ignore the record from then on.
    pub ends_unix_ms: Option<i64>,
    /// For people: `chaos`, a principal's ARN, or the id of an experiment.
    pub source: String,
}

/// Returns which limit one more impairment of the account would exceed.
pub fn exceeded_limit<'a>(
    active: impl Iterator<Item = &'a ImpairmentRecord>,
    account: Option<&AccountId>,
) -> Option<String> {
    let (own, others): (Vec<_>, Vec<_>) = active.partition(|record| record.account.as_ref() == account);
    if own.len() >= ACCOUNT_IMPAIRMENTS_MAX {
        return Some(format!("An account can have at most {ACCOUNT_IMPAIRMENTS_MAX} such faults at a time."));
    }
    (own.len() + others.len() >= IMPAIRMENTS_MAX)
        .then(|| format!("The region can have at most {IMPAIRMENTS_MAX} such faults at a time."))
}

impl ImpairmentRecord {
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        format!("{PREFIX}{}/{}", self.account.as_ref().map_or("region", AccountId::as_str), self.id).into_bytes()
    }

    #[must_use]
    pub fn is_active(&self, now_unix_ms: i64) -> bool {
        self.ends_unix_ms.is_none_or(|end| now_unix_ms < end)
    }

    #[must_use]
    pub fn applies(&self, account: &AccountId, now_unix_ms: i64) -> bool {
        self.is_active(now_unix_ms) && self.account.as_ref().is_none_or(|own| own == account)
    }

    /// Whether the account's resources in the zone have no power, or are about to lose it.
    #[must_use]
    pub fn interrupts_power(&self, account: &AccountId, zone: &str, now_unix_ms: i64) -> bool {
        let Impairment::PowerInterruption { zone: own, outage_ms, .. } = &self.impairment else { return false };
        own == zone
            && self.applies(account, now_unix_ms)
            && now_unix_ms < self.started_unix_ms.saturating_add_unsigned(*outage_ms)
    }

    /// Whether the account's servers and instances in the zone must be off.
    #[must_use]
    pub fn has_cut_power(&self, account: &AccountId, zone: &str, now_unix_ms: i64) -> bool {
        self.interrupts_power(account, zone, now_unix_ms) && now_unix_ms >= self.started_unix_ms + POWER_OFF_DELAY_MS
    }

    #[must_use]
    pub fn pauses_volume(&self, account: &AccountId, volume_id: &str, now_unix_ms: i64) -> bool {
        self.applies(account, now_unix_ms)
            && self.impairment.volume_ids().iter().any(|id| id == volume_id)
            && !self.impairment.zone().is_some_and(|zone| self.interrupts_power(account, zone, now_unix_ms))
    }
}

/// Whether a database's or a cache's server in the zone must be off. `owner` is the key of its resource, whose second
/// segment is the account.
#[must_use]
pub fn is_powered_off(records: &[ImpairmentRecord], owner: &[u8], zone: Option<&Zone>, now_unix_ms: i64) -> bool {
    let account = || std::str::from_utf8(owner).ok()?.split('/').nth(1)?.parse::<AccountId>().ok();
    records.iter().any(|record| {
        account().zip(zone).is_some_and(|(account, zone)| record.has_cut_power(&account, zone.as_str(), now_unix_ms))
    })
}

/// As `slow-zone az-b (200 ms, 15 % loss) in account 111122223333`.
impl fmt::Display for ImpairmentRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.impairment.word(), self.impairment.target())?;
        match &self.impairment {
            Impairment::SlowZone { delay_ms, loss_percent, .. } => {
                write!(f, " ({delay_ms} ms, {loss_percent} % loss)")?
            }
            Impairment::PowerInterruption { outage_ms, volume_ids, .. } if !volume_ids.is_empty() => {
                write!(f, " ({} s, then {} is paused)", *outage_ms as f64 / 1e3, volume_ids.join(", "))?;
            }
            _ => {}
        }
        self.account.as_ref().map_or(Ok(()), |account| write!(f, " in account {account}"))
    }
}
