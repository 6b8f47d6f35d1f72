//! The stored switch of the region, or of one account.

use crate::{Behaviour, Behaviours, Draw};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A switch's key is this prefix, and `region` or an account's id.
pub const SWITCHES: &str = "faults/rehearsal/switch/";
pub const SCALES: RangeInclusive<f64> = 0.01..=10.0;

#[must_use]
pub fn switch_key(account: Option<&AccountId>) -> Vec<u8> {
    format!("{SWITCHES}{}", account.map_or("region", AccountId::as_str)).into_bytes()
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rehearsal {
    /// None for the region's switch, which applies to the accounts that have none of their own.
    pub account: Option<AccountId>,
    /// Empty for an account that is exempt from the region's switch.
    pub behaviours: Behaviours,
    /// Multiplies the region's own delays, and no timeout that a user or the kernel has set.
    pub scale: f64,
    pub seed: u64,
    /// When the mode was switched on, or its seed was set. Counters of draws begin at this time.
    pub started_unix_ms: i64,
    /// When this record was written.
    pub changed_unix_ms: i64,
    /// For people: `chaos`, or a principal's ARN.
    pub source: String,
}

impl Rehearsal {
    #[must_use]
    pub fn scaled(&self, duration: Duration) -> Duration {
        duration.mul_f64(self.scale.clamp(*SCALES.start(), *SCALES.end()))
    }

    /// `resource` is a name that the user chose, or a kind of resource: a random id would defeat the seed.
    #[must_use]
    pub fn draw(&self, behaviour: Behaviour, resource: &str, counter: u64) -> Draw {
        Draw::new(self.seed, behaviour, resource, counter)
    }

    /// Draws a duration from the range, and scales it.
    #[must_use]
    pub fn delay(
        &self,
        behaviour: Behaviour,
        resource: &str,
        counter: u64,
        range: &RangeInclusive<Duration>,
    ) -> Duration {
        self.scaled(self.draw(behaviour, resource, counter).duration(range))
    }
}

/// As `rehearsal mode is on in account 111122223333: default, scale 1, seed 7`.
impl fmt::Display for Rehearsal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rehearsal { behaviours, scale, seed, .. } = self;
        let scope = self.account.as_ref().map_or_else(|| "the region".to_owned(), |id| format!("account {id}"));
        match behaviours.is_empty() {
            true => write!(f, "rehearsal mode is off in {scope}"),
            false => write!(f, "rehearsal mode is on in {scope}: {behaviours}, scale {scale}, seed {seed}"),
        }
    }
}
