//! Messages that get no response, on a connection of their own. They arrive in order, and are lost if it fails.
//!
//! The first frame is a [`Message`] with the kind, and a header that applies to all datagrams. Each later frame is one.

use crate::framing::{self, DATAGRAMS_PROTOCOL, LENGTH_BYTES};
use crate::{Kind, Transport};
use breakwater_build::boxed;
use breakwater_identity::{Negotiated, PeerIdentity, Verified};
use breakwater_proto::transport::Message;
use breakwater_runtime::slowdown;
use breakwater_types::NodeName;
use bytes::BufMut;
use prost::Message as _;
use rustix::net::sockopt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;

const DATAGRAM_BYTES_MAX: usize = 128 << 10;
/// The kernel closes a connection whose peer takes no data for this long. Otherwise TCP's back-off would keep it silent for
/// minutes after a partition has healed.
const SEND_TIMEOUT: Duration = Duration::from_secs(3);
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// Gets the datagrams of one connection. It must not block.
pub type DatagramReceiver = Box<dyn FnMut(&[u8]) + Send>;
/// Gets the sender and the header of a new connection, and returns None to refuse it.
pub type DatagramHandler = Arc<dyn Fn(&NodeName, &[u8]) -> Option<DatagramReceiver> + Send + Sync>;

pub struct DatagramSender(Box<Verified>);

impl DatagramSender {
    /// The caller bounds the time.
    #[boxed]
    pub async fn connect(
        transport: &Transport,
        peer: &NodeName,
        address: SocketAddr,
        kind: Kind,
        header: Vec<u8>,
    ) -> io::Result<DatagramSender> {
        let negotiated =
            breakwater_identity::negotiate(&transport.credentials, address, peer, DATAGRAMS_PROTOCOL).await;
        let Negotiated::Offered(mut connection) = negotiated.map_err(io::Error::other)? else {
            return Err(ErrorKind::Unsupported.into());
        };
        sockopt::set_tcp_user_timeout(connection.socket(), slowdown::stretch(SEND_TIMEOUT).as_millis() as u32)?;
        let first = Message { kind: kind as u32, payload: header.into(), ..Message::default() };
        framing::send(&mut *connection, &framing::encode(&first)?).await?;
        match framing::read_admission(&mut connection).await? {
            true => Ok(DatagramSender(connection)),
            false => Err(ErrorKind::PermissionDenied.into()),
        }
    }

    /// After an error, or if this is cancelled, the sender must be dropped.
    #[boxed]
    pub async fn send(&mut self, datagrams: &[&[u8]]) -> io::Result<()> {
        let mut frames = Vec::with_capacity(datagrams.iter().map(|datagram| LENGTH_BYTES + datagram.len()).sum());
        for datagram in datagrams {
            frames.put_u32(u32::try_from(datagram.len()).map_err(io::Error::other)?);
            frames.extend_from_slice(datagram);
        }
        framing::send(&mut *self.0, &frames).await
    }

    /// Returns when the connection has ended. It may be cancelled.
    pub async fn closed(&mut self) {
        // The receiver sends nothing more, so every result is the end.
        let _ = self.0.read_u8().await;
    }
}

/// It runs on the workers, because its work grows with users' traffic.
pub(crate) async fn receive(transport: &Transport, from: &PeerIdentity, mut connection: Verified) -> io::Result<()> {
    let socket = connection.socket();
    socket.move_to_current_runtime()?;
    sockopt::set_socket_keepalive(&*socket, true)?;
    sockopt::set_tcp_keepidle(&*socket, KEEPALIVE_IDLE)?;
    let first = Message::decode(framing::read(&mut connection, DATAGRAM_BYTES_MAX).await?)?;
    let receiver = Kind::from_wire(first.kind)
        .and_then(|kind| transport.registry().datagrams.get(&kind).cloned())
        .filter(|(allowed, _)| allowed.contains(&from.kind) && transport.admits(from))
        .and_then(|(_, handler)| handler(&from.name, &first.payload));
    framing::send_admission(&mut connection, receiver.is_some()).await?;
    let mut receiver = receiver.ok_or(ErrorKind::PermissionDenied)?;
    loop {
        let datagram = framing::read(&mut connection, DATAGRAM_BYTES_MAX).await?;
        if !transport.admits(from) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        receiver(&datagram);
        tokio::task::coop::consume_budget().await;
    }
}
