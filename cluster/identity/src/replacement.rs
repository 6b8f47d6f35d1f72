//! Creates identity folders from the keys of an existing region: for a host's successor, or for all hosts of a restore.

use crate::admission::{ADMISSION, Admission};
use crate::files::{
    COMPUTE_HOSTS, HOSTS, HostPlan, control_dirs, equip, file_error, give_root_key, identity_dir, identity_dirs,
    read_hosts, read_secret, replace_host, write_hosts, write_secret,
};
use crate::rotation::NEXT_CA;
use crate::signer::{SEALED_CA_KEY, SEALING_KEY};
use crate::trust::{CA_BUNDLE, read_bundle};
use crate::{IdentityError, root_key};
use breakwater_types::{NodeKind, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// What all control hosts have in common. [`HOSTS`] marks a complete folder, so it is written last.
pub(crate) const CONTROL_FILES: [&str; 9] = [
    CA_BUNDLE,
    SEALING_KEY,
    SEALED_CA_KEY,
    NEXT_CA,
    "admin-credentials.json",
    root_key::ID,
    ADMISSION,
    COMPUTE_HOSTS,
    HOSTS,
];
/// Counts a node's disks. Only the first disk of a control node has the Raft id with which it founds groups.
pub(crate) const INCARNATION: &str = "incarnation";

/// Contents by name.
pub type Files = BTreeMap<String, Vec<u8>>;

pub(crate) fn read_files(dir: &Path, names: &[&str]) -> Result<Files, IdentityError> {
    let existing = names.iter().filter(|name| dir.join(name).exists());
    existing.map(|name| Ok(((*name).to_owned(), read_secret(&dir.join(name))?.to_vec()))).collect()
}

pub(crate) fn write_files(dir: &Path, names: &[&str], files: &Files) -> Result<(), IdentityError> {
    names.iter().try_for_each(|name| files.get(*name).map_or(Ok(()), |bytes| write_secret(&dir.join(name), bytes)))
}

/// The CA and the root key, sealed as on the hosts. Backups store this, so new fields need defaults.
#[derive(Serialize, Deserialize)]
pub struct RegionKeys {
    pub control: Files,
    pub kms: BTreeMap<NodeName, Files>,
}

impl RegionKeys {
    /// Fails unless both keys are on these hosts.
    pub fn read(root: &Path, hosts: &[HostPlan]) -> Result<RegionKeys, IdentityError> {
        let missing = |kind| IdentityError::Refused(format!("no {kind} host with the region's keys is left"));
        let mut dirs = hosts.iter().map(|host| identity_dir(root, &host.name));
        let control = dirs.find(|dir| dir.join(HOSTS).exists()).ok_or_else(|| missing("control"))?;
        let mut kms = BTreeMap::new();
        for host in hosts.iter().filter(|host| host.kind == NodeKind::Kms) {
            kms.insert(host.name.clone(), read_files(&identity_dir(root, &host.name), &root_key::FILES)?);
        }
        kms.retain(|_, files| files.keys().any(|name| name != root_key::ID));
        if kms.is_empty() {
            return Err(missing("kms"));
        }
        Ok(RegionKeys { control: read_files(&control, &CONTROL_FILES)?, kms })
    }

    /// Whether kms-nodes with these keys wait for the operators' shares.
    pub fn needs_shares(&self) -> bool {
        self.kms.values().all(|files| files.contains_key(root_key::SHARED) && !files.contains_key(root_key::UNSEAL_KEY))
    }

    /// Creates the identities of a region that has these keys, and admits no host of another region that has them.
    pub fn restore(&self, root: &Path, hosts: &[HostPlan]) -> Result<(), IdentityError> {
        let (controls, others): (Vec<_>, Vec<_>) = hosts.iter().partition(|host| host.kind == NodeKind::Control);
        let controls = Vec::from_iter(controls.iter().map(|host| identity_dir(root, &host.name)));
        let first = controls.first().ok_or_else(|| IdentityError::Refused("no control host is here".to_owned()))?;
        controls.iter().try_for_each(|dir| equip_control_host(dir, &self.control))?;
        // The restored control store has the enrolment keys of the previous hosts under the previous counts.
        let replaced = read_hosts(&first.join(HOSTS))?.iter().map(|host| host.replaced).max().unwrap_or(0) + 1;
        let bundle = read_bundle(first)?;
        let mut known = Vec::new();
        for host in others {
            let dir = identity_dir(root, &host.name);
            known.push(equip(&dir, host, bundle.as_bytes(), replaced)?);
            self.kms.get(&host.name).map_or(Ok(()), |files| write_files(&dir, &root_key::FILES, files))?;
        }
        give_root_key(root, &known)?;
        controls.iter().try_for_each(|dir| write_hosts(dir, &known))?;
        let admission = Admission { epoch: rand::random_range(1..u64::MAX), generations: BTreeMap::new() };
        identity_dirs(root)?.iter().try_for_each(|dir| admission.write(dir))?;
        write_secret(&root.join("initialised"), b"")
    }
}

/// Gives a new host the admission rules of a control host.
pub(crate) fn copy_admission(control: &Path, dir: &Path) -> Result<(), IdentityError> {
    write_files(dir, &[ADMISSION], &read_files(control, &[ADMISSION])?)
}

fn equip_control_host(dir: &Path, files: &Files) -> Result<(), IdentityError> {
    fs::create_dir_all(dir).map_err(file_error(dir))?;
    write_secret(&dir.join(INCARNATION), b"1\n")?;
    write_files(dir, &CONTROL_FILES, files)
}

/// Creates the identity of a host's successor, and revokes the certificates of all its predecessors. Their folder must
/// be gone.
pub fn create_successor(root: &Path, host: &HostPlan) -> Result<(), IdentityError> {
    // The enrolment key is replaced first. Otherwise the predecessor could get a certificate of the new generation.
    match host.kind {
        NodeKind::Control => {
            let control = control_dirs(root)?.into_iter().next();
            let control = control.ok_or_else(|| IdentityError::Refused("no control host is here".to_owned()))?;
            equip_control_host(&identity_dir(root, &host.name), &read_files(&control, &CONTROL_FILES)?)?;
        }
        _ => replace_host(root, &host.name)?,
    }
    let dirs = identity_dirs(root)?;
    let mut admission = Admission::read(&identity_dir(root, &host.name))?;
    // An interrupted replacement may have reached only some hosts.
    for dir in &dirs {
        for (name, generation) in Admission::read(dir)?.generations {
            let newest = admission.generations.entry(name).or_default();
            *newest = generation.max(*newest);
        }
    }
    *admission.generations.entry(host.name.clone()).or_default() += 1;
    dirs.iter().try_for_each(|dir| admission.write(dir))
}
