//! The library that is preloaded into a server, and the environment that configures it.

use std::fs::{File, Permissions};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;

/// The compiled library; see `preload/interpose.rs`.
const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/handover.so"));

/// Configures a server to receive the connections that are sent to `name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preload {
    /// The address that the server is configured to listen on. The library intercepts that `bind`.
    pub bind_address: SocketAddrV4,
    /// The local address that `getsockname` reports for received connections.
    pub server: SocketAddrV4,
    pub name: String,
    /// The absolute path of a [`Lease`] file.
    pub lease: Option<String>,
}

impl Preload {
    /// An address that no host has (RFC 5737). It suits servers that keep running when they fail to bind one of their
    /// addresses.
    pub const PLACEHOLDER_IP: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
    /// The library's file name in [`Preload::environment`].
    pub const FILE: &str = "handover.so";

    pub fn library() -> &'static [u8] {
        LIBRARY
    }

    /// Returns the arguments of `env` for a server whose `folder` contains the library. Returns None if the path can't
    /// be passed in `LD_PRELOAD`, which treats spaces, colons and `$` specially.
    pub fn environment(&self, folder: &str) -> Option<Vec<String>> {
        if folder.contains([' ', ':', '$']) {
            return None;
        }
        let digits = |address: SocketAddrV4| {
            let bytes = address.ip().octets().into_iter().chain(address.port().to_be_bytes());
            bytes.map(|byte| format!("{byte:02x}")).collect::<String>()
        };
        let handover = format!("BREAKWATER_HANDOVER={}{}{}", digits(self.bind_address), digits(self.server), self.name);
        let mut all = vec![format!("LD_PRELOAD={folder}/{}", Self::FILE), handover];
        all.extend(self.lease.as_ref().map(|path| format!("BREAKWATER_LEASE={path}")));
        Some(all)
    }
}

/// The deadline until which a server may use its received connections. The server checks it before each read and write.
#[derive(Debug)]
pub struct Lease(File);

impl Lease {
    /// Creates a lease that is expired until it is extended.
    pub fn create(path: &Path) -> io::Result<Lease> {
        let lease = Lease(File::options().create(true).truncate(false).write(true).open(path)?);
        // The server may run as another user.
        lease.0.set_permissions(Permissions::from_mode(0o644))?;
        lease.extend(0)?;
        Ok(lease)
    }

    /// Sets the deadline, in milliseconds of the boot clock.
    pub fn extend(&self, until_ms: u64) -> io::Result<()> {
        let both = [until_ms.to_ne_bytes(), (!until_ms).to_ne_bytes()].concat();
        self.0.write_all_at(&both, 0)
    }
}
