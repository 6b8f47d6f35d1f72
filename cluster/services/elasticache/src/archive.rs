//! Stores and returns the pieces of snapshots for cache-nodes.

use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_cache_contract::copies::{ArchiveRequest, ArchiveResponse};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The prefix of the pieces' names in the blob store.
pub const PREFIX: &str = "caches/";
pub const BLOB_TIMEOUT: Duration = Duration::from_secs(25);

pub struct ArchiveHandler(pub Arc<Blobs>);

impl ArchiveHandler {
    async fn respond(&self, request: ArchiveRequest) -> Result<ArchiveResponse, BlobError> {
        let (blobs, deadline) = (&self.0, Instant::now() + BLOB_TIMEOUT);
        Ok(match request {
            ArchiveRequest::Put { name, data } => {
                blobs.put(&format!("{PREFIX}{name}"), data, BTreeMap::new(), Also::default(), deadline).await?;
                ArchiveResponse::Done
            }
            ArchiveRequest::Get { name } => match blobs.get(&format!("{PREFIX}{name}"), deadline).await? {
                Some((_, data)) => ArchiveResponse::Data(data),
                None => ArchiveResponse::Missing,
            },
        })
    }
}

impl Handler for ArchiveHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            drop(call.payload);
            let response = self.respond(request).await.unwrap_or_else(|e| ArchiveResponse::Failed(e.to_string()));
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
