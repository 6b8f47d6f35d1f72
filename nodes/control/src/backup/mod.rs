//! This node's part in backups, restores and recoveries of the region.

mod blobs;
mod inventory;

pub use blobs::import as import_blobs;

use crate::health::Health;
use anyhow::{Context, Result, ensure};
use breakwater_backup_contract::{Item, Request};
use breakwater_blobs::backup::CollectionHold;
use breakwater_consensus::Image;
use breakwater_dynamodb::tables::NEXT_GROUP;
use breakwater_meta::Op;
use breakwater_node::Common;
use breakwater_replicas::{Exporter, Session};
use breakwater_types::GroupId;
use bytes::Bytes;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Data nodes may have groups whose creation the control store has lost.
const SKIPPED_GROUPS: u64 = 1_000_000;

struct Connection {
    replicas: Session,
    health: Arc<Health>,
    chunks_dir: PathBuf,
    holds: Vec<CollectionHold>,
}

/// It serves a recovery's requests without a quorum.
pub fn serve(common: &Common, exporter: Exporter, health: Arc<Health>) -> Result<()> {
    let chunks_dir = crate::blobs::folder(common);
    breakwater_backup_contract::serve(&common.run_dir, move || {
        let mut connection = Connection {
            replicas: exporter.session(),
            health: health.clone(),
            chunks_dir: chunks_dir.clone(),
            holds: Vec::new(),
        };
        Box::new(move |request, output| connection.handle(request, output))
    })
}

impl Connection {
    fn handle(&mut self, request: Request, output: &mut dyn Write) -> Result<Value> {
        let platform = self.health.platform().context("the node is still starting");
        let control_store = self.replicas.image(GroupId::META);
        match request {
            Request::Prepare => {
                let platform = platform?;
                self.holds.push(platform.blobs.hold_collection());
                let deadline = Instant::now() + CATCH_UP_TIMEOUT;
                let revision = Handle::current().block_on(platform.meta.revision(deadline))?;
                let replica = platform.meta.replica().context("the node has no replica")?;
                ensure!(
                    Handle::current().block_on(replica.wait_for(revision, deadline)),
                    "its control store lags behind"
                );
                self.replicas.handle(request, output)
            }
            Request::Inventory => Ok(json!(inventory::read(control_store?)?)),
            Request::MissingBlobs { before_unix_ms } => {
                Ok(json!(blobs::missing(control_store?, &self.chunks_dir, before_unix_ms)?))
            }
            Request::Read(Item::Blobs) => Ok(json!(blobs::export(&platform?.blobs, control_store?, output)?)),
            Request::Pause | Request::Resume | Request::Survey | Request::Read(_) => {
                self.replicas.handle(request, output)
            }
        }
    }
}

pub fn commands_after_loss(image: &Image) -> Result<Vec<Bytes>> {
    if image.group != GroupId::META {
        return Ok(Vec::new());
    }
    let skip = Op::put(NEXT_GROUP, (inventory::next_group(image)? + SKIPPED_GROUPS).to_string());
    breakwater_meta::image::commands_after_loss(vec![skip]).map_err(anyhow::Error::msg)
}
