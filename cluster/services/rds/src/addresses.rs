//! Where clients reach databases, through the edge. Every database has a port on the address that all share. One with
//! a chosen port also has an address of its own, and that is then its endpoint.

use crate::prelude::*;
use breakwater_sql_contract::DATABASES_MAX;
use breakwater_types::formats::RECOVERY;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

const PORTS: RangeInclusive<u16> = 1_150..=65_535;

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
