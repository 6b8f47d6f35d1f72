//! Recognizes the statements in binary logs that replication alone doesn't carry to a standby. In doubt, a statement
//! counts as one of them. The node's crate includes this file, to test it.

const MAGIC_BYTES: usize = 4;
const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;
const QUERY_EVENT: u8 = 2;
const PREFIX_BYTES_MAX: usize = 4_096;
/// In `CREATE OR REPLACE DEFINER = name@1.2.3.4 EVENT`, each part of the address is a token.
const TOKENS_BEFORE_EVENT_MAX: usize = 16;
/// These return the same on every server. The time is logged with the statement.
const REPEATABLE_FUNCTIONS: [&str; 13] = [
    "concat",
    "curdate",
    "current_date",
    "current_time",
    "current_timestamp",
    "curtime",
    "json_array",
    "json_object",
    "localtime",
    "localtimestamp",
    "now",
    "point",
    "utc_timestamp",
];
/// These need no parentheses.
const SESSION_VALUES: [&str; 4] = ["current_role", "current_user", "currval", "nextval"];
/// After `ADD`, these begin something other than a column. They are reserved words.
const NOT_COLUMNS: [&str; 7] = ["constraint", "fulltext", "index", "key", "partition", "spatial", "unique"];
/// These end a column's default, and may be followed by parentheses.
const AFTER_DEFAULT: [&str; 4] = ["check", "references", "partition", "constraint"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token<'t> {
    Word(&'t [u8]),
    Quoted,
    /// The text ends inside quotes, or has been split at the wrong quote because of `NO_BACKSLASH_ESCAPES`.
    Unterminated,
    Symbol(u8),
}

impl Token<'_> {
    fn is(self, word: &str) -> bool {
        matches!(self, Token::Word(own) if own.eq_ignore_ascii_case(word.as_bytes()))
    }

    fn is_any(self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }
}

struct Tokens<'t>(&'t [u8]);

impl<'t> Tokens<'t> {
    fn take_while(&mut self, accepts: impl Fn(&u8) -> bool) -> &'t [u8] {
        let (taken, rest) = self.0.split_at(self.0.iter().take_while(|byte| accepts(byte)).count());
        self.0 = rest;
        taken
    }

    fn skip_past(&mut self, end: &[u8]) {
        let found = self.0.windows(end.len()).position(|window| window == end);
        self.0 = found.and_then(|at| self.0.get(at + end.len()..)).unwrap_or_default();
    }

    fn quoted(&mut self, quote: u8) -> Token<'t> {
        loop {
            match self.0 {
                [b'\\', _, rest @ ..] if quote != b'`' => self.0 = rest,
                [first, second, rest @ ..] if [*first, *second] == [quote; 2] => self.0 = rest,
                [byte, rest @ ..] => {
                    self.0 = rest;
                    if *byte == quote {
                        return Token::Quoted;
                    }
                }
                [] => return Token::Unterminated,
            }
        }
    }
}

impl<'t> Iterator for Tokens<'t> {
    type Item = Token<'t>;

    fn next(&mut self) -> Option<Token<'t>> {
        let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
        loop {
            match self.0 {
                [] => return None,
                // The server runs what these comments contain.
                [b'/', b'*', b'!', rest @ ..] | [b'/', b'*', b'M', b'!', rest @ ..] => {
                    self.0 = rest;
                    self.take_while(u8::is_ascii_digit);
                }
                [b'/', b'*', ..] => self.skip_past(b"*/"),
                [b'#', ..] | [b'-', b'-', ..=b' ', ..] => self.skip_past(b"\n"),
                [b'*', b'/', rest @ ..] | [..=b' ', rest @ ..] => self.0 = rest,
                [quote @ (b'\'' | b'"' | b'`'), rest @ ..] => {
                    self.0 = rest;
                    return Some(self.quoted(*quote));
                }
                [byte, ..] if is_in_word(byte) => return Some(Token::Word(self.take_while(is_in_word))),
                [byte, rest @ ..] => {
                    self.0 = rest;
                    return Some(Token::Symbol(*byte));
                }
            }
        }
    }
}

fn number(bytes: &[u8], at: usize, length: usize) -> Option<usize> {
    Some(bytes.get(at..at + length)?.iter().rev().fold(0, |value, byte| value << 8 | usize::from(*byte)))
}

fn event_size(event: &[u8]) -> usize {
    number(event, 9, 4).unwrap_or(0)
}

/// For the first bytes of a query event, returns the tokens of its statement, and whether some are missing.
fn statement(event: &[u8]) -> Option<(impl Iterator<Item = Token<'_>>, bool)> {
    let end = event_size(event).checked_sub(CHECKSUM_BYTES).filter(|_| event.get(4) == Some(&QUERY_EVENT))?;
    // The fixed part, the session's variables, and the database's name with a zero byte.
    let start = HEADER_BYTES + 13 + number(event, HEADER_BYTES + 11, 2)? + number(event, HEADER_BYTES + 8, 1)? + 1;
    let mut tokens = Tokens(event.get(start..end.min(event.len()))?).peekable();
    // MariaDB's `SET STATEMENT name = value FOR` may come first.
    if tokens.next_if(|token| token.is("set")).is_some() {
        tokens.find(|token| token.is("for"));
    }
    Some((tokens, event.len() < end))
}

/// If an event begins with `ALTER TABLE`, returns the tokens after the table's name, and whether it has `IGNORE`.
fn table_changes(event: &[u8]) -> Option<(impl Iterator<Item = Token<'_>>, bool)> {
    let mut tokens = statement(event)?.0.peekable();
    tokens.next_if(|token| token.is("alter"))?;
    let mut ignores_duplicates = false;
    while let Some(modifier) = tokens.next_if(|token| token.is_any(&["online", "ignore"])) {
        ignores_duplicates |= modifier.is("ignore");
    }
    tokens.next_if(|token| token.is("table"))?;
    tokens.find(|token| !token.is_any(&["if", "exists"]));
    if tokens.next_if_eq(&Token::Symbol(b'.')).is_some() {
        tokens.next();
    }
    Some((tokens, ignores_duplicates))
}

/// Finds the types in the definitions of columns, because `serial` can also be a name.
#[derive(Default)]
struct TypeFinder {
    /// How many names come before the next type.
    names: Option<u8>,
    /// The current clause is `ADD (a int, b int)`.
    is_in_list: bool,
}

impl TypeFinder {
    fn is_type(&mut self, token: Token, depth: u32) -> bool {
        let previous = self.names;
        self.is_in_list &= depth > 0;
        self.names = match (token, previous) {
            (Token::Symbol(b'('), Some(1)) if depth == 0 => {
                self.is_in_list = true;
                previous
            }
            (Token::Symbol(b','), _) if self.is_in_list && depth == 1 => Some(1),
            (Token::Symbol(b'.'), Some(names)) => Some(names.saturating_add(1)),
            (Token::Symbol(_), _) => None,
            _ if token.is("add") => Some(1),
            _ if token.is("change") => Some(2),
            (_, None) if token.is("modify") => Some(1),
            _ if token.is_any(&["column", "if", "not", "exists"]) => previous,
            _ if token.is_any(&NOT_COLUMNS) => None,
            _ => previous.and_then(|names| names.checked_sub(1)),
        };
        previous == Some(0)
    }
}

/// Whether an event begins with an `ALTER TABLE` whose result depends on the server, or on the order of the table's rows.
/// Without a primary key, that order differs between servers.
pub fn is_unrepeatable(event: &[u8]) -> bool {
    let Some((tokens, ignores_duplicates)) = table_changes(event) else { return false };
    let (mut tokens, mut types) = (tokens.peekable(), TypeFinder::default());
    // Only a new column fills the existing rows with its default.
    let (mut is_adding, mut is_default, mut depth) = (false, false, 0_u32);
    while let Some(token) = tokens.next() {
        let next = tokens.peek().copied();
        let is_before = |word: &str| next.is_some_and(|next| next.is(word));
        let is_type = types.is_type(token, depth);
        // The table's option has a number.
        let is_option = matches!(next, Some(Token::Symbol(b'=') | Token::Word([b'0'..=b'9', ..])));
        let is_call = matches!(token, Token::Word(_) | Token::Quoted) && next == Some(Token::Symbol(b'('));
        match token {
            Token::Symbol(b'(') => depth = depth.saturating_add(1),
            Token::Symbol(b')') => depth = depth.saturating_sub(1),
            Token::Symbol(b',') if depth == 0 => (is_adding, is_default) = (false, false),
            Token::Symbol(b',') if depth == 1 && types.is_in_list => is_default = false,
            Token::Unterminated => return true,
            _ if token.is("auto_increment") && !is_option => return true,
            _ if token.is("serial") && (is_type || is_before("default")) => return true,
            _ if token.is_any(&["unique", "primary"]) && ignores_duplicates => return true,
            _ if token.is("add") => is_adding = true,
            _ if token.is("default") => is_default = is_adding,
            _ if token.is_any(&AFTER_DEFAULT) => is_default = false,
            _ if !is_default => {}
            _ if token == Token::Symbol(b'@') || token.is_any(&SESSION_VALUES) => return true,
            _ if token.is_any(&["next", "previous"]) && is_before("value") => return true,
            _ if is_call && !token.is_any(&REPEATABLE_FUNCTIONS) => return true,
            _ => {}
        }
    }
    event.len() < event_size(event)
}

/// Follows the writes to a relay log, and finds what [`is_unrepeatable`]. A replica flushes that log after each event, so
/// an event's first bytes begin a write, but a long event takes several.
pub struct UnrepeatableFinder<const BYTES_MAX: usize> {
    /// The part of an `ALTER TABLE` that has been written.
    event: [u8; BYTES_MAX],
    filled: usize,
}

impl<const BYTES_MAX: usize> UnrepeatableFinder<BYTES_MAX> {
    pub const NEW: Self = Self { event: [0; BYTES_MAX], filled: 0 };

    /// Returns whether these bytes would complete such a statement, or belong to one that is too long to examine.
    pub fn advance(&mut self, bytes: &[u8]) -> bool {
        if self.filled >= event_size(&self.event) {
            self.filled = 0;
        }
        if self.filled == 0 && table_changes(bytes).is_none() {
            return false;
        }
        let start = core::mem::take(&mut self.filled);
        let Some(event) = self.event.get_mut(..start + bytes.len()) else { return true };
        event[start..].copy_from_slice(bytes);
        self.filled = event.len();
        event.len() >= event_size(event) && is_unrepeatable(event)
    }

    /// Takes back the last bytes, which haven't been written.
    pub fn rewind(&mut self, count: usize) {
        self.filled = self.filled.saturating_sub(count);
    }
}

fn changes_scheduled_event(event: &[u8]) -> bool {
    let Some((mut tokens, is_cut)) = statement(event) else { return false };
    let Some(verb) = tokens.next() else { return is_cut };
    let mut rest = tokens.take(TOKENS_BEFORE_EVENT_MAX).peekable();
    verb.is_any(&["create", "alter"])
        && rest.peek().is_some_and(|token| token.is_any(&["or", "definer", "event"]))
        && rest.any(|token| token.is("event"))
}

/// Follows the writes to a binary log, which begin and end anywhere, and finds `CREATE EVENT` and `ALTER EVENT`.
pub struct EventFinder {
    /// The first bytes of the current event.
    prefix: [u8; PREFIX_BYTES_MAX],
    filled: usize,
    /// How many bytes come before the next event.
    skipped: usize,
}

impl EventFinder {
    /// For a new file.
    pub const NEW: EventFinder = EventFinder { prefix: [0; PREFIX_BYTES_MAX], filled: 0, skipped: MAGIC_BYTES };

    fn prefix_bytes(&self) -> usize {
        let is_query = self.filled >= HEADER_BYTES && self.prefix[4] == QUERY_EVENT;
        if is_query { event_size(&self.prefix).clamp(HEADER_BYTES, PREFIX_BYTES_MAX) } else { HEADER_BYTES }
    }

    /// Returns whether these bytes complete the beginning of such a statement.
    pub fn advance(&mut self, mut bytes: &[u8]) -> bool {
        let mut has_found = false;
        while !bytes.is_empty() {
            let skipped = self.skipped.min(bytes.len());
            self.skipped -= skipped;
            let rest = &bytes[skipped..];
            let (taken, rest) = rest.split_at(rest.len().min(self.prefix_bytes() - self.filled));
            self.prefix[self.filled..][..taken.len()].copy_from_slice(taken);
            self.filled += taken.len();
            bytes = rest;
            if self.filled == self.prefix_bytes() {
                has_found |= changes_scheduled_event(&self.prefix[..self.filled]);
                self.skipped = event_size(&self.prefix).saturating_sub(self.filled);
                self.filled = 0;
            }
        }
        has_found
    }
}
