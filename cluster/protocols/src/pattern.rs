//! The patterns of AWS's models. These Java regular expressions are translated for `regex`, which matches in linear
//! time.
//!
//! Back references and look-around are unsupported, except for a leading negative look-ahead. An unsupported pattern
//! matches everything.

use regex::Regex;
use std::fmt::Write as _;
use std::iter::Peekable;
use std::str::Chars;
use std::sync::OnceLock;

/// A pattern, compiled when it is first needed.
pub struct Pattern {
    text: Box<str>,
    matcher: OnceLock<Option<Matcher>>,
}

struct Matcher {
    whole: Regex,
    /// The leading negative look-ahead, if any: the text must not start with a match of it.
    not_at_start: Option<Regex>,
}

impl std::fmt::Debug for Pattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text.fmt(f)
    }
}

impl Pattern {
    pub(crate) fn new(text: Box<str>) -> Pattern {
        Pattern { text, matcher: OnceLock::new() }
    }

    /// The pattern as written in the model.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    fn matcher(&self) -> Option<&Matcher> {
        self.matcher.get_or_init(|| Matcher::new(&self.text)).as_ref()
    }

    /// Whether the pattern could be translated.
    pub fn is_supported(&self) -> bool {
        self.matcher().is_some()
    }

    /// Whether it matches the whole text.
    pub fn matches(&self, text: &str) -> bool {
        self.matcher().is_none_or(|matcher| {
            matcher.whole.is_match(text) && !matcher.not_at_start.as_ref().is_some_and(|not| not.is_match(text))
        })
    }
}

impl Matcher {
    fn new(pattern: &str) -> Option<Matcher> {
        let (not_at_start, rest) = match negative_look_ahead(pattern) {
            Some((inner, rest)) => (Some(Regex::new(&format!(r"\A(?:{})", converted(inner)?)).ok()?), rest),
            None => (None, pattern),
        };
        let whole = Regex::new(&format!(r"\A(?:{})\z", converted(rest)?)).ok()?;
        Some(Matcher { whole, not_at_start })
    }
}

/// Splits `^(?!INNER)REST`, provided that REST has no top-level alternative that escapes the look-ahead.
fn negative_look_ahead(pattern: &str) -> Option<(&str, &str)> {
    let inner = pattern.strip_prefix('^').unwrap_or(pattern).strip_prefix("(?!")?;
    let (mut depth, mut in_class, mut escaped) = (1, false, false);
    let mut end = None;
    for (at, c) in inner.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '[' => in_class = true,
            ']' => in_class = false,
            '(' if !in_class => depth += 1,
            ')' if !in_class => depth -= 1,
            '|' if depth == 0 => return None,
            _ => {}
        }
        if depth == 0 && end.is_none() {
            end = Some(at);
        }
    }
    let end = end?;
    Some((&inner[..end], &inner[end + 1..]))
}

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t\n\x0B\x0C\r\x20";
const NO_LINE_END: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// Translates a Java pattern. Returns None if `regex` cannot express it.
fn converted(pattern: &str) -> Option<String> {
    let mut out = String::with_capacity(pattern.len() + 16);
    let (dot, pattern) = match pattern.strip_prefix("(?s)") {
        Some(rest) => ("(?s:.)", rest),
        None => (NO_LINE_END, pattern),
    };
    let mut chars = pattern.chars().peekable();
    let mut classes = 0;
    // Whether the previous character was a hyphen in a class. `regex` reads two hyphens as an operator.
    let mut hyphen = false;
    while let Some(c) = chars.next() {
        let after_hyphen = std::mem::take(&mut hyphen);
        match c {
            '\\' => escape(&mut chars, classes > 0, &mut out)?,
            '[' => {
                classes += 1;
                out.push(c);
                if chars.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
            }
            ']' if classes > 0 => {
                classes -= 1;
                out.push(c);
            }
            '-' if classes > 0 && !after_hyphen => {
                hyphen = true;
                out.push(c);
            }
            '&' if classes > 0 => out.push(c),
            c if classes > 0 && c.is_ascii_punctuation() => out.extend(['\\', c]),
            '.' if classes == 0 => out.push_str(dot),
            '(' if classes == 0 && chars.next_if_eq(&'?').is_some() => match chars.next()? {
                ':' => out.push_str("(?:"),
                // Java's `(?i)` applies to ASCII letters only.
                'i' if chars.next() == Some(')') => out.push_str("(?i-u)"),
                _ => return None,
            },
            c => out.push(c),
        }
    }
    Some(out)
}

/// Translates the escape sequence that follows a backslash.
fn escape(chars: &mut Peekable<Chars<'_>>, in_class: bool, out: &mut String) -> Option<()> {
    let class = |out: &mut String, set: &str, negated: bool| {
        let _ = match (in_class, negated) {
            (true, false) => write!(out, "{set}"),
            (_, true) => write!(out, "[^{set}]"),
            (false, false) => write!(out, "[{set}]"),
        };
    };
    match chars.next()? {
        'd' => class(out, DIGIT, false),
        'D' => class(out, DIGIT, true),
        'w' => class(out, WORD, false),
        'W' => class(out, WORD, true),
        's' => class(out, SPACE, false),
        'S' => class(out, SPACE, true),
        'b' if !in_class => out.push_str(r"(?-u:\b)"),
        c @ ('n' | 'r' | 't' | 'f') => out.extend(['\\', c]),
        'u' => literal(unit(chars, 4)?, chars, out)?,
        'x' => literal(unit(chars, 2)?, chars, out)?,
        'p' => {
            let name: String = chars.skip_while(|c| *c == '{').take_while(|c| *c != '}').collect();
            match &*name {
                "Print" => class(out, r"\x20-\x7E", false),
                "ASCII" => class(out, r"\x00-\x7F", false),
                "Alnum" => class(out, "0-9A-Za-z", false),
                name => write!(out, r"\p{{{name}}}").ok()?,
            }
        }
        c if c.is_ascii_alphanumeric() => return None,
        c if c.is_ascii() => out.extend(['\\', c]),
        c => out.push(c),
    }
    Some(())
}

/// Reads a number of `digits` hexadecimal digits.
fn unit(chars: &mut Peekable<Chars<'_>>, digits: usize) -> Option<u32> {
    (0..digits).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?))
}

/// Writes a UTF-16 code unit, reading the second half of a surrogate pair if needed.
fn literal(first: u32, chars: &mut Peekable<Chars<'_>>, out: &mut String) -> Option<()> {
    let code = if (0xD800..0xDC00).contains(&first) {
        if (chars.next()?, chars.next()?) != ('\\', 'u') {
            return None;
        }
        let second = unit(chars, 4)?.checked_sub(0xDC00)?;
        0x10000 + ((first - 0xD800) << 10) + second
    } else {
        first
    };
    write!(out, r"\x{{{code:x}}}").ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text.into())
    }

    #[test]
    fn patterns_match_as_in_java() {
        for (text, matching, not) in [
            (r"[\w+=,.@-]*", &["", "a.b@c-d"][..], &["a:b", "é", "a\n"][..]),
            (r"^[a-z]+$", &["ab"], &["", "aB", "ab\n"]),
            (r"arn:.*|\d{12}", &["arn:x", "123456789012"], &["arn:x\ny", "١23456789012", "x arn:"]),
            (r"[\u0020-\uD7FF\uE000-\uFFFD\uD800\uDC00-\uDBFF\uDFFF\t]*", &["a\t😀"], &["\n", "\u{FFFF}"]),
            (r"[\p{L}\p{Z}\p{N}_.:/=+\-@]+", &["é 1_"], &["R&D", ""]),
            (r"(?s).*", &["a\nb"], &[]),
            (r"\p{Print}+", &["a b"], &["é", "\t"]),
            (r"(?i)all|[0-9]{12}", &["ALL", "aLl"], &["al"]),
            (r"[+--]", &["+", ",", "-"], &["."]),
            (r"[a-z--.]+", &["a-."], &["/"]),
            (r"[^\S]", &[" "], &["a"]),
            (r"^(?!\s*$).+", &["a", " a"], &["", "  "]),
        ] {
            let pattern = pattern(text);
            assert!(pattern.is_supported(), "{text}");
            for fits in matching {
                assert!(pattern.matches(fits), "{text} matches {fits:?}");
            }
            for other in not {
                assert!(!pattern.matches(other), "{text} doesn't match {other:?}");
            }
        }
    }
}
