//! The names, defaults and limits of the scenarios, which the region's API and FIS share.

use crate::impairments::Impairment;

pub const POWER_INTERRUPTION: &str = "zone-power-interruption";
pub const SLOW_ZONE: &str = "slow-zone";
pub const API_OUTAGE: &str = "api-outage";
pub const NO_ADDRESSES: &str = "name-without-addresses";
pub const ALL: [&str; 4] = [POWER_INTERRUPTION, SLOW_ZONE, API_OUTAGE, NO_ADDRESSES];

/// The target of an API outage that spares [`crate::api::STORAGE_SERVICES`].
pub const DEFAULT_SERVICES: &str = "default";

// These are the defaults of AWS's scenarios in FIS.
pub const DURATION_MS: u64 = 1_800_000;
const NETWORK_CUT_MS: u64 = 120_000;
pub const SLOW_DELAY_MS: u64 = 200;
pub const SLOW_LOSS_PERCENT: u8 = 15;
/// It is longer than the read timeout of AWS's CLI and of boto3.
pub const HANG_MS: u64 = 65_000;

/// `scale` is that of the account's rehearsal mode, if it is on.
#[must_use]
pub fn scaled_ms(ms: u64, scale: Option<f64>) -> u64 {
    (ms as f64 * scale.unwrap_or(1.0)).round() as u64
}

#[must_use]
pub fn power_interruption(zone: String, outage_ms: u64, scale: Option<f64>, volume_id: Option<String>) -> Impairment {
    let network_ms = scaled_ms(NETWORK_CUT_MS, scale).min(outage_ms);
    Impairment::PowerInterruption { zone, outage_ms, network_ms, volume_ids: volume_id.into_iter().collect() }
}
