//! The DNS name that a database has with the behaviour `rds-address`. It points to an address of the primary's zone.

use crate::Context;
use crate::addresses::Addresses;
use crate::instances::owner_of;
use breakwater_meta::records::from_stored;
use breakwater_names_contract::{Domain, MemberAddress, MemberState, NamedEndpoint, Naming, ZONE_SLOTS, zone_slot};
use breakwater_rehearsal::Behaviour;
use breakwater_sql_contract::{DatabaseRecord, PREFIX};
use std::net::{Ipv4Addr, SocketAddr};

/// Each member has a block of 256 addresses. Those of caches come first, after the databases' own.
const FIRST_MEMBER_BLOCK: u32 = 7;

/// As at AWS, it changes when the instance is renamed.
pub(crate) fn name(database: &DatabaseRecord) -> Option<String> {
    let (scope, instance) = owner_of(database)?;
    Some(Domain::Database.name(&scope, instance, instance))
}

impl Addresses {
    /// By the slot of the member's zone.
    fn members(&self, database: &DatabaseRecord) -> impl Iterator<Item = Ipv4Addr> {
        let of_slots = |own: Ipv4Addr| {
            (0..ZONE_SLOTS).map(move |slot| Ipv4Addr::from_bits(own.to_bits() + (FIRST_MEMBER_BLOCK + slot) * 256))
        };
        self.own_address(database.number).into_iter().flat_map(of_slots)
    }
}

impl Context {
    fn reports_name(&self, database: &DatabaseRecord) -> bool {
        let rehearsals = &self.hosts.endpoints.rehearsals;
        rehearsals.is_on_anywhere(Behaviour::RdsAddress)
            && owner_of(database).is_some_and(|(it, _)| rehearsals.active(&it.account, Behaviour::RdsAddress).is_some())
    }

    /// The member `Address` of the endpoint.
    pub(crate) fn reported_host(&self, database: &DatabaseRecord) -> String {
        let name = self.reports_name(database).then(|| name(database)).flatten();
        name.unwrap_or_else(|| self.addresses.advertised(database).ip().to_string())
    }

    pub fn named_endpoints(&self, naming: &Naming<'_>) -> Vec<NamedEndpoint> {
        let entries = self.hosts.databases.scan_prefix(PREFIX);
        let records = entries.iter().filter_map(|entry| from_stored::<DatabaseRecord>(&entry.value).ok());
        records.filter(|record| !record.is_deleted).filter_map(|record| self.named_endpoint(naming, &record)).collect()
    }

    fn named_endpoint(&self, naming: &Naming<'_>, database: &DatabaseRecord) -> Option<NamedEndpoint> {
        let account = owner_of(database)?.0.account;
        let mode = naming.mode(&account, Behaviour::RdsAddress)?;
        let SocketAddr::V4(constant) = self.addresses.advertised(database) else { return None };
        let primary_slot = self.hosts.zone_of(&self.hosts.routed_primary(database).host).as_ref().map_or(0, zone_slot);
        let member = |(slot, address): (u32, Ipv4Addr)| MemberAddress {
            address,
            state: if slot == primary_slot { MemberState::Primary } else { MemberState::Retired },
        };
        Some(NamedEndpoint {
            account,
            behaviour: Behaviour::RdsAddress,
            mode,
            name: name(database)?,
            other_names: Vec::new(),
            constant,
            shared_port: self.addresses.shared(database).port(),
            members: (0..).zip(self.addresses.members(database)).map(member).collect(),
            lagging_address: None,
        })
    }
}
