//! Accepts the connections of a cluster's node, and runs a session for each: on io_uring where possible, else on tokio's sockets.

use crate::cluster::Node;
use crate::session::Session;
use breakwater_net::{Listener, Stream};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Accepts connections until the cluster's node is removed from this host.
pub async fn serve(node: Arc<Node>) {
    let port = node.cluster.borrow().port();
    let listener = loop {
        match Listener::bind(SocketAddr::new(node.host.address, port)).await {
            Ok(listener) => break listener,
            Err(e) => {
                tracing::warn!(port, error = %e, "failed to bind DAX port, will retry");
                tokio::time::sleep(RETRY_DELAY * 20).await;
            }
        }
    };
    node.is_listening.store(true, Ordering::Relaxed);
    let permits = Arc::new(Semaphore::new(node.host.connections_max));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let (stream, source) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                tracing::warn!(error = %e, "failed to accept connection, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        let accepted = Accepted { node: node.clone(), source, _permit: permit };
        match node.host.workers.as_ref().filter(|workers| workers.are_running()) {
            Some(workers) => match stream.into_tcp() {
                Ok(tcp) => workers.spawn(tcp, move |stream| accepted.run(Stream::over(stream, source.ip()))),
                Err(e) => tracing::warn!(error = %e, "failed to move a connection to io_uring"),
            },
            None => drop(tokio::spawn(accepted.run(stream))),
        }
    }
}

/// A connection that counts towards the node's limit.
struct Accepted {
    node: Arc<Node>,
    source: SocketAddr,
    _permit: OwnedSemaphorePermit,
}

impl Accepted {
    async fn run(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let session = Session::new(self.node.clone(), self.source);
        if !self.node.cluster.borrow().uses_tls {
            return session.run(stream).await;
        }
        let Ok(server) = self.node.host.certificate.front_server() else { return };
        if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(server).accept(stream)).await
        {
            session.run(stream).await;
        }
    }
}
