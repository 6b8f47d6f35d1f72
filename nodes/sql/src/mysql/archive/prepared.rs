//! Moves the prepared part of each XA transaction to just before its commit or rollback.
//!
//! A replay finds a row of a table without a key by a scan, which would wait for the rows that another prepared
//! transaction has locked. The move changes no result, because those locks kept other transactions from its rows.

use crate::mysql::binlog::{Event, Events, MAGIC, Step, Transactions};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

enum Kind {
    Other,
    /// Each has its transaction's XID.
    Prepared(Vec<u8>),
    Resolved(Vec<u8>),
}

#[derive(Default)]
pub struct Deferral {
    /// The XID of each transaction that is prepared, and the log that has its events.
    held: Vec<(Vec<u8>, PathBuf)>,
    /// The first events of the transactions that were read, less as many as were written. MariaDB's GTIDs must ascend, so
    /// they stay in their places.
    gtids: VecDeque<Event>,
    /// The latest log's first bytes.
    header: Vec<u8>,
    files: u64,
}

fn kinds(log: &Path) -> io::Result<Vec<Kind>> {
    let (mut events, mut transactions) = (Events::open(log)?, Transactions::default());
    let (mut kinds, mut xid) = (Vec::new(), None);
    while let Some(event) = events.next_event()? {
        let after = |start: &[u8]| event.statement()?.strip_prefix(start).map(<[u8]>::to_vec);
        xid = after(b"XA END ").or(xid);
        if let Step::End(_) = transactions.step(&event) {
            let prepared = xid.take().filter(|_| event.leaves_prepared()).map(Kind::Prepared);
            let resolved = after(b"XA COMMIT ").or_else(|| after(b"XA ROLLBACK ")).map(Kind::Resolved);
            kinds.push(prepared.or(resolved).unwrap_or(Kind::Other));
        }
    }
    Ok(kinds)
}

impl Deferral {
    fn create(&self, path: &Path) -> io::Result<BufWriter<File>> {
        let mut file = BufWriter::new(File::create(path)?);
        file.write_all(&self.header).map(|()| file)
    }

    /// Writes the first event of a transaction with the next GTID.
    fn begin(&mut self, event: &Event, output: &mut impl Write) -> io::Result<()> {
        let place = self.gtids.pop_front().ok_or_else(|| io::Error::other("a transaction has no GTID"))?;
        output.write_all(&event.with_mariadb_gtid_of(&place))
    }

    fn release(&mut self, held: &Path, output: &mut impl Write) -> io::Result<()> {
        let mut events = Events::open(held)?;
        // The format description.
        events.next_event()?;
        if let Some(first) = events.next_event()? {
            self.begin(&first, output)?;
        }
        while let Some(event) = events.next_event()? {
            output.write_all(&event.bytes)?;
        }
        fs::remove_file(held)
    }

    /// Rewrites the next log, which has only complete transactions. It blocks.
    pub fn rewrite(&mut self, log: &Path) -> io::Result<()> {
        let kinds = kinds(log)?;
        if self.held.is_empty() && !kinds.iter().any(|kind| matches!(kind, Kind::Prepared(_))) {
            return Ok(());
        }
        let (mut events, mut transactions) = (Events::open(log)?, Transactions::default());
        let format = events.next_event()?.ok_or_else(|| io::Error::other("a log is empty"))?;
        self.header = [&MAGIC[..], &format.bytes].concat();
        fs::remove_file(log)?;
        let (mut output, mut kinds) = (self.create(log)?, kinds.into_iter());
        let mut aside: Option<BufWriter<File>> = None;
        while let Some(event) = events.next_event()? {
            let step = transactions.step(&event);
            if !matches!(step, Step::Begin(_)) {
                aside.as_mut().unwrap_or(&mut output).write_all(&event.bytes)?;
                aside.take_if(|_| matches!(step, Step::End(_))).map_or(Ok(()), |mut file| file.flush())?;
                continue;
            }
            self.gtids.push_back(event.clone());
            match kinds.next() {
                Some(Kind::Prepared(xid)) => {
                    self.files += 1;
                    let path = log.with_file_name(format!("prepared.{}", self.files));
                    aside.insert(self.create(&path)?).write_all(&event.bytes)?;
                    self.held.push((xid, path));
                    continue;
                }
                Some(Kind::Resolved(xid)) => {
                    // It isn't held if the backup has it.
                    if let Some(index) = self.held.iter().position(|(other, _)| *other == xid) {
                        let (_, path) = self.held.remove(index);
                        self.release(&path, &mut output)?;
                    }
                }
                Some(Kind::Other) | None => {}
            }
            self.begin(&event, &mut output)?;
        }
        output.flush()
    }

    /// Writes the transactions that are still prepared as a log. Returns false if there are none. It blocks.
    pub fn finish(mut self, log: &Path) -> io::Result<bool> {
        if self.held.is_empty() {
            return Ok(false);
        }
        let mut output = self.create(log)?;
        for (_, path) in std::mem::take(&mut self.held) {
            self.release(&path, &mut output)?;
        }
        output.flush().map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::binlog::samples::{event, header, mariadb, query};

    fn gtid(number: u64, flags: u8) -> Vec<u8> {
        event(162, &[&number.to_le_bytes()[..], &[0; 4], &[flags], &[0; 6]].concat())
    }

    fn prepare(number: u64, xid: &str) -> Vec<u8> {
        [gtid(number, 64), event(23, xid.as_bytes()), query(&format!("XA END {xid}")), event(38, &[0; 14])].concat()
    }

    fn commit(number: u64, xid: &str) -> Vec<u8> {
        [gtid(number, 129), query(&format!("XA COMMIT {xid}"))].concat()
    }

    #[test]
    fn a_prepared_part_moves_to_its_commit_and_the_gtids_still_ascend() {
        let folder = std::env::temp_dir().join(format!("breakwater-prepared-{}", rand::random::<u64>()));
        fs::create_dir(&folder).unwrap();
        let (log, mut deferral) = (folder.join("log"), Deferral::default());
        let mut rewrite = |transactions: &[Vec<u8>]| {
            fs::write(&log, [header(), transactions.concat()].concat()).unwrap();
            deferral.rewrite(&log).unwrap();
            fs::read(&log).unwrap().split_off(header().len())
        };
        let first = [prepare(1, "a"), prepare(2, "b"), prepare(3, "c"), mariadb(4), commit(5, "b"), commit(6, "old")];
        assert_eq!(rewrite(&first), [mariadb(1), prepare(2, "b"), commit(3, "b"), commit(4, "old")].concat());
        assert_eq!(rewrite(&[commit(7, "a")]), [prepare(5, "a"), commit(6, "a")].concat());
        assert!(deferral.finish(&log).unwrap());
        assert_eq!(fs::read(&log).unwrap(), [header(), prepare(7, "c")].concat());
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        fs::remove_dir_all(folder).unwrap();
    }
}
