//! Obtains the root key at start-up, and verifies that it is the region's.

use crate::settings::{Settings, TokenSettings};
use crate::token;
use anyhow::{Context, Result, bail};
use breakwater_identity::{RootKey, SharedRoot};
use breakwater_kms_contract::message::{KmsRequest, KmsResponse};
use breakwater_meta::records::{from_message, from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, Op, Txn};
use breakwater_node::Pages;
use breakwater_transport::{Kind, Transport};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use zeroize::Zeroizing;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The control store's key for the id of the region's root key.
const ROOT: &[u8] = b"kms-root";

/// Collects the operators' shares of a sealed root key.
struct Unsealing {
    shared: SharedRoot,
    shares: Mutex<Vec<Zeroizing<Vec<u8>>>>,
    unsealed: watch::Sender<Option<RootKey>>,
}

impl Unsealing {
    /// The admin action `/unseal`. It adds a share, if there is one, and returns how many are still needed.
    fn unseal(&self, body: &[u8]) -> Result<Value, String> {
        #[derive(Deserialize)]
        struct UnsealRequest {
            share: Option<String>,
        }
        let body: UnsealRequest = serde_json::from_slice(body).map_err(|e| e.to_string())?;
        if self.unsealed.borrow().is_some() {
            return Err(NOT_SEALED.to_owned());
        }
        let mut shares = self.shares.lock();
        if let Some(share) = body.share.map(Zeroizing::new)
            && let Some(root) = self.shared.add(&mut shares, &share).map_err(|e| e.to_string())?
        {
            self.unsealed.send_replace(Some(root));
            return Ok(json!({"needed": 0}));
        }
        Ok(json!({"needed": usize::from(self.shared.needed) - shares.len(), "of": self.shared.needed}))
    }
}

const NOT_SEALED: &str = "the root key isn't sealed";

/// Gets the root key from this host's disk if it can be unsealed here, or else from another kms-node or the operators'
/// shares.
pub async fn get(settings: &Settings, transport: &Transport, pages: &Pages) -> Result<RootKey> {
    let dir = &settings.common.identity_dir;
    let root = find(settings, dir, transport, pages).await?;
    pages.action("/unseal", |_| std::future::ready(Err(NOT_SEALED.to_owned())));
    match RootKey::expected(dir)? {
        Some(id) if id != root.id() => {
            bail!("this host has the root key {}, and the region's is {id}: it can't open its keys", root.id())
        }
        _ => Ok(root),
    }
}

async fn find(settings: &Settings, dir: &Path, transport: &Transport, pages: &Pages) -> Result<RootKey> {
    if let Some(root) = RootKey::unsealed_for_development(dir)? {
        tracing::warn!("unsealed the root key with a key stored next to it; use this only for development");
        return Ok(root);
    }
    let mut reason = "waiting for the root key from another kms-node".to_owned();
    if let Some(sealed) = RootKey::sealed_by_token(dir)? {
        let token =
            settings.token.clone().context("the root key is sealed by a token: the pkcs11_* settings are missing")?;
        // This is tried only once, because a token locks itself after several wrong PINs.
        match tokio::task::spawn_blocking(move || token::unseal(&token, &sealed)).await? {
            Ok(root) => return Ok(root),
            Err(e) => {
                tracing::error!(error = %format!("{e:#}"), "failed to unseal the root key with the token, waiting for another source");
                reason = format!("{reason}: its own token can't unseal it: {e:#}");
            }
        }
    }
    let (unsealed, mut by_shares) = watch::channel(None);
    if let Some(shared) = SharedRoot::read(dir)? {
        reason = format!("is sealed: `breakwater kms unseal` needs {} of the operators' shares", shared.needed);
        let unsealing = Arc::new(Unsealing { shared, shares: Mutex::default(), unsealed: unsealed.clone() });
        pages.action("/unseal", move |body| std::future::ready(unsealing.unseal(&body)));
    }
    pages.not_ready(reason);
    let request = Bytes::from(to_stored(&KmsRequest::RootKey).map_err(anyhow::Error::msg)?);
    loop {
        for peer in &settings.peers {
            let result = transport.call(&peer.name, Kind::Hsm, 0, request.clone(), Instant::now() + CALL_TIMEOUT).await;
            match result.map(|response| from_message::<KmsResponse>(&response)) {
                Ok(Ok(KmsResponse::Bytes(root))) => return Ok(RootKey::from_bytes(&root.0)?),
                Ok(_) => {
                    tracing::warn!(peer = %peer.name, "unexpected response to a request for the root key, will retry")
                }
                Err(e) => tracing::debug!(peer = %peer.name, error = %e, "failed to fetch the root key, will retry"),
            }
        }
        let _ = tokio::time::timeout(RETRY_DELAY, by_shares.wait_for(Option::is_some)).await;
        if let Some(root) = by_shares.borrow().clone() {
            tracing::info!("the root key was unsealed by operators' shares");
            return Ok(root);
        }
    }
}

/// The admin action `/seal-by-token`. It seals the root key with this host's token.
pub async fn seal_by_token(token: Option<TokenSettings>, dir: PathBuf, root: RootKey) -> Result<Value, String> {
    let token = token.ok_or("this kms-node has no token: configure one with the pkcs11_* settings")?;
    let seal = move || -> Result<()> { Ok(RootKey::store_sealed_by_token(&dir, &token::seal(&token, &root)?)?) };
    tokio::task::spawn_blocking(seal).await.map_err(|e| e.to_string())?.map_err(|e| format!("{e:#}"))?;
    tracing::info!("the root key is sealed by this host's token");
    Ok(Value::Null)
}

/// Fails if the region's keys are sealed under a different root key. A region's first kms-node records the key's id.
pub async fn verify_against_region(root: &RootKey, meta: &MetaClient, deadline: Instant) -> Result<()> {
    let id = root.id();
    let put = Op::put(ROOT, to_stored(&id).map_err(anyhow::Error::msg)?);
    let first = Txn { compares: vec![Compare::Absent(ROOT.to_vec())], success: vec![put], failure: vec![] };
    if meta.txn(first, deadline).await?.succeeded {
        return Ok(());
    }
    let entry = meta.get(ROOT, deadline).await?.context("the region's root key isn't recorded")?;
    let region_id: String = from_stored(&entry.value).map_err(anyhow::Error::msg)?;
    if region_id != id {
        bail!(
            "the region's keys are sealed under the root key {region_id}, and this host has {id}: it can't open them"
        );
    }
    Ok(())
}
