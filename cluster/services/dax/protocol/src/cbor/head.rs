//! The head of a CBOR item: its type, and its value or length.

use super::Malformed;

/// Strings always have a definite length, because no client writes them in chunks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Head {
    Unsigned(u64),
    /// The value is -1 minus this number.
    Negative(u64),
    Bytes(usize),
    Text(usize),
    /// The length is `None` if a [`Head::Break`] ends the array.
    Array(Option<usize>),
    /// The length counts pairs, and is `None` as for an array.
    Map(Option<usize>),
    Tag(u64),
    Bool(bool),
    Null,
    Float(f64),
    Break,
}

impl Head {
    /// Returns the head at the start of `bytes` and its length, or `None` if it is still incomplete.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Head, usize)>, Malformed> {
        let Some(&first) = bytes.first() else { return Ok(None) };
        let (major, info) = (first >> 5, first & 0x1f);
        let argument_bytes = match info {
            24..28 => 1 << (info - 24),
            28..31 => return Err(Malformed("reserved length")),
            _ => 0,
        };
        let Some(argument) = bytes.get(1..1 + argument_bytes) else { return Ok(None) };
        let value = match info {
            0..24 => u64::from(info),
            _ => argument.iter().fold(0, |all, byte| all << 8 | u64::from(*byte)),
        };
        let definite = info != 31;
        let length = || usize::try_from(value).map_err(|_| Malformed("length out of range"));
        let head = match (major, definite) {
            (0, true) => Head::Unsigned(value),
            (1, true) => Head::Negative(value),
            (2, true) => Head::Bytes(length()?),
            (3, true) => Head::Text(length()?),
            (4, true) => Head::Array(Some(length()?)),
            (4, false) => Head::Array(None),
            (5, true) => Head::Map(Some(length()?)),
            (5, false) => Head::Map(None),
            (6, true) => Head::Tag(value),
            (7, _) => match info {
                20 | 21 => Head::Bool(info == 21),
                22 | 23 => Head::Null,
                27 => Head::Float(f64::from_bits(value)),
                31 => Head::Break,
                _ => return Err(Malformed("unsupported simple value")),
            },
            _ => return Err(Malformed("unsupported indefinite length")),
        };
        Ok(Some((head, 1 + argument_bytes)))
    }
}
