//! The `Filters` of Describe operations, evaluated on the descriptions that they return.

mod paths;

use crate::errors::invalid_value;
use breakwater_aws::AwsError;
use paths::Path;
use serde::Deserialize;
use serde_json::Value;

const FILTERS_MAX: usize = 50;
const VALUES_MAX: usize = 200;
const VALUE_CHARS_MAX: usize = 255;

/// A member of a description that has further members for filters. It is removed from the response.
pub const FILTERS_ONLY: &str = "FiltersOnly";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub values: Vec<String>,
}

enum Subject<'a> {
    Path(Path),
    /// A time, which filters match as `2025-01-31T12:00:00.000Z`.
    Time(Path),
    Tag(&'a str),
    TagKey,
    TagValue,
}

enum Symbol {
    Literal(char),
    AnyOne,
    AnyMany,
}

/// A description must match every filter, each with any of its values.
pub struct Filters<'a>(Vec<(Subject<'a>, Vec<Vec<Symbol>>)>);

impl<'a> Filters<'a> {
    pub fn new(operation: &str, filters: &'a [Filter]) -> Result<Filters<'a>, AwsError> {
        let values = || filters.iter().flat_map(|filter| &filter.values);
        if filters.len() > FILTERS_MAX || values().count() > VALUES_MAX {
            let message = format!("A request has at most {FILTERS_MAX} filters and {VALUES_MAX} filter values.");
            return Err(AwsError::client("FilterLimitExceeded", message));
        }
        if values().any(|value| value.chars().count() > VALUE_CHARS_MAX) {
            let message = format!("The maximum length for a filter value is {VALUE_CHARS_MAX} characters");
            return Err(AwsError::client("FilterLimitExceeded", message));
        }
        let compile = |filter: &'a Filter| {
            let path = Path::of(operation, &filter.name);
            let path = path.map(if filter.name.ends_with("-time") { Subject::Time } else { Subject::Path });
            let subject = path.or_else(|| match filter.name.as_str() {
                "tag-key" => Some(Subject::TagKey),
                "tag-value" => Some(Subject::TagValue),
                name => name.strip_prefix("tag:").map(Subject::Tag),
            });
            let name: String = filter.name.chars().take(VALUE_CHARS_MAX).collect();
            let subject = subject.ok_or_else(|| invalid_value(format!("The filter '{name}' is invalid")))?;
            Ok((subject, filter.values.iter().map(|value| parse(value)).collect()))
        };
        filters.iter().map(compile).collect::<Result<_, _>>().map(Filters)
    }

    pub fn accept(&self, description: &Value) -> bool {
        self.0.iter().all(|(subject, patterns)| {
            let matches_text = |text: &str| patterns.iter().any(|pattern| matches(pattern, text));
            let matches_value = |value: &Value| match value {
                Value::String(text) => matches_text(text),
                Value::Bool(_) | Value::Number(_) => matches_text(&value.to_string()),
                Value::Null | Value::Array(_) | Value::Object(_) => false,
            };
            [description, &description[FILTERS_ONLY]].into_iter().any(|members| {
                let mut tags = ["Tags", "TagSet"].into_iter().filter_map(|name| members[name].as_array()).flatten();
                match subject {
                    Subject::Path(path) => path.any(members, &mut |value| matches_value(value)),
                    Subject::Time(path) => path.any(members, &mut |value| {
                        value.as_f64().is_some_and(|seconds| matches_text(&time_text(seconds)))
                    }),
                    Subject::Tag(key) => tags.any(|tag| tag["Key"] == *key && matches_value(&tag["Value"])),
                    Subject::TagKey => tags.any(|tag| matches_value(&tag["Key"])),
                    Subject::TagValue => tags.any(|tag| matches_value(&tag["Value"])),
                }
            })
        })
    }
}

fn time_text(unix_s: f64) -> String {
    let unix_ms = (unix_s * 1_000.0).round() as i64;
    breakwater_types::rfc3339(unix_ms / 1_000).replace('Z', &format!(".{:03}Z", unix_ms % 1_000))
}

/// `*` and `?` are wildcards unless a backslash precedes them.
fn parse(value: &str) -> Vec<Symbol> {
    let (mut symbols, mut characters) = (Vec::new(), value.chars());
    while let Some(character) = characters.next() {
        symbols.push(match character {
            '*' => Symbol::AnyMany,
            '?' => Symbol::AnyOne,
            '\\' => Symbol::Literal(characters.next().unwrap_or('\\')),
            literal => Symbol::Literal(literal),
        });
    }
    symbols
}

/// Only the last `*` is retried, so the work is at most the product of both lengths.
fn matches(mut pattern: &[Symbol], text: &str) -> bool {
    let (mut text, mut retry) = (text.chars(), None);
    loop {
        if let [Symbol::AnyMany, rest @ ..] = pattern {
            (pattern, retry) = (rest, Some((rest, text.clone())));
            continue;
        }
        match (pattern, text.next()) {
            (_, None) => return pattern.is_empty(),
            ([Symbol::AnyOne, rest @ ..], Some(_)) => pattern = rest,
            ([Symbol::Literal(expected), rest @ ..], Some(actual)) if *expected == actual => pattern = rest,
            _ => {
                let Some((after_wildcard, start)) = &mut retry else { return false };
                start.next();
                (pattern, text) = (after_wildcard, start.clone());
            }
        }
    }
}

/// A target of `tests/fuzz`: a filter's value and a text, on two lines. A value that matches still does between `*`s.
pub fn fuzz_ec2_filter(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (value, text) = text.split_once('\n').unwrap_or((&text, ""));
    if value.len() <= VALUE_CHARS_MAX && !value.ends_with('\\') && matches(&parse(value), text) {
        assert!(matches(&parse(&format!("*{value}*")), &format!("a{text}z")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};
    use serde_json::json;

    fn reference(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|skipped| reference(rest, &text[skipped..])),
            ([symbol, rest @ ..], [first, others @ ..]) => [b'?', *first].contains(symbol) && reference(rest, others),
            (_, []) => false,
        }
    }

    #[test]
    fn wildcards_agree_with_a_recursive_matcher() {
        let mut random = rand::rngs::StdRng::seed_from_u64(34);
        let mut word = |alphabet: &[u8]| -> String {
            (0..random.random_range(0..7))
                .map(|_| char::from(alphabet[random.random_range(0..alphabet.len())]))
                .collect()
        };
        for _ in 0..20_000 {
            let (pattern, text) = (word(b"ab*?"), word(b"ab"));
            assert_eq!(
                matches(&parse(&pattern), &text),
                reference(pattern.as_bytes(), text.as_bytes()),
                "{pattern} {text}"
            );
        }
        assert!(matches(&parse(r"a\*ü"), "a*ü") && !matches(&parse(r"a\*"), "ab"));
    }

    #[test]
    fn all_filters_must_match_with_any_of_their_values() {
        let volume =
            json!({"Size": 8, "Attachments": [{"InstanceId": "i-1"}], "Tags": [{"Key": "team", "Value": "shop"}]});
        let accepts = |filters: Value| {
            let filters: Vec<Filter> = serde_json::from_value(filters).unwrap();
            Filters::new("DescribeVolumes", &filters).map(|filters| filters.accept(&volume))
        };
        let filter = |name: &str, values: &[&str]| json!({"Name": name, "Values": values});
        assert!(
            accepts(json!([
                filter("size", &["4", "8"]),
                filter("attachment.instance-id", &["i-*"]),
                filter("tag:team", &["shop"])
            ]))
            .unwrap()
        );
        assert!(!accepts(json!([filter("size", &["8"]), filter("tag-key", &["owner"])])).unwrap());
        assert_eq!(accepts(json!([filter("colour", &["red"])])).unwrap_err().code, "InvalidParameterValue");
    }
}
