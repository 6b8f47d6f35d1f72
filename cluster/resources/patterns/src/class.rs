//! Sets of characters: ranges, Java's predefined classes, and case folding.

use crate::{Budget, PatternError};
pub use regex_syntax::hir::ClassUnicode as Class;
use regex_syntax::hir::{self, ClassUnicodeRange, HirKind};

/// The cost of looking up a property, and of copying its table.
const PROPERTY_STEPS: usize = 20_000;
pub const LINE_ENDS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Takes code points, and leaves out surrogates, which no value contains.
pub fn range(first: u32, last: u32) -> Class {
    let (first, last) = (char::from_u32(first).unwrap_or('\u{E000}'), char::from_u32(last).unwrap_or('\u{D7FF}'));
    Class::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

/// Takes the first and the last character of each range.
pub fn ranges(bounds: &str) -> Class {
    let bounds: Vec<char> = bounds.chars().collect();
    Class::new(bounds.chunks_exact(2).map(|pair| ClassUnicodeRange::new(pair[0], pair[1])))
}

pub fn negated(mut class: Class) -> Class {
    class.negate();
    class
}

pub fn contains(class: &Class, c: char) -> bool {
    let ranges = class.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
}

/// Returns the class of `\p{NAME}`. `is_unicode` is the flag `U`, without which POSIX's classes have only ASCII.
pub fn property(name: &str, is_unicode: bool, budget: &Budget) -> Result<Class, PatternError> {
    let (ascii, unicode) = match name.strip_prefix("Is").unwrap_or(name).to_ascii_lowercase().as_str() {
        "lower" | "javalowercase" => ("az", r"\p{Lowercase}"),
        "upper" | "javauppercase" => ("AZ", r"\p{Uppercase}"),
        "alpha" | "javaalphabetic" => ("AZaz", r"\p{Alphabetic}"),
        "digit" | "javadigit" => ("09", r"\p{Nd}"),
        "alnum" => ("09AZaz", r"[\p{Alphabetic}\p{Nd}]"),
        "word" => ("09AZ__az", r"\w"),
        "punct" => ("!/:@[`{~", r"\p{P}"),
        "graph" => ("!~", r"[^\s\p{Cc}\p{Cn}]"),
        "print" => (" ~", r"[^\p{Cc}\p{Cn}]"),
        "blank" => ("\t\t  ", r"[\t\p{Zs}]"),
        "cntrl" => ("\0\x1F\x7F\x7F", r"\p{Cc}"),
        "xdigit" => ("09AFaf", r"[\p{Nd}\p{Hex_Digit}]"),
        "space" | "javawhitespace" => ("\t\r  ", r"\s"),
        "javaletter" => ("", r"\p{L}"),
        "javaletterordigit" | "ld" => return unicode_table(r"[\p{L}\p{Nd}]", budget),
        "all" => return Ok(negated(Class::empty())),
        _ => return unicode_table(&format!(r"\p{{{name}}}"), budget),
    };
    match is_unicode || name.starts_with("Is") || name.starts_with("java") {
        true => unicode_table(unicode, budget),
        false => Ok(ranges(ascii)),
    }
}

fn unicode_table(pattern: &str, budget: &Budget) -> Result<Class, PatternError> {
    budget.charge(PROPERTY_STEPS)?;
    let unknown = PatternError::Invalid("unknown character property");
    match regex_syntax::parse(pattern).map_err(|_| unknown)?.into_kind() {
        HirKind::Class(hir::Class::Unicode(class)) => Ok(class),
        // A property of a single character.
        HirKind::Literal(literal) => Ok(ranges(&String::from_utf8_lossy(&literal.0).repeat(2))),
        _ => Err(unknown),
    }
}

/// Adds the other case of each letter. Without the flag `u`, Java folds only ASCII.
pub fn fold_case(class: &mut Class, is_unicode: bool, budget: &Budget) -> Result<(), PatternError> {
    let mut letters = class.clone();
    if !is_unicode {
        letters.intersect(&ranges("AZaz"));
    }
    budget.charge(letters.ranges().iter().map(ClassUnicodeRange::len).sum())?;
    letters.case_fold_simple();
    if !is_unicode {
        letters.intersect(&ranges("AZaz"));
    }
    class.union(&letters);
    Ok(())
}
