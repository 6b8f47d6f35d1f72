//! Decides whether a host with a token joins, and under which name. Pure: no clock, no network.

use crate::{Candidate, HostRecord, HostState, Roster, Token, is_one_per_zone, sha256_hex};
use anyhow::{Context, Result, ensure};
use breakwater_types::{NodeKind, NodeName, Zone};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

const CANDIDATES_MAX: usize = 100;
/// Removed ones count, because their records stay.
const HOSTS_MAX: usize = 10_000;
/// That of a DNS name.
const SLOT_BYTES_MAX: usize = 253;

#[derive(Clone, Serialize, Deserialize)]
pub struct Applicant {
    pub token: Token,
    pub zone_label: String,
    pub slot: String,
    pub address: IpAddr,
    /// The public half of its enrolment key, in hexadecimal.
    pub key: String,
}

impl Applicant {
    /// By which an operator approves it.
    pub fn id(&self) -> String {
        sha256_hex(self.key.as_bytes())[..16].to_owned()
    }
}

/// What the deciding control host knows beyond the roster.
#[derive(Default)]
pub struct Observed {
    pub now_unix_s: i64,
    /// The hosts that have certainly not reported for a while.
    pub silent: BTreeSet<NodeName>,
    pub settled: BTreeSet<NodeName>,
    /// What only the applicant's predecessor has.
    pub sole_copies: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    Admitted(NodeName),
    Waiting(String),
}

impl Roster {
    fn check_token(&self, token: &Token, now_unix_s: i64) -> Result<()> {
        let known = self.tokens.get(&token.id()).filter(|known| known.sha256 == token.hash());
        let known = known.context("the token isn't one of this region's")?;
        ensure!(!known.is_revoked, "the token was revoked");
        ensure!(known.expires_unix_s.is_none_or(|end| now_unix_s < end), "the token has expired");
        Ok(())
    }

    /// The host whose name the applicant would take. Fails unless the application is valid.
    pub fn predecessor(&self, applicant: &Applicant, now_unix_s: i64) -> Result<Option<NodeName>> {
        self.check_token(&applicant.token, now_unix_s)?;
        let slot = &applicant.slot;
        let is_name = (1..=SLOT_BYTES_MAX).contains(&slot.len()) && slot.bytes().all(|byte| byte.is_ascii_graphic());
        ensure!(is_name, "the slot must have 1 to {SLOT_BYTES_MAX} ASCII characters, without spaces");
        let zone = self.site.zone(&applicant.zone_label)?;
        let same_place = self.of_kind(applicant.token.kind).filter(|(_, host)| host.zone == zone);
        let possible =
            same_place.filter(|(_, host)| is_one_per_zone(host.kind) || host.slot == *slot || host.key.is_none());
        Ok(possible.min_by_key(|(_, host)| host.slot != *slot).map(|(name, _)| name.clone()))
    }

    /// Why the applicant can't take the place of a host yet.
    fn obstacle(
        &self,
        name: &NodeName,
        applicant: &Applicant,
        is_approved: bool,
        observed: &Observed,
    ) -> Option<String> {
        let host = &self.hosts[name];
        let mut others = self.of_kind(host.kind).filter(|(_, other)| other.zone != host.zone).map(|(other, _)| other);
        let unsettled = others.find(|other| !observed.settled.contains(*other));
        let is_silent = observed.silent.contains(name);
        if is_one_per_zone(host.kind) && host.state == HostState::Draining {
            return unsettled
                .filter(|_| !is_silent)
                .map(|other| format!("it replaces {name} once {other} has settled"));
        }
        if host.slot != applicant.slot {
            return Some(format!("it is a spare, and takes over when {name} is drained"));
        }
        if !is_silent {
            return Some(format!("it would replace {name}, which has the same slot and was running a moment ago"));
        }
        // An empty folder may only be a disk that wasn't mounted.
        match (observed.sole_copies.first(), unsettled) {
            _ if is_approved => None,
            (Some(copy), _) => Some(format!("it needs approval, because {name} has the only copy of the {copy}")),
            (_, Some(other))
                if matches!(host.kind, NodeKind::Dynamo | NodeKind::Blob | NodeKind::Sql | NodeKind::Cache) =>
            {
                Some(format!("it replaces {name} once {other} has settled, or with approval"))
            }
            _ => None,
        }
    }

    fn new_name(&self, kind: NodeKind, zone: &Zone) -> Result<NodeName> {
        ensure!(self.hosts.len() < HOSTS_MAX, "the region has had {HOSTS_MAX} hosts, which is the limit");
        let prefix = format!("{}-{}", kind.binary(), zone.as_str().trim_start_matches("az-"));
        let numbers = self.hosts.keys().filter_map(|name| name.as_str().strip_prefix(&prefix)?.parse::<usize>().ok());
        Ok(format!("{prefix}{}", numbers.max().unwrap_or(0) + 1).parse()?)
    }

    /// The caller has checked that the applicant holds its key. Repeating the call changes nothing.
    pub fn admit(&mut self, applicant: &Applicant, observed: &Observed) -> Result<Admission> {
        let predecessor = self.predecessor(applicant, observed.now_unix_s)?;
        let Applicant { token: Token { kind, .. }, slot, address, key, .. } = applicant.clone();
        if let Some((name, _)) = self.of_kind(kind).find(|(_, host)| host.key.as_ref() == Some(&key)) {
            return Ok(Admission::Admitted(name.clone()));
        }
        let zone = self.site.zone(&applicant.zone_label)?;
        let is_same = |it: &Candidate| it.kind == kind && it.slot == slot && it.zone == zone;
        let is_approved = self.candidates.values().any(|it| is_same(it) && it.key == key && it.is_approved);
        let replaced = predecessor.as_ref().filter(|name| self.hosts[*name].key.is_some());
        let is_first = replaced.is_none() && observed.now_unix_s < self.site.open_until_unix_s;
        let obstacle = if is_one_per_zone(kind) && !is_first && !is_approved {
            Some("it needs approval, because it gets the region's keys".to_owned())
        } else {
            replaced.and_then(|name| self.obstacle(name, applicant, is_approved, observed))
        };
        self.candidates.retain(|_, other| !is_same(other));
        if let Some(reason) = obstacle {
            ensure!(self.candidates.len() < CANDIDATES_MAX, "{CANDIDATES_MAX} other hosts are already waiting");
            self.candidates.insert(
                applicant.id(),
                Candidate { kind, zone, slot, address, key, reason: reason.clone(), is_approved },
            );
            return Ok(Admission::Waiting(reason));
        }
        let name = predecessor.map_or_else(|| self.new_name(kind, &zone), Ok)?;
        let previous = self.hosts.get(&name);
        let generation = previous.map_or(0, |host| host.generation + 1);
        let state = previous.filter(|_| !is_one_per_zone(kind)).map_or(HostState::Active, |host| host.state);
        self.hosts.insert(name.clone(), HostRecord { kind, zone, slot, generation, key: Some(key), state });
        Ok(Admission::Admitted(name))
    }
}
