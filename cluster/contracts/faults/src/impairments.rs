//! The faults of scenarios, and those of capacity and volumes. They are records in the control store, under the prefix
//! that rehearsal mode mirrors, and apply whether or not that mode is on.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// A key is this prefix, the account's id or `region`, and the impairment's id. They are stored from format 9 on.
pub const PREFIX: &str = "faults/rehearsal/impairment/";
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
}
