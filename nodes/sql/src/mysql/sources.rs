//! Finds the servers that a replica can follow.

use super::accounts::{REPLICA, STANDBY, replica_password, standby_password};
use super::stream::Upstream;
use super::{Mysql, external};
use crate::database::Database;
use crate::error::SqlError;
use breakwater_failover::Group;
use breakwater_lags::Lag;
use breakwater_rehearsal::Behaviour;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::owner;
use breakwater_types::NodeName;
use std::net::SocketAddr;
use std::time::Duration;

pub struct Source {
    /// The replica's own database if it is a standby. For a source in another account or region, a record stands in
    /// whose generation never changes, because the endpoint hides its failovers.
    pub record: DatabaseRecord,
    pub primary: Upstream,
    /// The standby that a read replica prefers, because a failover retains all that the standby has.
    pub standby: Option<Upstream>,
}

impl Database<Mysql> {
    /// Rehearsal mode's `replica-lag`. A standby, also that of a read replica, has no source in `record`.
    fn delay_s(&self, record: &DatabaseRecord) -> u64 {
        let rehearsals = &self.host.region.rehearsals;
        if record.source.is_none() || !rehearsals.is_on_anywhere(Behaviour::ReplicaLag) {
            return 0;
        }
        let lag = owner(&record.owner).and_then(|(account, name)| Lag::of_database(rehearsals, &account, name));
        lag.map_or(0, |lag| delay_setting_s(lag.duration))
    }

    /// None while there is no primary to follow.
    pub(super) fn source(&self, record: &DatabaseRecord) -> Result<Option<Source>, SqlError> {
        let (region, delay_s) = (&self.host.region, self.delay_s(record));
        let ca_pem = std::fs::read_to_string(self.host.identity.join("ca.pem"))?;
        if let Some(source) = &record.external_source {
            return Ok(source.role.map(|role| Source {
                record: DatabaseRecord {
                    id: record.source.clone().unwrap_or_default(),
                    group: Group::new(record.group.primary.clone()).finish_promotion(),
                    ..record.clone()
                },
                primary: Upstream {
                    address: source.address,
                    node: None,
                    user: external::user(role),
                    password: source.password.clone(),
                    ca_pem: source.ca_pem.clone().unwrap_or(ca_pem),
                    is_for_standby: false,
                    delay_s,
                },
                standby: None,
            }));
        }
        let source = match &record.source {
            Some(id) => region.databases.get(id)?.map(|(_, source)| source),
            None => Some(record.clone()),
        };
        // A database's first primary is replicated even before it accepts writes.
        let has_primary = |source: &DatabaseRecord| !source.group.is_promoting || source.group.generation == 1;
        let Some(source) = source.filter(|source| has_primary(source) && !source.is_deleted) else { return Ok(None) };
        let is_for_standby = record.source.is_none();
        let (user, password) = match is_for_standby {
            true => (STANDBY, standby_password(&source, &region.me)?),
            false => (REPLICA, replica_password(&source)?),
        };
        let upstream = |node: &NodeName| {
            Some(Upstream {
                address: SocketAddr::new(region.peers.address(node)?, source.port()),
                node: Some(node.clone()),
                user: user.to_owned(),
                password: password.clone(),
                ca_pem: ca_pem.clone(),
                is_for_standby,
                delay_s,
            })
        };
        let standby = source.group.standby.as_ref().filter(|_| !is_for_standby).and_then(upstream);
        Ok(upstream(&source.group.primary).map(|primary| Source { record: source.clone(), primary, standby }))
    }
}

/// The smallest `MASTER_DELAY` under which no commit is applied before `lag` has passed. MariaDB rounds commit times down
/// to seconds, which shortens a delay by up to one.
fn delay_setting_s(lag: Duration) -> u64 {
    lag.as_secs() + u64::from(lag.subsec_nanos() > 0) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_that_is_shortened_by_a_second_still_covers_the_lag() {
        for (lag_ms, setting_s) in [(100, 2), (1000, 2), (1001, 3), (2500, 4)] {
            assert_eq!(delay_setting_s(Duration::from_millis(lag_ms)), setting_s);
        }
    }
}
