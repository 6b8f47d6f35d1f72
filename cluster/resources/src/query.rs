//! Pages and tags as the services of databases and caches have them.

use crate::resources::Tags;
use crate::{Page, Tag};
use breakwater_aws::AwsError;
use serde_json::{Value, json};

const PAGE: std::ops::RangeInclusive<usize> = 20..=100;
const TAGS_MAX: usize = 50;

fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValue", message.into())
}

pub fn page<T>(all: Vec<(String, T)>, max: Option<usize>, marker: Option<&str>) -> Result<Page<T>, AwsError> {
    let max = max.unwrap_or(*PAGE.end());
    if !PAGE.contains(&max) {
        return Err(invalid("Invalid value for max records. Must be between 20 and 100"));
    }
    Page::of(all, marker, max).ok_or_else(|| invalid("The parameter Marker is not valid."))
}

/// A list as answers have it.
pub fn paged(member: &str, items: Vec<Value>, next: Option<String>) -> Value {
    let mut answer = json!({});
    answer[member] = items.into();
    if let Some(next) = next {
        answer["Marker"] = next.into();
    }
    answer
}

pub fn add_tags(to: &mut Tags, more: &[Tag]) -> Result<(), AwsError> {
    for tag in more {
        if tag.key.to_lowercase().starts_with("aws:") || tag.key.is_empty() || tag.key.chars().count() > 128 {
            return Err(invalid("Tag keys have 1 to 128 characters and must not begin with aws:."));
        }
        if tag.value.chars().count() > 256 {
            return Err(invalid("Tag values have at most 256 characters."));
        }
        to.insert(tag.key.clone(), tag.value.clone());
    }
    match to.len() > TAGS_MAX {
        true => Err(invalid(format!("A resource can have at most {TAGS_MAX} tags."))),
        false => Ok(()),
    }
}
