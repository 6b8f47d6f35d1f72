//! Streams a file as UTF-8, whether it is gzipped, has a byte order mark, or is UTF-16.

use flate2::read::MultiGzDecoder;
use std::io::{self, BufReader, Cursor, Read};

/// It bounds what a small compressed file can make the reader do.
const TEXT_BYTES_MAX: u64 = 1 << 30;

type Stream<'r> = Box<dyn Read + 'r>;

/// Returns the first bytes, and a stream that still begins with them.
pub fn peek<'r>(mut stream: impl Read + 'r, length: u64) -> io::Result<(Vec<u8>, Stream<'r>)> {
    let mut head = Vec::new();
    stream.by_ref().take(length).read_to_end(&mut head)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(stream))))
}

pub fn as_utf8<'r>(stream: impl Read + 'r) -> io::Result<Stream<'r>> {
    let (mut head, mut stream) = peek(stream, 3)?;
    if head.starts_with(&[0x1f, 0x8b]) {
        (head, stream) = peek(MultiGzDecoder::new(stream), 3)?;
    }
    // JSON begins with an ASCII character, so a zero byte reveals UTF-16 without a mark.
    let (mark_bytes, unit): (usize, Option<Unit>) = match head[..] {
        [0xef, 0xbb, 0xbf] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        [_, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, _, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    stream.read_exact(&mut head[..mark_bytes])?;
    let stream = Bounded { stream, remaining_bytes: TEXT_BYTES_MAX };
    Ok(match unit {
        Some(unit) => Box::new(Utf16 { stream: BufReader::new(stream), unit, decoded: Cursor::default() }),
        None => Box::new(stream),
    })
}

struct Bounded<'r> {
    stream: Stream<'r>,
    remaining_bytes: u64,
}

impl Read for Bounded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.stream.read(buffer)?;
        let remaining = self.remaining_bytes.checked_sub(length as u64);
        self.remaining_bytes = remaining.ok_or_else(|| io::Error::other("the text is longer than 1 GiB"))?;
        Ok(length)
    }
}

type Unit = fn([u8; 2]) -> u16;

struct Utf16<R> {
    stream: R,
    unit: Unit,
    decoded: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    fn decode_more(&mut self) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.stream.by_ref().take(8192).read_to_end(&mut bytes)?;
        let ends_in_pair = bytes.last_chunk().is_some_and(|last| (0xd800..0xdc00).contains(&(self.unit)(*last)));
        if ends_in_pair {
            self.stream.by_ref().take(2).read_to_end(&mut bytes)?;
        }
        let (pairs, rest) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(self.unit).collect();
        let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
        self.decoded = Cursor::new(text.ok_or_else(|| io::Error::other("the text is not valid UTF-16"))?.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.position() == self.decoded.get_ref().len() as u64 {
            self.decode_more()?;
        }
        self.decoded.read(buffer)
    }
}
