//! Starts ElastiCache on a control node.

use crate::archive::ArchiveHandler;
use crate::tasks::{AutomatedSnapshots, CollectCopies, CollectOrphans, Reconcile};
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
        hosts: Arc::new(Hosts::new(platform.region.clone(), peers, platform.mirror(CACHES))),
        published,
        blobs: platform.blobs.clone(),
        formats: platform.formats.clone(),
        vpcs: platform.vpcs.clone(),
    });
    platform.tasks.spawn(Reconcile(context.clone()));
    platform.tasks.spawn(CollectOrphans(context.clone()));
    platform.tasks.spawn(AutomatedSnapshots(context.clone()));
    platform.tasks.spawn(CollectCopies(context.clone()));
    platform.vpcs.sources.lock().push(context.clone());
    platform.mount(&SERVICE, &context);
    (context, Arc::new(ArchiveHandler(platform.blobs.clone())))
}
