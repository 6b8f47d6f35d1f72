//! The policy of an upload form: <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html>.
//!
//! The limit on a form's fields bounds its size, and serde_json its depth.

use super::form::Fields;
use breakwater_aws::AwsError;
use serde_json::Value;
use std::ops::RangeInclusive;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The fields that need no condition, besides those that begin with `x-ignore-`.
const EXEMPT_FIELDS: &[&str] = &["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

enum Test {
    Equals,
    StartsWith,
    /// A size range whose bounds aren't numbers, or a field without its `$`. AWS accepts it, and nothing satisfies it.
    Never,
}

struct Condition {
    test: Test,
    /// In lower case.
    field: String,
    value: String,
    /// As errors quote it.
    text: String,
}

pub struct Policy {
    expires_unix_ms: i128,
    conditions: Vec<Condition>,
    /// The allowed sizes of the file, in bytes.
    pub sizes: RangeInclusive<u64>,
}

pub fn invalid(problem: &str) -> AwsError {
    AwsError::client("InvalidPolicyDocument", format!("Invalid Policy: {problem}"))
}

fn violated(problem: &str) -> AwsError {
    AwsError::new("AccessDenied", 403, format!("Invalid according to Policy: {problem}"))
}

/// Removes AWS's extensions of JSON: trailing commas, and the escapes `\$` and `\v`.
fn standard_json(document: &str) -> String {
    let mut json = String::with_capacity(document.len());
    let (mut chars, mut in_string) = (document.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            '\\' if in_string => match chars.next() {
                Some('$') => json.push('$'),
                Some('v') => json.push_str("\\u000b"),
                other => json.extend(std::iter::once(c).chain(other)),
            },
            ',' if !in_string && chars.as_str().trim_start().starts_with([']', '}']) => {}
            _ => {
                in_string ^= c == '"';
                json.push(c);
            }
        }
    }
    json
}

fn quote(items: &[Value]) -> String {
    format!("[{}]", items.iter().map(Value::to_string).collect::<Vec<_>>().join(", "))
}

impl Condition {
    fn holds(&self, fields: &Fields) -> bool {
        let sent = fields.get(&self.field).map_or("", String::as_str);
        match self.test {
            Test::Equals => sent == self.value,
            // Browsers use the last type of a list, so each must match.
            Test::StartsWith if self.field == "content-type" => {
                sent.split(',').all(|kind| kind.trim_start().starts_with(&self.value))
            }
            Test::StartsWith => sent.starts_with(&self.value),
            Test::Never => false,
        }
    }
}

impl Policy {
    pub fn parse(document: &[u8]) -> Result<Policy, AwsError> {
        let json = std::str::from_utf8(document).ok().and_then(|text| serde_json::from_str(&standard_json(text)).ok());
        let Some(Value::Object(members)) = json else { return Err(invalid("Invalid JSON.")) };
        if let Some(name) = members.keys().find(|name| !["expiration", "conditions"].contains(&name.as_str())) {
            return Err(invalid(&format!("Unexpected: '{name}'")));
        }
        let expiration = members.get("expiration").and_then(Value::as_str);
        let expiration = expiration.ok_or_else(|| invalid("Policy missing expiration."))?;
        let expires = OffsetDateTime::parse(expiration, &Rfc3339).ok().filter(|_| !expiration.contains(' '));
        let expires = expires.ok_or_else(|| invalid(&format!("Invalid 'expiration' value: '{expiration}'")))?;
        let conditions = members.get("conditions").and_then(Value::as_array);
        let expires_unix_ms = expires.unix_timestamp_nanos() / 1_000_000;
        let mut policy = Policy { expires_unix_ms, conditions: Vec::new(), sizes: 0..=u64::MAX };
        for condition in conditions.ok_or_else(|| invalid("Policy missing conditions."))? {
            match condition {
                Value::Array(items) => policy.add(items)?,
                Value::Object(simple) => match (simple.iter().next(), simple.len()) {
                    (Some((name, value)), 1) => policy.add(&["eq".into(), format!("${name}").into(), value.clone()])?,
                    _ => {
                        let problem = "Simple-Conditions must have exactly one property specified.";
                        return Err(invalid(&format!("Invalid Simple-Condition: {problem}")));
                    }
                },
                _ => return Err(invalid("Invalid condition test: must be a List or Object.")),
            }
        }
        Ok(policy)
    }

    fn add(&mut self, items: &[Value]) -> Result<(), AwsError> {
        let [Value::String(operator), first, second] = items else {
            return Err(invalid(&format!("Invalid Condition: wrong number of arguments in {}.", quote(items))));
        };
        let never = Condition { test: Test::Never, field: String::new(), value: String::new(), text: quote(items) };
        let test = match operator.to_ascii_lowercase().as_str() {
            "eq" => Test::Equals,
            "starts-with" => Test::StartsWith,
            "content-length-range" => {
                let number = |bound: &Value| bound.as_i64().or_else(|| bound.as_str()?.parse().ok()).map(u64::try_from);
                match (number(first), number(second)) {
                    (Some(Ok(min)), Some(Ok(max))) => {
                        self.sizes = min.max(*self.sizes.start())..=max.min(*self.sizes.end());
                    }
                    (Some(_), Some(_)) => return Err(invalid("Invalid content-length-range: a bound is negative.")),
                    _ => self.conditions.push(never),
                }
                return Ok(());
            }
            _ => return Err(invalid(&format!("Invalid Condition: unknown operation '{operator}'."))),
        };
        let (Value::String(field), Value::String(value)) = (first, second) else {
            return Err(invalid(&format!("Invalid Condition: the arguments of {} must be strings.", never.text)));
        };
        self.conditions.push(match field.strip_prefix('$') {
            Some(field) => Condition { test, field: field.to_ascii_lowercase(), value: value.clone(), ..never },
            None => never,
        });
        Ok(())
    }

    /// Checks everything but the file's size. `fields` must include `bucket`.
    pub fn check(&self, fields: &Fields, now_unix_ms: i64) -> Result<(), AwsError> {
        if i128::from(now_unix_ms) > self.expires_unix_ms {
            return Err(violated("Policy expired."));
        }
        if let Some(failed) = self.conditions.iter().find(|condition| !condition.holds(fields)) {
            return Err(violated(&format!("Policy Condition failed: {}", failed.text)));
        }
        let is_exempt = |name: &str| EXEMPT_FIELDS.contains(&name) || name.starts_with("x-ignore-");
        let is_extra = |name: &&str| !is_exempt(name) && !self.conditions.iter().any(|one| one.field == *name);
        let extra: Vec<&str> = fields.keys().map(String::as_str).filter(is_extra).collect();
        if extra.is_empty() { Ok(()) } else { Err(violated(&format!("Extra input fields: {}", extra.join(", ")))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(conditions: &str) -> Result<Policy, AwsError> {
        Policy::parse(
            format!(r#"{{"expiration": "1970-01-01T00:00:01.000Z", "conditions": [{conditions}]}}"#).as_bytes(),
        )
    }

    #[test]
    fn every_field_needs_a_condition_that_holds() {
        for (conditions, name, value, status) in [
            (r#"{"KEY": "\$a,]"} , "#, "key", "$a,]", 200),
            (r#"["Starts-With", "$key", "a/"], ["starts-with", "$acl", ""]"#, "key", "a/b", 200),
            (r#"["starts-with", "$key", "a/"]"#, "key", "A/b", 403),
            (r#"["starts-with", "$key", ""], ["eq", "$key", "a"]"#, "key", "b", 403),
            (r#"["eq", "key", "a"]"#, "key", "a", 403),
            (r#"["starts-with", "$Content-Type", "image/"]"#, "content-type", "image/png, image/gif", 200),
            (r#"["starts-with", "$Content-Type", "image/"]"#, "content-type", "image/png,text/html", 403),
            ("", "acl", "public-read", 403),
            ("", "x-ignore-a", "b", 200),
            (r#"["content-length-range", "a", 1]"#, "policy", "", 403),
            (r#"["content-length-range", -1, 1]"#, "policy", "", 400),
            (r#"["ends-with", "$key", "a"]"#, "key", "a", 400),
            ("{}", "key", "a", 400),
        ] {
            let fields = Fields::from([(name.to_owned(), value.to_owned())]);
            let checked = parse(conditions).and_then(|policy| policy.check(&fields, 1_000));
            assert_eq!(checked.err().map_or(200, |e| e.status), status, "{conditions}");
        }
    }

    #[test]
    fn sizes_and_the_expiration_are_limits() {
        let policy = parse(r#"["content-length-range", "5", 20], ["content-length-range", 0, 10]"#).unwrap();
        assert_eq!(policy.sizes, 5..=10);
        assert!(policy.check(&Fields::new(), 1_001).unwrap_err().message.ends_with("Policy expired."));
    }
}
