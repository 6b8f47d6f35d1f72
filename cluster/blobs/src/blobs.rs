//! A node's part in keeping blobs, and its access to all of them.

use crate::catalogue::{self, Catalogue, Source};
use crate::chunks::Chunks;
use crate::in_use::InUse;
use crate::model::ChunkRef;
use crate::peers::Peers;
use crate::placement::{Holder, Layout};
use crate::put::PUT_ROOM;
use crate::remote::RemoteCatalogue;
use crate::reserve::Reserve;
use crate::service::Service;
use crate::upkeep::{Backlog, Repair};
use crate::{collect, repair, scrub, sweep};
use breakwater_build::boxed;
use breakwater_meta::records::{NodeRecord, from_stored, node_key};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_storage::{Disk, KeyProvider, SealedFiles, StorageError};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{Formats, NodeKind, NodeName, SharedClock};
use bytes::Bytes;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Who may bring chunks and fetch them.
const CALLERS: &[NodeKind] = &[NodeKind::Control, NodeKind::Blob];

#[derive(Clone, Debug)]
pub struct Settings {
    /// A chunk is removed when, for so long, no blob has named it and no node has been writing or reading it.
    pub collect_unused_after: Duration,
    /// A chunk that no blob has named for so long is removed in any case: far longer than [`PUT_MAX`](crate::PUT_MAX).
    pub collect_after: Duration,
    /// The free disk space that chunks never use. By default a tenth of the disk, between 96 MiB and 1 GiB.
    pub reserve_bytes: Option<u64>,
    /// Every chunk is read once in so long at least.
    pub scrub_every: Duration,
    /// The longest time between two comparisons of this node's files with the whole catalogue.
    pub sweep_every: Duration,
    /// How often what is missing here is looked for, and what is too much.
    pub look_every: Duration,
    /// Whether blob-nodes hold the chunks, instead of the control nodes. It can't change in a region.
    pub uses_blob_nodes: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            collect_unused_after: Duration::from_secs(10),
            collect_after: Duration::from_secs(3_600),
            reserve_bytes: None,
            scrub_every: Duration::from_secs(7 * 86_400),
            sweep_every: Duration::from_secs(6 * 3_600),
            look_every: Duration::from_secs(5),
            uses_blob_nodes: false,
        }
    }
}

/// What blobs are made of on this node.
pub struct Parts {
    pub transport: Arc<Transport>,
    /// On a control node, it must have the node's replica ([`MetaClient::set_replica`]).
    pub meta: MetaClient,
    /// Of [`breakwater_meta::records::NODES`].
    pub nodes: Arc<Mirror>,
    /// The control nodes, which hold the chunks unless blob-nodes do. Only these may put blobs, since garbage collection
    /// asks no other node which chunks it is writing.
    pub holders: Vec<NodeName>,
    pub formats: Arc<Formats>,
    pub clock: SharedClock,
    /// Where this node's chunks lie.
    pub dir: PathBuf,
    pub disk: Arc<dyn Disk>,
    pub provider: Arc<dyn KeyProvider>,
}

/// Start at [`Blobs::put`].
pub struct Blobs {
    pub(crate) meta: MetaClient,
    pub(crate) formats: Arc<Formats>,
    pub(crate) clock: SharedClock,
    pub(crate) settings: Settings,
    pub(crate) peers: Peers,
    pub(crate) chunks: Arc<Chunks>,
    pub(crate) catalogue: Catalogue,
    /// What the puts of this node have in memory, in KiB.
    pub(crate) room: Arc<Semaphore>,
    pub(crate) backlog: Arc<Mutex<Backlog>>,
    /// Whether copies are missing that are not just the last ones of recent puts.
    pub(crate) is_behind: AtomicBool,
    /// Whether the last attempts to repair all failed.
    pub(crate) is_repair_stalled: AtomicBool,
    pub(crate) in_use: Arc<InUse>,
    /// Each running backup has a clone.
    pub(crate) holds: Arc<()>,
    /// The chunks that this node is handing over.
    pub(crate) leaving: Arc<InUse>,
    /// The layout of the last complete sweep.
    pub(crate) swept: Mutex<Option<Layout>>,
    nodes: Arc<Mirror>,
    pub(crate) holders: Vec<NodeName>,
}

/// Chunks whose key is lost with the store's header can't be read by anybody: they are put aside, and copied again from the
/// other holders, rather than the whole node be kept from starting.
fn open(dir: &Path, disk: Arc<dyn Disk>, provider: &dyn KeyProvider, now: i64) -> Result<SealedFiles, StorageError> {
    let e = match SealedFiles::open(dir, disk.clone(), provider) {
        Err(e) if e.is_corrupt() => e,
        opened => return opened,
    };
    let aside = dir.with_extension(format!("damaged-{now}"));
    tracing::error!(error = %e, aside = %aside.display(), "this node's chunks can't be opened: it begins anew");
    let failed =
        |source| StorageError::Io { doing: format!("putting {} aside", dir.display()), source: Arc::new(source) };
    disk.rename(dir, &aside).map_err(failed)?;
    SealedFiles::open(dir, disk, provider)
}

impl Blobs {
    /// Opens this node's chunks, answers other holders, and looks after what it holds for as long as somebody has what
    /// this returns.
    #[boxed]
    pub async fn start(parts: Parts, settings: Settings) -> Result<Arc<Blobs>, StorageError> {
        let Parts { transport, meta, nodes, holders, formats, clock, dir, disk, provider } = parts;
        let source = match meta.replica() {
            Some(replica) => Source::Local(replica.clone()),
            None if settings.uses_blob_nodes => {
                Source::Remote(RemoteCatalogue::new(transport.clone(), holders.clone()))
            }
            None => return Err(StorageError::Invalid("blobs need a replica of the control store".to_owned())),
        };
        let holds_chunks = !settings.uses_blob_nodes || meta.replica().is_none();
        let (now, reserve) = (clock.unix_ms(), Reserve::new(&dir, settings.reserve_bytes));
        let opened = tokio::task::spawn_blocking(move || open(&dir, disk, &*provider, now)).await;
        let files = opened.map_err(|e| StorageError::Stopped { reason: e.to_string() })??;
        let backlog: Arc<Mutex<Backlog>> = Arc::default();
        let chunks = Arc::new(Chunks::new(files, reserve, formats.clone(), backlog.clone()));
        let blobs = Arc::new(Blobs {
            catalogue: Catalogue::new(source, backlog.clone()),
            meta,
            formats,
            clock,
            settings,
            peers: Peers(transport.clone()),
            chunks: chunks.clone(),
            room: Arc::new(Semaphore::new(PUT_ROOM as usize)),
            backlog,
            is_behind: AtomicBool::new(false),
            is_repair_stalled: AtomicBool::new(false),
            in_use: Arc::default(),
            holds: Arc::default(),
            leaving: Arc::default(),
            swept: Mutex::default(),
            nodes,
            holders,
        });
        if blobs.holders.len() < 2 {
            tracing::warn!("the region has one control node: what it keeps in blobs is stored once, in one zone");
        }
        transport.register(
            Kind::Blobs,
            CALLERS,
            Arc::new(Service(chunks, blobs.in_use.clone(), Arc::downgrade(&blobs))),
        );
        if !holds_chunks {
            return Ok(blobs);
        }
        tokio::spawn(catalogue::follow(Arc::downgrade(&blobs)));
        tokio::spawn(sweep::run(Arc::downgrade(&blobs)));
        tokio::spawn(repair::run(Arc::downgrade(&blobs)));
        tokio::spawn(collect::run(Arc::downgrade(&blobs)));
        tokio::spawn(scrub::run(Arc::downgrade(&blobs)));
        Ok(blobs)
    }

    /// The error after which this node stores no more chunks until it restarts.
    pub fn failure(&self) -> Option<StorageError> {
        self.chunks.failure()
    }

    /// Describes what an operator has to know about this node's chunks.
    pub fn problems(&self) -> Vec<String> {
        let overdue = if self.is_behind.load(Ordering::Relaxed) { self.missing() } else { 0 };
        let missing = (overdue > 0).then(|| format!("lacks its copy of {overdue} chunks of objects or backups"));
        let full = "has no disk space for objects and backups; delete some, or free space on its disk";
        missing.into_iter().chain((!self.chunks.has_space()).then(|| full.to_owned())).collect()
    }

    /// Whether this node has compared its chunks with the catalogue since holders last changed, and lacks no older one.
    pub fn is_settled(&self) -> bool {
        let is_swept = self.swept.lock().as_ref() == Some(&self.layout());
        let backlog = self.backlog.lock();
        is_swept && backlog.dropped_repairs == 0 && !backlog.repairs.values().any(|repair| repair.is_from_sweep)
    }

    /// The number of chunks on this node, and their bytes.
    pub fn size(&self) -> (u64, u64) {
        self.chunks.size()
    }

    /// Copies that should be here and aren't, or are damaged. While a sweep waits for repairs, there are more.
    pub(crate) fn missing(&self) -> usize {
        let damaged = self.chunks.damaged().len();
        let backlog = self.backlog.lock();
        damaged.max(backlog.repairs.len() + backlog.dropped_repairs)
    }

    /// For a chunk that a read didn't find whole on this node.
    pub(crate) fn request_repair(&self, blob: Bytes, chunk: ChunkRef) {
        // A recent put's last copy may be on its way, which is no reason for a sweep.
        self.catalogue.catch_up();
        self.backlog.lock().add_repair(Repair {
            blob,
            chunk,
            since: Instant::now(),
            is_unexpected: true,
            is_from_sweep: false,
        });
    }

    pub(crate) fn me(&self) -> &NodeName {
        self.peers.0.name()
    }

    /// The holders that have been in the region. One whose record can't be read counts as not known yet.
    pub(crate) fn layout(&self) -> Layout {
        if self.settings.uses_blob_nodes {
            return Layout::of_blob_nodes(NodeRecord::of_kind(&self.nodes, NodeKind::Blob));
        }
        let zone = |name: &NodeName| {
            let entry = self.nodes.get(&node_key(name))?;
            let record: NodeRecord = from_stored(&entry.value).ok()?;
            Some(Holder { name: name.clone(), zone: record.zone })
        };
        Layout::new(self.holders.iter().filter_map(zone).collect(), self.holders.len())
    }
    /// The holders that aren't among these.
    pub(crate) fn unknown(&self, known: &[NodeName]) -> Vec<NodeName> {
        self.holders.iter().filter(|name| !self.settings.uses_blob_nodes && !known.contains(name)).cloned().collect()
    }
}
