//! Puts the lags that read replicas have in rehearsal mode on the timeline. The sql-nodes apply them.

use crate::hosts::Hosts;
use crate::instances::owner_of;
use breakwater_lags::{Lag, LagLogger};
use breakwater_meta::records::from_stored;
use breakwater_rehearsal::Behaviour;
use breakwater_resources::Platform;
use breakwater_sql_contract::{DatabaseRecord, PREFIX};
use std::sync::Arc;

pub fn log_lags(platform: &Platform, hosts: Arc<Hosts>) {
    let logger = LagLogger {
        rehearsals: platform.rehearsals.clone(),
        delays: platform.delays.clone(),
        clock: platform.clock.clone(),
    };
    logger.spawn(&[Behaviour::ReplicaLag], move |rehearsals| {
        let lag = |database: DatabaseRecord| {
            let (scope, name) = owner_of(&database).filter(|_| database.source.is_some() && !database.is_deleted)?;
            Lag::of_database(rehearsals, &scope.account, name)
        };
        hosts.databases.scan_prefix(PREFIX).iter().filter_map(|entry| lag(from_stored(&entry.value).ok()?)).collect()
    });
}
