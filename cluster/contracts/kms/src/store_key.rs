//! The key under which a host's stores are wrapped: made by a kms-node, and on the host's disk only as it sealed it.

use crate::message::{StoreKeyRequest, StoreKeyResponse};
use breakwater_build::boxed;
use breakwater_identity::{IdentityError, RootKey, read_secret, write_secret};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_storage::{DevKeyFile, HostKey, KeyError, KeyProvider};
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const FILE: &str = "store.key.sealed";
/// The key of the stores of earlier versions.
const EARLIER: &str = "dev.key";
/// Only control nodes have it: its key is under the earlier one.
const CA_KEY: &str = "ca.key.sealed";
const ATTEMPT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum StoreKeyError {
    #[error(transparent)]
    File(#[from] IdentityError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("the setting kms names no kms-node, and only they open the keys of this host's stores")]
    NoKmsNode,
    #[error("{0}")]
    Message(String),
}

fn earlier(dir: &Path) -> Result<Option<DevKeyFile>, KeyError> {
    let path = dir.join(EARLIER);
    path.exists().then(|| DevKeyFile::open(path)).transpose()
}

fn under(key: &[u8], dir: &Path) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    Ok(Arc::new(HostKey::new(key, earlier(dir)?)?))
}

fn without_kms_nodes(dir: &Path, is_kept: bool) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    match earlier(dir)? {
        Some(file) if !is_kept => Ok(Arc::new(file)),
        _ => Err(StoreKeyError::NoKmsNode),
    }
}

/// What wraps the keys of a host's stores. Asks the kms-nodes until one answers; `tell` hears what it waits for. Without any
/// it is the key file of earlier versions.
#[boxed]
pub async fn store_keys(
    dir: &Path,
    kms: &[NodeName],
    transport: &Arc<Transport>,
    tell: &(dyn Fn(String) + Send + Sync),
) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    let path = dir.join(FILE);
    let is_kept = path.exists();
    if kms.is_empty() {
        return without_kms_nodes(dir, is_kept);
    }
    let question = match is_kept {
        true => StoreKeyRequest::Open { sealed: read_secret(&path)?.to_vec() },
        false => StoreKeyRequest::New { root: RootKey::expected(dir)? },
    };
    let question = Bytes::from(to_stored(&question).map_err(StoreKeyError::Message)?);
    tell("waits for a kms-node, which opens the keys of its stores".to_owned());
    let mut told = String::new();
    loop {
        for name in kms {
            let asked = transport.call(name, Kind::StoreKeys, 0, question.clone(), Instant::now() + ATTEMPT).await;
            let why = match asked.map(|answer| from_message::<StoreKeyResponse>(&answer)) {
                Ok(Ok(StoreKeyResponse::Opened(key))) => return under(&key.0, dir),
                Ok(Ok(StoreKeyResponse::New { plain, sealed })) => {
                    write_secret(&path, &sealed)?;
                    return under(&plain.0, dir);
                }
                Ok(Ok(StoreKeyResponse::Refused(why))) => format!("{name}: {why}"),
                Ok(Err(e)) => format!("{name}: {e}"),
                Err(e) => {
                    tracing::debug!(node = %name, error = %e, "a kms-node doesn't open keys now");
                    continue;
                }
            };
            if why != told {
                tracing::error!(why, "a kms-node can't open the keys of this host's stores");
                tell(format!("waits for a kms-node that can open the keys of its stores: {why}"));
                told = why;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Removes the key file of earlier versions, once all stores have been opened. On control nodes the CA's key is under it.
pub fn remove_legacy_key(dir: &Path) -> Result<(), IdentityError> {
    let path = dir.join(EARLIER);
    if !path.exists() || !dir.join(FILE).exists() || dir.join(CA_KEY).exists() {
        return Ok(());
    }
    std::fs::remove_file(&path).map_err(|e| IdentityError::File(path.display().to_string(), e))
}
