//! Where clients reach databases, through the edge. Every database has a port on the address that all share. One with
//! a chosen port, or with its engine's, also has an address of its own, and that is then its endpoint.

use crate::prelude::*;
use breakwater_sql_contract::DATABASES_MAX;
use breakwater_types::formats::{INTEGRITY, RECOVERY};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::RangeInclusive;

const PORTS: RangeInclusive<u16> = 1_150..=65_535;

pub fn engine_port(engine: Engine) -> u16 {
    if engine == Engine::Postgres { 5_432 } else { 3_306 }
}

#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// The shared address, and the port of the first database. The other databases use the following ports.
    pub first: SocketAddr,
    /// The first database's own address, if this region has such addresses.
    pub own: Option<Ipv4Addr>,
}

impl Addresses {
    pub(crate) fn own_address(&self, number: u16) -> Option<Ipv4Addr> {
        Some(Ipv4Addr::from_bits(self.own?.to_bits().wrapping_add(number.into())))
    }

    /// The own addresses of all possible databases.
    pub fn own_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        (0..DATABASES_MAX).filter_map(|number| self.own_address(number))
    }

    /// This never changes.
    pub fn shared(&self, database: &DatabaseRecord) -> SocketAddr {
        SocketAddr::new(self.first.ip(), self.first.port() + database.number)
    }

    pub fn chosen(&self, database: &DatabaseRecord) -> Option<SocketAddr> {
        Some((self.own_address(database.number)?, database.endpoint_port?).into())
    }

    /// The endpoint as API responses name it.
    pub fn advertised(&self, database: &DatabaseRecord) -> SocketAddr {
        self.chosen(database).unwrap_or_else(|| self.shared(database))
    }

    /// The addresses that members of its VPC reach. Programs and rules for builds of format 8 expect the shared one
    /// unless they chose a port.
    pub(crate) fn in_vpc(&self, instance: &InstanceRecord, database: &DatabaseRecord) -> Vec<SocketAddr> {
        let has_both = instance.has_default_port && database.endpoint_port == Some(engine_port(instance.engine));
        std::iter::once(self.advertised(database)).chain(has_both.then(|| self.shared(database))).collect()
    }

    /// Whether the edge can listen on this port of the databases' own addresses. A server of the machine that listens on
    /// all addresses prevents that. On several machines, this node's own stands in for the edges'.
    fn is_port_free(&self, port: u16) -> bool {
        // The address is random, so that concurrent probes don't conflict.
        let [a, b, c] = rand::random::<[u8; 3]>();
        self.own.is_some() && TcpListener::bind((Ipv4Addr::new(127, a | 0x80, b, c & 0x7f), port)).is_ok()
    }

    /// Whether a host and a port name this database. Clients may reach the shared address under any name.
    pub fn is_endpoint(&self, database: &DatabaseRecord, host: &str, port: u16) -> bool {
        if breakwater_names_contract::is_reserved(host) {
            let is_named = crate::moving_names::name(database).is_some_and(|name| name == host);
            return is_named && port == self.advertised(database).port();
        }
        match host.parse::<Ipv4Addr>().ok().filter(|host| self.own_addresses().any(|own| own == *host)) {
            Some(own) => self.chosen(database) == Some((own, port).into()),
            None => port == self.shared(database).port(),
        }
    }
}

impl Context {
    /// The port of a new instance that requests none. Security groups that were written for AWS name the engine's.
    pub fn default_port(&self, instance: &InstanceRecord) -> Option<u16> {
        let port = engine_port(instance.engine);
        let applies = !instance.security_groups.is_empty() && self.formats.active() >= INTEGRITY;
        (applies && self.addresses.is_port_free(port)).then_some(port)
    }

    /// Fails unless a database can have this port.
    pub fn check_port(&self, port: u16) -> Result<u16, AwsError> {
        if !PORTS.contains(&port) {
            let message = format!("Invalid port {port}. It must be between {} and {}.", PORTS.start(), PORTS.end());
            return Err(invalid_parameter(message));
        }
        if self.addresses.own.is_none() {
            let message = "Choosing a port is not supported in this Region. Each instance is assigned its own Port.";
            return Err(invalid_combination(message));
        }
        if self.formats.active() < RECOVERY {
            return Err(unsupported("Until every node is upgraded, choosing a port"));
        }
        Ok(port)
    }

    /// A request may repeat the current port. As on RDS, a change reboots the instance.
    pub fn change_port(&self, database: &mut DatabaseRecord, port: Option<u16>) -> Result<(), AwsError> {
        if let Some(port) = port.filter(|port| *port != self.addresses.advertised(database).port()) {
            database.endpoint_port = Some(self.check_port(port)?);
            database.restarts += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::test_database;

    #[test]
    fn a_vpc_reaches_the_shared_address_until_a_port_is_chosen() {
        let addresses = Addresses { first: ([127, 0, 0, 1], 15_432).into(), own: Some([127, 77, 101, 1].into()) };
        let ports = |has_default_port, endpoint_port| {
            let instance = InstanceRecord { has_default_port, ..InstanceRecord::new("a", 0) };
            let database = DatabaseRecord { endpoint_port, ..test_database() };
            Vec::from_iter(addresses.in_vpc(&instance, &database).iter().map(SocketAddr::port))
        };
        assert_eq!(ports(false, None), [15_432]);
        assert_eq!(ports(true, Some(5_432)), [5_432, 15_432]);
        assert_eq!(ports(false, Some(5_432)), [5_432]);
        assert_eq!(ports(true, Some(6_000)), [6_000]);
    }

    #[test]
    fn only_a_server_on_all_addresses_takes_a_port() {
        let addresses = Addresses { first: ([127, 0, 0, 1], 15_432).into(), own: Some([127, 77, 101, 1].into()) };
        for (address, is_free) in [(Ipv4Addr::LOCALHOST, true), (Ipv4Addr::UNSPECIFIED, false)] {
            let server = TcpListener::bind((address, 0)).unwrap();
            assert_eq!(addresses.is_port_free(server.local_addr().unwrap().port()), is_free);
        }
    }

    #[test]
    fn databases_with_the_same_port_differ_by_address() {
        let addresses = Addresses { first: ([127, 0, 0, 1], 15_432).into(), own: Some([127, 77, 101, 1].into()) };
        let database = |number, endpoint_port| DatabaseRecord { number, endpoint_port, ..test_database() };
        let all = [database(0, None), database(1, Some(5_432)), database(2, Some(5_432)), database(3, Some(15_432))];
        assert_eq!(
            all.each_ref().map(|database| addresses.advertised(database).to_string()),
            ["127.0.0.1:15432", "127.77.101.2:5432", "127.77.101.3:5432", "127.77.101.4:15432"]
        );
        let named = |host, port| all.each_ref().map(|database| addresses.is_endpoint(database, host, port));
        assert_eq!(named("127.77.101.3", 5_432), [false, false, true, false]);
        assert_eq!(named("127.77.101.4", 15_432), [false, false, false, true]);
        assert_eq!(named("localhost", 15_432), [true, false, false, false]);
        assert_eq!(named("localhost", 5_432), [false; 4]);
        assert_eq!(Addresses { own: None, ..addresses }.advertised(&all[1]).to_string(), "127.0.0.1:15433");
    }
}
