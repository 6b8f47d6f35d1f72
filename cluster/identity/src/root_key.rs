//! The root key of the region's kms-nodes, which their hosts store sealed in one of three ways.
//!
//! | file | sealed under |
//! | --- | --- |
//! | `root.key.sealed` | `root.unseal-key`, stored next to it: for development only |
//! | `root.key.shared` | a key of which operators hold shares |
//! | `root.key.token` | a key that never leaves the host's PKCS#11 token |
//!
//! Every host has the key's id in `kms-root`, so that a kms-node with the wrong key is detected.

use crate::IdentityError;
use crate::files::{file_error, identity_dirs, read_secret, seal, unseal, write_secret};
use blahaj::{Share, Sharks};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const SEALED: &str = "root.key.sealed";
pub(crate) const UNSEAL_KEY: &str = "root.unseal-key";
pub(crate) const SHARED: &str = "root.key.shared";
const BY_TOKEN: &str = "root.key.token";
pub(crate) const ID: &str = "kms-root";
pub(crate) const FILES: [&str; 5] = [UNSEAL_KEY, SEALED, SHARED, BY_TOKEN, ID];
const SEALED_FOR: &[u8] = b"breakwater kms root key";
/// The prefix of a share in text form.
const SHARE: &str = "share1";
/// The size of a share (its number and 32 bytes), and of its checksum.
const SHARE_BYTES: usize = 33;
const CHECK_BYTES: usize = 4;

/// The key under which all KMS master keys are sealed.
#[derive(Clone)]
pub struct RootKey(Zeroizing<[u8; 32]>);

impl std::fmt::Debug for RootKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RootKey({})", self.id())
    }
}

impl RootKey {
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, IdentityError> {
        let bytes = <[u8; 32]>::try_from(bytes).map(Zeroizing::new);
        bytes.map(RootKey).map_err(|_| IdentityError::Certificate("a root key must be 32 bytes".to_owned()))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0[..]
    }

    /// A fingerprint that identifies the key without revealing it.
    pub fn id(&self) -> String {
        hex::encode(&Sha256::digest([b"breakwater root key id:", self.as_bytes()].concat())[..8])
    }

    /// The id of the region's root key, as recorded on this host.
    pub fn expected(dir: &Path) -> Result<Option<String>, IdentityError> {
        let path = dir.join(ID);
        match path.exists() {
            true => Ok(Some(fs::read_to_string(&path).map_err(file_error(&path))?.trim().to_owned())),
            false => Ok(None),
        }
    }

    /// Reads the root key that this host's PKCS#11 token sealed, if any.
    pub fn sealed_by_token(dir: &Path) -> Result<Option<Vec<u8>>, IdentityError> {
        let path = dir.join(BY_TOKEN);
        if path.exists() { fs::read(&path).map(Some).map_err(file_error(&path)) } else { Ok(None) }
    }

    /// Stores the token-sealed root key and deletes the other copies, so that only the token can unseal it here.
    pub fn store_sealed_by_token(dir: &Path, sealed: &[u8]) -> Result<(), IdentityError> {
        write_secret(&dir.join(BY_TOKEN), sealed)?;
        remove(dir, &[UNSEAL_KEY, SEALED, SHARED])
    }

    /// Unseals the root key with the unseal key stored next to it, if there is one.
    pub fn unsealed_for_development(dir: &Path) -> Result<Option<Self>, IdentityError> {
        let key = dir.join(UNSEAL_KEY);
        if !key.exists() {
            return Ok(None);
        }
        let root = unseal(&read_secret(&key)?, SEALED_FOR, &read_secret(&dir.join(SEALED))?)?;
        Self::from_bytes(&root).map(Some)
    }
}

fn remove(dir: &Path, files: &[&str]) -> Result<(), IdentityError> {
    for path in files.iter().map(|file| dir.join(file)).filter(|path| path.exists()) {
        fs::remove_file(&path).map_err(file_error(&path))?;
    }
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(file_error(dir))
}

/// Copies the root key to the kms hosts that lack it, creating one if none has it. Writes its id to all hosts.
pub(crate) fn give(hosts: &[PathBuf], all: &[PathBuf]) -> Result<(), IdentityError> {
    let has_key = |dir: &&PathBuf| [SEALED, SHARED, BY_TOKEN].iter().any(|file| dir.join(file).exists());
    let Some(first) = hosts.iter().find(has_key).or(hosts.first()) else { return Ok(()) };
    if !has_key(&first) {
        let random = || -> Zeroizing<[u8; 32]> { Zeroizing::new(rand::random()) };
        let (root, key) = (random(), random());
        write_secret(&first.join(UNSEAL_KEY), &key[..])?;
        write_secret(&first.join(SEALED), &seal(&key[..], SEALED_FOR, &root[..])?)?;
        write_secret(&first.join(ID), RootKey(root).id().as_bytes())?;
    }
    // A token-sealed key is usable only on its own host. In that case a new host gets it from another kms-node.
    for dir in hosts.iter().filter(|dir| !has_key(dir)) {
        for file in [UNSEAL_KEY, SEALED, SHARED].iter().filter(|file| first.join(file).exists()) {
            write_secret(&dir.join(file), &read_secret(&first.join(file))?)?;
        }
    }
    if let Some(id) = RootKey::expected(first)? {
        for dir in all.iter().filter(|dir| !dir.join(ID).exists()) {
            write_secret(&dir.join(ID), id.as_bytes())?;
        }
    }
    Ok(())
}

/// The root key, sealed under a key that exists only as Shamir shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRoot {
    /// How many shares are needed.
    pub needed: u8,
    pub shares: u8,
    /// The sealed root key, in hex.
    sealed: String,
}

fn check(share: &[u8]) -> [u8; CHECK_BYTES] {
    let digest = Sha256::digest([b"breakwater share:", share].concat());
    std::array::from_fn(|at| digest[at])
}

/// Parses a share as typed by an operator, ignoring whitespace, hyphens and case.
fn read_share(text: &str) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
    let refused = |reason: &str| IdentityError::Refused(reason.to_owned());
    let counts = |c: &char| !c.is_whitespace() && !['-', '\u{feff}'].contains(c);
    let text: Zeroizing<String> = Zeroizing::new(text.chars().filter(counts).map(|c| c.to_ascii_lowercase()).collect());
    let digits = text.strip_prefix(SHARE).ok_or_else(|| refused("not a share: a share starts with \"share1-\""))?;
    let mut bytes = Zeroizing::new(hex::decode(digits).unwrap_or_default());
    if bytes.len() != SHARE_BYTES + CHECK_BYTES || bytes[SHARE_BYTES..] != check(&bytes[..SHARE_BYTES]) {
        return Err(refused("the share was typed wrongly or is incomplete"));
    }
    bytes.truncate(SHARE_BYTES);
    Ok(bytes)
}

impl SharedRoot {
    pub fn read(dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(SHARED);
        if !path.exists() {
            return Ok(None);
        }
        let unreadable = |e: serde_json::Error| IdentityError::Certificate(format!("{}: {e}", path.display()));
        serde_json::from_slice(&read_secret(&path)?).map(Some).map_err(unreadable)
    }

    /// The different copies on the region's hosts. There are two after an interrupted [`SharedRoot::store`].
    pub fn all(root: &Path) -> Result<Vec<Self>, IdentityError> {
        let copies = kms_dirs(root)?.into_iter().filter_map(|dir| SharedRoot::read(&dir).transpose());
        let mut copies = copies.collect::<Result<Vec<_>, _>>()?;
        copies.dedup();
        Ok(copies)
    }

    /// Replaces the copies on the region's hosts, after which earlier shares unseal none of them.
    pub fn store(&self, root: &Path) -> Result<(), IdentityError> {
        let json = serde_json::to_vec(self).map_err(|e| IdentityError::Certificate(e.to_string()))?;
        kms_dirs(root)?.iter().try_for_each(|dir| write_secret(&dir.join(SHARED), &json))
    }

    /// Seals the root key under a new key, and returns the shares of that.
    pub fn new(root: &RootKey, needed: u8, shares: u8) -> Result<(Self, Vec<Zeroizing<String>>), IdentityError> {
        if needed < 2 || needed > shares {
            return Err(IdentityError::Refused(
                "the threshold must be at least 2 and at most the number of shares".to_owned(),
            ));
        }
        let key: Zeroizing<[u8; 32]> = Zeroizing::new(rand::random());
        let sealed = hex::encode(seal(&key[..], SEALED_FOR, root.as_bytes())?);
        let text = |share: Share| {
            let share = Zeroizing::new(Vec::from(&share));
            Zeroizing::new(format!("{SHARE}-{}{}", hex::encode(&share[..]), hex::encode(check(&share))))
        };
        let texts = Sharks(needed).dealer(&key[..]).take(shares.into()).map(text).collect();
        Ok((SharedRoot { needed, shares, sealed }, texts))
    }

    /// Adds a share to `given`, and returns the root key once there are enough. If the shares belong to another root
    /// key, it fails and clears `given`.
    pub fn add(&self, given: &mut Vec<Zeroizing<Vec<u8>>>, share: &str) -> Result<Option<RootKey>, IdentityError> {
        let share = read_share(share)?;
        if !given.iter().any(|other| other[0] == share[0]) {
            given.push(share);
        }
        if given.len() < self.needed.into() {
            return Ok(None);
        }
        let all: Vec<Zeroizing<Vec<u8>>> = std::mem::take(given);
        let foreign =
            || IdentityError::Refused("these shares don't belong together, or belong to another region".to_owned());
        let shares = all.iter().map(|share| Share::try_from(&share[..])).collect::<Result<Vec<_>, _>>();
        let shares = shares.map_err(|_| foreign())?;
        let key = Zeroizing::new(Sharks(self.needed).recover(&shares).map_err(|_| foreign())?);
        let sealed = hex::decode(&self.sealed).map_err(|_| IdentityError::Certificate("damaged".to_owned()))?;
        RootKey::from_bytes(&unseal(&key, SEALED_FOR, &sealed).map_err(|_| foreign())?).map(Some)
    }
}

/// The identity folders of kms hosts whose root key is sealed by shares or by a development key.
fn kms_dirs(root: &Path) -> Result<Vec<PathBuf>, IdentityError> {
    let is_kms = |dir: &PathBuf| dir.join(SEALED).exists() || dir.join(SHARED).exists();
    Ok(identity_dirs(root)?.into_iter().filter(is_kms).collect())
}

/// Seals the region's root key under a new key that is split into `shares` shares, of which `needed` unseal it. The
/// shares are returned and never stored. The development key remains until [`delete_unseal_key`].
pub fn seal_by_shares(root: &Path, needed: u8, shares: u8) -> Result<Vec<Zeroizing<String>>, IdentityError> {
    let dirs = kms_dirs(root)?;
    let open = dirs.iter().find_map(|dir| RootKey::unsealed_for_development(dir).transpose()).transpose()?;
    let open = open.ok_or_else(|| IdentityError::Refused("the root key is sealed already".to_owned()))?;
    let (shared, texts) = SharedRoot::new(&open, needed, shares)?;
    shared.store(root)?;
    Ok(texts)
}

/// Deletes the development key, so that only operators' shares can unseal the root key.
pub fn delete_unseal_key(root: &Path) -> Result<(), IdentityError> {
    kms_dirs(root)?
        .iter()
        .filter(|dir| dir.join(SHARED).exists())
        .try_for_each(|dir| remove(dir, &[UNSEAL_KEY, SEALED]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str) -> (PathBuf, [PathBuf; 3]) {
        let root = std::env::temp_dir().join(format!("breakwater-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        let dirs = ["a", "b", "c"].map(|host| root.join("hosts").join(host).join("identity"));
        dirs.iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        dirs.iter().for_each(|dir| fs::write(dir.join("ca.pem"), "").unwrap());
        give(&dirs, &dirs).unwrap();
        (root, dirs)
    }

    #[test]
    fn all_hosts_have_one_root_key_and_one_that_was_lost_comes_back() {
        let (root, dirs) = region("root-key");
        let ids = || dirs.each_ref().map(|dir| RootKey::unsealed_for_development(dir).unwrap().unwrap().id());
        let before = ids();
        assert!(before.iter().all(|id| *id == before[0]));
        assert_eq!(RootKey::expected(&dirs[2]).unwrap().as_ref(), Some(&before[0]));
        remove(&dirs[0], &[SEALED, UNSEAL_KEY]).unwrap();
        give(&dirs, &dirs).unwrap();
        assert_eq!(ids(), before);
        // Without the unseal key, another kms-node or an operator has to unseal it.
        fs::remove_file(dirs[1].join(UNSEAL_KEY)).unwrap();
        assert!(RootKey::unsealed_for_development(&dirs[1]).unwrap().is_none());
        fs::write(dirs[2].join(UNSEAL_KEY), [7; 32]).unwrap();
        assert!(RootKey::unsealed_for_development(&dirs[2]).is_err());
        fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn enough_shares_unseal_the_root_key_and_fewer_or_others_dont() {
        let (root, dirs) = region("shares");
        let id = RootKey::expected(&dirs[0]).unwrap().unwrap();
        for (needed, shares) in [(1, 3), (4, 3)] {
            assert!(seal_by_shares(&root, needed, shares).is_err());
        }
        let others = seal_by_shares(&root, 3, 5).unwrap();
        let shares = seal_by_shares(&root, 3, 5).unwrap();
        delete_unseal_key(&root).unwrap();
        assert!(dirs.iter().all(|dir| RootKey::unsealed_for_development(dir).unwrap().is_none()));
        assert!(seal_by_shares(&root, 2, 3).is_err(), "the root key cannot be unsealed locally");
        // A new host gets the same sealed file as the others.
        remove(&dirs[1], &[SHARED]).unwrap();
        give(&dirs, &dirs).unwrap();
        let shared = SharedRoot::read(&dirs[1]).unwrap().unwrap();
        let mut given = Vec::new();
        // A repeated share counts once.
        for share in [&shares[4], &shares[4], &shares[0]] {
            assert!(shared.add(&mut given, share).unwrap().is_none());
        }
        // The share is typed as it might be copied from paper.
        let typed = format!("\u{feff} {}\r\n", shares[2].to_uppercase().replace('A', "A "));
        assert_eq!(shared.add(&mut given, &typed).unwrap().unwrap().id(), id);
        assert!(given.is_empty());
        for share in &others[..2] {
            assert!(shared.add(&mut given, share).unwrap().is_none());
        }
        assert!(matches!(shared.add(&mut given, &shares[3]), Err(IdentityError::Refused(_))));
        assert!(given.is_empty());
        let mut wrong = shares[1].to_string();
        wrong.replace_range(10..11, if &wrong[10..11] == "0" { "1" } else { "0" });
        for text in ["", "share1-", "share1-zz", &wrong, &shares[1][..40]] {
            assert!(shared.add(&mut given, text).is_err(), "{text:?}");
        }
        fs::remove_dir_all(&root).unwrap();
    }
}
