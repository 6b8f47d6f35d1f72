//! Reads and replaces the keys on a region's control and kms hosts.

use super::Remote;
use crate::region::{create_folder, write_private};
use crate::{Host, Region};
use anyhow::{Context, Result, ensure};
use breakwater_identity::joined::{FileSet, Files};
use breakwater_identity::{RegionKeys, identity_dir};
use breakwater_membership::HostRequest;
use breakwater_types::{NodeKind, NodeName};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A private folder for the functions that expect the hosts' identities on this machine. Dropping it removes it.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn new(path: PathBuf) -> Result<Scratch> {
        let _ = fs::remove_dir_all(&path);
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.with_context(|| format!("failed to create {}", path.display()))?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Remote {
    /// From the hosts that respond.
    pub fn region_keys(&self, hosts: &[Host]) -> Result<RegionKeys> {
        let read = |host: &Host| -> Option<(NodeName, Files)> {
            Some((host.name.clone(), self.call_host(&host.name, HostRequest::ReadKeys).ok()?))
        };
        let of_kind = |kind| hosts.iter().filter(move |host| host.kind == kind).filter_map(read);
        let kms = BTreeMap::from_iter(of_kind(NodeKind::Kms));
        ensure!(!kms.is_empty(), "no kms host responds");
        Ok(RegionKeys { control: of_kind(NodeKind::Control).next().context("no control host responds")?.1, kms })
    }
}

impl Region {
    /// `change` gets a region's folder with the root key of each kms host. All of them must respond.
    pub(crate) fn change_root_key(&self, change: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let Some(remote) = &self.remote else { return change(&self.root) };
        let scratch = Scratch::new(self.root.join("keys"))?;
        let hosts = || self.hosts.iter().filter(|host| host.kind == NodeKind::Kms).map(|host| &host.name);
        for host in hosts() {
            let dir = identity_dir(&scratch.0, host);
            create_folder(&dir)?;
            write_private(&dir.join("ca.pem"), &fs::read(self.ca_pem())?)?;
            FileSet::RootKey.write(&dir, &remote.call_host(host, HostRequest::ReadKeys)?)?;
        }
        change(&scratch.0)?;
        hosts().try_for_each(|host| {
            let files = FileSet::RootKey.read(&identity_dir(&scratch.0, host))?;
            let written = remote.call_host(host, HostRequest::WriteRootKey { files, replaces: true });
            written.with_context(|| format!("failed to update {host}: keep all shares, and repeat the command"))
        })
    }
}
