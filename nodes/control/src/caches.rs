//! ElastiCache, and where its caches are.

use crate::parts::Parts;
use crate::settings::Settings;
use breakwater_cache_contract::servers::CACHES;
use breakwater_elasticache as elasticache;
use breakwater_meta::Mirror;
use breakwater_supervisor::Peers;
use std::sync::Arc;

/// Starts what is done about caches without being asked, where this node leads the control store. With what answers cache-nodes.
pub fn start(settings: &Settings, parts: &Parts) -> (Arc<elasticache::Context>, elasticache::KeepHandler) {
    let Parts { transport, meta, nodes, clock, blobs, formats, .. } = parts.clone();
    let hosts = elasticache::Hosts::new(Peers { transport, nodes }, Mirror::start(meta.clone(), CACHES.to_vec()));
    let handler = elasticache::KeepHandler(blobs.clone());
    let (hosts, published) = (Arc::new(hosts), settings.caches);
    let context = Arc::new(elasticache::Context { meta, clock, hosts, published, blobs, formats });
    tokio::spawn(elasticache::keep(context.clone(), parts.leads()));
    tokio::spawn(elasticache::keep_snapshots(context.clone(), parts.leads()));
    (context, handler)
}
