//! The conditions of rules: their validation, and their form in requests and responses.

use crate::errors::{excerpt, invalid, unsupported};
use crate::limits;
use breakwater_aws::AwsError;
use breakwater_balancer_contract::balancers::Condition;
use serde::Deserialize;
use serde_json::{Value, json};

const VALUE_BYTES_MAX: usize = 128;
/// Of a header's name and of a method.
const NAME_BYTES_MAX: usize = 40;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Config {
    http_header_name: String,
    values: Vec<String>,
    regex_values: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct QueryConfig {
    values: Vec<QueryPair>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct QueryPair {
    key: Option<String>,
    value: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ConditionRequest {
    field: String,
    /// The older form of a host or path condition.
    values: Vec<String>,
    regex_values: Vec<String>,
    host_header_config: Config,
    path_pattern_config: Config,
    http_header_config: Config,
    http_request_method_config: Config,
    source_ip_config: Config,
    query_string_config: QueryConfig,
}

pub fn is_host_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-.*?".contains(c)
}

pub fn is_path_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.$/~\"'@:+&*?".contains(c)
}

fn is_printable(c: char) -> bool {
    c.is_ascii_graphic() || c == ' '
}

fn checked(what: &str, text: &str, bytes_max: usize, is_allowed: fn(char) -> bool) -> Result<String, AwsError> {
    if text.is_empty() || text.len() > bytes_max {
        return Err(invalid(format!("A {what} must have between 1 and {bytes_max} characters")));
    }
    if !text.chars().all(is_allowed) {
        return Err(invalid(format!("The {what} '{}' contains a character that is not valid", excerpt(text))));
    }
    Ok(text.to_owned())
}

impl ConditionRequest {
    fn values<T>(&self, config: &Config, parse: impl Fn(&str) -> Result<T, AwsError>) -> Result<Vec<T>, AwsError> {
        if !self.regex_values.is_empty() || !config.regex_values.is_empty() {
            return Err(unsupported("regular expressions in conditions"));
        }
        let has_older_form = matches!(&*self.field, "host-header" | "path-pattern");
        let values = if has_older_form && config.values.is_empty() { &self.values } else { &config.values };
        if !self.values.is_empty() && self.values != *values {
            return Err(invalid(format!("The values of a '{}' condition belong in its configuration", self.field)));
        }
        values.iter().map(|value| parse(value)).collect()
    }

    fn parse(&self) -> Result<Condition, AwsError> {
        let text = |value: &str| checked("condition value", value, VALUE_BYTES_MAX, is_printable);
        Ok(match &*self.field {
            "host-header" => Condition::Host(self.values(&self.host_header_config, |value| {
                checked("host name", value, VALUE_BYTES_MAX, is_host_character)
            })?),
            "path-pattern" => Condition::Path(self.values(&self.path_pattern_config, |value| {
                checked("path pattern", value, VALUE_BYTES_MAX, is_path_character)
            })?),
            "http-request-method" => Condition::Method(self.values(&self.http_request_method_config, |value| {
                checked("method", value, NAME_BYTES_MAX, |c| c.is_ascii_uppercase() || "-_".contains(c))
            })?),
            "source-ip" => Condition::Source(self.values(&self.source_ip_config, |value| {
                value.parse().map_err(|_| invalid(format!("The value '{}' is not a valid CIDR block", excerpt(value))))
            })?),
            "http-header" => {
                let is_token = |c: char| c.is_ascii_alphanumeric() || "!#$%&'+-.^_`|~".contains(c);
                let name = checked("header name", &self.http_header_config.http_header_name, NAME_BYTES_MAX, is_token)?;
                if name.eq_ignore_ascii_case("host") {
                    return Err(invalid("Use a 'host-header' condition for the header Host"));
                }
                Condition::Header { name, values: self.values(&self.http_header_config, text)? }
            }
            "query-string" => {
                let pair = |pair: &QueryPair| Ok((crate::given(&pair.key).map(text).transpose()?, text(&pair.value)?));
                Condition::Query(self.query_string_config.values.iter().map(pair).collect::<Result<_, AwsError>>()?)
            }
            other => return Err(invalid(format!("Condition field '{}' is not valid", excerpt(other)))),
        })
    }
}

/// Returns the number of a condition's values, and of the wildcards in them.
fn size(condition: &Condition) -> (usize, usize) {
    let wildcards = |text: &String| text.matches(['*', '?']).count();
    match condition {
        Condition::Host(values)
        | Condition::Path(values)
        | Condition::Method(values)
        | Condition::Header { values, .. } => (values.len(), values.iter().map(wildcards).sum()),
        Condition::Query(pairs) => {
            (pairs.len(), pairs.iter().flat_map(|(key, value)| key.iter().chain([value])).map(wildcards).sum())
        }
        Condition::Source(blocks) => (blocks.len(), 0),
    }
}

pub fn parse(requests: &[ConditionRequest]) -> Result<Vec<Condition>, AwsError> {
    if requests.is_empty() {
        return Err(invalid("A condition must be specified"));
    }
    let (mut conditions, mut values, mut wildcards) = (Vec::new(), 0, 0);
    for (n, request) in requests.iter().enumerate() {
        let (condition, field) = (request.parse()?, &request.field);
        let may_repeat = matches!(condition, Condition::Header { .. } | Condition::Query(_));
        if !may_repeat && requests[..n].iter().any(|earlier| earlier.field == *field) {
            return Err(invalid(format!("A rule can only have one '{field}' condition")));
        }
        let (own_values, own_wildcards) = size(&condition);
        if own_values == 0 {
            return Err(invalid(format!("A '{field}' condition must have a value")));
        }
        (values, wildcards) = (values + own_values, wildcards + own_wildcards);
        limits::CONDITION_VALUES.check(values)?;
        limits::CONDITION_WILDCARDS.check(wildcards)?;
        conditions.push(condition);
    }
    Ok(conditions)
}

pub fn describe(condition: &Condition) -> Value {
    match condition {
        Condition::Host(values) => {
            json!({"Field": "host-header", "Values": values, "HostHeaderConfig": {"Values": values}})
        }
        Condition::Path(values) => {
            json!({"Field": "path-pattern", "Values": values, "PathPatternConfig": {"Values": values}})
        }
        Condition::Method(values) => {
            json!({"Field": "http-request-method", "HttpRequestMethodConfig": {"Values": values}})
        }
        Condition::Header { name, values } => {
            json!({"Field": "http-header", "HttpHeaderConfig": {"HttpHeaderName": name, "Values": values}})
        }
        Condition::Query(pairs) => {
            let pairs: Value = pairs.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
            json!({"Field": "query-string", "QueryStringConfig": {"Values": pairs}})
        }
        Condition::Source(blocks) => json!({"Field": "source-ip", "SourceIpConfig": {"Values": blocks}}),
    }
}
