//! What each resource type needs beyond the default of [`super::reading`]. A type without an entry needs nothing.

mod databases;
mod ec2;
mod iam;
mod others;
mod s3;
mod scaling;
pub mod tags;

use crate::kinds::Step;
use serde_json::{Value, json};

/// The resource that is being read.
pub struct Target<'a> {
    /// The physical id.
    pub id: &'a str,
    /// The effective properties of the template.
    pub properties: Value,
    /// Null until the resource is found.
    pub description: Value,
}

type Request = fn(&Target<'_>) -> Step;
type ElementRequest = fn(&Target<'_>, &Value) -> Step;

/// A further call. It is made only if the template sets one of its properties.
pub struct Read {
    pub properties: &'static [&'static str],
    pub request: Request,
    /// A list in the response, and a call for each of its elements. `values` then gets the list of their responses.
    pub for_each: Option<(&'static str, ElementRequest)>,
    /// The properties, from the response. That is null if the service reports that the setting doesn't exist.
    pub values: fn(&Target<'_>, &Value) -> Value,
}

impl Read {
    const fn new(
        properties: &'static [&'static str],
        request: Request,
        values: fn(&Target<'_>, &Value) -> Value,
    ) -> Read {
        Read { properties, request, for_each: None, values }
    }
}

pub struct Reader {
    pub kinds: &'static [&'static str],
    /// Replaces the type's `find` and `description_pointer`.
    pub find: Option<(Request, &'static str)>,
    /// Whether the resource counts as deleted although the type's `is_deleted` doesn't hold.
    pub is_deleted: fn(&Target<'_>) -> bool,
    /// Properties that the description omits once they are removed.
    pub optional: &'static [&'static str],
    /// Properties that the description has under another name, or in another form.
    pub converted: fn(&Target<'_>) -> Value,
    pub reads: &'static [Read],
    /// Whether a property must not be compared although the description has a member of its name.
    pub is_skipped: fn(&Target<'_>, &str) -> bool,
}

const DEFAULT: Reader = Reader {
    kinds: &[],
    find: None,
    is_deleted: |_| false,
    optional: &[],
    converted: |_| json!({}),
    reads: &[],
    is_skipped: |_, _| false,
};

static READERS: &[&[Reader]] =
    &[databases::READERS, ec2::READERS, iam::READERS, others::READERS, s3::READERS, scaling::READERS];

pub fn of(kind: &str) -> &'static Reader {
    READERS.iter().copied().flatten().find(|reader| reader.kinds.contains(&kind)).unwrap_or(&DEFAULT)
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// One member of each element.
fn pluck(list: &Value, member: &str) -> Value {
    elements(list).filter_map(|element| element.get(member).cloned()).collect()
}
