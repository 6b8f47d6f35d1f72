//! A position in a policy's text, and the tokens that can follow it.

use crate::GuardError;
use breakwater_evaluation::{Budget, Limits};

/// A short pattern can compile to megabytes, and the policies of all rules stay in memory.
const PATTERNS: Limits = Limits::bytes(16 << 20);
const NESTING_MAX: usize = 32;

pub type Parsed<T> = Result<T, GuardError>;

pub struct Scanner<'t> {
    pub text: &'t str,
    pub at: usize,
    depth: usize,
    /// For compiling all of the policy's regular expressions.
    pub patterns: Budget,
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

impl<'t> Scanner<'t> {
    pub fn new(text: &'t str) -> Self {
        Scanner { text: text.trim_start_matches('\u{feff}'), at: 0, depth: 0, patterns: Budget::new(PATTERNS) }
    }

    /// Skips white space and comments, and returns the remaining text.
    pub fn rest(&mut self) -> &'t str {
        let mut rest = self.text[self.at..].trim_start();
        while rest.starts_with('#') {
            rest = rest.split_once('\n').map_or("", |(_, after)| after).trim_start();
        }
        self.at = self.text.len() - rest.len();
        rest
    }

    /// Returns the position of the next token.
    pub fn position(&mut self) -> usize {
        self.rest();
        self.at
    }

    pub fn error_at(&self, at: usize, message: impl Into<String>) -> GuardError {
        let before = &self.text[..at];
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        GuardError::Syntax { line: before.matches('\n').count() + 1, column, message: message.into() }
    }

    pub fn expected(&mut self, what: &str) -> GuardError {
        let at = self.position();
        self.error_at(at, format!("expected {what}"))
    }

    pub fn symbol(&mut self, symbol: &str) -> bool {
        let is_next = self.rest().starts_with(symbol);
        self.at += if is_next { symbol.len() } else { 0 };
        is_next
    }

    pub fn require(&mut self, symbol: &str) -> Parsed<()> {
        if self.symbol(symbol) { Ok(()) } else { Err(self.expected(&format!("'{symbol}'"))) }
    }

    pub fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'t str {
        let rest = self.rest();
        let length = rest.find(|c| !accepts(c)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    pub fn name(&mut self) -> Option<&'t str> {
        self.rest().starts_with(|c: char| c.is_ascii_alphabetic()).then(|| self.take_while(is_word_char))
    }

    pub fn required_name(&mut self) -> Parsed<String> {
        self.name().map(str::to_owned).ok_or_else(|| self.expected("a name"))
    }

    /// Keywords are in lower or in upper case. Mixed case, as in `Keys`, is a property's name.
    pub fn keyword(&mut self, word: &str) -> bool {
        let is_word = |name: &str| name == word || name == word.to_ascii_uppercase();
        self.attempt(|scanner| scanner.name().filter(|name| is_word(name))).is_some()
    }

    pub fn negation(&mut self) -> bool {
        self.keyword("not") || !self.rest().starts_with("!=") && self.symbol("!")
    }

    /// Returns to the current position if `read` returns None. Only for a few tokens, so that parsing stays linear.
    pub fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let start = self.position();
        let result = read(self);
        if result.is_none() {
            self.at = start;
        }
        result
    }

    /// Reads text between two `delimiter`s. A backslash escapes only the delimiter.
    pub fn delimited(&mut self, delimiter: char) -> Parsed<Option<String>> {
        let Some(mut rest) = self.rest().strip_prefix(delimiter) else { return Ok(None) };
        let mut text = String::new();
        while let Some((part, after)) = rest.split_once(delimiter) {
            let Some(part) = part.strip_suffix('\\') else {
                self.at = self.text.len() - after.len();
                return Ok(Some(text + part));
            };
            text.extend(part.chars().chain([delimiter]));
            rest = after;
        }
        Err(self.error_at(self.at, format!("the closing {delimiter} is missing")))
    }

    pub fn string(&mut self) -> Parsed<Option<String>> {
        let quote = if self.rest().starts_with('"') { '"' } else { '\'' };
        self.delimited(quote)
    }

    /// Call it when a bracket opens, and [`Self::leave`] when it closes.
    pub fn enter(&mut self) -> Parsed<()> {
        self.depth += 1;
        match self.depth <= NESTING_MAX {
            true => Ok(()),
            false => Err(self.error_at(self.at, format!("more than {NESTING_MAX} levels of nesting"))),
        }
    }

    pub fn leave(&mut self, bracket: &str) -> Parsed<()> {
        self.depth -= 1;
        self.require(bracket)
    }
}
