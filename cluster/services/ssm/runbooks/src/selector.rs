//! JSONPath selectors. AWS uses the dialect of Java's JsonPath library, which is rewritten to RFC 9535 here.

mod matching;
mod syntax;

use crate::{EXPANDED_BYTES_MAX, Invalid};
use breakwater_evaluation::Budget;
use serde_json::Value;
use syntax::Path;

// The parser recurses with nesting, and the number of matches grows with descendant segments and unions.
const BYTES_MAX: usize = 512;
const NESTING_MAX: usize = 4;
const MULTIPLIERS_MAX: usize = 3;

#[derive(Clone, Debug)]
pub struct Selector {
    path: Path,
    /// Whether it ends in `.length()`.
    counts: bool,
}

impl Selector {
    pub fn parse(written: &str) -> Result<Selector, Invalid> {
        if written.len() > BYTES_MAX {
            return Err(Invalid(format!("A selector has at most {BYTES_MAX} characters.")));
        }
        let written = written.trim();
        let counted = written.strip_suffix(".length()").or_else(|| written.strip_suffix(".size()"));
        let standard = standardize(counted.unwrap_or(written))
            .ok_or_else(|| Invalid(format!("The selector {written} is too complex or calls a function.")))?;
        let path = Path::parse(&standard)
            .ok_or_else(|| Invalid(format!("The selector {written} is not a valid JSONPath.")))?;
        Ok(Selector { path, counts: counted.is_some() })
    }

    /// Returns the only match, or the list of several. Null counts as absent. Fails if the matches are too large, or
    /// take too long to find.
    pub fn select(&self, root: &Value, budget: &Budget) -> Result<Option<Value>, Invalid> {
        let mut matches = matching::matches(&self.path, root, budget)
            .map_err(|exceeded| Invalid(format!("The selector is too complex for this response: {exceeded}.")))?;
        matches.retain(|value| !value.is_null());
        let fits = |bytes: usize, value: &&Value| {
            Some(bytes + value.to_string().len()).filter(|sum| *sum <= EXPANDED_BYTES_MAX)
        };
        if !self.counts && matches.iter().try_fold(0, fits).is_none() {
            return Err(Invalid(format!("The selected values exceed {EXPANDED_BYTES_MAX} bytes.")));
        }
        Ok(match (self.counts, &matches[..]) {
            (true, [Value::Array(elements)]) => Some(elements.len().into()),
            (true, _) => Some(matches.len().into()),
            (false, []) => None,
            (false, [only]) => Some((*only).clone()),
            (false, _) => Some(matches.into_iter().cloned().collect()),
        })
    }
}

/// Adds a missing `$`, quotes names, and rewrites `.[0]` and `[]`. Returns None if the selector isn't supported.
fn standardize(written: &str) -> Option<String> {
    let rest = match written.strip_prefix('$') {
        Some(rest) => rest.to_owned(),
        None if written.starts_with(['.', '[']) => written.to_owned(),
        None => format!(".{written}"),
    };
    let (mut standard, mut depth, mut multipliers) = ("$".to_owned(), 0_usize, 0);
    let mut chars = rest.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\'' | '"' => {
                standard.push(c);
                while let Some(quoted) = chars.next() {
                    standard.push(quoted);
                    if quoted == '\\' {
                        standard.extend(chars.next());
                    } else if quoted == c {
                        break;
                    }
                }
            }
            '.' => {
                if chars.next_if_eq(&'.').is_some() {
                    multipliers += 1;
                    standard += "..";
                } else if depth > 0 {
                    standard.push('.');
                }
                if depth == 0 {
                    let name: String = std::iter::from_fn(|| chars.next_if(|c| !['.', '['].contains(c))).collect();
                    match name.as_str() {
                        "" => {}
                        "*" => standard += "[*]",
                        // Functions other than `length()` aren't supported.
                        _ if name.contains(['(', ')', ']']) => return None,
                        _ => standard += &format!("[{}]", Value::from(name)),
                    }
                }
            }
            '[' if chars.next_if_eq(&']').is_some() => standard += "[*]",
            _ => {
                match c {
                    '[' | '(' => depth += 1,
                    ']' | ')' => depth = depth.saturating_sub(1),
                    ',' | '$' => multipliers += 1,
                    _ => {}
                }
                standard.push(c);
            }
        }
        if depth > NESTING_MAX || multipliers > MULTIPLIERS_MAX {
            return None;
        }
    }
    Some(standard)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_dialect_of_runbooks_is_understood() {
        let tags = json!([{"Key": "a.b", "Value": "1"}, {"Key": "c", "Value": "2"}]);
        let root = json!({"Items": [{"Id": "x", "Tags": tags, "Size": 1.5}, {"Id": "y"}], "a-b:c": 7, "None": null});
        for (selector, expected) in [
            ("$.Items[0].Id", json!("x")),
            ("Items.[1].Id", json!("y")),
            ("$.Items..Id", json!(["x", "y"])),
            ("$.Items[].Id", json!(["x", "y"])),
            ("$.Items.*.Id", json!(["x", "y"])),
            ("$.Items[-1:].Id", json!("y")),
            ("$..Tags[?(@.Key == 'a.b')].Value", json!("1")),
            ("$.Items[?(@.Size > 1.25)].Id", json!("x")),
            ("$.a-b:c", json!(7)),
            ("$['a-b:c']", json!(7)),
            ("$.Items.length()", json!(2)),
            ("$.", root.clone()),
            ("$", root.clone()),
        ] {
            assert_eq!(
                Selector::parse(selector).unwrap().select(&root, &Budget::default()),
                Ok(Some(expected)),
                "{selector}"
            );
        }
        for selector in ["$.None", "$.Items[2]", "$.Other.Id"] {
            assert_eq!(Selector::parse(selector).unwrap().select(&root, &Budget::default()), Ok(None), "{selector}");
        }
    }

    #[test]
    fn a_filter_that_reads_the_response_again_runs_out_of_steps() {
        let root = json!({"Items": vec![json!({"a": {"b": 1, "c": 2}}); 100]});
        let budget = Budget::new(breakwater_evaluation::Limits::steps(100_000));
        let select = |selector| Selector::parse(selector).unwrap().select(&root, &budget);
        assert_eq!(select("$.Items[0:2].*[?$.*.*.*[?$.*.*.*]]"), Ok(Some(json!([1, 2, 1, 2]))));
        assert!(select("$.Items.*.*[?$.*.*.*[?$.*.*.*.none]]").unwrap_err().0.ends_with("it takes too many steps."));
    }

    #[test]
    fn invalid_and_costly_selectors_are_refused() {
        let long = "$.a".repeat(200);
        for selector in [
            "$.a[",
            "$..",
            "$.a.max()",
            "$[?@.* == 1]",
            "$[?1]",
            "$['a]",
            "$[1-]",
            "$..*..*..*..*",
            "$[*,*,*][*,*,*]",
            "$[?@[?@[?@[?@[?@]]]]]",
            &long,
        ] {
            assert!(Selector::parse(selector).is_err(), "{selector}");
        }
    }
}
