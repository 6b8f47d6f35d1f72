//! Calls over TLS. A message is its length in four bytes, and JSON.

use crate::tls::NAME;
use crate::{Member, Request, Tls};
use anyhow::{Context, Result, anyhow, ensure};
use breakwater_hosts_contract::Port;
use breakwater_types::NodeKind;
use rustls::CertificateError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
const MESSAGE_BYTES_MAX: u32 = 64 << 20;
const ANONYMOUS_BYTES_MAX: u32 = 16 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    #[error("this certificate was revoked")]
    Revoked,
    /// Any other control host would respond alike.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unavailable(String),
}

impl Failure {
    pub fn refused(reason: impl std::fmt::Display) -> anyhow::Error {
        Failure::Refused(format!("{reason:#}")).into()
    }

    pub fn is_final(error: &anyhow::Error) -> bool {
        matches!(error.downcast_ref(), Some(Failure::Revoked | Failure::Refused(_)))
    }
}

/// All addresses of these names of control hosts, each with an optional port. A name that doesn't resolve has none.
pub async fn resolve(names: &[String]) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for name in names {
        let with_port =
            if name.contains(':') { name.clone() } else { format!("{name}:{}", Port::Agent.of(NodeKind::Control)) };
        if let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host(with_port)).await {
            addresses.extend(found);
        }
    }
    addresses
}

pub struct Connection {
    pub stream: TlsStream<TcpStream>,
    /// Verified against the CA. Its epoch and generation are for the caller to check.
    pub peer: Option<Member>,
}

impl Connection {
    fn new(stream: TlsStream<TcpStream>, tls: &Tls) -> Connection {
        let chain = stream.get_ref().1.peer_certificates().filter(|_| tls.verifies_peers);
        Connection { peer: chain.and_then(|chain| Member::of(chain.first()?)), stream }
    }

    pub async fn open(address: SocketAddr, tls: &Tls) -> Result<Connection> {
        let tcp =
            timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.ok().context("connecting timed out")??;
        tcp.set_nodelay(true)?;
        let handshake = TlsConnector::from(tls.client.clone()).connect(NAME.try_into()?, tcp);
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await.ok().context("the handshake timed out")?;
        let explain = |error: std::io::Error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                anyhow!("it belongs to no region yet, or to one with another CA")
            }
            _ => error.into(),
        };
        Ok(Connection::new(stream.map_err(explain)?.into(), tls))
    }

    pub async fn accept(tcp: TcpStream, tls: &Tls) -> Result<Connection> {
        tcp.set_nodelay(true)?;
        let acceptor = TlsAcceptor::from(tls.server.clone().context("there is no certificate")?);
        Ok(Connection::new(timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await??.into(), tls))
    }

    /// Equal at both ends only if there is no other party in between.
    pub fn binding(&self) -> Result<[u8; 32]> {
        const LABEL: &[u8] = b"EXPORTER-Channel-Binding";
        Ok(match &self.stream {
            TlsStream::Client(stream) => stream.get_ref().1.export_keying_material([0; 32], LABEL, None)?,
            TlsStream::Server(stream) => stream.get_ref().1.export_keying_material([0; 32], LABEL, None)?,
        })
    }

    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> Result<()> {
        let json = serde_json::to_vec(message)?;
        let frame = [&u32::try_from(json.len())?.to_be_bytes()[..], &json].concat();
        // The launcher takes an I/O error of the kind `BrokenPipe` for a closed standard output.
        self.stream.write_all(&frame).await.and(self.stream.flush().await).map_err(|error| anyhow!("{error}"))
    }

    pub async fn receive<T: DeserializeOwned>(&mut self, limit: Duration) -> Result<T> {
        let bytes_max = if self.peer.is_some() { MESSAGE_BYTES_MAX } else { ANONYMOUS_BYTES_MAX };
        let read = async {
            let length =
                self.stream.read_u32().await.map_err(|error| anyhow!("the connection ended: {}", error.kind()))?;
            ensure!(length <= bytes_max, "a message is too long");
            let mut json = vec![0; length as usize];
            self.stream.read_exact(&mut json).await?;
            // The parser's message may quote a secret.
            serde_json::from_slice(&json).ok().context("a message is damaged, or from another build")
        };
        timeout(limit, read).await.ok().context("the response timed out")?
    }

    pub async fn call<T: DeserializeOwned>(&mut self, request: &Request, limit: Duration) -> Result<T> {
        timeout(limit, self.send(request)).await??;
        Ok(self.receive::<Result<T, Failure>>(limit).await??)
    }

    pub async fn respond(&mut self, result: Result<Value>) -> Result<()> {
        let failure =
            |error: anyhow::Error| error.downcast().unwrap_or_else(|error| Failure::Unavailable(format!("{error:#}")));
        self.send(&result.map_err(failure)).await
    }
}
