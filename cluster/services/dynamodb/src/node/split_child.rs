//! A child's side of a split ([`crate::partition::split`]): it is filled, and then opened.

use super::replica::{Replica, blocking, read_error};
use crate::partition::feed::Step;
use crate::partition::split::{FillPage, FillProgress, Handover, Phase, SplitStep};
use crate::rpc::PartitionError;
use breakwater_types::faults;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// No item has so short a key.
const FILL_LATCH: Bytes = Bytes::from_static(b"fill");
/// A request waits for a child to open at most this long, and is then retried by its router.
const OPEN_TIMEOUT: Duration = Duration::from_millis(500);

/// A page waits at most this long for the store, so that a split also advances under heavy writes.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(500);
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Replica {
    /// A copy at full speed outruns the store's merges, and the store then halts all writers.
    async fn wait_for_store(&self) {
        let deadline = Instant::now() + BACKLOG_TIMEOUT;
        while self.partition.machine().store().has_backlog() && Instant::now() < deadline {
            tokio::time::sleep(BACKLOG_POLL_INTERVAL).await;
        }
    }

    fn fill_progress(&self) -> Option<FillProgress> {
        self.partition.machine().split().borrow().fill_progress()
    }

    /// Stores a page if it continues this child's progress, and returns the progress in either case.
    pub(super) async fn fill(
        self: &Arc<Self>,
        page: &FillPage,
        deadline: Instant,
    ) -> Result<Option<FillProgress>, PartitionError> {
        self.must_lead()?;
        // Later pages replay changes, and the parent may be closed while it waits for those.
        if matches!(page.from, FillProgress::Items(_)) {
            self.wait_for_store().await;
        }
        let latch = self.latch(&[FILL_LATCH], deadline).await?;
        // The parent closes on the strength of this response, so it needs a quorum even if nothing is stored.
        let lead = self.group.lead().await.map_err(read_error)?;
        if page.from != page.to && self.fill_progress().as_ref() == Some(&page.from) {
            faults::point("split.before_fill").map_err(|e| PartitionError::NotApplied(e.to_string()))?;
            let (this, page) = (self.clone(), page.clone());
            let step = blocking(move || this.partition.evaluate_fill(&this.group.prefix(), &page)).await?;
            self.commit_step(Step::Split(step), (lead, latch)).await?;
        }
        Ok(self.fill_progress())
    }

    /// Opens this child if it has all of its parent's items, and returns its progress if it hasn't.
    pub(super) async fn open_child(&self, handover: &Handover) -> Result<Option<FillProgress>, PartitionError> {
        self.must_lead()?;
        let lead = self.lead().await?;
        self.propose_step(lead, Step::Split(SplitStep::Open(Box::new(handover.clone())))).await?;
        Ok(self.fill_progress())
    }

    /// Holds a request for items back until this child is open.
    pub(super) async fn wait_until_open(&self, deadline: Instant) -> Result<(), PartitionError> {
        self.must_lead()?;
        let mut split = self.partition.machine().split();
        let opened = split.wait_for(|split| split.phase(true) != Phase::Filling);
        match tokio::time::timeout_at(deadline.min(Instant::now() + OPEN_TIMEOUT), opened).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(PartitionError::NotApplied("the partition is not open yet".to_owned())),
        }
    }
}
