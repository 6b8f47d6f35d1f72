//! Counts bytes, and reports them every few seconds.

use crate::status::format_bytes;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

const INTERVAL_S: u64 = 3;

pub type Report<'a> = &'a (dyn Fn(&str) + Sync);

pub struct Progress<'a> {
    report: Report<'a>,
    verb: &'static str,
    total: Option<u64>,
    bytes: AtomicU64,
    began: Instant,
    intervals: AtomicU64,
}

impl<'a> Progress<'a> {
    pub fn new(report: Report<'a>, verb: &'static str, total: Option<u64>) -> Progress<'a> {
        Progress { report, verb, total, bytes: 0.into(), began: Instant::now(), intervals: 0.into() }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn add(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let intervals = self.began.elapsed().as_secs() / INTERVAL_S;
        if self.intervals.fetch_max(intervals, Ordering::Relaxed) < intervals {
            let total = self.total.map_or(String::new(), |total| format!(" of {}", format_bytes(total)));
            (self.report)(&format!("{} {}{total}", self.verb, format_bytes(self.bytes())));
        }
    }
}
