//! Follows a log through its rotations.

use crate::syntax::Line;
use crate::{Batch, Entry, Position, Syntax};
use std::io::{self, Read, Seek, SeekFrom};
use std::time::UNIX_EPOCH;

/// A longer entry is split.
const BATCH_BYTES_MAX: usize = 256 << 10;
const CHECKSUM_BYTES: usize = 1_024;
/// A line without a time doesn't inherit an older one from the previous batch, because it might be too old to deliver.
const INHERITED_AGE_MS_MAX: i64 = 24 * 3_600_000;

/// Reads the entries after a position. `previous` is the file that the log was last rotated to. Either may be missing.
pub fn read<F: Read + Seek>(
    current: io::Result<F>,
    previous: io::Result<F>,
    syntax: Syntax,
    from: Position,
) -> io::Result<Batch> {
    let mut current = Source::new(current, syntax, false)?;
    let mut previous = Source::new(previous, syntax, true)?;
    if from.offset > 0
        && let Some(batch) = current.read(from)?
    {
        return Ok(batch);
    }
    let mut start = Position { offset: 0, checksum: 0, ..from };
    let older = match previous.read(from)? {
        Some(batch) => Some(batch).filter(|batch| batch.next != from),
        None => {
            start.skip_before_unix_ms = from.last_unix_ms.max(from.skip_before_unix_ms);
            start.last_unix_ms = 0;
            previous.read(start)?.filter(|batch| batch.next != start)
        }
    };
    if let Some(batch) = older {
        return Ok(Batch { has_more: true, ..batch });
    }
    // The offset 0 identifies no file, so the position stays where it is until the current file has an entry.
    let batch = current.read(start)?.filter(|batch| batch.next != start);
    Ok(batch.unwrap_or(Batch { entries: Vec::new(), next: from, has_more: false }))
}

struct Source<F> {
    file: Option<F>,
    syntax: Syntax,
    is_rotated: bool,
}

impl<F: Read + Seek> Source<F> {
    fn new(opened: io::Result<F>, syntax: Syntax, is_rotated: bool) -> io::Result<Self> {
        match opened {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            opened => Ok(Source { file: opened.ok(), syntax, is_rotated }),
        }
    }

    /// Returns None if the position isn't in this file.
    fn read(&mut self, from: Position) -> io::Result<Option<Batch>> {
        let Some(file) = &mut self.file else { return Ok(None) };
        let overlap = from.offset.min(CHECKSUM_BYTES as u64) as usize;
        file.seek(SeekFrom::Start(from.offset - overlap as u64))?;
        let mut bytes = Vec::new();
        file.take((overlap + BATCH_BYTES_MAX) as u64).read_to_end(&mut bytes)?;
        if bytes.get(..overlap).map(checksum) != Some(from.checksum) {
            return Ok(None);
        }
        let unread = &bytes[overlap..];
        let has_more = unread.len() == BATCH_BYTES_MAX;
        let mut end = match has_more || self.is_rotated {
            true => unread.len(),
            // The server is still writing a line that has no line break.
            false => unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1),
        };
        let mut entries = split(&unread[..end], self.syntax, from.last_unix_ms);
        if has_more && entries.len() > 1 {
            // The last entry may continue in the next batch.
            end = entries.pop().map_or(end, |(start, _)| start);
        }
        let next = Position {
            offset: from.offset + end as u64,
            checksum: checksum(&bytes[..overlap + end]),
            last_unix_ms: entries.last().map_or(from.last_unix_ms, |(_, entry)| entry.unix_ms),
            ..from
        };
        let entries = entries.into_iter().map(|(_, entry)| entry);
        let entries = entries.filter(|entry| entry.unix_ms >= from.skip_before_unix_ms).collect();
        Ok(Some(Batch { entries, next, has_more }))
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    crc32fast::hash(&bytes[bytes.len().saturating_sub(CHECKSUM_BYTES)..])
}

/// Returns each entry with its offset. Times never decrease, so that the entries keep their order, and so that a date
/// in a statement's text can't make the following entries too old to deliver.
fn split(bytes: &[u8], syntax: Syntax, last_unix_ms: i64) -> Vec<(usize, Entry)> {
    let now_unix_ms = UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as i64);
    let mut unix_ms = if last_unix_ms < now_unix_ms - INHERITED_AGE_MS_MAX { 0 } else { last_unix_ms };
    let mut entries = Vec::<(usize, Entry)>::new();
    let mut offset = 0;
    let mut previous: &[u8] = &[];
    for padded in bytes.split_inclusive(|byte| *byte == b'\n') {
        // A rotation may leave zeros at the start of a file.
        let line = &padded[padded.iter().take_while(|byte| **byte == 0).count()..];
        let text = String::from_utf8_lossy(line.strip_suffix(b"\n").unwrap_or(line));
        let kind = syntax.classify(previous, &text, now_unix_ms);
        if let Line::Timed(logged) = kind {
            unix_ms = logged.max(unix_ms).min(now_unix_ms);
        }
        match entries.last_mut() {
            Some((_, entry)) if kind == Line::Continuation => entry.text.extend(["\n", &text]),
            _ => entries.push((offset, Entry { unix_ms, text: text.into_owned() })),
        }
        offset += padded.len();
        previous = line;
    }
    // A file's header precedes its first time.
    let first_unix_ms = entries.iter().map(|(_, entry)| entry.unix_ms).find(|ms| *ms > 0).unwrap_or(now_unix_ms);
    for (_, entry) in entries.iter_mut().take_while(|(_, entry)| entry.unix_ms == 0) {
        entry.unix_ms = first_unix_ms;
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn entries(numbers: Range<u32>) -> Vec<String> {
        numbers.map(|n| format!("2020-01-01 00:00:{:02}.{:03} UTC LOG:  SELECT\n\t{n}", n / 1_000, n % 1_000)).collect()
    }

    fn file(numbers: Range<u32>) -> String {
        entries(numbers).join("\n") + "\n"
    }

    fn drain(position: &mut Position, previous: Option<&str>, current: &str) -> Vec<String> {
        let mut texts = Vec::new();
        loop {
            let previous = previous.map(io::Cursor::new).ok_or(io::ErrorKind::NotFound.into());
            let batch = read(Ok(io::Cursor::new(current)), previous, Syntax::Postgres, *position).unwrap();
            texts.extend(batch.entries.into_iter().map(|entry| entry.text));
            *position = batch.next;
            if !batch.has_more {
                return texts;
            }
        }
    }

    #[test]
    fn each_entry_is_read_once_across_batches_and_rotations() {
        let position = &mut Position::default();
        assert_eq!(drain(position, None, &(file(0..20_000) + "2020-01")), entries(0..20_000));
        let rotated = file(0..20_005);
        assert_eq!(drain(position, Some(&rotated), ""), entries(20_000..20_005));
        assert!(drain(position, Some(&rotated), "").is_empty());
        assert_eq!(drain(position, Some(&rotated), &file(20_005..50_000)), entries(20_005..50_000));
        assert!(drain(position, Some(&rotated), &file(20_005..50_000)).is_empty());
    }

    #[test]
    fn the_zeros_that_a_rotation_leaves_are_skipped() {
        let position = &mut Position::default();
        assert_eq!(drain(position, Some(&file(0..2)), "\0\0"), entries(0..2));
        assert_eq!(drain(position, Some(&file(0..2)), &format!("\0\0{}", file(2..4))), entries(2..4));
    }

    #[test]
    fn after_two_rotations_all_that_is_left_is_read() {
        let position = &mut Position::default();
        assert_eq!(drain(position, Some(&file(0..2)), &file(2..4)), entries(0..4));
        assert_eq!(drain(position, Some(&file(6..9)), &file(9..12)), entries(6..12));
    }

    #[test]
    fn a_file_that_lost_its_end_is_not_repeated() {
        let position = &mut Position::default();
        drain(position, Some(&file(0..3)), &file(3..9));
        assert_eq!(drain(position, Some(&file(0..3)), &(file(3..5) + &file(9..20))), entries(9..20));
    }

    #[test]
    fn a_line_without_a_time_does_not_inherit_an_old_one() {
        let entries = split(b"banner\n2001-09-09  1:46:40 0 [Note] ready\n", Syntax::MysqlError, 5);
        assert_eq!(Vec::from_iter(entries.iter().map(|(_, entry)| entry.unix_ms)), [1_000_000_000_000; 2]);
    }

    #[test]
    fn a_line_that_is_longer_than_a_batch_is_split() {
        let line = "x".repeat(2 * BATCH_BYTES_MAX + 1);
        assert_eq!(drain(&mut Position::default(), None, &format!("{line}\n")).concat(), line);
    }
}
