//! TLS under tonic: connections in, connections out, and who is at the other end.

use crate::IdentityError;
use crate::credentials::{Credentials, server_name};
use crate::name::PeerIdentity;
use crate::trust::{PeerCheck, Trust};
use breakwater_build::boxed;
use breakwater_net::{Listener, ReadAhead, Stream};
use breakwater_runtime::slowdown;
use breakwater_types::{NodeKind, NodeName, Region};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

const HANDSHAKE: Duration = Duration::from_secs(5);
/// Handshakes at the same time; further connections wait in the kernel.
const HANDSHAKES_MAX: usize = 64;

/// A connection whose peer has been verified, where the server asks for that.
pub struct Verified {
    tls: TlsStream<ReadAhead<Stream>>,
    check: Option<PeerCheck>,
    peer: Option<PeerIdentity>,
}

impl Verified {
    /// The protocol that ALPN has selected.
    pub fn protocol(&self) -> Option<&[u8]> {
        self.tls.get_ref().1.alpn_protocol()
    }

    /// The client of an accepted connection.
    pub fn peer(&self) -> Option<&PeerIdentity> {
        self.peer.as_ref()
    }

    pub fn socket(&mut self) -> &mut Stream {
        &mut self.tls.get_mut().0.inner
    }
}

impl AsyncRead for Verified {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check.as_mut().map_or(Ok(()), PeerCheck::run)?;
        Pin::new(&mut self.tls).poll_read(cx, buf)
    }
}

impl AsyncWrite for Verified {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
    // Without vectored writes, a frame's header and payload can become separate TLS records and packets.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }
    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }
}

impl Connected for Verified {
    type ConnectInfo = Option<PeerIdentity>;
    fn connect_info(&self) -> Option<PeerIdentity> {
        self.peer.clone()
    }
}

/// Who calls, from the certificate of the connection.
pub fn peer<T>(request: &Request<T>) -> Result<&PeerIdentity, Status> {
    request
        .extensions()
        .get::<Option<PeerIdentity>>()
        .and_then(Option::as_ref)
        .ok_or_else(|| Status::unauthenticated("no verified peer"))
}

/// Whether a peer of this kind may make the call.
pub fn authorize(peer: &PeerIdentity, allowed: &[NodeKind]) -> Result<(), Status> {
    if allowed.contains(&peer.kind) {
        Ok(())
    } else {
        Err(Status::permission_denied(format!("{} may not do this", peer.kind)))
    }
}

/// Connections of verified nodes.
pub fn incoming(
    listener: Listener,
    credentials: Arc<Credentials>,
) -> impl futures::Stream<Item = io::Result<Verified>> + Send + 'static {
    incoming_with(listener, credentials, &[])
}

/// Like [`incoming`], but these protocols are preferred to HTTP/2.
pub fn incoming_with(
    listener: Listener,
    credentials: Arc<Credentials>,
    protocols: &'static [&'static [u8]],
) -> impl futures::Stream<Item = io::Result<Verified>> + Send + 'static {
    let mut config = ServerConfig::clone(&credentials.server());
    config.alpn_protocols.splice(..0, protocols.iter().map(|protocol| protocol.to_vec()));
    accept(listener, Arc::new(config), Some((credentials.identity().region, credentials.trust.clone())))
}

/// Connections of anybody who knows our CA: for joining.
pub fn incoming_unverified(
    listener: Listener,
    credentials: &Credentials,
) -> Result<impl futures::Stream<Item = io::Result<Verified>> + Send + 'static, IdentityError> {
    Ok(accept(listener, credentials.joining_server()?, None))
}

fn accept(
    listener: Listener,
    config: Arc<ServerConfig>,
    verify: Option<(Region, Arc<Trust>)>,
) -> impl futures::Stream<Item = io::Result<Verified>> + Send + 'static {
    let (tx, rx) = mpsc::channel(16);
    let acceptor = TlsAcceptor::from(config);
    let running = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    tokio::spawn(async move {
        loop {
            let Ok(permit) = running.clone().acquire_owned().await else { return };
            let stream = tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((stream, _)) => stream,
                    Err(e) => {
                        tracing::warn!(error = %e, "can't accept connections");
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        continue;
                    }
                },
                () = tx.closed() => return,
            };
            let (acceptor, tx, verify) = (acceptor.clone(), tx.clone(), verify.clone());
            tokio::spawn(async move {
                let _permit = permit;
                match tokio::time::timeout(HANDSHAKE + slowdown::grace(), acceptor.accept(ReadAhead::new(stream))).await
                {
                    Ok(Ok(tls)) => match verified(tls.into(), verify.as_ref()) {
                        Ok(connection) => {
                            // The server is gone only when this process ends.
                            let _ = tx.send(Ok(connection)).await;
                        }
                        Err(e) => tracing::warn!(error = %e, "a connection was refused"),
                    },
                    Ok(Err(e)) => tracing::debug!(error = %e, "a handshake failed"),
                    Err(_) => tracing::debug!("a handshake took too long"),
                }
            });
        }
    });
    tokio_stream::wrappers::ReceiverStream::new(rx)
}

/// With a region: only a node of it comes in.
fn verified(
    tls: TlsStream<ReadAhead<Stream>>,
    verify: Option<&(Region, Arc<Trust>)>,
) -> Result<Verified, IdentityError> {
    let peer = if let Some((region, _)) = verify {
        let certificate = tls
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first)
            .ok_or_else(|| IdentityError::Certificate("no certificate".to_owned()))?;
        let peer = PeerIdentity::from_certificate(certificate)?;
        if peer.region != *region {
            return Err(IdentityError::Certificate(format!("a node of region {}", peer.region)));
        }
        Some(peer)
    } else {
        None
    };
    let check = verify.and_then(|(_, trust)| PeerCheck::new(trust.clone(), tls.get_ref().1.peer_certificates()));
    Ok(Verified { tls, check, peer })
}

/// A connection to a node by its name, as this node.
#[boxed]
pub async fn channel(
    credentials: &Credentials,
    address: SocketAddr,
    expected: &NodeName,
) -> Result<Channel, IdentityError> {
    connect(credentials.client(), credentials.trust.clone(), address, expected).await
}

/// The result of [`negotiate`].
pub enum Negotiated {
    Offered(Box<Verified>),
    /// The peer doesn't have the protocol.
    Grpc(Channel),
}

/// Like [`channel`], but it first offers another protocol by ALPN.
#[boxed]
pub async fn negotiate(
    credentials: &Credentials,
    address: SocketAddr,
    expected: &NodeName,
    protocol: &'static [u8],
) -> Result<Negotiated, IdentityError> {
    let target = Target::new(credentials.trust.clone(), address, expected)?;
    let mut config = ClientConfig::clone(&credentials.client());
    config.alpn_protocols.insert(0, protocol.to_vec());
    let opened = target.clone().handshake(Arc::new(config)).await;
    let connection = opened.map_err(|error| IdentityError::Unreachable(error.to_string()))?;
    if connection.protocol() == Some(protocol) {
        return Ok(Negotiated::Offered(Box::new(connection)));
    }
    open_channel(credentials.client(), target, Some(connection)).await.map(Negotiated::Grpc)
}

#[derive(Clone)]
struct Target {
    trust: Arc<Trust>,
    address: SocketAddr,
    name: ServerName<'static>,
}

impl Target {
    fn new(trust: Arc<Trust>, address: SocketAddr, expected: &NodeName) -> Result<Target, IdentityError> {
        let address =
            trust.dir.as_deref().map_or(address, |dir| crate::joined::current_address(dir, expected, address));
        Ok(Target { trust, address, name: server_name(expected)? })
    }

    async fn handshake(self, config: Arc<ClientConfig>) -> io::Result<Verified> {
        let handshake = async {
            let tcp = breakwater_net::connect(self.address).await?;
            TlsConnector::from(config).connect(self.name, ReadAhead::new(tcp)).await
        };
        // A paused peer's kernel still accepts: without a bound this would wait for as long as it is paused.
        let tls = tokio::time::timeout(HANDSHAKE + slowdown::grace(), handshake).await??;
        let check = PeerCheck::new(self.trust, tls.get_ref().1.peer_certificates());
        Ok(Verified { tls: tls.into(), check, peer: None })
    }
}

pub(crate) async fn connect(
    config: Arc<ClientConfig>,
    trust: Arc<Trust>,
    address: SocketAddr,
    expected: &NodeName,
) -> Result<Channel, IdentityError> {
    open_channel(config, Target::new(trust, address, expected)?, None).await
}

/// The channel uses `first` until it has to reconnect.
async fn open_channel(
    config: Arc<ClientConfig>,
    target: Target,
    mut first: Option<Verified>,
) -> Result<Channel, IdentityError> {
    let address = target.address;
    let connector = tower::service_fn(move |_uri: http::Uri| {
        let first = first.take();
        let handshake = target.clone().handshake(config.clone());
        async move {
            match first {
                Some(connection) => Ok(TokioIo::new(connection)),
                None => handshake.await.map(TokioIo::new),
            }
        }
    });
    // TLS is the connector's affair: tonic mustn't add its own, hence http.
    Endpoint::from_shared(format!("http://{address}"))
        .map_err(|e| IdentityError::Unreachable(e.to_string()))?
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20)
        .connect_with_connector(connector)
        .await
        .map_err(|e| {
            let mut text = e.to_string();
            let mut source = std::error::Error::source(&e);
            while let Some(cause) = source {
                text = format!("{text}: {cause}");
                source = cause.source();
            }
            IdentityError::Unreachable(text)
        })
}
