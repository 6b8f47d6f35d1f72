//! Finds the TCP ports that an instance listens on, with `sock_diag(7)`. Reading `/proc/net/tcp` would scan the table of
//! all the machine's connections each time.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};

const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = HEADER_BYTES + 56;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u32 = 10;
/// A response holds about 200 sockets.
const RESPONSES_MAX: usize = 64;

/// The ports at which the calling thread's namespace accepts connections to `address`.
pub fn ports(address: Ipv4Addr) -> io::Result<BTreeSet<u16>> {
    let mut ports = BTreeSet::new();
    let mut buffer = vec![0; 32 << 10];
    for family in [libc::AF_INET, libc::AF_INET6] {
        let protocol = Some(netlink::SOCK_DIAG);
        let socket =
            rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?;
        rustix::net::send(&socket, &request(family as u8), SendFlags::empty())?;
        for _ in 0..RESPONSES_MAX {
            // The kernel queues each response before the previous call returns.
            let (length, _) = rustix::net::recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT)?;
            if parse(&buffer[..length], address, &mut ports)? {
                break;
            }
        }
    }
    Ok(ports)
}

/// A `struct nlmsghdr` and a `struct inet_diag_req_v2`.
fn request(family: u8) -> [u8; REQUEST_BYTES] {
    let mut request = [0; REQUEST_BYTES];
    request[..4].copy_from_slice(&(REQUEST_BYTES as u32).to_ne_bytes());
    request[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request[6..8].copy_from_slice(&((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
    request[16..18].copy_from_slice(&[family, libc::IPPROTO_TCP as u8]);
    request[20..24].copy_from_slice(&(1_u32 << TCP_LISTEN).to_ne_bytes());
    request
}

/// Returns whether this was the last response.
fn parse(mut response: &[u8], address: Ipv4Addr, ports: &mut BTreeSet<u16>) -> io::Result<bool> {
    while let Some(&[a, b, c, d, low, high]) = response.first_chunk() {
        let length = u32::from_ne_bytes([a, b, c, d]) as usize;
        match i32::from(u16::from_ne_bytes([low, high])) {
            libc::NLMSG_DONE => return Ok(true),
            libc::NLMSG_ERROR => return Err(io::Error::other("the kernel lacks the module tcp_diag")),
            _ => {}
        }
        let (bound, port) = response.get(HEADER_BYTES..length).and_then(local_address).ok_or(ErrorKind::InvalidData)?;
        if bound.is_unspecified() || bound == address {
            ports.insert(port);
        }
        response = response.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// Reads the start of a `struct inet_diag_msg`.
fn local_address(message: &[u8]) -> Option<(IpAddr, u16)> {
    let (&[family, _, _, _, high, low, _, _], source) = message.split_first_chunk()?;
    let address = match i32::from(family) {
        libc::AF_INET => IpAddr::from(*source.first_chunk::<4>()?),
        _ => IpAddr::from(*source.first_chunk::<16>()?).to_canonical(),
    };
    Some((address, u16::from_be_bytes([high, low])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_port_is_found_only_for_the_address_that_it_is_bound_to() {
        let address = Ipv4Addr::new(127, 3, 2, 1);
        let listener = TcpListener::bind((address, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(ports(address).unwrap().contains(&port));
        assert!(!ports(Ipv4Addr::new(127, 3, 2, 2)).unwrap().contains(&port));
    }
}
