//! Finds the ends of items incrementally, as their bytes arrive.

use super::{Head, Malformed};

/// The maximum nesting of arrays, maps and tags. It allows the longest chain of operators in an expression, plus its
/// operands.
const DEPTH_MAX: usize = 512;

/// The unread part of an array, map or tag.
#[derive(Clone, Copy, Debug)]
enum Open {
    Items(usize),
    UntilBreak,
}

/// A position in a growing buffer. Every call continues where the last one stopped, so the work is linear in the
/// bytes however they arrive.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    at: usize,
    open: Vec<Open>,
}

impl Scan {
    /// Resets the scan for another buffer, and keeps its allocation.
    pub(crate) fn restart(&mut self) {
        self.at = 0;
        self.open.clear();
    }

    /// Advances to the end of the current item, or returns `None` if it is still incomplete. `bytes` must start with
    /// the bytes of all earlier calls.
    pub(crate) fn item(&mut self, bytes: &[u8], bytes_max: usize) -> Result<Option<usize>, Malformed> {
        loop {
            let Some((head, length)) = Head::parse(&bytes[self.at.min(bytes.len())..])? else { return Ok(None) };
            let after_head = self.at + length;
            let left = bytes_max.checked_sub(after_head).ok_or(Malformed("too large"))?;
            let mut end = after_head;
            let complete = match head {
                Head::Bytes(length) | Head::Text(length) if length > left => return Err(Malformed("too large")),
                Head::Bytes(length) | Head::Text(length) => {
                    end += length;
                    // The position stays, so that the next call reads this head again.
                    if end > bytes.len() {
                        return Ok(None);
                    }
                    true
                }
                Head::Array(Some(items)) => self.enter(items, left)?,
                Head::Map(Some(pairs)) => self.enter(pairs.saturating_mul(2), left)?,
                Head::Tag(_) => self.enter(1, left)?,
                Head::Array(None) | Head::Map(None) => self.push(Open::UntilBreak)?,
                Head::Break => match self.open.pop() {
                    Some(Open::UntilBreak) => true,
                    _ => return Err(Malformed("unexpected break")),
                },
                Head::Unsigned(_) | Head::Negative(_) | Head::Bool(_) | Head::Null | Head::Float(_) => true,
            };
            self.at = end;
            if complete && self.close() {
                return Ok(Some(self.at));
            }
        }
    }

    /// Opens an array, map or tag, and returns whether it is already complete.
    fn enter(&mut self, items: usize, bytes_left: usize) -> Result<bool, Malformed> {
        match items {
            0 => Ok(true),
            // Each item takes at least one byte.
            _ if items > bytes_left => Err(Malformed("too large")),
            _ => self.push(Open::Items(items)),
        }
    }

    fn push(&mut self, open: Open) -> Result<bool, Malformed> {
        if self.open.len() == DEPTH_MAX {
            return Err(Malformed("nested too deeply"));
        }
        self.open.push(open);
        Ok(false)
    }

    /// Counts a complete item in its enclosing containers, and returns whether all of them are now closed.
    fn close(&mut self) -> bool {
        while let Some(open) = self.open.last_mut() {
            match open {
                Open::Items(left) if *left > 1 => {
                    *left -= 1;
                    return false;
                }
                Open::Items(_) => self.open.pop(),
                Open::UntilBreak => return false,
            };
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_scanned_once() {
        // 1,000 texts, and a list that isn't complete.
        let mut bytes = vec![0x99, 0x03, 0xe9];
        (0..1_000).for_each(|_| bytes.extend(b"\x63abc"));
        let mut scan = Scan::default();
        for end in 0..=bytes.len() {
            assert_eq!(scan.item(&bytes[..end], usize::MAX), Ok(None));
            assert!(scan.at + 4 > end, "stopped at {} of {end}", scan.at);
        }
        bytes.push(0);
        assert_eq!(scan.item(&bytes, usize::MAX), Ok(Some(bytes.len())));
    }

    #[test]
    fn sizes_and_depth_are_bounded() {
        let item = |bytes: &[u8]| Scan::default().item(bytes, 1_000);
        // The heads alone show this, before the content arrives.
        for too_large in [&[0x59, 0x03, 0xe6][..], &[0x99, 0x03, 0xe6], &[0xb9, 0x01, 0xf4], &[0xbb; 9], &[0x5b; 9]] {
            assert_eq!(item(too_large), Err(Malformed("too large")));
        }
        assert_eq!(item(&[0x59, 0x03, 0xe5]), Ok(None));
        assert_eq!(item(&[0x81; DEPTH_MAX]), Ok(None));
        assert_eq!(item(&[0x81; DEPTH_MAX + 1]), Err(Malformed("nested too deeply")));
        assert_eq!(item(&[0xff]), Err(Malformed("unexpected break")));
        assert_eq!(item(&[0x82, 0x00, 0xff]), Err(Malformed("unexpected break")));
    }
}
