//! The ranges of time in which a segment has events.
//!
//! A segment's record has only its first and last timestamp. If one stream is an hour late, all segments of an hour seem to
//! overlap, and each page would read them all. Segments never change, so a node caches what it learns from reading one.

use breakwater_logs_store::Segment;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const SPANS_MAX: usize = 8;
/// Their spans take about 4 MB.
const SEGMENTS_MAX: usize = 16_384;

/// Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub first_ms: i64,
    pub last_ms: i64,
}

impl Span {
    pub fn contains(&self, ms: i64) -> bool {
        (self.first_ms..=self.last_ms).contains(&ms)
    }
}

/// Merges the spans of blocks into a few that are disjoint and in order. The widest gaps remain.
pub fn merge(mut blocks: Vec<Span>) -> Vec<Span> {
    blocks.sort_unstable_by_key(|block| block.first_ms);
    let mut spans: Vec<Span> = Vec::new();
    for block in blocks {
        match spans.last_mut() {
            Some(last) if block.first_ms <= last.last_ms => last.last_ms = last.last_ms.max(block.last_ms),
            _ => spans.push(block),
        }
        if spans.len() > SPANS_MAX
            && let Some(index) = (1..spans.len()).min_by_key(|&index| spans[index].first_ms - spans[index - 1].last_ms)
        {
            let removed = spans.remove(index);
            spans[index - 1].last_ms = removed.last_ms;
        }
    }
    spans
}

/// The log group, and the range of blocks.
type SegmentId = (u64, u64, u64);

#[derive(Default)]
pub struct SpanCache(Mutex<HashMap<SegmentId, Vec<Span>>>);

impl SpanCache {
    fn lock(&self) -> MutexGuard<'_, HashMap<SegmentId, Vec<Span>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A segment that this node hasn't read has one span.
    pub(super) fn get(&self, segment: &Segment) -> Vec<Span> {
        let cached = self.lock().get(&(segment.group, segment.from, segment.until)).cloned();
        cached.unwrap_or_else(|| vec![Span { first_ms: segment.first_ms, last_ms: segment.last_ms }])
    }

    pub(super) fn insert(&self, segment: &Segment, spans: Vec<Span>) {
        let mut segments = self.lock();
        if segments.len() >= SEGMENTS_MAX {
            segments.clear();
        }
        segments.insert((segment.group, segment.from, segment.until), spans);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_spans_cover_all_blocks_and_the_widest_gap_remains() {
        let times = || (0..100).flat_map(|number| [number * 10, 50_000 + number * 10]);
        let spans = merge(times().map(|first_ms| Span { first_ms, last_ms: first_ms + 5 }).collect());
        assert_eq!(spans.len(), SPANS_MAX);
        assert!(spans.windows(2).all(|pair| pair[0].last_ms < pair[1].first_ms));
        assert!(times().all(|ms| spans.iter().any(|span| span.contains(ms) && span.contains(ms + 5))));
        assert!(!spans.iter().any(|span| span.contains(25_000)));
    }
}
