//! Puts the lags that Redis replicas have in rehearsal mode on the timeline. The cache-nodes apply them.

use crate::Hosts;
use breakwater_cache_contract::servers::{CACHES, CacheRecord, Engine};
use breakwater_lags::{CACHE_BEHAVIOURS, Lag, LagLogger};
use breakwater_meta::records::from_stored;
use breakwater_resources::Platform;
use breakwater_supervisor::owner;
use std::sync::Arc;

pub fn log_lags(platform: &Platform, hosts: Arc<Hosts>) {
    let logger = LagLogger {
        rehearsals: platform.rehearsals.clone(),
        delays: platform.delays.clone(),
        clock: platform.clock.clone(),
    };
    logger.spawn(CACHE_BEHAVIOURS, move |rehearsals| {
        let lag = |cache: CacheRecord| {
            let (account, name) =
                owner(&cache.owner).filter(|_| cache.engine == Engine::Redis && cache.members.len() > 1)?;
            Lag::of_cache(rehearsals, &account, name)
        };
        hosts.caches.scan_prefix(CACHES).iter().filter_map(|entry| lag(from_stored(&entry.value).ok()?)).collect()
    });
}
