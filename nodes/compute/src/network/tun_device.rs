//! A router's TUN device, and its packets. Each begins with a `struct virtio_net_hdr`.
//!
//! With offload, a TCP packet has up to 64 KiB and no checksum, and that header says how to complete it.

use super::commands::Namespace;
use crate::sandbox::watch_readable;
use anyhow::{Context, Result};
use std::fs::File;
use std::io::{self, IoSlice};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The blocks of the VPC and its peers are routed to it, but for this host's members.
pub const DEVICE: &str = "hosts";
pub const HEADER_BYTES: usize = 10;
pub const FRAME_BYTES_MAX: usize = HEADER_BYTES + (64 << 10);
const IP_HEADER_BYTES: usize = 20;
const NEEDS_CHECKSUM: u8 = 1;
const CHECKSUM_IS_VALID: u8 = 2;
const NO_SEGMENTATION: u8 = 0;
const TCP_SEGMENTATION: u8 = 1;
/// Linux's smallest segment, less the largest TCP options.
const SEGMENT_BYTES_MIN: usize = 8;

/// An IPv4 packet whose header of offloads can't change its addresses.
#[derive(Clone, Copy)]
pub struct Packet<'p> {
    header: &'p [u8; HEADER_BYTES],
    bytes: &'p [u8],
    pub source: Ipv4Addr,
    pub destination: Ipv4Addr,
}

impl<'p> Packet<'p> {
    pub fn without_header(bytes: &'p [u8]) -> Option<Packet<'p>> {
        let ip: &[u8; IP_HEADER_BYTES] = bytes.first_chunk().filter(|ip| ip[0] >> 4 == 4)?;
        let at = |offset: usize| Ipv4Addr::new(ip[offset], ip[offset + 1], ip[offset + 2], ip[offset + 3]);
        Some(Packet { header: &[0; HEADER_BYTES], bytes, source: at(12), destination: at(16) })
    }

    pub fn parse(frame: &'p [u8]) -> Option<Packet<'p>> {
        let (header, bytes) = frame.split_first_chunk::<HEADER_BYTES>()?;
        let packet = Packet { header, ..Packet::without_header(bytes)? };
        let [segment_bytes, checksum_start, checksum_offset] =
            [4, 6, 8].map(|at| usize::from(u16::from_le_bytes([header[at], header[at + 1]])));
        let ip_header_bytes = (usize::from(bytes[0] & 0xf) * 4).max(IP_HEADER_BYTES);
        let is_checksum_valid = match header[0] {
            0 | CHECKSUM_IS_VALID => true,
            NEEDS_CHECKSUM => checksum_start >= ip_header_bytes && checksum_start + checksum_offset + 2 <= bytes.len(),
            _ => false,
        };
        let is_segmentation_valid = match header[1] {
            NO_SEGMENTATION => true,
            TCP_SEGMENTATION => i32::from(bytes[9]) == libc::IPPROTO_TCP && segment_bytes >= SEGMENT_BYTES_MIN,
            _ => false,
        };
        (is_checksum_valid && is_segmentation_valid).then_some(packet)
    }
}

pub struct Tunnel(AsyncFd<OwnedFd>);

pub fn open_device() -> Result<File> {
    let opened = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun");
    opened.context("failed to open /dev/net/tun: load the module tun, or give the container that device")
}

impl Tunnel {
    /// The device and its routes exist until the tunnel is dropped.
    pub async fn create(namespace: &Namespace) -> Result<Tunnel> {
        let create = || {
            let file = open_device().map_err(io::Error::other)?;
            // This is a `struct ifreq`: a name, and a union that starts with the flags.
            let mut request = [0_u8; size_of::<libc::ifreq>()];
            request[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
            let flags = (libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as u16;
            request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());
            // SAFETY: The kernel reads and writes one `struct ifreq`, and the buffer has that size.
            #[allow(unsafe_code)]
            if unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) } < 0 {
                return Err(io::Error::last_os_error());
            }
            watch_readable(file.into())
        };
        namespace.run(create).await.map(Tunnel).context("failed to create a TUN device")
    }

    /// Until then, packets are complete without their header.
    pub fn enable_offload(&self) -> io::Result<()> {
        let features = libc::c_ulong::from(libc::TUN_F_CSUM | libc::TUN_F_TSO4);
        // SAFETY: The argument is a number, so the kernel touches no memory of this process.
        #[allow(unsafe_code)]
        if unsafe { libc::ioctl(self.0.as_raw_fd(), libc::TUNSETOFFLOAD, features) } < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(())
    }

    /// Reads one packet with its header, and returns their length.
    pub async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.async_io(Interest::READABLE, |device| Ok(rustix::io::read(device, &mut *buffer)?)).await
    }

    pub fn write(&self, packet: Packet<'_>) {
        // The instances retransmit what is lost.
        let _ = rustix::io::writev(self.0.get_ref(), &[IoSlice::new(packet.header), IoSlice::new(packet.bytes)]);
    }
}

#[cfg(test)]
mod tests {
    use super::{HEADER_BYTES, Packet};

    #[test]
    fn offloads_must_fit_their_packet() {
        let header = [1, 1, 40, 0, 200, 0, 20, 0, 16, 0];
        let ip = [0x45, 0, 0, 60, 0, 0, 0, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 0, 1, 2];
        let frame = [&header[..], &ip, &[0; 40]].concat();
        let packet = Packet::parse(&frame).unwrap();
        assert_eq!([packet.source.octets(), packet.destination.octets()], [[10, 0, 0, 1], [10, 0, 1, 2]]);
        for (at, byte, reason) in [
            (0, 4, "an unknown flag"),
            (1, 3, "UDP fragmentation"),
            (4, 1, "tiny segments"),
            (6, 0, "a checksum that overwrites the destination"),
            (8, 39, "a checksum beyond the end"),
            (HEADER_BYTES, 0x65, "IPv6"),
            (HEADER_BYTES + 9, 17, "TCP segmentation of UDP"),
        ] {
            let mut changed = frame.clone();
            changed[at] = byte;
            assert!(Packet::parse(&changed).is_none(), "{reason}");
        }
        assert!((0..HEADER_BYTES + 38).all(|length| Packet::parse(&frame[..length]).is_none()));
    }
}
