//! Starts DAX's control plane on a control node.

use crate::tasks::{CacheTags, CollectOrphans, PollHosts, ReportFaults};
use crate::{Context, Hosts, SERVICE};
use breakwater_dax_contract::CLUSTERS;
use breakwater_resources::Platform;
use std::net::SocketAddr;
use std::sync::Arc;

/// `first_endpoint` is where clients reach the first cluster, and `first_node` where edges publish its first node.
pub fn start(
    platform: &Platform,
    first_endpoint: SocketAddr,
    first_node: Option<std::net::SocketAddrV4>,
) -> Arc<Context> {
    let hosts = Arc::new(Hosts::new(
        platform.region.clone(),
        platform.transport.clone(),
        platform.nodes.clone(),
        platform.mirror(CLUSTERS),
        first_node,
    ));
    let endpoint = (first_endpoint.ip().to_string(), first_endpoint.port());
    let context = Arc::new(Context {
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        formats: platform.formats.clone(),
        vpcs: platform.vpcs.clone(),
        hosts,
        endpoint,
        cached_tags: Default::default(),
    });
    platform.tasks.spawn(PollHosts(context.clone()));
    platform.tasks.spawn(ReportFaults(context.clone()));
    platform.tasks.spawn(CollectOrphans(context.clone()));
    platform.tasks.spawn(CacheTags(context.clone()));
    platform.vpcs.sources.lock().push(context.clone());
    platform.clean_accounts_with(crate::account_cleanup::DaxCleanup(context.clone()));
    platform.mount(&SERVICE, &context);
    context
}
