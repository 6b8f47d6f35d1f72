//! Redacts statements for audit events, so that they contain no values other than keys.

use crate::lexer::{Token, TokenKind, tokens, unquoted};

const REDACTED: &str = "***(Redacted)";

/// Returns the statement without comments, and with all values redacted except those that are compared with or stored
/// in a key attribute. `is_key` receives the table name and the attribute name. A statement that can't be tokenized is
/// redacted entirely.
pub fn redacted(text: &str, is_key: impl Fn(&str, &str) -> bool) -> String {
    let Ok(tokens) = tokens(text) else { return REDACTED.to_owned() };
    let table = table(text, &tokens);
    let is_key = |name: &str| table.as_deref().is_some_and(|table| is_key(table, name));
    let mut output = String::with_capacity(text.len());
    let mut depth = 0_usize;
    for (n, token) in tokens.iter().enumerate().filter(|(_, token)| token.kind != TokenKind::End) {
        if n > 0 && tokens[n - 1].end < token.start {
            output.push(' ');
        }
        match token.kind {
            TokenKind::Symbol("{") => depth += 1,
            TokenKind::Symbol("}") => depth = depth.saturating_sub(1),
            _ => {}
        }
        let before = |back: usize| n.checked_sub(back).map(|at| tokens[at]);
        let names_member = token.kind == TokenKind::Text && tokens[n + 1].kind == TokenKind::Symbol(":");
        let is_value = matches!(token.kind, TokenKind::Text | TokenKind::Number) && !names_member;
        if is_value && !of_key(text, [before(1), before(2), before(3)], depth, &is_key) {
            output.push_str(REDACTED);
        } else {
            output.push_str(&text[token.start..token.end]);
        }
    }
    output
}

/// Returns the name after the first FROM, INTO or UPDATE.
fn table(text: &str, tokens: &[Token]) -> Option<String> {
    let leads = |token: &Token| {
        let word = &text[token.start..token.end];
        token.kind == TokenKind::Word && ["FROM", "INTO", "UPDATE"].iter().any(|lead| word.eq_ignore_ascii_case(lead))
    };
    let name = tokens.get(tokens.iter().position(leads)? + 1)?;
    let word = &text[name.start..name.end];
    match name.kind {
        TokenKind::Word => Some(word.to_owned()),
        TokenKind::Quoted => Some(unquoted(word)),
        _ => None,
    }
}

/// Whether a value follows `key =`, or follows `'key':` in the outermost braces.
fn of_key(text: &str, before: [Option<Token>; 3], depth: usize, is_key: &impl Fn(&str) -> bool) -> bool {
    let [Some(operator), Some(name), further] = before else { return false };
    let word = &text[name.start..name.end];
    match (operator.kind, name.kind) {
        (TokenKind::Symbol("=" | "<" | "<=" | ">" | ">="), TokenKind::Word) if depth == 0 => {
            is_key(word) && further.is_none_or(|token| token.kind != TokenKind::Symbol("."))
        }
        (TokenKind::Symbol("=" | "<" | "<=" | ">" | ">="), TokenKind::Quoted) if depth == 0 => {
            is_key(&unquoted(word)) && further.is_none_or(|token| token.kind != TokenKind::Symbol("."))
        }
        (TokenKind::Symbol(":"), TokenKind::Text) => depth == 1 && is_key(&unquoted(word)),
        _ => false,
    }
}
