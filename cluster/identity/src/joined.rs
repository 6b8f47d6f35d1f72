//! The identity folder of a host that has joined a region on several machines. Its agent writes it, and its node reads it.

use crate::IdentityError;
use crate::admission::{ADMISSION, Admission};
use crate::files::{COMPUTE_HOSTS, HOSTS, HostPlan, KnownHost, file_error, write_secret};
pub use crate::replacement::Files;
use crate::replacement::{CONTROL_FILES, INCARNATION, read_files, write_files};
use crate::root_key;
use crate::trust::CA_BUNDLE;
use breakwater_types::NodeName;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// Where hosts are now. It overrides settings and the control store, whose addresses may be from before a restart.
const ADDRESSES: &str = "addresses.json";

pub(crate) fn current_address(dir: &Path, node: &NodeName, known: SocketAddr) -> SocketAddr {
    let text = std::fs::read(dir.join(ADDRESSES)).ok();
    let all = text.and_then(|text| serde_json::from_slice::<BTreeMap<NodeName, IpAddr>>(&text).ok());
    all.and_then(|mut all| all.remove(node)).map_or(known, |address| SocketAddr::new(address, known.port()))
}

/// Like [`write_secret`], but leaves a file alone that has these contents.
pub fn update_file(path: &Path, bytes: &[u8]) -> Result<(), IdentityError> {
    if std::fs::read(path).is_ok_and(|current| current == bytes) { Ok(()) } else { write_secret(path, bytes) }
}

fn update_json(path: &Path, value: &impl Serialize) -> Result<(), IdentityError> {
    update_file(path, &serde_json::to_vec_pretty(value).map_err(|error| file_error(path)(error.into()))?)
}

pub fn write_addresses(dir: &Path, addresses: &BTreeMap<NodeName, IpAddr>) -> Result<(), IdentityError> {
    update_json(&dir.join(ADDRESSES), addresses)
}

/// Certificates of another epoch, or of a host's earlier generation, are refused from now on.
pub fn write_admission(dir: &Path, epoch: u64, generations: BTreeMap<NodeName, u32>) -> Result<(), IdentityError> {
    update_json(&dir.join(ADMISSION), &Admission { epoch, generations })
}

/// Lets a control node certify these hosts, each with the public half of its enrolment key in hexadecimal.
pub fn write_known_hosts(dir: &Path, hosts: Vec<(HostPlan, String)>) -> Result<(), IdentityError> {
    let known = |(plan, key)| KnownHost { plan, token_sha256: String::new(), replaced: 0, enrolment_key: Some(key) };
    update_json(&dir.join(HOSTS), &Vec::from_iter(hosts.into_iter().map(known)))
}

/// Keeps a control node from taking the Raft id with which its predecessor founded the groups.
pub fn mark_as_successor(dir: &Path) -> Result<(), IdentityError> {
    write_secret(&dir.join(INCARNATION), b"1\n")
}

/// The files that one host passes to another.
#[derive(Clone, Copy)]
pub enum FileSet {
    /// What every host has.
    Public,
    /// Those, the CA's key and the first credentials.
    Control,
    RootKey,
}

impl FileSet {
    fn names(self) -> Vec<&'static str> {
        let is_derived = |name: &&str| [ADMISSION, HOSTS, COMPUTE_HOSTS].contains(name);
        match self {
            FileSet::Public => vec![CA_BUNDLE, root_key::ID],
            FileSet::Control => CONTROL_FILES.into_iter().filter(|name| !is_derived(name)).collect(),
            FileSet::RootKey => root_key::FILES.to_vec(),
        }
    }

    pub fn read(self, dir: &Path) -> Result<Files, IdentityError> {
        read_files(dir, &self.names())
    }

    /// Ignores files that don't belong to the set.
    pub fn write(self, dir: &Path, files: &Files) -> Result<(), IdentityError> {
        write_files(dir, &self.names(), files)
    }
}
