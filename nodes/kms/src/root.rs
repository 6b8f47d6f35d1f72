//! How a kms-node gets its root key when it starts, and makes sure that it is the region's.

use crate::settings::{Settings, TokenSettings};
use crate::token;
use anyhow::{Context, Result, bail};
use breakwater_identity::{RootKey, SharedRoot};
use breakwater_kms_contract::message::{Answer, Question};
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

const ATTEMPT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// Which root key the region's keys are sealed under.
const ROOT: &[u8] = b"kms-root";

/// What operators have given of a root key that is sealed by shares.
struct Unsealing {
    shared: SharedRoot,
    given: Mutex<Vec<Zeroizing<Vec<u8>>>>,
    unsealed: watch::Sender<Option<RootKey>>,
}

impl Unsealing {
    /// The admin action `/unseal`: a share, or nothing to ask how many there are.
    fn act(&self, body: &[u8]) -> Result<Value, String> {
        #[derive(Deserialize)]
        struct Given {
            share: Option<String>,
        }
        let body: Given = serde_json::from_slice(body).map_err(|e| e.to_string())?;
        if self.unsealed.borrow().is_some() {
            return Err(OPEN.to_owned());
        }
        let mut given = self.given.lock();
        if let Some(share) = body.share.map(Zeroizing::new)
            && let Some(root) = self.shared.add(&mut given, &share).map_err(|e| e.to_string())?
        {
            self.unsealed.send_replace(Some(root));
            return Ok(json!({"needed": 0}));
        }
        Ok(json!({"needed": usize::from(self.shared.needed) - given.len(), "of": self.shared.needed}))
    }
}

const OPEN: &str = "the root key isn't sealed";

/// From the host's own disk, where it can be unsealed there, from another kms-node, or by operators with their shares.
pub async fn get(settings: &Settings, transport: &Transport, pages: &Pages) -> Result<RootKey> {
    let dir = &settings.common.identity_dir;
    let root = find(settings, dir, transport, pages).await?;
    pages.action("/unseal", |_| std::future::ready(Err(OPEN.to_owned())));
    match RootKey::expected(dir)? {
        Some(id) if id != root.id() => {
            bail!("this host has the root key {}, and the region's is {id}: it can't open its keys", root.id())
        }
        _ => Ok(root),
    }
}

async fn find(settings: &Settings, dir: &Path, transport: &Transport, pages: &Pages) -> Result<RootKey> {
    if let Some(root) = RootKey::unsealed_for_development(dir)? {
        tracing::warn!("the root key is unsealed by a key that lies beside it: for development only");
        return Ok(root);
    }
    let mut why = "waits for another kms-node to give it the root key".to_owned();
    if let Some(sealed) = RootKey::sealed_by_token(dir)? {
        let token =
            settings.token.clone().context("the root key is sealed by a token: the settings pkcs11_… are missing")?;
        // Once: a token locks itself after some wrong PINs.
        match tokio::task::spawn_blocking(move || token::unseal(&token, &sealed)).await? {
            Ok(root) => return Ok(root),
            Err(e) => {
                tracing::error!(error = %format!("{e:#}"), "the token can't unseal the root key");
                why = format!("{why}: its own token can't unseal it: {e:#}");
            }
        }
    }
    let (unsealed, mut by_shares) = watch::channel(None);
    if let Some(shared) = SharedRoot::read(dir)? {
        why = format!("is sealed: `breakwater kms unseal` takes {} of the operators' shares", shared.needed);
        let unsealing = Arc::new(Unsealing { shared, given: Mutex::default(), unsealed: unsealed.clone() });
        pages.action("/unseal", move |body| std::future::ready(unsealing.act(&body)));
    }
    pages.not_ready(why);
    let question = Bytes::from(to_stored(&Question::RootKey).map_err(anyhow::Error::msg)?);
    loop {
        for peer in &settings.peers {
            let asked = transport.call(&peer.name, Kind::Hsm, 0, question.clone(), Instant::now() + ATTEMPT).await;
            match asked.map(|answer| from_message::<Answer>(&answer)) {
                Ok(Ok(Answer::Bytes(root))) => return Ok(RootKey::from_bytes(&root.0)?),
                Ok(_) => tracing::warn!(peer = %peer.name, "a kms-node gave no root key"),
                Err(e) => tracing::debug!(peer = %peer.name, error = %e, "a kms-node can't give the root key now"),
            }
        }
        let _ = tokio::time::timeout(PAUSE, by_shares.wait_for(Option::is_some)).await;
        if let Some(root) = by_shares.borrow().clone() {
            tracing::info!("the root key was unsealed by operators' shares");
            return Ok(root);
        }
    }
}

/// From now on this host's token seals the root key: the admin action `/seal-by-token`.
pub async fn seal_by_token(token: Option<TokenSettings>, dir: PathBuf, root: RootKey) -> Result<Value, String> {
    let token = token.ok_or("this kms-node has no token: its settings pkcs11_… name one")?;
    let seal = move || -> Result<()> { Ok(RootKey::store_sealed_by_token(&dir, &token::seal(&token, &root)?)?) };
    tokio::task::spawn_blocking(seal).await.map_err(|e| e.to_string())?.map_err(|e| format!("{e:#}"))?;
    tracing::info!("the root key is sealed by this host's token");
    Ok(Value::Null)
}

/// An error where the region's keys are sealed under another one. The first kms-node of a region says which it is.
pub async fn must_be_the_regions(root: &RootKey, meta: &MetaClient, deadline: Instant) -> Result<()> {
    let id = root.id();
    let put = Op::put(ROOT, to_stored(&id).map_err(anyhow::Error::msg)?);
    let first = Txn { compares: vec![Compare::Absent(ROOT.to_vec())], success: vec![put], failure: vec![] };
    if meta.txn(first, deadline).await?.succeeded {
        return Ok(());
    }
    let entry = meta.get(ROOT, deadline).await?.context("the region's root key isn't known")?;
    let of_region: String = from_stored(&entry.value).map_err(anyhow::Error::msg)?;
    if of_region != id {
        bail!(
            "the region's keys are sealed under the root key {of_region}, and this host has {id}: it can't open them"
        );
    }
    Ok(())
}
