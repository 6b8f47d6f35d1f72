//! Parses literal values.

use crate::data::Data;
use crate::scanner::{Parsed, Scanner};
use breakwater_patterns::Pattern;
use std::ops::Bound;

/// Returns None if what follows isn't a literal.
pub fn literal(scanner: &mut Scanner<'_>) -> Parsed<Option<Data>> {
    let start = scanner.position();
    if let Some(text) = scanner.string()? {
        return Ok(Some(Data::Text(text)));
    }
    if let Some(text) = scanner.delimited('/')? {
        return match Pattern::new(&escape_braces(&text), &scanner.patterns) {
            Ok(pattern) => Ok(Some(Data::Regex(Box::new(pattern)))),
            Err(e) => Err(scanner.error_at(start, format!("invalid regular expression: {e}"))),
        };
    }
    if scanner.symbol("[") {
        return Ok(Some(Data::List(separated(scanner, "]", required)?)));
    }
    if scanner.symbol("{") {
        return Ok(Some(Data::Map(separated(scanner, "}", entry)?)));
    }
    if scanner.symbol("r[") {
        return range(scanner, Bound::Included).map(Some);
    }
    if scanner.symbol("r(") {
        return range(scanner, Bound::Excluded).map(Some);
    }
    let constant = scanner.attempt(|scanner| match scanner.name()? {
        "true" | "True" | "TRUE" => Some(Data::Bool(true)),
        "false" | "False" | "FALSE" => Some(Data::Bool(false)),
        "null" | "Null" | "NULL" => Some(Data::Null),
        _ => None,
    });
    if constant.is_some() { Ok(constant) } else { number(scanner) }
}

/// In Guard, a brace that begins no repetition is an ordinary character, as in `/{{resolve:/`. In Java it is an error.
fn escape_braces(pattern: &str) -> String {
    let mut escaped = String::new();
    // Whether the previous character begins an escape, or is a letter of one that takes braces, as in `\p{L}`.
    let (mut is_after_backslash, mut takes_braces) = (false, false);
    for (at, c) in pattern.char_indices() {
        let is_repetition = pattern[at + c.len_utf8()..].starts_with(|next: char| next.is_ascii_digit());
        if c == '{' && !is_after_backslash && !takes_braces && !is_repetition {
            escaped.push('\\');
        }
        escaped.push(c);
        takes_braces = is_after_backslash && "pPx".contains(c);
        is_after_backslash = !is_after_backslash && c == '\\';
    }
    escaped
}

fn required(scanner: &mut Scanner<'_>) -> Parsed<Data> {
    literal(scanner)?.ok_or_else(|| scanner.expected("a value"))
}

fn number(scanner: &mut Scanner<'_>) -> Parsed<Option<Data>> {
    let start = scanner.position();
    if !scanner.rest().starts_with(|c: char| c.is_ascii_digit() || c == '-') {
        return Ok(None);
    }
    let text = scanner.take_while(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    let float = || text.parse().ok().filter(|number: &f64| number.is_finite()).map(Data::Float);
    text.parse().ok().map(Data::Int).or_else(float).map(Some).ok_or_else(|| scanner.error_at(start, "invalid number"))
}

fn separated<T>(scanner: &mut Scanner<'_>, end: &str, read: fn(&mut Scanner<'_>) -> Parsed<T>) -> Parsed<Vec<T>> {
    scanner.enter()?;
    let mut all = Vec::new();
    while !scanner.rest().starts_with(end) {
        all.push(read(scanner)?);
        if !scanner.symbol(",") {
            break;
        }
    }
    scanner.leave(end).map(|()| all)
}

fn entry(scanner: &mut Scanner<'_>) -> Parsed<(Data, Data)> {
    let key = match scanner.string()? {
        Some(key) => key,
        None => match scanner.take_while(|c| c.is_alphanumeric() || c == '-' || c == '_') {
            "" => return Err(scanner.expected("a key")),
            key => key.to_owned(),
        },
    };
    scanner.require(":")?;
    Ok((Data::Text(key), required(scanner)?))
}

fn range(scanner: &mut Scanner<'_>, lower_bound: fn(Data) -> Bound<Data>) -> Parsed<Data> {
    let lower = lower_bound(range_limit(scanner)?);
    scanner.require(",")?;
    let upper = range_limit(scanner)?;
    if scanner.symbol(")") {
        return Ok(Data::Range(Box::new((lower, Bound::Excluded(upper)))));
    }
    scanner.require("]").map(|()| Data::Range(Box::new((lower, Bound::Included(upper)))))
}

fn range_limit(scanner: &mut Scanner<'_>) -> Parsed<Data> {
    let letter = |scanner: &mut Scanner<'_>| scanner.name().filter(|name| name.len() == 1).map(str::to_owned);
    let limit = number(scanner)?.or_else(|| scanner.attempt(letter).map(Data::Text));
    limit.ok_or_else(|| scanner.expected("a number or a letter"))
}
