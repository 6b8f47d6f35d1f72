//! Sockets that drop every incoming packet, as a lost host does. It takes no privilege.
//!
//! A socket with a minimum TTL of 255 accepts no packet, because peers send theirs with 64. The kernel then acknowledges
//! nothing, so the peer's keepalives and `TCP_USER_TIMEOUT` fire. Outgoing packets aren't stopped: a write, a shutdown
//! or the last close still reaches the peer.

use breakwater_net::{Listener, Stream};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// A silent socket never learns that its peer has left. By this time, Linux has given up retransmitting to it.
pub const SILENCE_MAX: Duration = Duration::from_secs(20 * 60);

/// Has a permit for each socket that may be held.
static CAPACITY: Semaphore = Semaphore::const_new(0);

/// Called once, when the node starts.
pub fn set_capacity(sockets: usize) {
    CAPACITY.add_permits(sockets.min(Semaphore::MAX_PERMITS));
}

#[allow(unsafe_code)]
fn set_option<T>(socket: RawFd, level: libc::c_int, name: libc::c_int, value: &T) -> io::Result<()> {
    let length = size_of::<T>() as libc::socklen_t;
    // SAFETY: the kernel reads `length` bytes of `value`, and reports an invalid descriptor as an error.
    match unsafe { libc::setsockopt(socket, level, name, std::ptr::from_ref(value).cast(), length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Makes a connection or a listener drop all incoming packets, or accept them again.
pub fn mute(socket: RawFd, is_muted: bool) {
    let ttl: libc::c_int = if is_muted { 255 } else { 0 };
    // This fails on an IPv4 socket. An IPv6 socket needs both options, because it may have an IPv4 peer.
    let _ = set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_MINHOPCOUNT, &ttl);
    if let Err(error) = set_option(socket, libc::IPPROTO_IP, libc::IP_MINTTL, &ttl) {
        tracing::warn!(%error, is_muted, "failed to set a socket's minimum TTL, leaving it as it is");
    }
}

/// Makes the last close of a connection send a reset.
fn reset_on_close(socket: RawFd) {
    // Without the option, the connection is closed in the ordinary way.
    let _ = set_option(socket, libc::SOL_SOCKET, libc::SO_LINGER, &libc::linger { l_onoff: 1, l_linger: 0 });
}

/// Keeps a connection silent until `end` resolves, for at most [`SILENCE_MAX`]. The caller keeps the socket open
/// meanwhile, and then drops it, which resets it. If too many sockets are silent, this returns at once.
pub async fn hold(socket: RawFd, end: impl Future<Output = ()>) {
    if let Ok(_permit) = CAPACITY.try_acquire() {
        mute(socket, true);
        // Unanswered keepalives would end in a reset. Servers turn them on for connections that were handed over.
        let _ = set_option::<libc::c_int>(socket, libc::SOL_SOCKET, libc::SO_KEEPALIVE, &0);
        let _ = tokio::time::timeout(SILENCE_MAX, end).await;
    }
    mute(socket, false);
    reset_on_close(socket);
}

/// A listener that can be muted. A client's `connect` then hangs.
pub struct MutableListener {
    listener: Listener,
    was_muted: AtomicBool,
}

impl MutableListener {
    pub async fn bind(address: SocketAddr, is_muted: bool) -> io::Result<MutableListener> {
        let bound = MutableListener { listener: Listener::bind(address).await?, was_muted: AtomicBool::new(false) };
        bound.mute(is_muted);
        Ok(bound)
    }

    /// Connections that are already open aren't affected.
    pub fn mute(&self, is_muted: bool) {
        if self.was_muted.fetch_or(is_muted, Ordering::Relaxed) || is_muted {
            mute(self.listener.as_fd().as_raw_fd(), is_muted);
        }
    }

    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let (stream, peer) = self.listener.accept().await?;
        // A connection inherits the option if the listener was muted during its handshake.
        if self.was_muted.load(Ordering::Relaxed) {
            mute(stream.as_fd().as_raw_fd(), false);
        }
        Ok((stream, peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn a_muted_listener_completes_no_handshake_until_it_is_unmuted() {
        let listener = MutableListener::bind("127.0.0.1:0".parse().unwrap(), true).await.unwrap();
        let mut connecting = Box::pin(TcpStream::connect(listener.listener.local_addr().unwrap()));
        assert!(tokio::time::timeout(Duration::from_millis(300), &mut connecting).await.is_err());
        listener.mute(false);
        connecting.await.unwrap().write_all(b"x").await.unwrap();
        assert_eq!(listener.accept().await.unwrap().0.read_u8().await.unwrap(), b'x');
    }

    #[tokio::test]
    async fn a_muted_connection_acknowledges_nothing() {
        let listener = MutableListener::bind("127.0.0.1:0".parse().unwrap(), false).await.unwrap();
        let mut client = TcpStream::connect(listener.listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        mute(server.as_fd().as_raw_fd(), true);
        set_option::<libc::c_int>(client.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, &300).unwrap();
        client.write_all(b"x").await.unwrap();
        assert_eq!(client.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
