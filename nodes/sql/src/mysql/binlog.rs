//! Reads binary logs and relay logs, far enough to find their transactions. Servers always write CRC-32 checksums.

use super::gtid::Gtid;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

pub const MAGIC: [u8; 4] = *b"\xfebin";
const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;
/// The limit of `max_allowed_packet`, and room for headers.
const EVENT_BYTES_MAX: u64 = (1 << 30) + (1 << 20);
/// After damage, reading resumes at the next GTID or XID event, which are shorter than this.
const MARKER_BYTES_MAX: u64 = 256;
const CONTROL_EVENT_BYTES_MAX: u64 = 1 << 20;
/// In a format description: the server hasn't closed the file.
const IN_USE: u8 = 1;

const QUERY: u8 = 2;
const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const MYSQL_GTID: u8 = 33;
const PREVIOUS_GTIDS: u8 = 35;
const XA_PREPARE: u8 = 38;
const MARIADB_GTID: u8 = 162;
const GTID_LIST: u8 = 163;
/// These belong to no transaction: stop, rotate, format description, heartbeat, previous GTIDs, checkpoint and GTID
/// list. A replica writes some of them without a checksum.
const CONTROL: [u8; 7] = [3, 4, FORMAT_DESCRIPTION, 27, PREVIOUS_GTIDS, 161, GTID_LIST];
/// In MariaDB's GTID event: the transaction is one statement, without a commit.
const STANDALONE: u8 = 1;
const HAS_DDL: u8 = 32;

#[derive(Clone)]
pub struct Event {
    pub offset: u64,
    /// The header, the body and the checksum.
    pub bytes: Vec<u8>,
    /// Unreadable bytes precede it.
    pub follows_damage: bool,
}

fn number(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..at + length)?.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte)))
}

fn uuid(bytes: &[u8], at: usize) -> Option<String> {
    let uuid = bytes.get(at..at + 16)?;
    Some([0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&uuid[group])).join("-"))
}

impl Event {
    pub fn kind(&self) -> u8 {
        self.bytes[4]
    }

    pub fn body(&self) -> &[u8] {
        self.bytes.get(HEADER_BYTES..self.bytes.len() - CHECKSUM_BYTES).unwrap_or_default()
    }

    pub fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }

    pub fn is_format_description(&self) -> bool {
        self.kind() == FORMAT_DESCRIPTION
    }

    /// Whether this is the first event of a file that its server never closed.
    pub fn marks_crash(&self) -> bool {
        self.is_format_description() && self.bytes[17] & IN_USE != 0
    }

    /// Whether it commits an InnoDB transaction.
    pub fn is_xid(&self) -> bool {
        self.kind() == XID
    }

    /// Whether it begins MariaDB's `CREATE TABLE ... SELECT`, the only transaction with both DDL and rows.
    pub fn begins_create_with_rows(&self) -> bool {
        self.kind() == MARIADB_GTID
            && self.body().get(12).is_some_and(|flags| flags & (HAS_DDL | STANDALONE) == HAS_DDL)
    }

    /// Whether it ends the first phase of an XA transaction that has two.
    pub fn leaves_prepared(&self) -> bool {
        self.kind() == XA_PREPARE && self.body().first() == Some(&0)
    }

    /// If both are MariaDB's GTID events, this one with the other's server and number. Otherwise it is unchanged.
    pub fn with_mariadb_gtid_of(&self, other: &Event) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        if [self, other].iter().all(|event| event.kind() == MARIADB_GTID && event.gtid().is_some()) {
            for field in [5..9, HEADER_BYTES..HEADER_BYTES + 8] {
                bytes[field.clone()].copy_from_slice(&other.bytes[field]);
            }
            let (covered, checksum) = bytes.split_at_mut(self.bytes.len() - CHECKSUM_BYTES);
            checksum.copy_from_slice(&crc32fast::hash(covered).to_le_bytes());
        }
        bytes
    }

    fn has_valid_checksum(&self) -> bool {
        let end = self.bytes.len() - CHECKSUM_BYTES;
        number(&self.bytes, end, CHECKSUM_BYTES) == Some(crc32fast::hash(&self.bytes[..end]).into())
    }

    /// None for other events, and outside of MariaDB's domain 0.
    fn gtid(&self) -> Option<Gtid> {
        let body = self.body();
        match self.kind() {
            MARIADB_GTID if number(body, 8, 4)? == 0 => {
                Some(Gtid { origin: number(&self.bytes, 5, 4)?.to_string(), number: number(body, 0, 8)? })
            }
            MYSQL_GTID => Some(Gtid { origin: uuid(body, 1)?, number: number(body, 17, 8)? }),
            _ => None,
        }
    }

    /// The bytes of a format description, as they are once its file is closed. Its checksum ignores that flag.
    pub fn as_closed(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        bytes[17] &= !IN_USE;
        bytes
    }

    /// For MySQL's GTID event, the time of the commit on the first server. Otherwise the statement's start, in seconds.
    pub fn logged_unix_us(&self) -> i64 {
        // This bit of the commit time means that the first server's time follows.
        const HAS_ORIGINAL: u64 = 1 << 55;
        let committed = match number(self.body(), 42, 7).filter(|_| self.kind() == MYSQL_GTID) {
            Some(time) if time & HAS_ORIGINAL != 0 => number(self.body(), 49, 7),
            time => time,
        };
        committed.or(number(&self.bytes, 0, 4).map(|seconds| seconds * 1_000_000)).unwrap_or(0) as i64
    }

    /// For the second event of a binary log, the GTIDs in the earlier logs, in the engine's syntax.
    pub fn earlier_gtids(&self) -> Option<String> {
        let (body, mut text) = (self.body(), String::new());
        if self.kind() == GTID_LIST {
            // The count's upper four bits are flags.
            for at in (0..number(body, 0, 4)? as usize & 0x0FFF_FFFF).map(|entry| 4 + 16 * entry) {
                text += &format!("{}-{}-{},", number(body, at, 4)?, number(body, at + 4, 4)?, number(body, at + 8, 8)?);
            }
            return Some(text);
        }
        let mut at = 8;
        for _ in 0..number(body, 0, 8).filter(|_| self.kind() == PREVIOUS_GTIDS)? {
            text += &uuid(body, at)?;
            let ranges = number(body, at + 16, 8)?;
            at += 24;
            for _ in 0..ranges {
                text += &format!(":{}-{}", number(body, at, 8)?, number(body, at + 8, 8)?.checked_sub(1)?);
                at += 16;
            }
            text += ",";
        }
        Some(text)
    }

    pub fn statement(&self) -> Option<&[u8]> {
        let body = Some(self.body()).filter(|_| self.kind() == QUERY)?;
        // The fixed part, the session's variables, and the database's name with a zero byte.
        body.get((13 + number(body, 11, 2)? + number(body, 8, 1)? + 1) as usize..)
    }
}

/// The events of one file. An incomplete event at its end is skipped, like any other damage.
pub struct Events<R> {
    input: R,
    offset: u64,
    length: u64,
}

impl Events<BufReader<File>> {
    pub fn open(path: &Path) -> io::Result<Self> {
        Events::new(BufReader::with_capacity(1 << 16, File::open(path)?))
    }
}

impl<R: Read + Seek> Events<R> {
    pub fn new(mut input: R) -> io::Result<Self> {
        let length = input.seek(SeekFrom::End(0))?;
        let offset = input.seek(SeekFrom::Start(MAGIC.len() as u64))?;
        Ok(Events { input, offset, length })
    }

    /// Continues at the event at this offset, unless that has been passed.
    pub fn skip_to(&mut self, offset: u64) -> io::Result<()> {
        self.offset = self.input.seek(SeekFrom::Start(offset.max(self.offset)))?;
        Ok(())
    }

    /// Reads the event at `offset`, or moves on by one byte.
    fn try_event(&mut self, follows_damage: bool) -> io::Result<Option<Event>> {
        let mut bytes = vec![0; HEADER_BYTES];
        self.input.read_exact(&mut bytes)?;
        let (kind, size) = (bytes[4], number(&bytes, 9, 4).unwrap_or(0));
        let is_control = CONTROL.contains(&kind);
        let size_max = match kind {
            XID | MYSQL_GTID | MARIADB_GTID => MARKER_BYTES_MAX,
            _ if follows_damage => 0,
            _ if is_control => CONTROL_EVENT_BYTES_MAX,
            _ => EVENT_BYTES_MAX,
        };
        if (HEADER_BYTES as u64..=size_max.min(self.length - self.offset)).contains(&size) {
            bytes.resize(size as usize, 0);
            self.input.read_exact(&mut bytes[HEADER_BYTES..])?;
        }
        let event = Event { offset: self.offset, bytes, follows_damage };
        if event.end() == self.offset + size
            && !(follows_damage && is_control)
            && (is_control || event.has_valid_checksum())
        {
            self.offset = event.end();
            return Ok(Some(event));
        }
        self.input.seek_relative(1 - event.bytes.len() as i64)?;
        self.offset += 1;
        Ok(None)
    }

    pub fn next_event(&mut self) -> io::Result<Option<Event>> {
        let start = self.offset;
        while self.offset + HEADER_BYTES as u64 <= self.length {
            if let Some(event) = self.try_event(self.offset != start)? {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }
}

/// What an event means for the transaction that it is in.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It belongs to no transaction that counts.
    Outside,
    /// A transaction that was still open is incomplete.
    Begin(Gtid),
    Inside,
    End(Gtid),
}

#[derive(Clone, Copy)]
enum Ending {
    /// MySQL's first statement shows how the transaction ends.
    Unknown,
    Statement,
    Commit,
}

/// Groups events into transactions. In relay logs, a transaction can continue in the next file.
#[derive(Default)]
pub struct Transactions {
    open: Option<(Gtid, Ending)>,
}

impl Transactions {
    pub fn step(&mut self, event: &Event) -> Step {
        let kind = event.kind();
        if kind == MYSQL_GTID || kind == MARIADB_GTID {
            let ending = match event.body().get(12) {
                _ if kind == MYSQL_GTID => Ending::Unknown,
                Some(flags) if flags & STANDALONE != 0 => Ending::Statement,
                _ => Ending::Commit,
            };
            self.open = event.gtid().map(|gtid| (gtid, ending));
            return event.gtid().map_or(Step::Outside, Step::Begin);
        }
        let Some((gtid, ending)) = self.open.as_mut().filter(|_| !CONTROL.contains(&kind)) else {
            return Step::Outside;
        };
        let begins =
            |text: &[u8]| text == b"BEGIN" || text.starts_with(b"XA START") || text.ends_with(b"START TRANSACTION");
        let is_last = match (*ending, event.statement()) {
            (_, None) => kind == XID || kind == XA_PREPARE,
            (Ending::Unknown, Some(text)) if begins(text) => {
                *ending = Ending::Commit;
                false
            }
            (Ending::Unknown | Ending::Statement, Some(_)) => true,
            (Ending::Commit, Some(text)) => text == b"COMMIT" || text == b"ROLLBACK",
        };
        if !is_last {
            return Step::Inside;
        }
        let gtid = gtid.clone();
        self.open = None;
        Step::End(gtid)
    }
}

/// A target of `tests/fuzz`. Events never overlap, and stay within the file.
pub fn fuzz_binlog(data: &[u8]) {
    let Ok(mut events) = Events::new(io::Cursor::new(data)) else { return };
    let (mut transactions, mut end) = (Transactions::default(), 0);
    while let Some(event) = events.next_event().expect("a slice is readable") {
        assert!(end <= event.offset && event.end() <= data.len() as u64);
        end = event.end();
        transactions.step(&event);
        event.earlier_gtids();
        assert!(event.logged_unix_us() >= 0);
    }
}

/// Builds logs for tests.
#[cfg(test)]
pub mod samples {
    use super::*;

    pub const UUID: &str = "07070707-0707-0707-0707-070707070707";

    pub fn event(kind: u8, body: &[u8]) -> Vec<u8> {
        let size = (HEADER_BYTES + body.len() + CHECKSUM_BYTES) as u32;
        let bytes = [&[0, 0, 0, 0, kind, 7, 0, 0, 0][..], &size.to_le_bytes(), &[0, 0, 0, 0, IN_USE, 0], body].concat();
        [&bytes[..], &crc32fast::hash(&bytes).to_le_bytes()].concat()
    }

    pub fn header() -> Vec<u8> {
        [&MAGIC[..], &event(FORMAT_DESCRIPTION, &[4; 90])].concat()
    }

    pub fn query(text: &str) -> Vec<u8> {
        event(QUERY, &[&[0; 14], text.as_bytes()].concat())
    }

    /// An InnoDB transaction of server 7.
    pub fn mariadb(number: u64) -> Vec<u8> {
        let gtid = event(MARIADB_GTID, &[&number.to_le_bytes()[..], &[0; 11]].concat());
        [gtid, event(23, &[9; 100]), event(XID, &[0; 8])].concat()
    }

    pub fn mysql_gtid(number: u64) -> Vec<u8> {
        event(MYSQL_GTID, &[&[7; 17][..], &number.to_le_bytes()].concat())
    }

    /// An InnoDB transaction of [`UUID`].
    pub fn mysql(number: u64) -> Vec<u8> {
        [mysql_gtid(number), query("BEGIN"), event(30, &[9; 100]), event(XID, &[0; 8])].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::samples::{event, header, mariadb, mysql, mysql_gtid, query};
    use super::*;
    use proptest::prelude::*;

    fn complete(log: &[u8]) -> Vec<u64> {
        let (mut events, mut transactions) = (Events::new(io::Cursor::new(log)).unwrap(), Transactions::default());
        let steps = std::iter::from_fn(|| Some(transactions.step(&events.next_event().unwrap()?)));
        steps.filter_map(|step| if let Step::End(gtid) = step { Some(gtid.number) } else { None }).collect()
    }

    #[test]
    fn each_kind_of_transaction_ends_where_the_server_ends_it() {
        let log = [
            header(),
            mysql(1),
            [mysql_gtid(2), query("DROP TABLE t")].concat(),
            [mysql_gtid(3), query("BEGIN"), query("SAVEPOINT a"), event(4, b"relay.000002"), query("COMMIT")].concat(),
            [mysql_gtid(4), query("XA START X'61'"), query("XA END X'61'"), event(XA_PREPARE, &[0; 14])].concat(),
            [mysql_gtid(5), query("CREATE TABLE u (n int) START TRANSACTION"), event(30, &[9; 20])].concat(),
        ];
        assert_eq!(complete(&log.concat()), [1, 2, 3, 4]);
    }

    #[test]
    fn reading_resumes_after_damage() {
        let mut log = [header(), mariadb(1), mariadb(2), mariadb(3), mariadb(4)].concat();
        let second = header().len() + mariadb(1).len();
        log[second..second + 60].fill(0);
        log.truncate(log.len() - 1);
        assert_eq!(complete(&log), [1, 3]);
    }

    proptest! {
        #[test]
        fn damaged_logs_are_read_without_a_panic(at in 0_usize..500, bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let mut log = [header(), mysql(1), mariadb(2), mysql(3)].concat();
            log.splice(at..at + bytes.len(), bytes);
            fuzz_binlog(&log);
        }
    }
}
