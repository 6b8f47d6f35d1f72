//! The key that wraps the keys of a host's stores. A kms-node generates it, and the host stores it only sealed.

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
/// The plaintext key file of earlier releases.
const LEGACY_KEY_FILE: &str = "dev.key";
/// The CA's key, which only control nodes have. It is sealed with the legacy key.
const CA_KEY: &str = "ca.key.sealed";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum StoreKeyError {
    #[error(transparent)]
    File(#[from] IdentityError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("the setting kms names no kms-node, but one is required to decrypt the keys of this host's stores")]
    NoKmsNode,
    #[error("{0}")]
    Message(String),
}

fn legacy_key(dir: &Path) -> Result<Option<DevKeyFile>, KeyError> {
    let path = dir.join(LEGACY_KEY_FILE);
    path.exists().then(|| DevKeyFile::open(path)).transpose()
}

fn provider(key: &[u8], dir: &Path) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    Ok(Arc::new(HostKey::new(key, legacy_key(dir)?)?))
}

fn without_kms_nodes(dir: &Path, has_sealed_key: bool) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    match legacy_key(dir)? {
        Some(file) if !has_sealed_key => Ok(Arc::new(file)),
        _ => Err(StoreKeyError::NoKmsNode),
    }
}

/// Returns the provider that wraps the keys of a host's stores. It retries until a kms-node responds, and passes the
/// reason for waiting to `report`. If no kms-nodes are configured, it uses the legacy key file.
#[boxed]
pub async fn store_keys(
    dir: &Path,
    kms: &[NodeName],
    transport: &Arc<Transport>,
    report: &(dyn Fn(String) + Send + Sync),
) -> Result<Arc<dyn KeyProvider>, StoreKeyError> {
    let path = dir.join(FILE);
    let has_sealed_key = path.exists();
    if kms.is_empty() {
        return without_kms_nodes(dir, has_sealed_key);
    }
    let request = match has_sealed_key {
        true => StoreKeyRequest::Open { sealed: read_secret(&path)?.to_vec() },
        false => StoreKeyRequest::New { root: RootKey::expected(dir)? },
    };
    let request = Bytes::from(to_stored(&request).map_err(StoreKeyError::Message)?);
    report("waiting for a kms-node, which opens the keys of its stores".to_owned());
    let mut last_error = String::new();
    loop {
        for name in kms {
            let result =
                transport.call(name, Kind::StoreKeys, 0, request.clone(), Instant::now() + REQUEST_TIMEOUT).await;
            let error = match result.map(|response| from_message::<StoreKeyResponse>(&response)) {
                Ok(Ok(StoreKeyResponse::Opened(key))) => return provider(&key.0, dir),
                Ok(Ok(StoreKeyResponse::New { plain, sealed })) => {
                    write_secret(&path, &sealed)?;
                    return provider(&plain.0, dir);
                }
                Ok(Ok(StoreKeyResponse::Refused(error))) => format!("{name}: {error}"),
                Ok(Err(e)) => format!("{name}: {e}"),
                Err(e) => {
                    tracing::debug!(node = %name, error = %e, "failed to request the store key, will retry");
                    continue;
                }
            };
            if error != last_error {
                tracing::error!(error, "failed to decrypt the store key, will retry");
                report(format!("waiting for a kms-node that can open the keys of its stores: {error}"));
                last_error = error;
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Removes the legacy key file, once all stores have been opened. Control nodes keep it, because it seals the CA's key.
pub fn remove_legacy_key(dir: &Path) -> Result<(), IdentityError> {
    let path = dir.join(LEGACY_KEY_FILE);
    if !path.exists() || !dir.join(FILE).exists() || dir.join(CA_KEY).exists() {
        return Ok(());
    }
    std::fs::remove_file(&path).map_err(|e| IdentityError::File(path.display().to_string(), e))
}
