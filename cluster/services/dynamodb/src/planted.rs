//! Faults that a deliberately broken test build plants in splits, to prove that the checkers find them.

use std::sync::LazyLock;

#[derive(Clone, Copy)]
pub enum SplitFault {
    /// Writes made during the copy don't reach the children.
    LoseChanges,
    /// The parent closes while transactions are prepared in it.
    CloseWithLocks,
    /// A closed parent doesn't send its last changes to global indexes.
    SkipIndexTail,
    /// The parent's shard ends before its last records.
    EndShardEarly,
}

impl SplitFault {
    /// Always false without the feature `broken-split`.
    pub fn is_planted(self) -> bool {
        static NAME: LazyLock<String> = LazyLock::new(|| std::env::var("BREAKWATER_BROKEN_SPLIT").unwrap_or_default());
        let name = match self {
            SplitFault::LoseChanges => "lose-changes",
            SplitFault::CloseWithLocks => "close-with-locks",
            SplitFault::SkipIndexTail => "skip-index-tail",
            SplitFault::EndShardEarly => "end-shard-early",
        };
        cfg!(feature = "broken-split") && *NAME == name
    }
}
