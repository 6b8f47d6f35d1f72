//! Deletes the keys that have an account's id, whichever service has stored them.
//!
//! The sweep walks the control store in order. At the first key of a folder that is divided by account, it jumps to the
//! account's part and then past the folder. So its time doesn't grow with the records of other accounts.

use breakwater_accounts_contract::records;
use breakwater_meta::{Compare, Entry, Op, RangeRequest, prefix_end};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge, split_at_account};
use std::sync::Arc;

/// Large folders of the region's own records. A folder that is missing here only costs time.
const REGION_PREFIXES: [&str; 6] =
    [records::PREFIX, "audit/", "cluster/", "control/guesses/unknown/", "inspector2/chunk/", "topology/"];
/// The sweep reads few keys at a time while it looks for the next folder, because most of them are another account's.
const SEEK_SIZE: usize = 4;
const PAGE_SIZE: usize = 250;
/// With a page's comparisons and replacements, a transaction stays within the control store's limit.
const BATCH_PARTS: usize = 500;
/// It sorts right after the digits.
const AFTER_ACCOUNTS: u8 = b':';

struct Sweep<'s> {
    purge: &'s Purge,
    cleanups: &'s [Arc<dyn AccountCleanup>],
    compares: Vec<Compare>,
    ops: Vec<Op>,
}

impl Sweep<'_> {
    async fn read(&self, start: &[u8], end: &[u8], limit: usize) -> Result<(Vec<Entry>, bool), TaskError> {
        let range = RangeRequest { start: start.to_vec(), end: end.to_vec(), limit };
        let page = self.purge.replica()?.range(range).await.map_err(TaskError::other)?;
        Ok((page.entries, page.more))
    }

    /// A failed comparison is left to the next round.
    async fn flush(&mut self) -> Result<(), TaskError> {
        if !self.ops.is_empty() {
            self.purge.write(std::mem::take(&mut self.compares), std::mem::take(&mut self.ops)).await?;
        }
        Ok(())
    }

    async fn remove(&mut self, entry: &Entry) -> Result<(), TaskError> {
        let mut replacements =
            self.cleanups.iter().filter_map(|cleanup| cleanup.replace(self.purge, entry).transpose());
        match replacements.next().transpose()? {
            None => self.ops.push(Op::Delete { key: entry.key.to_vec() }),
            Some(ops) if ops.is_empty() => {}
            Some(ops) => {
                self.compares.push(Compare::ModRevision(entry.key.to_vec(), entry.mod_revision));
                self.ops.extend(ops);
            }
        }
        // A replacement may be as large as any record, and a transaction must stay small.
        let has_put = matches!(self.ops.last(), Some(Op::Put { .. }));
        if has_put || self.compares.len() + self.ops.len() >= BATCH_PARTS { self.flush().await } else { Ok(()) }
    }

    /// Removes the account's part of a folder that is divided by account.
    async fn sweep_folder(&mut self, folder: &[u8]) -> Result<(), TaskError> {
        let mut start = [folder, self.purge.account().as_str().as_bytes()].concat();
        let end = prefix_end(&[&start[..], b"/"].concat());
        loop {
            let (entries, has_more) = self.read(&start, &end, PAGE_SIZE).await?;
            for entry in &entries {
                if self.purge.owns(&entry.key) {
                    self.remove(entry).await?;
                }
            }
            let Some(last) = entries.last().filter(|_| has_more) else { return Ok(()) };
            start = [&last.key[..], &[0]].concat();
        }
    }

    async fn sweep_range(&mut self, mut start: Vec<u8>, end: &[u8]) -> Result<(), TaskError> {
        while start[..] < *end {
            let (entries, has_more) = self.read(&start, end, SEEK_SIZE).await?;
            if let Some((folder, _)) = entries.iter().find_map(|entry| split_at_account(&entry.key)) {
                self.sweep_folder(folder).await?;
                start = [folder, &[AFTER_ACCOUNTS]].concat();
                continue;
            }
            let Some(last) = entries.last().filter(|_| has_more) else { break };
            start = [&last.key[..], &[0]].concat();
        }
        Ok(())
    }
}

pub async fn sweep(purge: &Purge, cleanups: &[Arc<dyn AccountCleanup>]) -> Result<(), TaskError> {
    let mut skipped: Vec<Vec<u8>> = cleanups.iter().flat_map(|cleanup| cleanup.own_prefixes()).collect();
    skipped.extend(REGION_PREFIXES.map(Vec::from));
    skipped.sort();
    let mut sweep = Sweep { purge, cleanups, compares: Vec::new(), ops: Vec::new() };
    let mut start = Vec::new();
    for prefix in skipped {
        sweep.sweep_range(start.clone(), &prefix).await?;
        start = start.max(prefix_end(&prefix));
    }
    sweep.sweep_range(start, &prefix_end(b"")).await?;
    sweep.flush().await
}
