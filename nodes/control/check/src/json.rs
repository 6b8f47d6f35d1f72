//! Reads large JSON documents piece by piece. A parsed value can take seventy times the memory of its text.

use anyhow::{Result, ensure};
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

/// So many values take about 150 MB.
const VALUES_MAX: usize = 1_000_000;

/// Parses text unless it has too many values.
pub fn parse(text: &str) -> Result<Value> {
    let (mut count, mut is_quoted, mut is_escaped) = (0, false, false);
    for byte in text.bytes() {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        count += usize::from(!is_quoted && matches!(byte, b',' | b'[' | b'{'));
    }
    ensure!(count <= VALUES_MAX, "it has more than {VALUES_MAX} values");
    Ok(serde_json::from_str(text)?)
}

/// Returns the text of each value that follows an opening bracket or brace. The names of members count as values.
fn values(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let text = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let mut stream = Deserializer::from_str(text).into_iter::<IgnoredAny>();
        stream.next()?.ok()?;
        let (value, after) = text.split_at_checked(stream.byte_offset())?;
        rest = after;
        Some(value)
    })
}

/// Returns the text of each element of a valid array, and nothing for another value.
pub fn elements(text: &str) -> impl Iterator<Item = &str> {
    values(text.strip_prefix('[').unwrap_or_default())
}

/// Returns the text of these members of an object. There are none if the text isn't a valid JSON object.
pub fn members<'t, const N: usize>(text: &'t str, names: [&str; N]) -> [Option<&'t str>; N] {
    let contents = text.trim_start().strip_prefix('{').filter(|_| serde_json::from_str::<IgnoredAny>(text).is_ok());
    let (mut members, mut parts) = ([None; N], values(contents.unwrap_or_default()));
    while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
        if let Some(index) = names.iter().position(|other| *other == name.trim_matches('"')) {
            members[index] = Some(value);
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_split_without_parsing_its_values() {
        let text = r#" {"a": 1, "b" : [ {"a": "]\""}, null,2.5], "c": true} "#;
        let [a, b, c, d] = members(text, ["a", "b", "c", "d"]);
        assert_eq!((a, c, d), (Some("1"), Some("true"), None));
        assert_eq!(Vec::from_iter(elements(b.unwrap())), [r#"{"a": "]\""}"#, "null", "2.5"]);
        assert_eq!(members(r#"{"a": 1, "b": ["#, ["a"]), [None]);
    }

    #[test]
    fn too_many_values_are_refused_but_not_commas_in_a_string() {
        let zeros = "0,".repeat(VALUES_MAX);
        assert!(parse(&format!(r#"["\\",{zeros}0]"#)).is_err());
        assert!(parse(&format!(r#"["\"{zeros}"]"#)).is_ok());
    }
}
