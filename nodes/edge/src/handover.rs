//! Client connections that a server on this host handles itself, so that their bytes aren't copied here.

use breakwater_handover::{SentConnection, name, send_returnable};
use breakwater_net::cuts;
use std::future::Future;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::RawFd;
use std::time::Duration;

/// Hands a connection over to the server at this address. Returns the connection if the server can't take it.
pub async fn hand_over(server: SocketAddr, client: TcpStream) -> Result<SentConnection, TcpStream> {
    lend(server, client, false).await
}

/// Like [`hand_over`]. If `is_returnable`, the server may give the connection back.
pub async fn lend(server: SocketAddr, client: TcpStream, is_returnable: bool) -> Result<SentConnection, TcpStream> {
    // Only an address of this host can be bound. For any other one, a local user could listen under the server's name.
    let is_local = UdpSocket::bind((server.ip(), 0)).is_ok();
    if !is_local || !cuts().allows(server.ip()) {
        return Err(client);
    }
    send_returnable(&name(server), client, is_returnable).await.map_err(|(_, client)| client)
}

pub enum Outcome {
    Ended,
    Cut,
    /// The server gave the connection back, for the front door with this name.
    Returned(String),
}

/// Returns when the server is done with the connection. Closes it when `must_end` resolves, or when the client or the server
/// is cut off.
pub async fn supervise(
    given: &mut SentConnection,
    client: IpAddr,
    server: IpAddr,
    must_end: impl Future<Output = ()>,
) -> Outcome {
    tokio::select! {
        name = given.released() => return name.map_or(Outcome::Ended, Outcome::Returned),
        () = must_end => {}
        () = cuts().cut_off(client) => {}
        () = cuts().cut_off(server) => {}
    }
    given.close();
    Outcome::Cut
}

/// How long no data has passed on a TCP socket in either direction. Only the kernel knows this of a connection that was handed
/// over. The maximum if it cannot be read.
#[allow(unsafe_code)]
pub fn idle(socket: RawFd) -> Duration {
    // SAFETY: `tcp_info` consists of integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes to `info`, and reports an invalid descriptor as an error.
    let result =
        unsafe { libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &raw mut length) };
    match result {
        0 => Duration::from_millis(info.tcpi_last_data_sent.min(info.tcpi_last_data_recv).into()),
        _ => Duration::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;
    use std::time::Instant;

    #[test]
    fn idle_time_starts_again_when_data_is_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        std::thread::sleep(Duration::from_millis(300));
        assert!(idle(client.as_raw_fd()) >= Duration::from_millis(250));
        let before = Instant::now();
        client.write_all(b"x").unwrap();
        // The kernel counts in ticks.
        assert!(idle(client.as_raw_fd()) <= before.elapsed() + Duration::from_millis(50));
    }
}
