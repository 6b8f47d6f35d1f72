//! Serves cache-nodes: stores and returns the pieces of snapshots, and hands out the data keys of caches.
//!
//! The pieces of an encrypted snapshot are encrypted and decrypted here, each bound to its name.

use crate::encryption::is_refusal;
use crate::prelude::*;
use crate::tasks::{fail_copy, read};
use breakwater_blobs::Also;
use breakwater_cache_contract::copies::{ArchiveRequest, ArchiveResponse, CopyRecord, copy_key};
use breakwater_cache_contract::keys::PlainKey;
use breakwater_cache_contract::servers;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_resources::TaskError;
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

/// The prefix of the pieces' names in the blob store.
pub const PREFIX: &str = "caches/";
pub const BLOB_TIMEOUT: Duration = Duration::from_secs(25);

/// Returns the id of the copy that a piece belongs to.
pub fn copy_id(piece: &str) -> &str {
    piece.split_once('/').map_or(piece, |(id, _)| id)
}

pub struct ArchiveHandler(pub Arc<Context>);

/// Converts the error of a key into a response, unless KMS is only unreachable.
fn refusal(error: AwsError) -> Result<ArchiveResponse, TaskError> {
    if is_refusal(&error) { Ok(ArchiveResponse::KeyUnusable(error.message.into())) } else { Err(error.into()) }
}

impl ArchiveHandler {
    async fn respond(&self, from: &NodeName, request: ArchiveRequest) -> Result<ArchiveResponse, TaskError> {
        let (ctx, deadline) = (&*self.0, Instant::now() + BLOB_TIMEOUT);
        match request {
            ArchiveRequest::Put { name, data } => self.put(&name, data, deadline).await,
            ArchiveRequest::Get { name } => self.get(&name, deadline).await,
            ArchiveRequest::GetSeed { cache, number } => {
                let CacheRecord { seed: Some(seed), seed_key: Some(key), .. } = self.hosted(&cache, from).await? else {
                    return Ok(ArchiveResponse::Missing);
                };
                let name = seed.piece(number);
                match (ctx.snapshot_key(&key, deadline).await, self.get(&name, deadline).await?) {
                    (Err(error), _) => refusal(error),
                    (Ok(key), ArchiveResponse::Data(data)) => {
                        Ok(ArchiveResponse::Data(key.open(name.as_bytes(), &data)?.into()))
                    }
                    (Ok(_), other) => Ok(other),
                }
            }
            ArchiveRequest::DataKey { cache } => {
                let Some(key) = self.hosted(&cache, from).await?.data_key else { return Ok(ArchiveResponse::Missing) };
                let key = ctx.cache_key(&key, deadline).await;
                key.map(|key| ArchiveResponse::DataKey(PlainKey(key.bytes().to_vec()))).or_else(refusal)
            }
        }
    }

    /// Reads a cache, and fails unless it has a member on this host.
    async fn hosted(&self, cache: &str, host: &NodeName) -> Result<CacheRecord, TaskError> {
        let record = read::<CacheRecord>(&self.0, &servers::key(cache)).await?.map(|stored| stored.record);
        record
            .filter(|record| record.members.iter().any(|member| member.host == *host))
            .ok_or_else(|| TaskError::Other(format!("{host} doesn't host the cache {cache}")))
    }

    async fn put(&self, name: &str, mut data: Bytes, deadline: Instant) -> Result<ArchiveResponse, TaskError> {
        let ctx = &*self.0;
        let copy = read::<CopyRecord>(ctx, &copy_key(copy_id(name))).await?;
        let copy = copy.ok_or_else(|| TaskError::Other("the snapshot was deleted".to_owned()))?;
        if let Some(key) = &copy.record.data_key {
            match ctx.snapshot_key(key, deadline).await {
                Ok(key) => data = key.seal(name.as_bytes(), &data)?.into(),
                Err(error) if is_refusal(&error) => {
                    fail_copy(ctx, copy, &error.message).await?;
                    return refusal(error);
                }
                Err(error) => return Err(error.into()),
            }
        }
        let name = format!("{PREFIX}{name}");
        ctx.blobs.put(&name, data, BTreeMap::new(), Also::default(), deadline).await.map_err(TaskError::other)?;
        Ok(ArchiveResponse::Done)
    }

    async fn get(&self, name: &str, deadline: Instant) -> Result<ArchiveResponse, TaskError> {
        let found = self.0.blobs.get(&format!("{PREFIX}{name}"), deadline).await.map_err(TaskError::other)?;
        Ok(found.map_or(ArchiveResponse::Missing, |(_, data)| ArchiveResponse::Data(data)))
    }
}

impl Handler for ArchiveHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            drop(call.payload);
            let response = self.respond(&call.from.name, request).await;
            let response = response.unwrap_or_else(|e| ArchiveResponse::Failed(e.to_string()));
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_host_of_a_cache_may_request_its_key_or_its_seed() {
        let (node, ctx) = crate::tests::start().await;
        let (host, other): (NodeName, NodeName) = ("cache-node-a1".parse().unwrap(), "cache-node-b1".parse().unwrap());
        let members = vec![Member { n: 1, host: host.clone(), restarts: 0 }];
        // The fields after these are read as zero.
        let first_fields = ("cache-1", 0_u16, "pages", true, Engine::Redis, 6_379_u16, 1_u32, members);
        node.put(servers::key("cache-1"), to_stored(&first_fields).unwrap()).await.unwrap();
        let (handler, cache) = (ArchiveHandler(ctx), || "cache-1".to_owned());
        let requests =
            || [ArchiveRequest::DataKey { cache: cache() }, ArchiveRequest::GetSeed { cache: cache(), number: 0 }];
        for (allowed, refused) in requests().into_iter().zip(requests()) {
            assert!(matches!(handler.respond(&host, allowed).await, Ok(ArchiveResponse::Missing)));
            assert!(handler.respond(&other, refused).await.unwrap_err().to_string().contains("doesn't host"));
        }
    }
}
