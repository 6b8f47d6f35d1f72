//! Typed access to complete items.

use std::cell::Cell;

use super::{Head, Malformed, Scan};

/// The number of list and document elements that a message may still contain. An element takes about 300 bytes of
/// memory as JSON, but may arrive as a single byte. The limit is about what fits into DynamoDB's largest request, 16
/// MiB of JSON.
#[derive(Debug)]
pub(crate) struct Budget(Cell<usize>);

const ELEMENTS_MAX: usize = 1_000_000;

impl Default for Budget {
    fn default() -> Self {
        Budget(Cell::new(ELEMENTS_MAX))
    }
}

impl Budget {
    pub(crate) fn take(&self) -> Result<(), Malformed> {
        self.0.set(self.0.get().checked_sub(1).ok_or(Malformed("too many elements"))?);
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn left(&self) -> usize {
        self.0.get()
    }
}

/// The number of unread elements in a list or map.
#[derive(Debug)]
pub(crate) struct Remaining(Option<usize>);

#[derive(Clone, Debug)]
pub(crate) struct Reader<'b> {
    rest: &'b [u8],
    pub budget: &'b Budget,
}

impl<'b> Reader<'b> {
    pub(crate) fn new(bytes: &'b [u8], budget: &'b Budget) -> Self {
        Reader { rest: bytes, budget }
    }

    /// Returns all unread bytes.
    pub(crate) fn rest(self) -> &'b [u8] {
        self.rest
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Rejects bytes after the last item.
    pub(crate) fn finish(self) -> Result<(), Malformed> {
        if self.is_empty() { Ok(()) } else { Err(Malformed("unexpected bytes after a value")) }
    }

    fn parse(&self) -> Result<(Head, usize), Malformed> {
        Head::parse(self.rest)?.ok_or(Malformed("a value is incomplete"))
    }

    pub(crate) fn peek(&self) -> Result<Head, Malformed> {
        self.parse().map(|(head, _)| head)
    }

    pub(crate) fn head(&mut self) -> Result<Head, Malformed> {
        let (head, length) = self.parse()?;
        self.take(length)?;
        Ok(head)
    }

    fn take(&mut self, count: usize) -> Result<&'b [u8], Malformed> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(Malformed("a value is incomplete"))?;
        self.rest = rest;
        Ok(taken)
    }

    pub(crate) fn skip(&mut self) -> Result<(), Malformed> {
        let length = Scan::default().item(self.rest, self.rest.len())?.ok_or(Malformed("a value is incomplete"))?;
        self.take(length).map(drop)
    }

    pub(crate) fn integer(&mut self) -> Result<i64, Malformed> {
        let out_of_range = |_| Malformed("integer out of range");
        match self.head()? {
            Head::Unsigned(value) => i64::try_from(value).map_err(out_of_range),
            Head::Negative(value) => i64::try_from(value).map(|value| !value).map_err(out_of_range),
            _ => Err(Malformed("expected an integer")),
        }
    }

    /// Reads a boolean, which some clients send as 0 or 1.
    pub(crate) fn flag(&mut self) -> Result<bool, Malformed> {
        match self.head()? {
            Head::Bool(flag) => Ok(flag),
            Head::Unsigned(value) => Ok(value != 0),
            _ => Err(Malformed("expected a flag")),
        }
    }

    pub(crate) fn bytes(&mut self) -> Result<&'b [u8], Malformed> {
        match self.head()? {
            Head::Bytes(length) => self.take(length),
            _ => Err(Malformed("expected a byte string")),
        }
    }

    /// Reads a string. The protocol uses text strings in some places and byte strings in others.
    pub(crate) fn text(&mut self) -> Result<&'b str, Malformed> {
        match self.head()? {
            Head::Bytes(length) | Head::Text(length) => {
                std::str::from_utf8(self.take(length)?).map_err(|_| Malformed("a text is not UTF-8"))
            }
            _ => Err(Malformed("expected a text")),
        }
    }

    /// Returns `None` for null.
    pub(crate) fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        match self.peek()? {
            Head::Null => self.head().map(|_| None),
            _ => read(self).map(Some),
        }
    }

    pub(crate) fn array(&mut self) -> Result<Remaining, Malformed> {
        match self.head()? {
            Head::Array(count) => Ok(Remaining(count)),
            _ => Err(Malformed("expected an array")),
        }
    }

    pub(crate) fn map(&mut self) -> Result<Remaining, Malformed> {
        match self.head()? {
            Head::Map(count) => Ok(Remaining(count)),
            _ => Err(Malformed("expected a map")),
        }
    }

    /// Whether another element, or pair, follows.
    pub(crate) fn more(&mut self, left: &mut Remaining) -> Result<bool, Malformed> {
        match &mut left.0 {
            Some(0) => Ok(false),
            Some(count) => {
                *count -= 1;
                Ok(true)
            }
            None if self.peek()? == Head::Break => {
                self.head()?;
                left.0 = Some(0);
                Ok(false)
            }
            None => Ok(true),
        }
    }

    /// Requires another element in a fixed-length array.
    pub(crate) fn expect(&mut self, left: &mut Remaining) -> Result<(), Malformed> {
        if self.more(left)? { Ok(()) } else { Err(Malformed("an array is too short")) }
    }

    /// Requires the end of a fixed-length array.
    pub(crate) fn end(&mut self, mut left: Remaining) -> Result<(), Malformed> {
        if self.more(&mut left)? { Err(Malformed("an array is too long")) } else { Ok(()) }
    }

    pub(crate) fn list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let mut left = self.array()?;
        let mut list = Vec::new();
        while self.more(&mut left)? {
            self.budget.take()?;
            list.push(read(self)?);
        }
        Ok(list)
    }
}
