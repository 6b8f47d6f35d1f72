//! Splits a statement into words, literals and symbols.

use crate::error::StatementError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Word,
    /// `"…"`, a name.
    Quoted,
    /// `'…'`, a string.
    Text,
    Number,
    /// `?`
    Parameter,
    Symbol(&'static str),
    End,
}

/// Bytes `start..end` of the statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    pub kind: TokenKind,
    pub start: usize,
    pub end: usize,
}

/// Longer symbols come first, so `<<` and `>>` are always read as set brackets.
const SYMBOLS: [&str; 25] = [
    "<<", ">>", "<=", ">=", "<>", "!=", "||", "(", ")", "[", "]", "{", "}", ",", ".", ":", ";", "*", "=", "<", ">",
    "+", "-", "/", "%",
];

const UNREADABLE: StatementError = StatementError::Syntax("");

/// Returns the tokens, followed by one [`TokenKind::End`]. Comments count as whitespace.
pub fn tokens(text: &str) -> Result<Vec<Token>, StatementError> {
    let bytes = text.as_bytes();
    let mut tokens = Vec::new();
    let mut start = 0;
    while let Some(&byte) = bytes.get(start) {
        let rest = &text[start..];
        let (kind, length) = match byte {
            b' ' | b'\t' | b'\r' | b'\n' => {
                start += 1;
                continue;
            }
            b'-' if rest.starts_with("--") => {
                start += rest.find('\n').unwrap_or(rest.len());
                continue;
            }
            b'/' if rest.starts_with("/*") => {
                start += rest[2..].find("*/").ok_or(UNREADABLE)? + 4;
                continue;
            }
            b'\'' => (TokenKind::Text, quoted(rest, b'\'')?),
            b'"' => (TokenKind::Quoted, quoted(rest, b'"')?),
            b'?' => (TokenKind::Parameter, 1),
            b'0'..=b'9' => (TokenKind::Number, number(rest)),
            b'.' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => (TokenKind::Number, number(rest)),
            _ if starts_word(byte) => {
                let ends = |b: &u8| !starts_word(*b) && !b.is_ascii_digit();
                (TokenKind::Word, rest.as_bytes().iter().position(ends).unwrap_or(rest.len()))
            }
            _ => {
                let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)).ok_or(UNREADABLE)?;
                (TokenKind::Symbol(symbol), symbol.len())
            }
        };
        tokens.push(Token { kind, start, end: start + length });
        start += length;
    }
    tokens.push(Token { kind: TokenKind::End, start, end: start });
    Ok(tokens)
}

fn starts_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || b"_$@".contains(&byte)
}

/// Returns the length including both quotes. A doubled quote is an escaped quote.
fn quoted(rest: &str, quote: u8) -> Result<usize, StatementError> {
    let bytes = rest.as_bytes();
    let mut at = 1;
    while let Some(length) = bytes[at..].iter().position(|byte| *byte == quote) {
        at += length + 1;
        if bytes.get(at) != Some(&quote) {
            return Ok(at);
        }
        at += 1;
    }
    Err(UNREADABLE)
}

/// Returns the length of a number: digits, an optional fraction, and the exponent if it is complete.
fn number(rest: &str) -> usize {
    let bytes = rest.as_bytes();
    let digits = |from: usize| bytes[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let mut end = digits(0);
    if bytes.get(end) == Some(&b'.') {
        end += 1 + digits(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits((end + 1 + sign).min(bytes.len()));
        if exponent > 0 {
            end += 1 + sign + exponent;
        }
    }
    end
}

/// The content of a quoted token.
pub fn unquoted(token: &str) -> String {
    let quote = &token[..1];
    token[1..token.len() - 1].replace(&quote.repeat(2), quote)
}
