//! Proxies an instance's TCP connections to the region's endpoints and out of its VPC.

use super::router::Attached;
use super::splice::{reset, splice, with_timeout};
use super::{machine, relay};
use crate::host::Host;
use breakwater_net::Stream;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpStream;

pub async fn serve_api(host: Arc<Host>, stream: TcpStream) {
    match with_timeout(breakwater_net::connect(host.settings.network.api)).await {
        Ok(api) => splice(stream, api).await,
        Err(_) => reset(stream),
    }
}

pub async fn serve(host: Arc<Host>, caller: Attached, stream: TcpStream) {
    let instance = caller.instance.id.clone();
    match with_timeout(connect(&host, caller, &stream)).await {
        Ok(server) => splice(stream, server).await,
        Err(error) => {
            tracing::debug!(instance, %error, "failed to connect for an instance");
            reset(stream);
        }
    }
}

/// The ruleset has already dropped most forbidden connections, but this decision doesn't rely on that.
async fn connect(host: &Host, caller: Attached, stream: &TcpStream) -> io::Result<Stream> {
    let destination = rustix::net::sockopt::ip_original_dst(stream)?;
    let (settings, plan, member) = (&host.settings.network, &caller.plan, &caller.member);
    if settings.api_reported == Some(SocketAddr::V4(destination)) {
        return breakwater_net::connect(settings.api).await;
    }
    let host_plan = host.network.plan.borrow().clone();
    if let Some(name) = host_plan.names.get(destination.ip()) {
        return name.connect(host, &caller, stream.peer_addr()?.port(), destination).await;
    }
    if plan.allowed_endpoint_addresses(member).any(|allowed| allowed == destination) {
        return breakwater_net::connect(destination.into()).await;
    }
    let source = plan.network.outbound_source(&member.interface, *destination.ip(), destination.port());
    let source = source.ok_or(ErrorKind::PermissionDenied)?;
    if let Some(node) = host_plan.public_hosts.get(destination.ip()) {
        return relay::connect(host, node, relay::RelayRequest { source, destination }).await;
    }
    if !machine::is_external(host, *destination.ip()).await? {
        return Err(ErrorKind::PermissionDenied.into());
    }
    // The host's own address may be a loopback address, which no other machine could respond to.
    breakwater_net::connect_from(None, destination.into()).await
}
