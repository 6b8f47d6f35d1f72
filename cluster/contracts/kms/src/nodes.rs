//! The region's kms-nodes. Each can use each key, so a question goes to the next one where one doesn't answer.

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

/// Between two rounds of asking all of them.
const PAUSE: Duration = Duration::from_millis(50);
/// What is left of a caller's time for the answer to reach it.
const MARGIN: Duration = Duration::from_millis(500);

pub struct KmsNodes {
    transport: Arc<Transport>,
    /// Of [`NODES`]; somebody else tells the transport their addresses.
    nodes: Arc<Mirror>,
    /// Those of this zone are asked first.
    zone: Option<Zone>,
    /// As of a revision of the mirror.
    known: RwLock<(u64, Arc<[NodeName]>)>,
    /// How many of them were given up: where the next question begins.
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
        KmsNodes { transport, nodes, zone, known: RwLock::new((0, Arc::new([]))), skipped: AtomicUsize::new(0) }
    }

    fn names(&self) -> Arc<[NodeName]> {
        let revision = self.nodes.revision();
        {
            let known = self.known.read();
            if known.0 == revision && !known.1.is_empty() {
                return known.1.clone();
            }
        }
        let names = names(&self.nodes, self.zone.as_ref());
        *self.known.write() = (revision, names.clone());
        names
    }

    /// Asks one after the other until one answers or the time is up. What is asked changes nothing, so it may be asked twice.
    #[boxed]
    pub async fn ask(&self, question: &KmsRequest, deadline: Instant) -> Result<KmsResponse, AwsError> {
        let encoded = Zeroizing::new(to_stored(question).map_err(AwsError::internal)?);
        let payload = Bytes::copy_from_slice(&encoded);
        let end = deadline - MARGIN;
        let mut why = "no kms-node is known".to_owned();
        loop {
            let names = self.names();
            for _ in 0..names.len() {
                let skipped = self.skipped.load(Ordering::Relaxed);
                let name = &names[skipped % names.len()];
                let answer = self.transport.call(name, Kind::Hsm, 0, payload.clone(), end).await;
                match answer {
                    Ok(answer) => return from_message(&answer).map_err(AwsError::internal),
                    // Another node would answer the same.
                    Err(CallError::Refused(Refusal::Malformed | Refusal::Failed, text)) => {
                        return Err(AwsError::internal(text));
                    }
                    Err(e) => why = format!("{name}: {e}"),
                }
                if Instant::now() >= end {
                    return Err(unavailable(&why));
                }
                // A call that failed at the same time may have moved on already.
                let _ = self.skipped.compare_exchange(skipped, skipped + 1, Ordering::Relaxed, Ordering::Relaxed);
            }
            if Instant::now() + PAUSE >= end {
                return Err(unavailable(&why));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn unavailable(why: &str) -> AwsError {
    tracing::warn!(why, "no kms-node answers");
    AwsError::new("DependencyTimeoutException", 500, "The system timed out while trying to fulfill the request.")
        .with_cause(why)
}
