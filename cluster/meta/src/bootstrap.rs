//! Start-up checks for nodes that hold no replicas and whose kind was added after the region's first build.

use crate::{MetaClient, RangeRequest, formats};
use breakwater_build::boxed;
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const START_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Whether a reachable control node runs an earlier build that rejects this kind of node.
#[boxed]
pub async fn control_is_older(transport: &Transport, control: &[NodeName]) -> bool {
    for name in control {
        // A control node that knows this kind rejects the empty request with a different error.
        let response = transport.call(name, Kind::Meta, 0, Bytes::new(), Instant::now() + CALL_TIMEOUT).await;
        if matches!(response, Err(CallError::Refused(Refusal::Forbidden, _))) {
            return true;
        }
    }
    false
}

/// Waits until some node has declared its formats. The first declaration decides the format of a new region, so it must
/// come from a node that holds replicas.
#[boxed]
pub async fn wait_for_first_format(meta: &MetaClient) {
    loop {
        let declared = meta.range(RangeRequest::prefix(formats::FORMATS, 1), Instant::now() + START_TIMEOUT).await;
        if declared.is_ok_and(|found| !found.entries.is_empty()) {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
