//! The catalogue as blob-nodes read it: from the replica of any control node that is at least as recent as their last read.

use crate::blobs::Blobs;
use crate::catalogue::{Changes, read_changes};
use crate::collect::barrier;
use crate::model::CATALOGUE;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_meta::{Entry, RangeRequest, RangeResponse};
use breakwater_transport::{Inbound, Kind, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Separates these calls from those for chunks.
pub(crate) const GROUP: u64 = 2;
const TIMEOUT: Duration = Duration::from_secs(5);
/// More changes wouldn't fit into a response. A sweep finds them instead.
const CHANGES_BYTES_MAX: usize = 8 << 20;

/// The order of variants is on the wire.
#[derive(Serialize, Deserialize)]
enum Query {
    Barrier,
    Changes { after: u64 },
    Entries(Vec<Bytes>),
    Page { start: Vec<u8>, limit: usize },
    IsCollectionHeld,
}

pub(crate) struct RemoteCatalogue {
    transport: Arc<Transport>,
    controls: Vec<NodeName>,
    revision: AtomicU64,
}

impl RemoteCatalogue {
    pub(crate) fn new(transport: Arc<Transport>, controls: Vec<NodeName>) -> Self {
        RemoteCatalogue { transport, controls, revision: AtomicU64::new(0) }
    }

    async fn call<T: DeserializeOwned>(&self, node: &NodeName, revision: u64, query: &Query) -> Result<T, String> {
        let request = to_stored(&(revision, query))?.into();
        let response = self.transport.call(node, Kind::Blobs, GROUP, request, Instant::now() + TIMEOUT).await;
        let (revision, result): (u64, Bytes) = from_message(&response.map_err(|error| format!("{node}: {error}"))?)?;
        self.revision.fetch_max(revision, Ordering::Relaxed);
        from_message(&result)
    }

    async fn query<T: DeserializeOwned>(&self, query: Query) -> Result<T, String> {
        let mut last_error = "there is no control node".to_owned();
        for node in &self.controls {
            match self.call(node, self.revision.load(Ordering::Relaxed), &query).await {
                Ok(result) => return Ok(result),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    pub(crate) async fn barrier(&self) -> Result<(), String> {
        self.query(Query::Barrier).await
    }

    pub(crate) async fn changes(&self, after: u64) -> Result<Changes, String> {
        self.query(Query::Changes { after }).await
    }

    pub(crate) async fn entries(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Entry>>, String> {
        self.query(Query::Entries(keys)).await
    }

    pub(crate) async fn page(&self, range: &RangeRequest) -> Result<RangeResponse, String> {
        self.query(Query::Page { start: range.start.clone(), limit: range.limit }).await
    }

    /// A backup holds the collection on a majority of the control nodes, so only another majority can rule one out.
    pub(crate) async fn is_collection_held(&self) -> bool {
        let responses =
            join_all(self.controls.iter().map(|node| self.call::<bool>(node, 0, &Query::IsCollectionHeld))).await;
        responses.contains(&Ok(true)) || responses.iter().flatten().count() * 2 <= responses.len()
    }
}

/// The control node's side. It returns no key outside the catalogue.
pub(crate) async fn serve(blobs: &Blobs, call: &Inbound) -> Result<Bytes, String> {
    let (revision, query): (u64, Query) = from_message(&call.payload)?;
    let replica = blobs.catalogue.replica().ok_or("this is no control node")?;
    if !replica.wait_for(revision, call.deadline).await {
        return Err("its replica of the control store lags behind".to_owned());
    }
    let result = match query {
        Query::Barrier => barrier(blobs).await.and_then(|()| to_stored(&()))?,
        Query::Changes { after } => {
            let changes = if after == 0 { (replica.revision(), None) } else { read_changes(replica, after) };
            let encoded = to_stored(&changes)?;
            if encoded.len() <= CHANGES_BYTES_MAX { encoded } else { to_stored::<Changes>(&(changes.0, None))? }
        }
        Query::Entries(keys) if keys.iter().all(|key| key.starts_with(CATALOGUE)) => {
            to_stored(&blobs.catalogue.entries(keys).await?)?
        }
        Query::Page { start, limit } if start.starts_with(CATALOGUE) => {
            let range = RangeRequest { start, ..RangeRequest::prefix(CATALOGUE, limit) };
            to_stored(&replica.range(range).await.map_err(|error| error.to_string())?)?
        }
        Query::Entries(_) | Query::Page { .. } => return Err("a key is outside the catalogue".to_owned()),
        Query::IsCollectionHeld => to_stored(&blobs.is_collection_held())?,
    };
    to_stored(&(replica.revision(), Bytes::from(result))).map(Bytes::from)
}
