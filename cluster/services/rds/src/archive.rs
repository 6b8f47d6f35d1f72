//! Stores the pieces of backups and archived WAL as blobs. Only sql-nodes know their contents.

use crate::tokens::TokenVerifier;
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_resources::TaskError;
use breakwater_sql_contract::{ArchiveRequest, ArchiveResponse, NAMES_MAX};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PREFIX: &str = "sql/";
const BLOB_TIMEOUT: Duration = Duration::from_secs(25);

/// Serves the calls of sql-nodes: it stores and reads pieces, and verifies IAM tokens.
pub struct NodeHandler {
    pub blobs: Arc<Blobs>,
    pub tokens: TokenVerifier,
}

impl NodeHandler {
    async fn respond(&self, request: ArchiveRequest) -> Result<ArchiveResponse, BlobError> {
        let (blobs, deadline) = (&self.blobs, Instant::now() + BLOB_TIMEOUT);
        let key = |name: &str| format!("{PREFIX}{name}");
        Ok(match request {
            ArchiveRequest::Put { name, data } => {
                blobs.put(&key(&name), data, BTreeMap::new(), Also::default(), deadline).await?;
                ArchiveResponse::Done
            }
            ArchiveRequest::Get { name } => match blobs.get(&key(&name), deadline).await? {
                Some((_, data)) => ArchiveResponse::Data(data),
                None => ArchiveResponse::Missing,
            },
            ArchiveRequest::Names { prefix, after } => {
                let after = after.as_deref().map(key);
                let listed = blobs.list(&key(&prefix), after.as_deref(), NAMES_MAX, deadline).await?;
                let names = listed.iter().filter_map(|info| info.key.strip_prefix(PREFIX));
                ArchiveResponse::Names(names.map(str::to_owned).collect())
            }
            ArchiveRequest::Token { database, user, token } => match self.tokens.check(&database, &user, &token) {
                Ok(()) => ArchiveResponse::Done,
                Err(reason) => ArchiveResponse::Refused(reason),
            },
        })
    }
}

impl Handler for NodeHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            drop(call.payload);
            let response = self.respond(request).await.unwrap_or_else(|e| ArchiveResponse::Failed(e.to_string()));
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// Returns the names of the folders under a prefix. `log/` has one for each database.
pub async fn folders(blobs: &Blobs, prefix: &str) -> Result<Vec<String>, TaskError> {
    let (prefix, mut after, mut folders) = (format!("{PREFIX}{prefix}"), None::<String>, Vec::new());
    loop {
        let next =
            blobs.list(&prefix, after.as_deref(), 1, Instant::now() + BLOB_TIMEOUT).await.map_err(TaskError::other)?;
        let Some(folder) = next.first().and_then(|info| info.key.strip_prefix(&prefix)?.split('/').next()) else {
            return Ok(folders);
        };
        // `0` comes right after `/`.
        after = Some(format!("{prefix}{folder}0"));
        folders.push(folder.to_owned());
    }
}

/// Removes the pieces under a prefix whose names `is_expired` accepts, and returns their number.
pub async fn remove(blobs: &Blobs, prefix: &str, is_expired: impl Fn(&str) -> bool) -> Result<usize, TaskError> {
    let (prefix, mut after, mut count) = (format!("{PREFIX}{prefix}"), None::<String>, 0);
    loop {
        let listed = blobs
            .list(&prefix, after.as_deref(), NAMES_MAX, Instant::now() + BLOB_TIMEOUT)
            .await
            .map_err(TaskError::other)?;
        for info in &listed {
            if info.key.strip_prefix(&prefix).is_some_and(&is_expired) {
                blobs.delete(&info.key, Instant::now() + BLOB_TIMEOUT).await.map_err(TaskError::other)?;
                count += 1;
            }
        }
        after = match listed.last() {
            Some(last) if listed.len() == NAMES_MAX => Some(last.key.clone()),
            _ => return Ok(count),
        };
    }
}
