//! The library that a server is started with, and what it finds in its environment.

use std::fs::{File, Permissions};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;

/// What is preloaded: see `preload/interpose.rs`.
const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/handover.so"));

/// How a server is told to take connections under a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preload {
    /// What the server is to listen on for them. It never listens there.
    pub place: SocketAddrV4,
    /// What it is to say that its clients are connected to.
    pub server: SocketAddrV4,
    pub name: String,
    /// The file of a [`Lease`], by its whole path.
    pub lease: Option<String>,
}

impl Preload {
    /// An address that no host has (RFC 5737), for servers that go on without one that they can't listen on.
    pub const NOWHERE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
    /// What the library's file is called that [`Preload::environment`] names.
    pub const FILE: &str = "handover.so";

    pub fn library() -> &'static [u8] {
        LIBRARY
    }

    /// Assignments as `env` takes them, for a server whose folder, with the library in it, is `here`. None where the linker can't
    /// be told the name: it ends at a space or a colon.
    pub fn environment(&self, here: &str) -> Option<Vec<String>> {
        if here.contains([' ', ':', '$']) {
            return None;
        }
        let digits = |address: SocketAddrV4| {
            let bytes = address.ip().octets().into_iter().chain(address.port().to_be_bytes());
            bytes.map(|byte| format!("{byte:02x}")).collect::<String>()
        };
        let handover = format!("BREAKWATER_HANDOVER={}{}{}", digits(self.place), digits(self.server), self.name);
        let mut all = vec![format!("LD_PRELOAD={here}/{}", Self::FILE), handover];
        all.extend(self.lease.as_ref().map(|path| format!("BREAKWATER_LEASE={path}")));
        Some(all)
    }
}

/// Until when a server may use the connections that it was given, which it reads before each use.
#[derive(Debug)]
pub struct Lease(File);

impl Lease {
    /// Ended, until it is extended.
    pub fn create(path: &Path) -> io::Result<Lease> {
        let lease = Lease(File::options().create(true).truncate(false).write(true).open(path)?);
        // The server may run as another user.
        lease.0.set_permissions(Permissions::from_mode(0o644))?;
        lease.extend(0)?;
        Ok(lease)
    }

    /// In milliseconds of the boot clock.
    pub fn extend(&self, until_ms: u64) -> io::Result<()> {
        let both = [until_ms.to_ne_bytes(), (!until_ms).to_ne_bytes()].concat();
        self.0.write_all_at(&both, 0)
    }
}
