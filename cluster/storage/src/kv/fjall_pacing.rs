//! Limits the rate of compactions to about 100 MB a second. At full speed they fill the disk's queue, and the Raft log's
//! syncs wait behind them. fjall has no such setting, so a compaction filter that keeps everything does the waiting.

use fjall::compaction::filter::{CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const STEP_BYTES: usize = 256 << 10;
const STEP_PAUSE: Duration = Duration::from_millis(2);

#[derive(Clone, Default)]
pub(super) struct Pacing {
    is_behind: Arc<AtomicBool>,
}

impl Pacing {
    /// While compactions are behind the writes, they run at full speed.
    pub(super) fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }
}

impl Factory for Pacing {
    fn name(&self) -> &str {
        "pacing"
    }

    fn make_filter(&self, _context: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Compaction { pacing: self.clone(), bytes: 0 })
    }
}

struct Compaction {
    pacing: Pacing,
    /// Written since the last pause.
    bytes: usize,
}

impl CompactionFilter for Compaction {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _context: &Context) -> CompactionFilterResult {
        self.bytes += item.key().len() + item.value()?.len();
        if self.bytes >= STEP_BYTES {
            self.bytes = 0;
            if !self.pacing.is_behind.load(Ordering::Relaxed) {
                std::thread::sleep(STEP_PAUSE);
            }
        }
        Ok(Verdict::Keep)
    }
}
