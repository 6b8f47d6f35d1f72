//! Passes a connection through a Unix stream socket of the server itself. Unlike an abstract name, its path can be reached
//! from another network namespace, and a server that reloads passes it to its next process.

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::path::Path;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

/// The environment variable that gives the preloaded library the path of the socket, as the server binds it.
pub const SOCKET_VARIABLE: &str = "BREAKWATER_HANDOVER_SOCKET";

/// A connection that was sent to a server. The caller must not use it unless [`Offer::served`] has returned false.
pub struct Offer(UnixStream);

impl Offer {
    /// The server sees `port` as the connection's local port. This doesn't block.
    pub fn send(path: &Path, connection: BorrowedFd<'_>, port: u16) -> io::Result<Offer> {
        use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        let descriptors = [connection];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
        // Nothing may fail once the server has the connection.
        let socket = UnixStream::from_std(socket.into())?;
        rustix::net::sendmsg(&socket, &[IoSlice::new(&port.to_be_bytes())], &mut control, SendFlags::NOSIGNAL)?;
        // A server without the library would otherwise wait for the rest of a request.
        let _ = rustix::net::shutdown(&socket, rustix::net::Shutdown::Write);
        Ok(Offer(socket))
    }

    /// Returns true when the server has closed the connection, and false as soon as it has declined it.
    pub async fn served(mut self) -> bool {
        let is_accepted = self.0.read_u8().await.is_ok_and(|byte| byte == 0);
        if is_accepted {
            // The server sends nothing more, so every result is the end.
            let _ = self.0.read_u8().await;
        }
        is_accepted
    }
}
