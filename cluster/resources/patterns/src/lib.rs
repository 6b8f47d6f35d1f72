//! Java's regular expressions, which users write as `AllowedPattern` in templates and in Parameter Store.
//!
//! The `regex` crate has neither look-around nor back references, and the crates that add them limit only backtracking,
//! not the work in between. This matcher charges all of its work to a [`Budget`]. Unless a pattern has back references,
//! it never tries an alternative twice at one position, so patterns such as `(a+)+b` take linear time.
//!
//! The syntax is that of `java.util.regex.Pattern`, without `\X`, `\N{…}`, `\b{g}` and Unicode blocks. `(?P<name>…)`
//! and `[[:alpha:]]` have their usual meaning, because earlier releases accepted them.
//!
//! This crate must not: do I/O. Start reading at [`Pattern`].

mod class;
mod compile;
mod parse;
mod run;

pub use breakwater_evaluation::Budget;

use breakwater_evaluation::Exceeded;

const PATTERN_BYTES_MAX: usize = 8 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("{0}")]
    Invalid(&'static str),
    /// The pattern is too large, or the budget is used up.
    #[error("the pattern is too complex")]
    TooComplex,
}

impl From<Exceeded> for PatternError {
    fn from(_: Exceeded) -> PatternError {
        PatternError::TooComplex
    }
}

/// Use one budget for all patterns of a request.
pub struct Pattern(compile::Program);

impl Pattern {
    pub fn new(text: &str, budget: &Budget) -> Result<Pattern, PatternError> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooComplex);
        }
        compile::compile(parse::parse(text, budget)?, budget).map(Pattern)
    }

    /// Whether the whole value matches, as with Java's `Matcher.matches`.
    pub fn matches(&self, value: &str, budget: &Budget) -> Result<bool, PatternError> {
        run::search(&self.0, value, true, budget)
    }

    /// Whether a part of the value matches, as with Java's `Matcher.find`.
    pub fn is_found_in(&self, value: &str, budget: &Budget) -> Result<bool, PatternError> {
        run::search(&self.0, value, false, budget)
    }
}
