//! Turns users' text into words of HAProxy's configuration. Only letters and digits pass unchanged, so no text can end
//! a word or a line, or become a variable, an expression or an operator of a regular expression.

/// A name of a backend or a variable, from a generated id.
pub fn name(id: &str) -> String {
    id.chars().filter(char::is_ascii_alphanumeric).collect()
}

/// Both the configuration's parser and regular expressions read `\xHH` as one literal byte.
fn hex_escaped(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("\\x{byte:02x}") }
}

/// An unquoted word that HAProxy reads as `text`, or a part of a regular expression that matches it. A word can't hold
/// NUL, so that is left out.
pub fn literal(text: &str) -> String {
    text.bytes().filter(|byte| *byte != 0).map(hex_escaped).collect()
}

/// Percent-encodes what a request line or a header can't hold.
pub fn url(text: &str) -> String {
    const ENCODED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS.add(b' ');
    percent_encoding::utf8_percent_encode(text, ENCODED).to_string()
}

/// A part of a URL in an argument that HAProxy reads as a log format.
pub fn url_in_format(text: &str) -> String {
    literal(&url(text).replace('%', "%%"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Backslash {
    Literal,
    /// It makes the wildcard that follows a literal.
    Escapes,
}

/// A regular expression, for use in single quotes, that matches a pattern with the wildcards `*` and `?`. `any` is the
/// expression for one character. What precedes the last `*` matches at its first occurrence and is never tried again, so
/// no request can cause exponential backtracking.
pub fn wildcards(pattern: &str, any: &str, backslash: Backslash) -> String {
    let (mut segments, mut segment) = (Vec::new(), String::new());
    let mut bytes = pattern.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'*' => segments.push(std::mem::take(&mut segment)),
            b'?' => segment.push_str(any),
            b'\\' if backslash == Backslash::Escapes => {
                segment.push_str(&hex_escaped(bytes.next_if(|next| matches!(next, b'*' | b'?')).unwrap_or(byte)));
            }
            _ => segment.push_str(&hex_escaped(byte)),
        }
    }
    let Some((first, middle)) = segments.split_first() else { return segment };
    let middle: Vec<_> = middle.iter().map(|segment| format!("(?>{any}*?{segment})")).collect();
    format!("{first}{}{any}*{segment}", middle.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_letters_and_digits_pass_unchanged() {
        assert_eq!(literal("a1 \"'$\n#\\\0é"), r"a1\x20\x22\x27\x24\x0a\x23\x5c\xc3\xa9");
        assert_eq!(url_in_format("%[src]\r\n"), r"\x25\x25\x5bsrc\x5d\x25\x250D\x25\x250A");
        assert_eq!(name("0a\n) b"), "0ab");
    }

    #[test]
    fn wildcards_become_expressions_and_operators_do_not() {
        assert_eq!(wildcards("/a.b", ".", Backslash::Literal), r"\x2fa\x2eb");
        assert_eq!(wildcards("a*b?*c", ".", Backslash::Literal), "a(?>.*?b.).*c");
        assert_eq!(wildcards("*", "[^&]", Backslash::Literal), "[^&]*");
        assert_eq!(wildcards(r"a\*\b", ".", Backslash::Escapes), r"a\x2a\x5cb");
        assert_eq!(wildcards(r"a\*", ".", Backslash::Literal), r"a\x5c.*");
    }
}
