//! The client of the region's kms-nodes. Any of them can use any key, so a request fails over to the next one.

use crate::message::{KmsRequest, KmsResponse};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::{NodeKind, NodeName, Zone};
use bytes::Bytes;
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The delay after all kms-nodes have failed once.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The part of the caller's deadline that is reserved for returning the response.
const DEADLINE_MARGIN: Duration = Duration::from_millis(500);

pub struct KmsNodes {
    transport: Arc<Transport>,
    /// A mirror of [`NODES`]. The node's own start-up keeps their addresses in the transport current.
    nodes: Arc<Mirror>,
    /// The kms-nodes of this zone are tried first.
    zone: Option<Zone>,
    /// The kms-nodes' names, with the revision of the mirror that they were read at.
    cached: RwLock<(u64, Arc<[NodeName]>)>,
    /// The number of failovers so far, which selects the node that the next request tries first.
    skipped: AtomicUsize,
}

fn names(nodes: &Mirror, zone: Option<&Zone>) -> Arc<[NodeName]> {
    let decode = |entry: &Arc<breakwater_meta::Entry>| from_stored::<NodeRecord>(&entry.value).ok();
    let all = nodes.scan_prefix(NODES);
    let mut all: Vec<NodeRecord> = all.iter().filter_map(decode).filter(|node| node.kind == NodeKind::Kms).collect();
    all.sort_by_key(|node| node.zone.as_ref() != zone);
    all.into_iter().map(|node| node.name).collect()
}

impl KmsNodes {
    pub fn new(transport: Arc<Transport>, nodes: Arc<Mirror>, zone: Option<Zone>) -> Self {
        KmsNodes { transport, nodes, zone, cached: RwLock::new((0, Arc::new([]))), skipped: AtomicUsize::new(0) }
    }

    fn names(&self) -> Arc<[NodeName]> {
        let revision = self.nodes.revision();
        {
            let cached = self.cached.read();
            if cached.0 == revision && !cached.1.is_empty() {
                return cached.1.clone();
            }
        }
        let names = names(&self.nodes, self.zone.as_ref());
        *self.cached.write() = (revision, names.clone());
        names
    }

    /// Tries the kms-nodes in turn until one responds or the deadline passes. Requests change no state, so retries are
    /// safe.
    #[boxed]
    pub async fn call(&self, request: &KmsRequest, deadline: Instant) -> Result<KmsResponse, AwsError> {
        let encoded = Zeroizing::new(to_stored(request).map_err(AwsError::internal)?);
        let payload = Bytes::copy_from_slice(&encoded);
        let end = deadline - DEADLINE_MARGIN;
        let mut error = "the region has no kms-node".to_owned();
        loop {
            let names = self.names();
            for _ in 0..names.len() {
                let skipped = self.skipped.load(Ordering::Relaxed);
                let name = &names[skipped % names.len()];
                let response = self.transport.call(name, Kind::Hsm, 0, payload.clone(), end).await;
                match response {
                    Ok(response) => return from_message(&response).map_err(AwsError::internal),
                    // Every other node would return the same error.
                    Err(CallError::Refused(Refusal::Malformed | Refusal::Failed, text)) => {
                        return Err(AwsError::internal(text));
                    }
                    Err(e) => error = format!("{name}: {e}"),
                }
                if Instant::now() >= end {
                    return Err(unavailable(&error));
                }
                // A call that failed at the same time may have moved on already.
                let _ = self.skipped.compare_exchange(skipped, skipped + 1, Ordering::Relaxed, Ordering::Relaxed);
            }
            if Instant::now() + RETRY_DELAY >= end {
                return Err(unavailable(&error));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn unavailable(error: &str) -> AwsError {
    tracing::warn!(error, "failed to reach any kms-node, the request fails");
    AwsError::new("DependencyTimeoutException", 500, "The system timed out while trying to fulfill the request.")
        .with_cause(error)
}
