//! Filter patterns, as FilterLogEvents and metric filters use them.

mod condition;
mod cursor;
mod delimited;
mod selector;
mod terms;
#[cfg(test)]
mod tests;

use crate::{Error, invalid, scan};
use breakwater_evaluation::{Budget, Exceeded};
use condition::{Condition, Scalar};
use cursor::Cursor;
use delimited::{Columns, Line};
use selector::Selector;
use serde_json::Value;
use std::collections::BTreeMap;
use terms::Terms;

const PATTERN_CHARS_MAX: usize = 1024;

pub struct FilterPattern(Form);

enum Form {
    Terms(Terms),
    Json(Condition<Selector>),
    Delimited(Columns),
}

impl FilterPattern {
    pub fn parse(text: &str, budget: &Budget) -> Result<FilterPattern, Error> {
        budget.charge(text.len())?;
        if text.chars().count() > PATTERN_CHARS_MAX {
            return invalid(format!("A filter pattern can have at most {PATTERN_CHARS_MAX} characters."));
        }
        let mut cursor = Cursor::new(text, budget);
        let form = if cursor.take("{") {
            let condition = Condition::parse(&mut cursor, &mut Selector::parse)?;
            cursor.expect("}")?;
            Form::Json(condition)
        } else if cursor.take("[") {
            Form::Delimited(Columns::parse(&mut cursor)?)
        } else {
            Form::Terms(Terms::parse(&mut cursor)?)
        };
        if !cursor.is_at_end() {
            return cursor.expected("the end of the pattern");
        }
        Ok(FilterPattern(form))
    }

    pub fn matches(&self, message: &str, budget: &Budget) -> Result<bool, Exceeded> {
        match &self.0 {
            Form::Terms(terms) => terms.matches(message, budget),
            Form::Json(condition) => Ok(matching_document(condition, message, budget)?.is_some()),
            Form::Delimited(columns) => Ok(columns.split_matching(message, budget)?.is_some()),
        }
    }

    /// None if the message doesn't match.
    pub fn extract(&self, message: &str, budget: &Budget) -> Result<Option<Fields>, Exceeded> {
        let extracted = match &self.0 {
            Form::Terms(terms) => terms.matches(message, budget)?.then_some(Extracted::Nothing),
            Form::Json(condition) => matching_document(condition, message, budget)?.map(Extracted::Json),
            Form::Delimited(columns) => columns.extract(message, budget)?.map(Extracted::Delimited),
        };
        Ok(extracted.map(Fields))
    }

    /// Whether a metric filter's value or dimension may name this selector.
    pub fn has_selector(&self, selector: &str) -> bool {
        match &self.0 {
            Form::Terms(_) => false,
            Form::Json(_) => Selector::single(selector).is_some(),
            Form::Delimited(columns) => columns.has_selector(selector),
        }
    }
}

fn matching_document(
    condition: &Condition<Selector>,
    message: &str,
    budget: &Budget,
) -> Result<Option<Value>, Exceeded> {
    let Some(document) = scan::json(message, budget)? else { return Ok(None) };
    let is_match = condition.holds(&|selector, test| {
        let values = selector.select(&document, budget)?;
        test.holds_for_any(values.into_iter().map(Scalar::of), budget)
    })?;
    Ok(is_match.then_some(document))
}

/// The fields of a matching event.
#[derive(Debug)]
pub struct Fields(Extracted);

#[derive(Debug)]
enum Extracted {
    Nothing,
    Json(Value),
    Delimited(Line),
}

impl Fields {
    /// None if the field is missing, null, an object or an array.
    pub fn get(&self, selector: &str) -> Option<String> {
        let text = match &self.0 {
            Extracted::Nothing => None,
            Extracted::Json(document) => Scalar::of(Selector::single(selector)?.get(document)?).text(),
            Extracted::Delimited(line) => line.get(selector),
        };
        text.map(str::to_owned)
    }

    /// The number of entries that [`Fields::values`] returns.
    pub fn value_count(&self) -> usize {
        match &self.0 {
            Extracted::Nothing | Extracted::Json(_) => 0,
            Extracted::Delimited(line) => line.field_count(),
        }
    }

    /// TestMetricFilter's `extractedValues`, which only space-delimited patterns have.
    pub fn values(&self) -> BTreeMap<String, String> {
        match &self.0 {
            Extracted::Nothing | Extracted::Json(_) => BTreeMap::new(),
            Extracted::Delimited(line) => line.values(),
        }
    }
}
