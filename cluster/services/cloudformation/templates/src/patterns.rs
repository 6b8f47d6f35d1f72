//! Matches `AllowedPattern` within a budget that all parameters of a template share.

use regex::bytes::RegexBuilder;

const PATTERN_BYTES_MAX: usize = 8 << 10;
/// Size limits of a compiled pattern. The `regex` crate doesn't report the size, so the first limit that fits stands for it.
const COMPILED_BYTES: [u64; 3] = [8 << 10, 128 << 10, 1 << 20];
/// The unit of work is one byte of a value matched against one byte of a compiled pattern. The budget covers the largest
/// pattern with the longest value, or thousands of ordinary ones.
const WORK_MAX: u64 = 5 << 30;
/// Compiling costs about as much as matching this many bytes.
const COMPILE_AS_BYTES: u64 = 64;
/// The work for each byte of a pattern whose classes are expanded to Unicode ranges, without and with case folding.
const UNICODE_WORK: u64 = 1 << 15;
const FOLDING_WORK: u64 = 1 << 21;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PatternError {
    Invalid,
    TooComplex,
}

#[derive(Default)]
pub(crate) struct Matcher {
    work: u64,
}

impl Matcher {
    /// Whether each of the values matches as a whole.
    pub fn matches(&mut self, pattern: &str, values: &[&str]) -> Result<bool, PatternError> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooComplex);
        }
        // ASCII classes are much smaller, and give the same result for ASCII values.
        let is_ascii = values.iter().all(|value| value.is_ascii());
        match is_ascii.then(|| self.attempt(pattern, values, false)) {
            None | Some(Err(PatternError::Invalid)) => self.attempt(pattern, values, true),
            Some(result) => result,
        }
    }

    fn attempt(&mut self, pattern: &str, values: &[&str], is_unicode: bool) -> Result<bool, PatternError> {
        let parsing = pattern.len() as u64
            * match is_unicode || has_flag(pattern, 'u') {
                true if has_flag(pattern, 'i') => FOLDING_WORK,
                true => UNICODE_WORK,
                false => 0,
            };
        let value_bytes: u64 = values.iter().map(|value| value.len() as u64 + 1).sum();
        for size in COMPILED_BYTES {
            self.charge(parsing + size * COMPILE_AS_BYTES)?;
            let mut builder = RegexBuilder::new(&format!("^(?:{pattern})$"));
            match builder.unicode(is_unicode).size_limit(size as usize).build() {
                Ok(regex) => {
                    self.charge(size * value_bytes)?;
                    return Ok(values.iter().all(|value| regex.is_match(value.as_bytes())));
                }
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(_) => return Err(PatternError::Invalid),
            }
        }
        Err(PatternError::TooComplex)
    }

    fn charge(&mut self, work: u64) -> Result<(), PatternError> {
        self.work += work;
        if self.work > WORK_MAX { Err(PatternError::TooComplex) } else { Ok(()) }
    }
}

/// Whether a group such as `(?i)` may set this flag.
fn has_flag(pattern: &str, flag: char) -> bool {
    // With the flag `x`, spaces and comments can stand between the parenthesis and the question mark.
    let groups = pattern.split('?').skip(1);
    groups.flat_map(|rest| rest.chars().take_while(char::is_ascii_alphabetic)).any(|letter| letter == flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_values() {
        let matches = |pattern: &str, value: &str| Matcher::default().matches(pattern, &[value]);
        assert_eq!(matches(r"\d+|x", "12"), Ok(true));
        assert_eq!(matches(r"\d+|x", "12x"), Ok(false));
        assert_eq!(matches(r"\p{L}{2}", "ab"), Ok(true));
        assert_eq!(matches("(?i).{2}ä", "öüÄ"), Ok(true));
        assert_eq!(matches("[^a]{1,4096}", &"b".repeat(4_096)), Ok(true));
        assert_eq!(matches("(", ""), Err(PatternError::Invalid));
    }

    #[test]
    fn all_patterns_share_one_budget() {
        let (mut matcher, value) = (Matcher::default(), "a".repeat(4_096));
        assert_eq!(matcher.matches("a{1,8000}", &[&value]), Ok(true));
        assert_eq!(matcher.matches("a{1,8000}", &[&value]), Err(PatternError::TooComplex));
        for pattern in ["(a{1000}){1000}".to_owned(), "a".repeat(9_000), r"(?i)\p{Any}".repeat(700)] {
            assert_eq!(Matcher::default().matches(&pattern, &["a"]), Err(PatternError::TooComplex));
        }
        let mut matcher = Matcher::default();
        assert!((0..200).all(|_| matcher.matches(r"[\w+=,.@-]{1,128}", &[&value[..128]]) == Ok(true)));
    }
}
