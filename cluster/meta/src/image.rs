//! Reads and continues an image of the control store, for backups and after a lost majority.

use crate::cold::{decode_entry, stored_key};
use crate::model::{Command, encode};
use crate::{Entry, Op, Txn, prefix_end};
use breakwater_consensus::Image;
use breakwater_storage::{Direction, KeyRange, StorageError};
use bytes::Bytes;

/// Ten days of a thousand transactions a second.
const SKIPPED_REVISIONS: u64 = 1_000_000_000;

/// The entries under a prefix, without the effects of unapplied commands. It blocks.
pub fn scan(
    image: &Image,
    prefix: &[u8],
) -> Result<impl Iterator<Item = Result<Entry, StorageError>> + use<>, StorageError> {
    let group = image.prefix;
    let range = KeyRange { start: stored_key(&group, prefix), end: Some(stored_key(&group, &prefix_end(prefix))) };
    let stored = image.view.scan(range, Direction::Forward)?;
    Ok(stored.map(move |found| found.and_then(|(key, value)| decode_entry(&group, &key, &value))))
}

/// The commands that must follow a log whose end may be lost. They also carry out `ops`.
pub fn commands_after_loss(ops: Vec<Op>) -> Result<Vec<Bytes>, String> {
    let txn = Command::Txn { request_id: rand::random(), txn: Txn { success: ops, ..Txn::default() } };
    [Command::Skip { count: SKIPPED_REVISIONS }, txn].iter().map(|command| encode(command).map(Bytes::from)).collect()
}
