//! The filters of inventory, compliance and patch states, which differ only in how they spell their operators.

use crate::prelude::*;
use breakwater_advisories::compare_versions;
use std::cmp::Ordering;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    #[serde(default)]
    pub key: String,
    #[serde(default)]
    pub values: Vec<String>,
    #[serde(default, rename = "Type")]
    operator: Operator,
}

#[derive(Clone, Copy, Default, Deserialize)]
enum Operator {
    #[default]
    #[serde(alias = "EQUAL")]
    Equal,
    #[serde(alias = "NOT_EQUAL")]
    NotEqual,
    #[serde(alias = "BEGIN_WITH")]
    BeginWith,
    #[serde(alias = "LESS_THAN")]
    LessThan,
    #[serde(alias = "GREATER_THAN")]
    GreaterThan,
    Exists,
}

impl Filter {
    /// A filter accepts any of its values, or with `NotEqual` none of them. It rejects a missing attribute.
    pub fn accepts(&self, actual: Option<&str>) -> bool {
        let Some(actual) = actual else { return false };
        let mut values = self.values.iter();
        match self.operator {
            Operator::Equal => values.any(|value| actual == value),
            Operator::NotEqual => values.all(|value| actual != value),
            Operator::BeginWith => values.any(|value| actual.starts_with(value)),
            Operator::LessThan => values.any(|value| self.compare(actual, value).is_lt()),
            Operator::GreaterThan => values.any(|value| self.compare(actual, value).is_gt()),
            Operator::Exists => true,
        }
    }

    fn compare(&self, actual: &str, value: &str) -> Ordering {
        match (actual.parse::<f64>(), value.parse::<f64>()) {
            _ if self.key.ends_with("Version") => compare_versions(actual, value),
            (Ok(actual), Ok(value)) => actual.total_cmp(&value),
            _ => actual.cmp(value),
        }
    }

    pub fn invalid_key(&self) -> AwsError {
        AwsError::client("InvalidFilter", format!("The filter key '{}' is not valid.", self.key))
    }
}

/// Fails if a filter has none of the keys.
pub fn check_keys(filters: &[Filter], keys: &[&str]) -> Result<(), AwsError> {
    filters.iter().find(|filter| !keys.contains(&&*filter.key)).map_or(Ok(()), |filter| Err(filter.invalid_key()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_numbers_and_text_each_have_their_order() {
        for (key, operator, values, actual, expected) in [
            ("Version", "LessThan", &["1.10"][..], Some("1.9"), true),
            ("AWS:Application.Version", "GreaterThan", &["2.0"], Some("1:1.0"), true),
            ("Weight", "LessThan", &["1.10"], Some("1.9"), false),
            ("MissingCount", "GreaterThan", &["9"], Some("10"), true),
            ("Name", "LESS_THAN", &["b"], Some("a"), true),
            ("Name", "NOT_EQUAL", &["a", "b"], Some("b"), false),
            ("Name", "BeginWith", &["x", "lib"], Some("libc6"), true),
            ("Name", "Exists", &["true"], None, false),
        ] {
            let filter: Filter =
                serde_json::from_value(json!({"Key": key, "Type": operator, "Values": values})).unwrap();
            assert_eq!(filter.accepts(actual), expected, "{key} {operator} {values:?}");
        }
    }
}
