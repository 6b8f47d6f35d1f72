//! The hosts, tokens, operators and settings of a region. It is stored as JSON, so new fields need defaults.

use crate::{Change, Member};
use anyhow::{Context, Result, bail, ensure};
use breakwater_types::{AccountId, NodeKind, NodeName, Region, Zone};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

pub const ZONES: [&str; 3] = ["az-a", "az-b", "az-c"];
/// Each of their members is a record of its own.
const COLLECTIONS: [&str; 4] = ["hosts", "tokens", "candidates", "operators"];

/// A zone has exactly one host of these kinds, and they have the region's keys.
pub fn is_one_per_zone(kind: NodeKind) -> bool {
    matches!(kind, NodeKind::Control | NodeKind::Kms)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    pub region: Region,
    pub account: AccountId,
    /// A /16, which the site routes to the edges.
    pub endpoint_range: Ipv4Net,
    /// The site's own names for [`ZONES`].
    pub zone_labels: [String; 3],
    /// Further names of the AWS endpoint, for its certificate.
    pub endpoint_names: Vec<String>,
    /// Until then, the first control and kms hosts join without approval.
    pub open_until_unix_s: i64,
    /// How long a fault of a host lasts at most. None while faults are off.
    pub fault_seconds_max: Option<u32>,
    pub is_restoring: bool,
}

impl Site {
    /// The first address of one of the range's 256 blocks. Block 0 has the AWS endpoint.
    pub fn address(&self, block: u8) -> Ipv4Addr {
        let [first, second, ..] = self.endpoint_range.network().octets();
        Ipv4Addr::new(first, second, block, 1)
    }

    pub(crate) fn zone(&self, label: &str) -> Result<Zone> {
        let index = self.zone_labels.iter().position(|own| own == label);
        let index =
            index.with_context(|| format!("the region's zones are {}, not {label:?}", self.zone_labels.join(", ")))?;
        Ok(ZONES[index].parse()?)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostState {
    Active,
    Draining,
    /// Its name is never used again.
    Removed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    pub kind: NodeKind,
    pub zone: Zone,
    /// The name of its pod or machine.
    pub slot: String,
    pub generation: u32,
    /// The public half of its enrolment key. None in a restore, until a host has taken its place.
    pub key: Option<String>,
    pub state: HostState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub kind: NodeKind,
    pub sha256: String,
    pub expires_unix_s: Option<i64>,
    pub is_revoked: bool,
}

/// A host with a valid token that can't join yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub kind: NodeKind,
    pub zone: Zone,
    pub slot: String,
    pub address: IpAddr,
    pub key: String,
    pub reason: String,
    pub is_approved: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// Distinguishes a restored region from its original, which has the same CA.
    pub epoch: u64,
    pub version: u64,
    pub site: Site,
    pub hosts: BTreeMap<NodeName, HostRecord>,
    pub tokens: BTreeMap<String, TokenRecord>,
    pub candidates: BTreeMap<String, Candidate>,
    /// The generation of each operator's valid certificate. None after its revocation.
    pub operators: BTreeMap<NodeName, Option<u32>>,
}

impl Roster {
    /// The hosts that haven't been removed.
    pub fn members(&self) -> impl Iterator<Item = (&NodeName, &HostRecord)> {
        self.hosts.iter().filter(|(_, host)| host.state != HostState::Removed)
    }

    pub fn of_kind(&self, kind: NodeKind) -> impl Iterator<Item = (&NodeName, &HostRecord)> {
        self.members().filter(move |(_, host)| host.kind == kind)
    }

    pub fn host(&self, name: &NodeName) -> Result<&HostRecord> {
        self.hosts.get(name).with_context(|| format!("there is no host {name}"))
    }

    /// A host that this roster doesn't know has joined since.
    pub fn has_revoked(&self, member: &Member) -> bool {
        match member.kind {
            NodeKind::Operator => {
                self.operators.get(&member.name).is_some_and(|it| it.is_none_or(|it| it > member.generation))
            }
            _ => self.hosts.get(&member.name).is_some_and(|host| host.generation > member.generation),
        }
    }

    pub fn to_records(&self) -> BTreeMap<String, String> {
        let mut records = BTreeMap::new();
        for (field, value) in json!(self).as_object().into_iter().flatten() {
            match value.as_object().filter(|_| COLLECTIONS.contains(&field.as_str())) {
                Some(members) => {
                    records.extend(members.iter().map(|(name, it)| (format!("{field}/{name}"), it.to_string())))
                }
                None => records.extend([(field.clone(), value.to_string())]),
            }
        }
        records
    }

    pub fn from_records(records: &BTreeMap<String, String>) -> Result<Roster> {
        let mut roster = Value::from_iter(COLLECTIONS.map(|field| (field, json!({}))));
        for (key, text) in records {
            *key.split('/').fold(&mut roster, |value, name| &mut value[name]) = serde_json::from_str(text)?;
        }
        Ok(serde_json::from_value(roster)?)
    }

    fn set_state(&mut self, name: &NodeName, state: HostState) -> Result<()> {
        let mut host = self.host(name)?.clone();
        if host.state == state {
            return Ok(());
        }
        ensure!(host.state != HostState::Removed, "{name} has been removed");
        let HostRecord { kind, zone, .. } = &host;
        match state {
            HostState::Active => {}
            HostState::Removed if is_one_per_zone(*kind) => {
                bail!("{zone} needs its {kind} host: a drain moves it to a spare one")
            }
            HostState::Removed => {
                ensure!(host.state == HostState::Draining, "{name} must be drained first");
                host.generation += 1;
            }
            HostState::Draining if is_one_per_zone(*kind) => {
                let has_spare =
                    self.candidates.values().any(|it| it.kind == *kind && it.zone == *zone && it.is_approved);
                ensure!(has_spare, "{zone} has no spare {kind} host: start one, and approve it");
            }
            HostState::Draining => {
                let has_other = self
                    .of_kind(*kind)
                    .any(|(other, it)| other != name && it.zone == *zone && it.state == HostState::Active);
                ensure!(has_other, "{name} is the last active {kind} host of {zone}: start another one first");
            }
        }
        self.hosts.insert(name.clone(), HostRecord { state, ..host });
        Ok(())
    }

    pub fn apply(&mut self, change: &Change) -> Result<()> {
        let no_candidate = |id| format!("no host with the id {id} is waiting");
        match change {
            Change::CreateToken(id, token) => _ = self.tokens.entry(id.clone()).or_insert(token.clone()),
            Change::RevokeToken(id) => {
                self.tokens.get_mut(id).context("there is no token with that id")?.is_revoked = true
            }
            Change::ApproveHost(id) => {
                self.candidates.get_mut(id).with_context(|| no_candidate(id))?.is_approved = true
            }
            Change::DismissHost(id) => _ = self.candidates.remove(id).with_context(|| no_candidate(id))?,
            Change::SetState(name, state) => self.set_state(name, *state)?,
            Change::SetFaults(seconds_max) => self.site.fault_seconds_max = *seconds_max,
            Change::EndRestore => self.site.is_restoring = false,
            Change::AddOperator { name, .. } => {
                ensure!(self.operators.get(name).is_none_or(Option::is_none), "there already is an operator {name}");
                // The roster's version is higher than any earlier generation.
                self.operators.insert(name.clone(), Some(self.version.try_into()?));
            }
            Change::RevokeOperator(name) => {
                *self.operators.get_mut(name).with_context(|| format!("there is no operator {name}"))? = None;
                ensure!(self.operators.values().any(Option::is_some), "{name} is the last operator");
            }
        }
        Ok(())
    }
}
