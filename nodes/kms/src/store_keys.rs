//! Creates and unseals the keys that encrypt the hosts' stores. Control nodes need theirs before the control store
//! exists.

use crate::vault::Vault;
use breakwater_kms_contract::message::{StoreKeyRequest, StoreKeyResponse};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct StoreKeysHandler(pub Arc<Vault>);

impl Handler for StoreKeysHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        let respond = || {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            // A key is bound to the host that its certificate names.
            let host = call.from.name.as_str();
            let response = match request {
                StoreKeyRequest::New { root: Some(root) } if root != self.0.root().id() => {
                    StoreKeyResponse::Refused(format!("it has the root key {}, not {root}", self.0.root().id()))
                }
                StoreKeyRequest::New { .. } => {
                    tracing::info!(host, "created a host's store key");
                    self.0.new_store_key(host).map_err(|e| (Refusal::Failed, e.to_string()))?
                }
                StoreKeyRequest::Open { sealed } => self.0.open_store_key(host, &sealed),
            };
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        };
        Box::pin(std::future::ready(respond()))
    }
}
