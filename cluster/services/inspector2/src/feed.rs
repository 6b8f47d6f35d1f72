//! The region's imported vulnerability data, and the admin actions that replace it.
//!
//! An import stores its chunks under a new id. One transaction then switches the manifest to that id and deletes the
//! previous chunks. A new import replaces an unfinished one, so there are at most two feeds in the store.

use crate::prelude::*;
use crate::store::{self, deadline, delete_prefix};
use breakwater_advisories::{CHUNK_BYTES_MAX, CHUNKS_MAX, Summary, Vulnerability, is_identifier, unpack};
use breakwater_meta::{RangeRequest, prefix_end};
use breakwater_node::Pages;
use breakwater_resources::Blob;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

#[derive(Clone, Serialize, Deserialize)]
pub struct Manifest {
    pub id: String,
    pub imported_unix_ms: i64,
    pub summary: Summary,
}

/// The import in progress.
#[derive(Serialize, Deserialize)]
struct Import {
    id: String,
    chunk_count: usize,
}

fn chunk_prefix(feed_id: &str) -> Vec<u8> {
    format!("{}{feed_id}/", store::CHUNKS).into_bytes()
}

/// Reads a feed's chunks in order. The chunks of a replaced feed are missing, so a caller checks afterwards that the
/// manifest is unchanged.
pub struct Chunks<'c> {
    ctx: &'c Context,
    prefix: Vec<u8>,
    start: Vec<u8>,
}

impl<'c> Chunks<'c> {
    pub fn new(ctx: &'c Context, feed: &Manifest) -> Chunks<'c> {
        Chunks { ctx, prefix: chunk_prefix(&feed.id), start: Vec::new() }
    }

    /// Returns the next chunk that doesn't end before a source package.
    pub async fn next_from(&mut self, source: &str) -> Result<Option<Vec<Vulnerability>>, AwsError> {
        let start = [&self.prefix, source.as_bytes()].concat().max(std::mem::take(&mut self.start));
        let range = RangeRequest { start, end: prefix_end(&self.prefix), limit: 1 };
        let page = self.ctx.meta().range(range, deadline()).await.map_err(AwsError::unavailable)?;
        let Some(entry) = page.entries.first() else { return Ok(None) };
        self.start = [&entry.key[..], &[0]].concat();
        unpack(&store::decode::<Bytes>(entry)?).map(Some).map_err(AwsError::internal)
    }

    /// Visits the vulnerabilities of some source packages.
    pub async fn visit(
        mut self,
        mut sources: BTreeSet<&str>,
        mut visit: impl FnMut(Vulnerability),
    ) -> Result<(), AwsError> {
        while let Some(first) = sources.first()
            && let Some(chunk) = self.next_from(first).await?
        {
            let last = chunk.last().map(|last| last.source.clone()).unwrap_or_default();
            chunk.into_iter().filter(|one| sources.contains(one.source.as_str())).for_each(&mut visit);
            // The last source may continue in the next chunk.
            sources.retain(|source| **source >= *last);
        }
        Ok(())
    }
}

pub fn serve_admin(ctx: &Arc<Context>, pages: &Pages) {
    serve(ctx, pages, "/vulnerabilities/begin", begin);
    serve(ctx, pages, "/vulnerabilities/add", add);
    serve(ctx, pages, "/vulnerabilities/finish", finish);
    serve(ctx, pages, "/vulnerabilities/show", show);
    serve(ctx, pages, "/vulnerabilities/remove", remove);
}

fn serve<R, F>(ctx: &Arc<Context>, pages: &Pages, path: &str, act: fn(Arc<Context>, R) -> F)
where
    R: DeserializeOwned + 'static,
    F: Future<Output = Result<Value, AwsError>> + Send + 'static,
{
    let ctx = ctx.clone();
    pages.action(path, move |body| {
        let work = serde_json::from_slice(&body).map(|request| act(ctx.clone(), request));
        async move {
            let result = work.map_err(|e| format!("invalid request: {e}"))?.await;
            result.map_err(|e| e.cause.map_or_else(|| e.message.into_owned(), String::from))
        }
    });
}

async fn stored<T: DeserializeOwned>(ctx: &Context, key: &[u8]) -> Result<(Option<T>, Compare), AwsError> {
    let entry = ctx.meta().get(key, deadline()).await.map_err(AwsError::unavailable)?;
    Ok((entry.as_ref().map(store::decode).transpose()?, store::unchanged(key.to_vec(), entry.as_ref())))
}

fn superseded() -> AwsError {
    invalid("another import or a removal has started meanwhile")
}

async fn begin(ctx: Arc<Context>, _request: Value) -> Result<Value, AwsError> {
    ctx.require_current_format()?;
    let (unfinished, unchanged) = stored::<Import>(&ctx, store::IMPORT).await?;
    let import = Import { id: uuid::Uuid::new_v4().simple().to_string(), chunk_count: 0 };
    let mut ops = vec![put(store::IMPORT.to_vec(), &import)?];
    ops.extend(unfinished.map(|unfinished| delete_prefix(chunk_prefix(&unfinished.id))));
    ctx.write(vec![unchanged], ops).await?.ok_or_else(superseded)?;
    Ok(json!({"id": import.id}))
}

#[derive(Deserialize)]
struct AddRequest {
    id: String,
    number: usize,
    last_source: String,
    packed: Blob,
}

/// Chunks arrive in order. A repeated request changes nothing.
async fn add(ctx: Arc<Context>, request: AddRequest) -> Result<Value, AwsError> {
    let AddRequest { id, number, last_source, packed: Blob(packed) } = request;
    let (import, unchanged) = stored::<Import>(&ctx, store::IMPORT).await?;
    let import = import.filter(|import| import.id == id).ok_or_else(superseded)?;
    if number < import.chunk_count {
        return Ok(Value::Null);
    }
    let fits = number == import.chunk_count && number < CHUNKS_MAX && packed.len() <= CHUNK_BYTES_MAX;
    if !fits || !is_identifier(&last_source) || unpack::<Vec<Vulnerability>>(&packed).is_err() {
        return Err(invalid(format!("chunk {number} is invalid: use the breakwater program of the region's version")));
    }
    // A space is lower than every character of a name, so the keys have the order of the names.
    let key = [chunk_prefix(&id), format!("{last_source} {number:05}").into_bytes()].concat();
    let ops =
        vec![put(key, &Bytes::from(packed))?, put(store::IMPORT.to_vec(), &Import { id, chunk_count: number + 1 })?];
    ctx.write(vec![unchanged], ops).await?.ok_or_else(superseded)?;
    Ok(Value::Null)
}

#[derive(Deserialize)]
struct FinishRequest {
    id: String,
    chunk_count: usize,
    summary: Summary,
}

async fn finish(ctx: Arc<Context>, request: FinishRequest) -> Result<Value, AwsError> {
    let (previous, feed_unchanged) = stored::<Manifest>(&ctx, store::FEED).await?;
    if previous.as_ref().is_some_and(|previous| previous.id == request.id) {
        return Ok(json!(previous));
    }
    let (import, import_unchanged) = stored::<Import>(&ctx, store::IMPORT).await?;
    import
        .filter(|import| import.id == request.id && import.chunk_count == request.chunk_count)
        .ok_or_else(superseded)?;
    let manifest = Manifest { id: request.id, imported_unix_ms: ctx.now_ms(), summary: request.summary };
    let mut ops = vec![put(store::FEED.to_vec(), &manifest)?, Op::Delete { key: store::IMPORT.to_vec() }];
    ops.extend(previous.map(|previous| delete_prefix(chunk_prefix(&previous.id))));
    ctx.write(vec![feed_unchanged, import_unchanged], ops).await?.ok_or_else(superseded)?;
    Ok(json!(manifest))
}

async fn show(ctx: Arc<Context>, _request: Value) -> Result<Value, AwsError> {
    Ok(json!(ctx.read::<Manifest>(store::FEED).await?))
}

async fn remove(ctx: Arc<Context>, _request: Value) -> Result<Value, AwsError> {
    let mut ops = Vec::from([store::FEED, store::IMPORT].map(|key| Op::Delete { key: key.to_vec() }));
    ops.push(delete_prefix(store::CHUNKS.into()));
    ctx.write(vec![], ops).await?;
    Ok(Value::Null)
}
