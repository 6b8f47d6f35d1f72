//! Filter criteria, which findings, coverage, aggregations and exports write in the same way.
//!
//! All members must match. Within a member, one filter must match, and none of those with `NOT_EQUALS` may be violated.

use crate::prelude::*;
use std::borrow::Cow;

/// The value that a member of the criteria is compared with.
pub enum Field<'s> {
    Text(Option<Cow<'s, str>>),
    /// A time is in seconds.
    Number(Option<f64>),
    Tags(&'s Tags),
    /// Objects that filters name the members of. One object must match a whole filter.
    Objects(Vec<Value>),
}

impl<'s> Field<'s> {
    pub fn text(text: impl Into<Cow<'s, str>>) -> Field<'s> {
        Field::Text(Some(text.into()))
    }

    pub fn optional(text: Option<&'s String>) -> Field<'s> {
        Field::Text(text.map(Cow::from))
    }

    pub fn time(unix_ms: Option<i64>) -> Field<'s> {
        Field::Number(unix_ms.map(|unix_ms| unix_ms as f64 / 1_000.0))
    }

    fn matches(&self, filter: &Value) -> bool {
        match self {
            Field::Text(text) => text_matches(filter, text.as_deref()),
            Field::Number(number) => number_matches(filter, *number),
            Field::Tags(tags) => {
                let value = filter["key"].as_str().and_then(|key| tags.get(key));
                value.is_some_and(|value| filter["value"].as_str().is_none_or(|expected| expected == value))
            }
            Field::Objects(objects) => objects.iter().any(|object| {
                filter.as_object().into_iter().flatten().all(|(name, filter)| match filter.get("comparison") {
                    Some(_) => text_matches(filter, object[name].as_str()),
                    None => number_matches(filter, object[name].as_f64()),
                })
            }),
        }
    }
}

fn text_matches(filter: &Value, text: Option<&str>) -> bool {
    let value = filter["value"].as_str().unwrap_or_default();
    match filter["comparison"].as_str() {
        Some("NOT_EQUALS") => text != Some(value),
        Some("PREFIX") => text.is_some_and(|text| text.starts_with(value)),
        _ => text == Some(value),
    }
}

fn number_matches(filter: &Value, number: Option<f64>) -> bool {
    let bound = |names: [&str; 2]| names.into_iter().find_map(|name| filter[name].as_f64());
    number.is_some_and(|number| {
        bound(["lowerInclusive", "startInclusive"]).is_none_or(|lower| lower <= number)
            && bound(["upperInclusive", "endInclusive"]).is_none_or(|upper| number <= upper)
    })
}

/// Criteria whose members are supported. The front door has checked their shape against the model.
#[derive(Clone, Default)]
pub struct Criteria(Vec<(String, Vec<Value>)>);

impl Criteria {
    /// `supported` has lists of the members' names. Members that aren't lists, as an aggregation's order, are skipped.
    pub fn parse(criteria: &Value, supported: &[&[&str]]) -> Result<Criteria, AwsError> {
        let mut members = Vec::new();
        for (name, filters) in criteria.as_object().into_iter().flatten() {
            let Some(filters) = filters.as_array().filter(|filters| !filters.is_empty()) else { continue };
            if !supported.iter().any(|names| names.contains(&name.as_str())) {
                return Err(invalid(format!("The filter criterion {name} is not supported in this Region.")));
            }
            members.push((name.clone(), filters.clone()));
        }
        Ok(Criteria(members))
    }

    /// Checks the members for which `field` returns a value.
    pub fn matches<'s>(&self, field: impl Fn(&str) -> Option<Field<'s>>) -> bool {
        self.0.iter().all(|(name, filters)| {
            let Some(field) = field(name) else { return true };
            let is_negative = |filter: &&Value| filter["comparison"] == "NOT_EQUALS";
            let mut positive = filters.iter().filter(|filter| !is_negative(filter)).peekable();
            filters.iter().filter(is_negative).all(|filter| field.matches(filter))
                && (positive.peek().is_none() || positive.any(|filter| field.matches(filter)))
        })
    }
}

/// A target of `tests/fuzz`. Criteria match exactly if each of their members does.
pub fn fuzz_criteria(data: &[u8]) {
    let Ok(json) = serde_json::from_slice(data) else { return };
    let Ok(criteria) = Criteria::parse(&json, &[&["title", "score", "tags", "packages"]]) else { return };
    let tags = Tags::from([("team".to_owned(), "shop".to_owned())]);
    let field = |name: &str| {
        Some(match name {
            "title" => Field::text("CVE-2026-1"),
            "score" => Field::Number(Some(7.5)),
            "tags" => Field::Tags(&tags),
            _ => Field::Objects(vec![json!({"name": "libc6", "epoch": 0})]),
        })
    };
    let each_matches = criteria.0.iter().all(|member| Criteria(vec![member.clone()]).matches(field));
    assert_eq!(criteria.matches(field), each_matches);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_of_a_member_are_alternatives_except_for_exclusions() {
        let filters = json!({"id": [
            {"comparison": "PREFIX", "value": "CVE-2026"},
            {"comparison": "EQUALS", "value": "CVE-1999-0001"},
            {"comparison": "NOT_EQUALS", "value": "CVE-2026-0002"},
        ]});
        let criteria = Criteria::parse(&filters, &[&["id"]]).unwrap();
        let matches = |id: &'static str| criteria.matches(|_| Some(Field::text(id)));
        let ids = ["CVE-2026-0001", "CVE-1999-0001", "CVE-2026-0002", "CVE-2000-0001"];
        assert_eq!(ids.map(matches), [true, true, false, false]);
        assert!(Criteria::parse(&filters, &[&["title"]]).is_err());
    }
}
