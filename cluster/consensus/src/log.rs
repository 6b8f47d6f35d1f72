//! openraft's log on the process's shared log.

use crate::types::{Command, Entry, LeaderId, LogId, TypeConfig, Vote};
use breakwater_storage::{LogEntry, LogStore, StorageError};
use breakwater_types::GroupId;
use bytes::{BufMut, Bytes, BytesMut};
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;

const META_VOTE: u8 = 1;
const META_COMMITTED: u8 = 2;
const META_PURGED: u8 = 3;
const FORMAT: u8 = 1;
const APPEND_ENTRIES_MAX: usize = 64;
/// Entries read at once for one follower. Bounds the memory of a replica that catches up, and how long heartbeats wait
/// behind entries on the same connection: 40 ms at 200 Mbit/s.
const READ_BYTES_MAX: usize = 1 << 20;

pub(crate) fn io_error(e: StorageError) -> io::Error {
    io::Error::other(e)
}

fn corrupt(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the log holds {what}"))
}

fn encode<T: serde::Serialize>(value: &T) -> io::Result<Bytes> {
    let mut out = vec![FORMAT];
    out.extend(postcard::to_allocvec(value).map_err(io::Error::other)?);
    Ok(out.into())
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|_| corrupt("a record that can't be read")),
        Some((version, _)) => Err(corrupt(&format!("a record of the unknown format {version}"))),
        None => Err(corrupt("an empty record")),
    }
}

const KIND_BLANK: u8 = 0;
const KIND_NORMAL: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// `format | kind | term (8) | node (8) | body`; a normal entry's body is `trace length (1) | trace | command`.
pub(crate) fn encode_entry(entry: &Entry) -> io::Result<Bytes> {
    let mut out = BytesMut::with_capacity(
        24 + match &entry.payload {
            EntryPayload::Normal(command) => command.data.len() + command.traceparent.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 64,
        },
    );
    out.put_u8(FORMAT);
    out.put_u8(match &entry.payload {
        EntryPayload::Blank => KIND_BLANK,
        EntryPayload::Normal(_) => KIND_NORMAL,
        EntryPayload::Membership(_) => KIND_MEMBERSHIP,
    });
    out.put_u64(entry.log_id.leader_id.term);
    out.put_u64(entry.log_id.leader_id.node_id);
    match &entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Normal(command) => {
            let trace = command.traceparent.as_bytes();
            let trace = if trace.len() <= 255 { trace } else { &[] };
            out.put_u8(trace.len() as u8);
            out.put_slice(trace);
            out.put_slice(&command.data);
        }
        EntryPayload::Membership(membership) => {
            out.put_slice(&postcard::to_allocvec(membership).map_err(io::Error::other)?);
        }
    }
    Ok(out.freeze())
}

fn stored_entry(entry: &Entry) -> io::Result<LogEntry> {
    Ok(LogEntry { index: entry.log_id.index + 1, term: entry.log_id.leader_id.term, payload: encode_entry(entry)? })
}

pub(crate) fn decode_entry(index: u64, bytes: &Bytes) -> io::Result<Entry> {
    if bytes.len() < 18 || bytes[0] != FORMAT {
        return Err(corrupt("an entry of an unknown format"));
    }
    let number = |at: usize| {
        let mut raw = [0; 8];
        raw.copy_from_slice(&bytes[at..at + 8]);
        u64::from_be_bytes(raw)
    };
    let log_id = LogId { leader_id: LeaderId { term: number(2), node_id: number(10) }, index };
    let body = bytes.slice(18..);
    let payload = match bytes[1] {
        KIND_BLANK => EntryPayload::Blank,
        KIND_NORMAL => {
            let trace = *body.first().ok_or_else(|| corrupt("a short entry"))? as usize;
            if body.len() < 1 + trace {
                return Err(corrupt("a short entry"));
            }
            let traceparent =
                String::from_utf8(body[1..1 + trace].to_vec()).map_err(|_| corrupt("a trace that isn't text"))?;
            EntryPayload::Normal(Command { traceparent, data: body.slice(1 + trace..) })
        }
        KIND_MEMBERSHIP => EntryPayload::Membership(
            postcard::from_bytes(&body).map_err(|_| corrupt("a membership that can't be read"))?,
        ),
        kind => return Err(corrupt(&format!("an entry of the unknown kind {kind}"))),
    };
    Ok(Entry { log_id, payload })
}

/// One group's part of the shared log. Indexes are stored one higher than Raft's, which begin at 0, so that
/// "nothing" has a number too.
#[derive(Clone)]
pub(crate) struct GroupLog {
    group: GroupId,
    store: Arc<LogStore>,
    /// The index after the last entry that was appended since the start.
    end: Arc<AtomicU64>,
}

type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

impl GroupLog {
    pub(crate) fn new(group: GroupId, store: Arc<LogStore>) -> Self {
        GroupLog { group, store, end: Arc::default() }
    }

    /// Raft's index of the last entry before the newest ones, where the log has more than twice `kept_bytes`.
    pub(crate) fn beyond(&self, kept_bytes: u64) -> Option<u64> {
        self.store.beyond(self.group, kept_bytes.saturating_mul(2), kept_bytes)?.checked_sub(1)
    }

    /// The commands of entries from `applied` on, which is the index of the first that isn't applied; none where there are
    /// more than `most`.
    pub(crate) fn commands_after(&self, applied: u64, most: u64) -> io::Result<Option<Vec<Bytes>>> {
        let end = self.end.load(Ordering::Acquire);
        if end <= applied {
            return Ok(Some(Vec::new()));
        }
        if end - applied > most {
            return Ok(None);
        }
        let entries = self.read(applied, end, usize::MAX)?.into_iter();
        let commands = entries.filter_map(|entry| match entry.payload {
            EntryPayload::Normal(command) => Some(command.data),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        Ok(Some(commands.collect()))
    }

    async fn finished(&self, start: impl FnOnce(&LogStore, Done)) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        start(
            &self.store,
            Box::new(move |result| {
                // The waiter is gone only when the group is being dropped.
                let _ = tx.send(result);
            }),
        );
        rx.await.map_err(|_| io::Error::other("the log writer has stopped"))?.map_err(io_error)
    }

    /// Appends to the log of a replica that isn't running.
    pub(crate) async fn append_synced(&self, entries: &[Entry]) -> io::Result<()> {
        for batch in entries.chunks(APPEND_ENTRIES_MAX) {
            let stored = batch.iter().map(stored_entry).collect::<io::Result<_>>()?;
            self.finished(|store, done| store.append(self.group, stored, done)).await?;
        }
        Ok(())
    }

    fn record<T: serde::de::DeserializeOwned>(&self, key: u8) -> io::Result<Option<T>> {
        self.store.meta(self.group, key).map(|bytes| decode(&bytes)).transpose()
    }

    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let found = self.store.read(self.group, start + 1..end + 1, bytes_max).map_err(io_error)?;
        let mut entries = Vec::with_capacity(found.len());
        for (expected, entry) in (start..).zip(&found) {
            if entry.index != expected + 1 {
                return Err(corrupt("a gap"));
            }
            entries.push(decode_entry(expected, &entry.payload)?);
        }
        Ok(entries)
    }

    fn last_log_id(&self) -> io::Result<Option<LogId>> {
        let bounds = self.store.bounds(self.group);
        match bounds.last {
            Some(last) if last > 0 => {
                let entry = self.read(last - 1, last, usize::MAX)?.pop().ok_or_else(|| corrupt("no last entry"))?;
                Ok(Some(entry.log_id))
            }
            _ => Ok(None),
        }
    }
}

impl RaftLogReader<TypeConfig> for GroupLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(n) => *n,
            Bound::Excluded(n) => n + 1,
            Bound::Unbounded => self.store.bounds(self.group).first.map_or(0, |n| n - 1),
        };
        let end = match range.end_bound() {
            Bound::Included(n) => n + 1,
            Bound::Excluded(n) => *n,
            Bound::Unbounded => self.store.bounds(self.group).last.unwrap_or(0),
        };
        if start >= end {
            return Ok(Vec::new());
        }
        self.read(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, READ_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.record(META_VOTE)
    }
}

impl RaftLogStorage<TypeConfig> for GroupLog {
    type LogReader = GroupLog;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let purged: Option<LogId> = self.record(META_PURGED)?;
        if let Some(purged) = &purged
            && self.store.bounds(self.group).purged < purged.index + 1
        {
            // A crash came between the two records of a purge: openraft reads on from what is stored as purged.
            self.finished(|store, done| store.purge_to(self.group, purged.index + 1, done)).await?;
        }
        let last = self.last_log_id()?;
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> GroupLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let value = encode(vote)?;
        self.finished(|store, done| store.save_meta(self.group, META_VOTE, value, done, true)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        // A lower committed index after a crash is safe: it is learnt again from the leader.
        let value = encode(&committed)?;
        self.store.save_meta(self.group, META_COMMITTED, value, Box::new(|_| {}), false);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.record::<Option<LogId>>(META_COMMITTED)?.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut encoded = Vec::new();
        for entry in entries {
            if let EntryPayload::Normal(command) = &entry.payload
                && !command.traceparent.is_empty()
            {
                breakwater_transport::event_in(&command.traceparent, "raft.append", self.group.0);
            }
            encoded.push(stored_entry(&entry)?);
        }
        let end = encoded.last().map(|entry| entry.index);
        self.store.append(self.group, encoded, Box::new(move |result| callback.io_completed(result.map_err(io_error))));
        if let Some(end) = end {
            self.end.store(end, Ordering::Release);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let index = last_log_id.map_or(0, |id| id.index + 1);
        self.end.fetch_min(index, Ordering::AcqRel);
        self.finished(|store, done| store.truncate_after(self.group, index, done)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        // The purged id goes first: a log that begins after it is whole, one that lacks it is not.
        let value = encode(&log_id)?;
        self.finished(|store, done| store.save_meta(self.group, META_PURGED, value, done, false)).await?;
        self.finished(|store, done| store.purge_to(self.group, log_id.index + 1, done)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_storage::{DevKeyFile, LogOptions};

    #[tokio::test]
    async fn a_purge_that_a_crash_cut_in_two_is_ended_when_the_log_opens() {
        let dir = std::env::temp_dir().join(format!("breakwater-purge-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        let provider = Arc::new(DevKeyFile::open_or_create(dir.join("dev.key")).unwrap());
        let store = LogStore::open(&dir.join("log"), LogOptions::new(provider)).unwrap();
        let mut log = GroupLog::new(GroupId(1_000), store.clone());
        let id = |index| LogId { leader_id: LeaderId { term: 1, node_id: 7 }, index };
        let entries = (0..10).map(|index| Entry { log_id: id(index), payload: EntryPayload::Blank });
        let encoded = entries.map(|entry| LogEntry {
            index: entry.log_id.index + 1,
            term: 1,
            payload: encode_entry(&entry).unwrap(),
        });
        let encoded = encoded.collect();
        log.finished(|store, done| store.append(GroupId(1_000), encoded, done)).await.unwrap();
        let purged = encode(&id(5)).unwrap();
        log.finished(|store, done| store.save_meta(GroupId(1_000), META_PURGED, purged, done, true)).await.unwrap();
        let state = log.get_log_state().await.unwrap();
        assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(id(5)), Some(id(9))));
        let left = log.try_get_log_entries(..).await.unwrap();
        assert_eq!(left.first().map(|entry| entry.log_id), Some(id(6)));
        drop((log, store));
        std::fs::remove_dir_all(dir).unwrap();
    }
}
