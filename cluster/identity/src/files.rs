//! What lies in a host's identity folder, and `init`, which makes it.
//!
//! | file | where | what |
//! | --- | --- | --- |
//! | `ca.pem` | every host | the CA's certificate |
//! | `join-token` | hosts that join | gone once used |
//! | `enrolment.key`, `node.key`, `node.pem` | hosts that joined | |
//! | `ca.key.sealed`, `dev.key`, `hosts.json` | control hosts | the CA's key under `dev.key`; hosts and their tokens' hashes |
//! | `store.key.sealed` | hosts that store | the key of the host's stores, as a kms-node sealed it |
//! | `root.key.…`, `root.unseal-key` | kms-nodes' hosts | see [`crate::root_key`] |
//! | `admission.json` | all, after a replacement or a restore | see [`crate::admission`] |
//! | `addresses.json` | hosts of a region on several machines | see [`crate::joined`] |
//! | `kms-root` | all | which root key the region's kms-nodes have |
//!
//! In regions of earlier versions other hosts have `dev.key` too: it was the key of their stores.

use crate::IdentityError;
use crate::ca::Ca;
use crate::join::enrolment_key;
use crate::replacement::copy_admission;
use crate::root_key;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::signature::KeyPair;
use breakwater_types::{NodeKind, NodeName, Region, SharedClock, Zone};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A host as `init` is told of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPlan {
    pub name: NodeName,
    pub kind: NodeKind,
    pub zone: Option<Zone>,
    pub address: IpAddr,
}

/// A host as control nodes know it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KnownHost {
    #[serde(flatten)]
    pub(crate) plan: HostPlan,
    /// SHA-256 of the join token, hex.
    pub(crate) token_sha256: String,
    /// How often the host was replaced: the enrolment key of one before counts for nothing.
    #[serde(default)]
    pub(crate) replaced: u32,
    /// The public half of its enrolment key, in hex, where that was made here: the host is certified also while there is no
    /// control store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) enrolment_key: Option<String>,
}

impl KnownHost {
    /// The name under which its enrolment key is kept.
    pub(crate) fn enrolled_as(&self) -> String {
        match self.replaced {
            0 => self.plan.name.to_string(),
            n => format!("{}/{n}", self.plan.name),
        }
    }
}

pub(crate) const HOSTS: &str = "hosts.json";

/// Releases without compute-nodes can't read a list that has one, and their control nodes still run during an upgrade.
pub(crate) const COMPUTE_HOSTS: &str = "compute-hosts.json";

/// Reads the list at `path`, and that of the compute-nodes beside it.
pub(crate) fn read_hosts(path: &Path) -> Result<Vec<KnownHost>, IdentityError> {
    let read = |path: &Path| -> Result<Vec<KnownHost>, IdentityError> {
        let text = fs::read(path).map_err(file_error(path))?;
        serde_json::from_slice(&text).map_err(|e| IdentityError::Certificate(format!("{}: {e}", path.display())))
    };
    let (mut hosts, compute) = (read(path)?, path.with_file_name(COMPUTE_HOSTS));
    if compute.exists() {
        hosts.extend(read(&compute)?);
    }
    Ok(hosts)
}

/// Writes both lists into a control host's identity folder.
pub(crate) fn write_hosts(dir: &Path, hosts: &[KnownHost]) -> Result<(), IdentityError> {
    let (compute, others): (Vec<_>, Vec<_>) = hosts.iter().partition(|host| host.plan.kind == NodeKind::Compute);
    for (file, hosts) in [(HOSTS, others), (COMPUTE_HOSTS, compute)] {
        if file == COMPUTE_HOSTS && hosts.is_empty() {
            continue;
        }
        let json = serde_json::to_vec_pretty(&hosts).map_err(|e| IdentityError::Certificate(e.to_string()))?;
        write_secret(&dir.join(file), &json)?;
    }
    Ok(())
}

pub fn identity_dir(root: &Path, host: &NodeName) -> PathBuf {
    root.join("hosts").join(host.as_str()).join("identity")
}

pub(crate) fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> IdentityError + '_ {
    move |e| IdentityError::File(path.display().to_string(), e)
}

/// Writes whole or not at all, readable by nobody else.
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<(), IdentityError> {
    let part = path.with_extension("part");
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
        file.write_all(bytes)?;
        crate::parity::attach(&file, bytes);
        file.sync_all()?;
        fs::rename(&part, path)?;
        match path.parent() {
            Some(dir) => fs::File::open(dir)?.sync_all(),
            None => Ok(()),
        }
    };
    write().map_err(file_error(path))
}

pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
    fs::read(path).map(Zeroizing::new).map_err(file_error(path))
}

fn root_key(dev_key: &[u8]) -> Result<LessSafeKey, IdentityError> {
    UnboundKey::new(&AES_256_GCM, dev_key)
        .map(LessSafeKey::new)
        .map_err(|_| IdentityError::Certificate("a sealing key isn't 32 bytes".to_owned()))
}

const SEALED_FORMAT: u8 = 1;
/// What the CA's key is sealed for.
pub(crate) const CA_KEY: &[u8] = b"breakwater ca key";

/// Sealed for one purpose, it opens for no other.
pub(crate) fn seal(dev_key: &[u8], purpose: &[u8], plain: &[u8]) -> Result<Vec<u8>, IdentityError> {
    let nonce: [u8; 12] = rand::random();
    let mut sealed = plain.to_vec();
    root_key(dev_key)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(purpose), &mut sealed)
        .map_err(|_| IdentityError::Certificate("sealing failed".to_owned()))?;
    Ok([&[SEALED_FORMAT], &nonce[..], &sealed].concat())
}

pub(crate) fn unseal(dev_key: &[u8], purpose: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
    let damaged = || IdentityError::Certificate("a sealed key is damaged, or was sealed under another key".to_owned());
    let (format, rest) = sealed.split_first().ok_or_else(damaged)?;
    let (nonce, body) = rest.split_first_chunk::<12>().ok_or_else(damaged)?;
    if *format != SEALED_FORMAT {
        return Err(damaged());
    }
    let mut body = Zeroizing::new(body.to_vec());
    let length = root_key(dev_key)?
        .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(purpose), &mut body)
        .map_err(|_| damaged())?
        .len();
    body.truncate(length);
    Ok(body)
}

pub(crate) fn token_hash(token: &str) -> String {
    hex::encode(Sha256::digest(token.trim().as_bytes()))
}

/// A one-time token for the host of this folder.
fn new_token(dir: &Path) -> Result<Zeroizing<String>, IdentityError> {
    let token: Zeroizing<[u8; 32]> = Zeroizing::new(rand::random());
    let token = Zeroizing::new(hex::encode(&token[..]));
    write_secret(&dir.join("join-token"), token.as_bytes())?;
    Ok(token)
}

/// The identity folders of the hosts that are here.
pub(crate) fn identity_dirs(root: &Path) -> Result<Vec<PathBuf>, IdentityError> {
    let all = root.join("hosts");
    let mut found = Vec::new();
    for entry in fs::read_dir(&all).map_err(file_error(&all))? {
        let dir = entry.map_err(file_error(&all))?.path().join("identity");
        // A host that was erased and started again has an empty folder.
        if dir.join("ca.pem").exists() {
            found.push(dir);
        }
    }
    found.sort();
    Ok(found)
}

/// Those of control hosts.
pub(crate) fn control_dirs(root: &Path) -> Result<Vec<PathBuf>, IdentityError> {
    Ok(identity_dirs(root)?.into_iter().filter(|dir| dir.join(HOSTS).exists()).collect())
}

/// What a host joins with: the CA's certificate and a one-time token. Control nodes need kms-nodes to open their stores, and so
/// know their enrolment keys from here. The edge's node never joins, so its host gets only the key that proves its agent.
pub(crate) fn equip(dir: &Path, plan: &HostPlan, ca_pem: &[u8], replaced: u32) -> Result<KnownHost, IdentityError> {
    fs::create_dir_all(dir).map_err(file_error(dir))?;
    write_secret(&dir.join("ca.pem"), ca_pem)?;
    let token_sha256 = token_hash(&new_token(dir)?);
    let enrolment_key = match plan.kind {
        NodeKind::Kms | NodeKind::Edge => Some(hex::encode(enrolment_key(dir)?.public_key().as_ref())),
        _ => None,
    };
    if plan.kind == NodeKind::Edge {
        fs::remove_file(dir.join("join-token")).map_err(file_error(dir))?;
    }
    Ok(KnownHost { plan: plan.clone(), token_sha256, replaced, enrolment_key })
}

/// Every kms-node's host gets the root key, every host its name.
pub(crate) fn give_root_key(root: &Path, known: &[KnownHost]) -> Result<(), IdentityError> {
    let kms = known.iter().filter(|host| host.plan.kind == NodeKind::Kms);
    root_key::give(&kms.map(|host| identity_dir(root, &host.plan.name)).collect::<Vec<_>>(), &identity_dirs(root)?)
}

/// Lets hosts join that the region didn't have when it was made, as those of kinds that came later.
pub fn add_hosts(root: &Path, hosts: &[HostPlan]) -> Result<(), IdentityError> {
    let controls = control_dirs(root)?;
    let control = controls.first().ok_or_else(|| IdentityError::Refused("no control host is here".to_owned()))?;
    let mut known = read_hosts(&control.join(HOSTS))?;
    let joins = |kind| !matches!(kind, NodeKind::Control | NodeKind::Agent | NodeKind::Operator);
    let is_new = |host: &&HostPlan| joins(host.kind) && !known.iter().any(|known| known.plan.name == host.name);
    let new: Vec<&HostPlan> = hosts.iter().filter(is_new).collect();
    if new.is_empty() {
        return Ok(());
    }
    let ca_pem = read_secret(&control.join("ca.pem"))?;
    for host in new {
        known.push(equip(&identity_dir(root, &host.name), host, &ca_pem, 0)?);
        copy_admission(control, &identity_dir(root, &host.name))?;
    }
    give_root_key(root, &known)?;
    // Last: until then they are new.
    controls.iter().try_for_each(|dir| write_hosts(dir, &known))
}

/// Makes the identity folder of a new machine that takes a host's place: with a join token of its own. What the old
/// machine had, its enrolment key too, counts for nothing any more; its certificate does until it ends.
pub fn replace_host(root: &Path, host: &NodeName) -> Result<(), IdentityError> {
    let controls = control_dirs(root)?;
    let control = controls.first().ok_or_else(|| IdentityError::Refused("no control host is here".to_owned()))?;
    let mut known = read_hosts(&control.join(HOSTS))?;
    let Some(entry) = known.iter_mut().find(|k| k.plan.name == *host) else {
        return Err(IdentityError::Refused(format!("{host} has no join token: only hosts that join can be replaced")));
    };
    let dir = identity_dir(root, host);
    if dir.exists() {
        fs::remove_dir_all(&dir).map_err(file_error(&dir))?;
    }
    *entry = equip(&dir, &entry.plan, &read_secret(&control.join("ca.pem"))?, entry.replaced + 1)?;
    copy_admission(control, &dir)?;
    give_root_key(root, &known)?;
    controls.iter().try_for_each(|dir| write_hosts(dir, &known))
}

/// Makes the CA, the kms-nodes' root key and a join token for every host that joins. Refuses where it was done.
pub fn init(root: &Path, region: &Region, hosts: &[HostPlan], clock: SharedClock) -> Result<(), IdentityError> {
    let mark = root.join("initialised");
    if mark.exists() {
        return Err(IdentityError::Refused(format!("{} is initialised already", root.display())));
    }
    let ca = Ca::generate(region.as_str(), clock)?;
    let dev_key: Zeroizing<[u8; 32]> = Zeroizing::new(rand::random());
    let sealed = seal(&dev_key[..], CA_KEY, ca.key_pem().as_bytes())?;
    let mut known = Vec::new();
    for host in hosts {
        let dir = identity_dir(root, &host.name);
        let ca_pem = ca.certificate_pem().as_bytes();
        match host.kind {
            NodeKind::Control | NodeKind::Edge | NodeKind::Agent | NodeKind::Operator => {
                fs::create_dir_all(&dir).map_err(file_error(&dir))?;
                write_secret(&dir.join("ca.pem"), ca_pem)?;
            }
            NodeKind::Dynamo
            | NodeKind::Dax
            | NodeKind::Cache
            | NodeKind::Sql
            | NodeKind::Kms
            | NodeKind::Compute
            | NodeKind::Blob => {
                known.push(equip(&dir, host, ca_pem, 0)?);
            }
        }
    }
    give_root_key(root, &known)?;
    for host in hosts.iter().filter(|h| h.kind == NodeKind::Control) {
        let dir = identity_dir(root, &host.name);
        write_secret(&dir.join("dev.key"), &dev_key[..])?;
        write_secret(&dir.join("ca.key.sealed"), &sealed)?;
        write_hosts(&dir, &known)?;
    }
    write_secret(&mark, b"")
}
