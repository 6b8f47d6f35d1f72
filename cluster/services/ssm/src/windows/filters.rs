//! The filters of the operations that list windows and their parts.

use super::invalid;
use crate::prelude::*;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    #[serde(default)]
    key: String,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Default, Deserialize)]
pub struct Filters(Vec<Filter>);

/// A filter's key, and the value that an item has for it.
pub type Field<T> = (&'static str, fn(&T) -> Option<String>);

fn unknown_key(key: &str) -> AwsError {
    invalid(format!("{key} is not a valid filter key."))
}

impl Filters {
    /// Keeps the items that have one of the values of each filter.
    pub fn apply<T>(&self, mut items: Vec<T>, fields: &[Field<T>]) -> Result<Vec<T>, AwsError> {
        for Filter { key, values } in &self.0 {
            let field = fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
            let (_, value_of) = field.ok_or_else(|| unknown_key(key))?;
            let is_listed = |value: &str| match key.as_str() {
                "Enabled" => values.iter().any(|listed| listed.eq_ignore_ascii_case(value)),
                _ => values.iter().any(|listed| listed == value),
            };
            items.retain(|item| value_of(item).as_deref().is_some_and(is_listed));
        }
        Ok(items)
    }

    /// Returns the times, in seconds, of the filters with these keys: the beginning and the end of a period.
    pub fn period(&self, after_key: &str, before_key: &str) -> Result<(i64, i64), AwsError> {
        let (mut after, mut before) = (0, i64::MAX);
        for Filter { key, values } in &self.0 {
            let time = values.first().and_then(|text| breakwater_schedules::parse_time(text));
            let time = time.ok_or_else(|| invalid(format!("The value of {key} must be a time in ISO 8601 format.")));
            match key {
                _ if key == after_key => after = time?,
                _ if key == before_key => before = time?,
                _ => return Err(unknown_key(key)),
            }
        }
        Ok((after, before))
    }
}
