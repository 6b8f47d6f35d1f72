//! Disruptions of subnets, which experiments cause. Like network ACLs they are stateless, so open connections stall too.

use crate::{View, resource};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The traffic that is dropped in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DisruptionScope {
    /// All that leaves the subnet.
    All,
    /// All that leaves the VPC.
    Vpc,
    /// That with the VPC's subnets in other zones.
    Zone,
}

/// It is stored from format 8 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disruption {
    pub id: String,
    pub account: AccountId,
    pub subnet_ids: Vec<String>,
    pub scope: DisruptionScope,
    /// Hosts ignore the record from then on.
    pub ends_unix_ms: i64,
}

resource!(Disruption, "disruption");

/// The account's disruptions that haven't ended.
pub fn read_active(view: &View, account: &AccountId, now_unix_ms: i64) -> Vec<Disruption> {
    let mut disruptions: Vec<Disruption> = view.of_account(account);
    disruptions.retain(|disruption| now_unix_ms < disruption.ends_unix_ms);
    disruptions
}

/// Whether a subnet exchanges no traffic with addresses outside its VPC.
pub fn is_isolated(disruptions: &[Disruption], subnet_id: &str) -> bool {
    let mut own = disruptions.iter().filter(|disruption| disruption.subnet_ids.iter().any(|id| id == subnet_id));
    own.any(|disruption| disruption.scope != DisruptionScope::Zone)
}
