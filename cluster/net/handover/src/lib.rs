//! Passes accepted connections from one process to another on the same host, as file descriptors.
//!
//! A proxy that does so need not copy the bytes of a client and a server. It keeps a second descriptor of the
//! connection, with which it can close it. The *lifeline*, a pipe that is passed with the connection, reports when the
//! server has closed it. A receiver has a name in the abstract namespace of Unix sockets. Each network namespace has
//! its own, so containers don't see each other's: where no receiver has the name, [`send_connection`] fails, and the
//! caller forwards the connection by copying.
//!
//! A receiver may give a connection back between two requests, if the sender has allowed it, by writing the name of a better
//! receiver to the lifeline.
//!
//! Third-party servers receive connections through a preloaded library ([`Preload`]).

mod offer;
mod preload;

pub use offer::{Offer, SOCKET_VARIABLE};
pub use preload::{Lease, Preload};

use breakwater_build::boxed;
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    Shutdown,
};
use std::io::{self, IoSlice, IoSliceMut, PipeWriter, Write};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as Name, UnixDatagram as Socket};
use std::time::Duration;
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::UnixDatagram;
use tokio::net::unix::pipe;

/// How long to wait while the receiver's queue is full.
const SEND_TIMEOUT: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// The connection and its lifeline.
const DESCRIPTORS: usize = 2;
/// The only byte of a message whose connection may be given back. Otherwise it is zero.
const RETURNABLE: u8 = 1;
const NAME_BYTES_MAX: usize = 256;

/// The name of the receiver for connections to an address of this host.
pub fn name(address: SocketAddr) -> String {
    format!("breakwater/{address}")
}

/// A connection that another process now serves. Dropping this leaves it open there.
#[derive(Debug)]
pub struct SentConnection {
    client: TcpStream,
    lifeline: pipe::Receiver,
}

impl SentConnection {
    /// Returns when the other process has closed the connection.
    pub async fn closed(&mut self) {
        self.released().await;
    }

    /// Returns when the other process has closed the connection, or has given it back and named a better receiver.
    pub async fn released(&mut self) -> Option<String> {
        // A short write to a pipe is atomic, so one read gets the whole name.
        let mut name = [0; NAME_BYTES_MAX];
        let count = self.lifeline.read(&mut name).await.ok().filter(|count| *count > 0)?;
        String::from_utf8(name[..count].to_vec()).ok()
    }

    /// Takes a connection that was given back.
    pub fn into_client(self) -> TcpStream {
        self.client
    }

    /// Shuts the connection down for every process that holds it.
    pub fn close(&self) {
        // The connection may already be closed.
        let _ = rustix::net::shutdown(&self.client, Shutdown::Both);
    }
}

impl AsFd for SentConnection {
    fn as_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.client.as_fd()
    }
}

/// Passes a connection to the receiver with this name. Returns the connection with the error if that fails.
pub async fn send_connection(name: &str, client: TcpStream) -> Result<SentConnection, (io::Error, TcpStream)> {
    send_returnable(name, client, false).await
}

/// Like [`send_connection`]. If `is_returnable`, the caller has to wait for [`SentConnection::released`].
#[boxed]
pub async fn send_returnable(
    name: &str,
    client: TcpStream,
    is_returnable: bool,
) -> Result<SentConnection, (io::Error, TcpStream)> {
    match send(name, &client, if is_returnable { RETURNABLE } else { 0 }).await {
        Ok(lifeline) => Ok(SentConnection { client, lifeline }),
        Err(e) => Err((e, client)),
    }
}

async fn send(name: &str, client: &TcpStream, byte: u8) -> io::Result<pipe::Receiver> {
    let socket = Socket::unbound()?;
    socket.set_nonblocking(true)?;
    socket.connect_addr(&Name::from_abstract_name(name)?)?;
    let (ours, theirs) = io::pipe()?;
    let descriptors = [client.as_fd(), theirs.as_fd()];
    let mut waited = Duration::ZERO;
    loop {
        // The buffer is rebuilt for each attempt, because it can't be held across an await.
        let sent = {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&descriptors));
            rustix::net::sendmsg(&socket, &[IoSlice::new(&[byte])], &mut control, SendFlags::DONTWAIT)
        };
        match sent {
            Ok(_) => return pipe::Receiver::from_owned_fd(OwnedFd::from(ours)),
            Err(Errno::AGAIN) if waited < SEND_TIMEOUT => {
                tokio::time::sleep(RETRY_DELAY).await;
                waited += RETRY_DELAY;
            }
            Err(e) => return Err(e.into()),
        }
    }
}

/// Receives the connections that are sent to a name.
#[derive(Debug)]
pub struct ConnectionReceiver(UnixDatagram);

/// A connection that another process has sent. Dropping the lifeline notifies the sender that it is closed.
#[derive(Debug)]
pub struct ReceivedConnection {
    pub client: TcpStream,
    pub lifeline: OwnedFd,
    /// Whether the sender accepts [`give_back`].
    pub is_returnable: bool,
}

/// Asks the sender to pass the connection to another receiver. The caller must not use it after a success, and must not have
/// read any part of the next request. Fails if the sender has gone.
pub fn give_back(lifeline: &OwnedFd, receiver: &str) -> io::Result<()> {
    PipeWriter::from(lifeline.try_clone()?).write_all(receiver.as_bytes())
}

impl ConnectionReceiver {
    pub fn bind(name: &str) -> io::Result<ConnectionReceiver> {
        let socket = Socket::bind_addr(&Name::from_abstract_name(name)?)?;
        socket.set_nonblocking(true)?;
        Ok(ConnectionReceiver(UnixDatagram::from_std(socket)?))
    }

    /// Ignores messages without a connection: any local process can send them.
    #[boxed]
    pub async fn recv(&self) -> io::Result<ReceivedConnection> {
        loop {
            match self.0.async_io(Interest::READABLE, || receive(&self.0)).await {
                Err(e) if e.kind() == io::ErrorKind::InvalidData => {}
                received => return received,
            }
        }
    }
}

fn receive(socket: &UnixDatagram) -> io::Result<ReceivedConnection> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
    rustix::net::recvmsg(socket, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
    let passed = |message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => Some(descriptors),
        _ => None,
    };
    let mut descriptors = control.drain().filter_map(passed).flatten();
    match (descriptors.next(), descriptors.next()) {
        (Some(client), Some(lifeline)) => {
            Ok(ReceivedConnection { client: client.into(), lifeline, is_returnable: byte == [RETURNABLE] })
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "a message without a connection")),
    }
}
