//! Starts DAX's control plane on a control node.

use crate::{Context, Hosts, SERVICE};
use breakwater_dax_contract::CLUSTERS;
use breakwater_resources::Platform;
use std::net::SocketAddr;
use std::sync::Arc;

/// `first_endpoint` is where clients reach the first cluster.
pub fn start(platform: &Platform, first_endpoint: SocketAddr) -> Arc<Context> {
    let hosts = Arc::new(Hosts::new(platform.transport.clone(), platform.nodes.clone(), platform.mirror(CLUSTERS)));
    tokio::spawn(hosts.clone().follow());
    let endpoint = (first_endpoint.ip().to_string(), first_endpoint.port());
    let context = Arc::new(Context { meta: platform.meta.clone(), clock: platform.clock.clone(), hosts, endpoint });
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    platform.mount(&SERVICE, &context);
    context
}
