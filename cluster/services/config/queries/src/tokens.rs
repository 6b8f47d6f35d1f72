//! Splits a query into tokens.

use crate::QueryError;

#[derive(Clone, Debug, PartialEq)]
pub enum Token<'t> {
    /// A keyword, or a property with its dots.
    Word(&'t str),
    Text(String),
    Number(f64),
    Symbol(&'static str),
}

const SYMBOLS: [&str; 12] = ["<=", ">=", "<>", "!=", "<", ">", "=", "(", ")", ",", "*", ";"];

/// Reads a string after its opening quote. A doubled quote stands for one.
fn string(mut rest: &str, quote: char) -> Option<(String, &str)> {
    let mut text = String::new();
    loop {
        let (part, after) = rest.split_once(quote)?;
        text.push_str(part);
        let Some(after) = after.strip_prefix(quote) else { return Some((text, after)) };
        text.push(quote);
        rest = after;
    }
}

pub fn tokens(text: &str) -> Result<Vec<Token<'_>>, QueryError> {
    let (mut rest, mut all) = (text.trim_start_matches('\u{feff}').trim_start(), Vec::new());
    while let Some(first) = rest.chars().next() {
        let is_part = |c: char| c.is_alphanumeric() || "_.:-".contains(c);
        let (token, after) = if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            (Token::Symbol(symbol), &rest[symbol.len()..])
        } else if first == '\'' || first == '"' {
            let unclosed = || QueryError("A string has no closing quote.".to_owned());
            string(&rest[1..], first).map(|(text, after)| (Token::Text(text), after)).ok_or_else(unclosed)?
        } else if is_part(first) {
            let (word, after) = rest.split_at(rest.find(|c| !is_part(c)).unwrap_or(rest.len()));
            let invalid = || QueryError(format!("{word} is neither a property nor a number."));
            match first.is_alphabetic() {
                true => (Token::Word(word), after),
                false => (Token::Number(word.parse().map_err(|_| invalid())?), after),
            }
        } else {
            return Err(QueryError(format!("The character {first} is unexpected.")));
        };
        all.push(token);
        rest = after.trim_start();
    }
    Ok(all)
}
