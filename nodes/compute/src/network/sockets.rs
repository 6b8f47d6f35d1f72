//! The socket options with which a proxied connection loses packets, as a real one does.

use rustix::net::sockopt;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

/// A router marks the connection of a packet with this mark, and drops all its packets from then on.
pub const SILENT_MARK: u32 = 1;
/// A packet with this mark ends the silence of its connection.
pub const RESET_MARK: u32 = 2;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The kernel's maximum.
const PROBES_MAX: u32 = 127;
const TCP_ESTABLISHED: u8 = 1;
const SIGNATURE_KEY_BYTES: u16 = 16;

/// Refers to a socket that is borrowed mutably elsewhere.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Descriptor(RawFd);

#[allow(unsafe_code)]
impl Descriptor {
    /// # Safety
    /// The result must not be used once the socket is closed.
    pub unsafe fn of(socket: &impl AsFd) -> Descriptor {
        Descriptor(socket.as_fd().as_raw_fd())
    }
}

#[allow(unsafe_code)]
impl AsFd for Descriptor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: The caller of `Descriptor::of` keeps the socket open.
        unsafe { BorrowedFd::borrow_raw(self.0) }
    }
}

fn set_option<T>(socket: BorrowedFd<'_>, level: i32, name: i32, value: &T) -> io::Result<()> {
    let (value, length) = (std::ptr::from_ref(value).cast(), size_of::<T>() as libc::socklen_t);
    // SAFETY: The pointer is valid for that length during the call.
    #[allow(unsafe_code)]
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, value, length) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// The kernel's `struct tcp_md5sig`.
#[repr(C)]
struct Signature {
    peer: [u8; 128],
    flags: [u8; 2],
    key_bytes: u16,
    interface: i32,
    key: [u8; 80],
}

/// Signs outgoing packets, which the peer's kernel then drops, because it has no key. A listener has no peer, and fails.
fn set_signed(socket: BorrowedFd<'_>, is_signed: bool) -> io::Result<()> {
    let key_bytes = if is_signed { SIGNATURE_KEY_BYTES } else { 0 };
    let mut signature = Signature { peer: [0; 128], flags: [0; 2], key_bytes, interface: 0, key: [0; 80] };
    let mut length = signature.peer.len() as libc::socklen_t;
    // SAFETY: The kernel writes at most `length` bytes.
    #[allow(unsafe_code)]
    if unsafe { libc::getpeername(socket.as_raw_fd(), signature.peer.as_mut_ptr().cast(), &mut length) } < 0 {
        return Err(io::Error::last_os_error());
    }
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_MD5SIG, &signature)
}

/// Makes a connection or listener lose its packets, without any privilege. A connection that is closed meanwhile, also by
/// the death of this process, stays silent while the kernel retransmits its FIN, which takes about 100 s.
pub fn set_silent(socket: impl AsFd, is_silent: bool) {
    let ttl_min: i32 = if is_silent { 255 } else { 0 };
    if let Err(error) = set_option(socket.as_fd(), libc::IPPROTO_IP, libc::IP_MINTTL, &ttl_min) {
        tracing::warn!(%error, is_silent, "failed to set a socket's minimum TTL, leaving it as it is");
    }
    // A kernel without signatures drops only incoming packets, so the peer learns when the socket is closed.
    let _ = set_signed(socket.as_fd(), is_silent);
}

/// A socket under repair is closed without sending anything. This needs the privileges that the node has in a router.
pub fn set_repair(socket: impl AsFd, is_on: bool) -> io::Result<()> {
    set_option(socket.as_fd(), libc::IPPROTO_TCP, libc::TCP_REPAIR, &i32::from(is_on))
}

/// Makes the router drop the connection's packets. That outlasts the socket and this process.
pub fn mark_silent(socket: impl AsFd) -> io::Result<()> {
    let socket = socket.as_fd();
    sockopt::set_socket_keepalive(socket, false)?;
    set_option(socket, libc::SOL_SOCKET, libc::SO_MARK, &SILENT_MARK)?;
    // A half-closed connection is marked by the next packet that it sends.
    if statistics(socket)?.tcpi_state == TCP_ESTABLISHED {
        // The end of a repair sends a window probe, which carries the mark.
        set_repair(socket, true)?;
        set_repair(socket, false)?;
        // If the client reuses its port, the socket must respond to the SYN, so that the client resets it.
        set_option(socket, libc::SOL_SOCKET, libc::SO_MARK, &0_u32)?;
    }
    set_repair(socket, true)
}

/// Undoes [`mark_silent`] for the packets that the socket sends from now on.
pub fn unmark_silent(socket: impl AsFd) -> io::Result<()> {
    set_option(socket.as_fd(), libc::SOL_SOCKET, libc::SO_MARK, &RESET_MARK)?;
    set_repair(socket, false)
}

/// Sends a keepalive each second while the connection is idle.
pub fn set_probing(socket: impl AsFd, is_on: bool) -> io::Result<()> {
    sockopt::set_tcp_keepidle(&socket, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&socket, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&socket, PROBES_MAX)?;
    Ok(sockopt::set_socket_keepalive(&socket, is_on)?)
}

#[allow(unsafe_code)]
pub fn statistics(socket: impl AsFd) -> io::Result<libc::tcp_info> {
    // SAFETY: The struct consists of integers.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let (buffer, mut length) = ((&raw mut info).cast(), size_of::<libc::tcp_info>() as libc::socklen_t);
    let socket = socket.as_fd().as_raw_fd();
    // SAFETY: The kernel writes at most `length` bytes.
    let result = unsafe { libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &mut length) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(info) }
}

/// Whether the peer's kernel has ignored two packets in a row. It responds even for a process that is busy or stopped.
pub fn is_unresponsive(socket: impl AsFd) -> io::Result<bool> {
    statistics(socket).map(|info| info.tcpi_probes >= 2 || info.tcpi_retransmits >= 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::time::Instant;

    #[test]
    fn a_silent_socket_acknowledges_nothing_and_loses_no_data() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut server = listener.accept().unwrap().0;
        set_silent(&server, true);
        client.write_all(b"query").unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_unresponsive(&client).unwrap() {
            assert!(Instant::now() < deadline, "the query was acknowledged");
            std::thread::sleep(Duration::from_millis(20));
        }
        set_silent(&server, false);
        let mut received = [0; 5];
        server.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        server.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"query");
    }
}
