//! Handles requests from front doors, and from kms-nodes that are starting.

use crate::metrics::{self, Metrics};
use crate::vault::Vault;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse, Material, Secret};
use breakwater_kms_contract::spec::KeySpec;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Instant;

pub struct VaultHandler {
    pub vault: Arc<Vault>,
    pub metrics: Metrics,
}

/// Whether the request is slow enough to block others, so that it needs its own thread.
fn is_slow(request: &KmsRequest) -> bool {
    let is_pair = |spec: KeySpec| !spec.usages().is_empty() && spec != KeySpec::SymmetricDefault;
    let uses_pair = |with: &Material| is_pair(with.spec);
    match request {
        KmsRequest::Generate { spec, .. } => is_pair(*spec),
        KmsRequest::DataKeyPair { .. } => true,
        KmsRequest::ReEncrypt { from, with, .. } => uses_pair(with) || is_slow(from),
        KmsRequest::Encrypt { with, .. }
        | KmsRequest::Decrypt { with, .. }
        | KmsRequest::DataKey { with, .. }
        | KmsRequest::Sign { with, .. }
        | KmsRequest::Verify { with, .. } => uses_pair(with),
        KmsRequest::Mac { .. } | KmsRequest::VerifyMac { .. } | KmsRequest::Random { .. } | KmsRequest::RootKey => {
            false
        }
    }
}

impl Handler for VaultHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: KmsRequest = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let failed = |e: &dyn std::fmt::Display| (Refusal::Failed, e.to_string());
            let (operation, started) = (metrics::operation(&request), Instant::now());
            let response = match request {
                KmsRequest::RootKey if call.from.kind == NodeKind::Kms => {
                    tracing::info!(peer = %call.from.name, "sent the root key to a starting kms-node");
                    Ok(KmsResponse::Bytes(Secret(self.vault.root().as_bytes().to_vec())))
                }
                KmsRequest::RootKey => return Err((Refusal::Forbidden, "only kms-nodes get the root key".to_owned())),
                request if is_slow(&request) => {
                    let vault = self.vault.clone();
                    let task = tokio::task::spawn_blocking(move || vault.execute(&request));
                    task.await.map_err(|e| failed(&e))?
                }
                request => self.vault.execute(&request),
            };
            self.metrics.record(operation, response.as_ref().ok(), started.elapsed());
            let response = response.map_err(|e| failed(&e))?;
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
