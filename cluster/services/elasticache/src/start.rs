//! Starts ElastiCache on a control node.

use crate::kept::KeepHandler;
use crate::{Context, Hosts, SERVICE};
use breakwater_cache_contract::servers::{CACHES, Published};
use breakwater_resources::Platform;
use breakwater_supervisor::Peers;
use breakwater_transport::Handler;
use std::sync::Arc;

/// Also returns the handler for calls of cache-nodes.
pub fn start(platform: &Platform, published: Published) -> (Arc<Context>, Arc<dyn Handler>) {
    let peers = Peers { transport: platform.transport.clone(), nodes: platform.nodes.clone() };
    let context = Arc::new(Context {
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        hosts: Arc::new(Hosts::new(peers, platform.mirror(CACHES))),
        published,
        blobs: platform.blobs.clone(),
        formats: platform.formats.clone(),
    });
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    tokio::spawn(crate::kept::keep_snapshots(context.clone(), platform.leads()));
    platform.mount(&SERVICE, &context);
    (context, Arc::new(KeepHandler(platform.blobs.clone())))
}
