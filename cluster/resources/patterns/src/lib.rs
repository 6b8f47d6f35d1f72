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

const PATTERN_BYTES_MAX: usize = 8 << 10;
const STEPS_MAX: usize = 20_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("{0}")]
    Invalid(&'static str),
    /// The pattern is too large, or the budget is used up.
    #[error("the pattern is too complex")]
    TooComplex,
}

/// The work that compiling and matching have done so far. Use one for all patterns of a request.
#[derive(Debug, Default)]
pub struct Budget {
    steps: usize,
}

impl Budget {
    fn charge(&mut self, steps: usize) -> Result<(), PatternError> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > STEPS_MAX { Err(PatternError::TooComplex) } else { Ok(()) }
    }
}

pub struct Pattern(compile::Program);

impl Pattern {
    pub fn new(text: &str, budget: &mut Budget) -> Result<Pattern, PatternError> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooComplex);
        }
        compile::compile(parse::parse(text, budget)?, budget).map(Pattern)
    }

    /// Whether the whole value matches, as with Java's `Matcher.matches`.
    pub fn matches(&self, value: &str, budget: &mut Budget) -> Result<bool, PatternError> {
        run::search(&self.0, value, true, budget)
    }

    /// Whether a part of the value matches, as with Java's `Matcher.find`.
    pub fn is_found_in(&self, value: &str, budget: &mut Budget) -> Result<bool, PatternError> {
        run::search(&self.0, value, false, budget)
    }
}
