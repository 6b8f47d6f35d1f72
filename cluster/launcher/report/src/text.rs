//! Turns bytes from outside into text that a terminal, XML and HTML can all hold, and formats numbers.

use std::fmt::Write;

const EXCERPT_CHARACTERS_MAX: usize = 240;
/// A shorter value, such as the 1 of `?page=1`, would match all over a response.
const SECRET_BYTES_MIN: usize = 4;
const HIDDEN: &str = "***";

/// XML forbids most of these, terminals interpret them, and the others reorder the text around them.
fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}')
}

/// One line, with control characters and invalid UTF-8 written as escapes.
#[must_use]
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match is_unprintable(c) {
                true => text.extend(c.escape_default()),
                false => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

/// The last step of each report.
pub(crate) fn printable_lines(document: &str) -> String {
    Vec::from_iter(document.split('\n').map(|line| printable(line.as_bytes()))).join("\n")
}

/// Values that the application may repeat in its responses, and that no report may contain.
#[derive(Default)]
pub struct Secrets(Vec<Vec<u8>>);

impl Secrets {
    pub fn add(&mut self, secret: &[u8]) {
        if secret.len() >= SECRET_BYTES_MIN {
            self.0.push(secret.to_vec());
        }
    }

    /// The beginning of a response.
    #[must_use]
    pub fn head(&self, bytes: &[u8]) -> String {
        let line = self.hide(bytes);
        match line.char_indices().nth(EXCERPT_CHARACTERS_MAX) {
            Some((end, _)) => format!("{}…", &line[..end]),
            None => line,
        }
    }

    /// The end of a program's output.
    #[must_use]
    pub fn tail(&self, bytes: &[u8]) -> String {
        let line = self.hide(bytes);
        match line.char_indices().nth_back(EXCERPT_CHARACTERS_MAX) {
            Some((start, _)) => format!("…{}", &line[start..]),
            None => line,
        }
    }

    /// Marks all matches before it replaces any, because secrets may overlap.
    fn hide(&self, bytes: &[u8]) -> String {
        let mut is_secret = vec![false; bytes.len()];
        for secret in &self.0 {
            for start in (0..bytes.len()).filter(|start| bytes[*start..].starts_with(secret)) {
                is_secret[start..start + secret.len()].fill(true);
            }
        }
        let mut visible = Vec::with_capacity(bytes.len());
        for (index, byte) in bytes.iter().enumerate() {
            if !is_secret[index] {
                visible.push(*byte);
            } else if index == 0 || !is_secret[index - 1] {
                visible.extend(HIDDEN.bytes());
            }
        }
        let words = visible.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        Vec::from_iter(words.map(|word| without_login(&printable(word)))).join(" ")
    }
}

/// Errors of database drivers often contain a URL with its password.
fn without_login(word: &str) -> String {
    let parts = word.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or_else(|| word.to_owned(), |(scheme, host)| format!("{scheme}://{HIDDEN}@{host}"))
}

/// As `4 ms`, `2.5 s` or `87 s`.
#[must_use]
pub fn seconds(value: f64) -> String {
    match value {
        ..0.0005 => "0 s".to_owned(),
        ..0.9995 => format!("{:.0} ms", value * 1e3),
        ..9.95 => format!("{} s", (value * 10.0).round() / 10.0),
        _ => format!("{value:.0} s"),
    }
}

/// As `1 request` or `3 requests`.
#[must_use]
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_bytes_become_escapes() {
        assert_eq!(printable(b"a\x1b[2J\0\n\xff\xc3\xa4\xef\xbf\xbf"), r"a\u{1b}[2J\u{0}\n\xffä\u{ffff}");
    }

    #[test]
    fn secrets_are_hidden_where_they_overlap_or_where_an_excerpt_ends() {
        let mut secrets = Secrets::default();
        for secret in ["abcdef", "defghi", "1"] {
            secrets.add(secret.as_bytes());
        }
        assert_eq!(secrets.head(b"1 abcdefghi\n to postgres://app:p@ss@db/shop"), "1 *** to postgres://***@db/shop");
        let filler = "ä".repeat(EXCERPT_CHARACTERS_MAX - 4);
        assert_eq!(secrets.head(format!("{filler}abcdef!!").as_bytes()), format!("{filler}***!…"));
        assert_eq!(secrets.tail(format!("!!!abcdef{filler}").as_bytes()), format!("…!!***{filler}"));
    }

    #[test]
    fn durations_have_two_or_three_digits() {
        assert_eq!([0.0, 0.0042, 0.9999, 2.54, 87.3].map(seconds), ["0 s", "4 ms", "1 s", "2.5 s", "87 s"]);
    }
}
