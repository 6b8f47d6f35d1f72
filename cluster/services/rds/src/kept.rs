//! Backups and logs of databases, in blobs. What they are in, sql-nodes say; what isn't needed any more is removed here.

use crate::tokens::Tokens;
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_sql_contract::{ArchiveRequest, ArchiveResponse, NAMES_MAX};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PREFIX: &str = "sql/";
const LIMIT: Duration = Duration::from_secs(25);

/// Keeps for sql-nodes what they bring, and knows whose tokens are good.
pub struct KeepHandler(pub Arc<Blobs>, pub Tokens);

impl KeepHandler {
    async fn answer(&self, question: ArchiveRequest) -> Result<ArchiveResponse, BlobError> {
        let (blobs, deadline) = (&self.0, Instant::now() + LIMIT);
        let key = |name: &str| format!("{PREFIX}{name}");
        Ok(match question {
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
                let found = blobs.list(&key(&prefix), after.as_deref(), NAMES_MAX, deadline).await?;
                let names = found.iter().filter_map(|info| info.key.strip_prefix(PREFIX));
                ArchiveResponse::Names(names.map(str::to_owned).collect())
            }
            ArchiveRequest::Token { database, user, token } => match self.1.check(&database, &user, &token) {
                Ok(()) => ArchiveResponse::Done,
                Err(why) => ArchiveResponse::Refused(why),
            },
        })
    }
}

impl Handler for KeepHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let question = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            drop(call.payload);
            let answer = self.answer(question).await.unwrap_or_else(|e| ArchiveResponse::Failed(e.to_string()));
            to_stored(&answer).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// The groups of pieces that there are under a prefix, as `log/` has one for each database: what names them.
pub async fn groups(blobs: &Blobs, prefix: &str) -> Result<Vec<String>, BlobError> {
    let (prefix, mut after, mut groups) = (format!("{PREFIX}{prefix}"), None::<String>, Vec::new());
    loop {
        let next = blobs.list(&prefix, after.as_deref(), 1, Instant::now() + LIMIT).await?;
        let Some(group) = next.first().and_then(|info| info.key.strip_prefix(&prefix)?.split('/').next()) else {
            return Ok(groups);
        };
        // `0` comes right after `/`.
        after = Some(format!("{prefix}{group}0"));
        groups.push(group.to_owned());
    }
}

/// Removes those pieces under a prefix of which that is said.
pub async fn remove(blobs: &Blobs, prefix: &str, is_gone: impl Fn(&str) -> bool) -> Result<usize, BlobError> {
    let (prefix, mut after, mut count) = (format!("{PREFIX}{prefix}"), None::<String>, 0);
    loop {
        let found = blobs.list(&prefix, after.as_deref(), NAMES_MAX, Instant::now() + LIMIT).await?;
        for info in &found {
            if info.key.strip_prefix(&prefix).is_some_and(&is_gone) {
                blobs.delete(&info.key, Instant::now() + LIMIT).await?;
                count += 1;
            }
        }
        after = match found.last() {
            Some(last) if found.len() == NAMES_MAX => Some(last.key.clone()),
            _ => return Ok(count),
        };
    }
}
