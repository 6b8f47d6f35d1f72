//! Space-delimited patterns, as `[ip, ..., status = 4*, bytes]`.

use super::condition::{Condition, Scalar};
use super::cursor::Cursor;
use crate::{Error, invalid, scan};
use breakwater_evaluation::{Budget, Exceeded};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Columns {
    layout: Arc<Layout>,
    /// Each condition tests columns by their index.
    conditions: Vec<Condition<usize>>,
}

#[derive(Debug, Default)]
struct Layout {
    /// An unnamed column has an empty name.
    names: Vec<String>,
    /// The number of columns before `...`.
    ellipsis: Option<usize>,
}

/// The fields of a matching event.
#[derive(Debug)]
pub struct Line {
    layout: Arc<Layout>,
    fields: Vec<String>,
}

impl Columns {
    /// Parses what follows the opening bracket.
    pub fn parse(cursor: &mut Cursor<'_>) -> Result<Columns, Error> {
        let (mut layout, mut conditions) = (Layout::default(), Vec::new());
        if cursor.take("]") {
            layout.ellipsis = Some(0);
            return Ok(Columns { layout: Arc::new(layout), conditions });
        }
        loop {
            if !cursor.take("...") {
                conditions.extend(layout.parse_column(cursor)?);
            } else if layout.ellipsis.replace(layout.names.len()).is_some() {
                return invalid("A filter pattern can have only one '...'.");
            }
            if !cursor.take(",") {
                cursor.expect("]")?;
                return Ok(Columns { layout: Arc::new(layout), conditions });
            }
        }
    }

    pub fn has_selector(&self, selector: &str) -> bool {
        let fields_max = if self.layout.ellipsis.is_some() { usize::MAX } else { self.layout.names.len() };
        self.layout.select(selector, fields_max).is_some()
    }

    /// The fields of the message, if it matches.
    pub fn split_matching<'m>(&self, message: &'m str, budget: &Budget) -> Result<Option<Vec<&'m str>>, Exceeded> {
        let columns = self.layout.names.len();
        let fields = split(message, self.layout.ellipsis.is_none().then_some(columns), budget)?;
        if fields.len() < columns {
            return Ok(None);
        }
        for condition in &self.conditions {
            let field = |column| Scalar::Text(fields[self.layout.position(column, fields.len())]);
            if !condition.holds(&|column, test| test.holds_for_any([field(*column)], budget))? {
                return Ok(None);
            }
        }
        Ok(Some(fields))
    }

    pub fn extract(&self, message: &str, budget: &Budget) -> Result<Option<Line>, Exceeded> {
        let Some(fields) = self.split_matching(message, budget)? else { return Ok(None) };
        budget.charge(fields.len())?;
        Ok(Some(Line { layout: self.layout.clone(), fields: fields.into_iter().map(str::to_owned).collect() }))
    }
}

impl Layout {
    /// The first name in a column declares it. Its condition may also test the columns before it.
    fn parse_column(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Condition<usize>>, Error> {
        let start = cursor.rest;
        while cursor.take("(") {}
        let name = parse_name(cursor);
        if self.column(name).is_some() {
            return invalid(format!("Invalid filter pattern: two fields are named '{name}'."));
        }
        self.names.push(name.to_owned());
        if !start.trim_start().starts_with('(') && matches!(cursor.peek(), None | Some(',' | ']')) {
            return Ok(None);
        }
        cursor.rest = start;
        let condition = Condition::parse(cursor, &mut |cursor| {
            let start = cursor.rest;
            self.column(parse_name(cursor)).map(Ok).unwrap_or_else(|| {
                cursor.rest = start;
                cursor.expected("the name of a field")
            })
        })?;
        Ok(Some(condition))
    }

    fn column(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|other| !name.is_empty() && other == name)
    }

    /// The position of a column in an event with `count` fields, which are at least as many as the columns.
    fn position(&self, column: usize, count: usize) -> usize {
        if self.ellipsis.is_some_and(|before| column >= before) { count - (self.names.len() - column) } else { column }
    }

    fn select(&self, selector: &str, count: usize) -> Option<usize> {
        let name = selector.strip_prefix('$')?;
        match name.parse::<usize>() {
            Ok(number) => number.checked_sub(1).filter(|position| *position < count),
            Err(_) => self.column(name).map(|column| self.position(column, count)),
        }
    }
}

fn parse_name<'c>(cursor: &mut Cursor<'c>) -> &'c str {
    // A name can't start with a digit, because `$3` selects by position.
    let is_name = cursor.peek().is_some_and(|c| c.is_alphabetic() || c == '_');
    cursor.take_while(|c| is_name && (c.is_alphanumeric() || "_-.".contains(c)))
}

/// With a `count`, the last field includes the rest of the message, so that `[level, text]` matches any sentence.
fn split<'m>(message: &'m str, count: Option<usize>, budget: &Budget) -> Result<Vec<&'m str>, Exceeded> {
    scan::charge(message.len(), budget)?;
    let (mut fields, mut rest) = (Vec::new(), message.trim_ascii());
    while !rest.is_empty() {
        budget.charge(1)?;
        let (field, after) = first_field(rest);
        if count == Some(fields.len() + 1) && !after.is_empty() {
            fields.push(rest);
            break;
        }
        fields.push(field);
        rest = after.trim_ascii_start();
    }
    Ok(fields)
}

/// A quote or bracket that is never closed extends to the end, so that no byte is scanned twice.
fn first_field(text: &str) -> (&str, &str) {
    let closing = match text.as_bytes().first() {
        Some(b'"') => b'"',
        Some(b'[') => b']',
        _ => return text.split_at(text.bytes().position(|byte| byte.is_ascii_whitespace()).unwrap_or(text.len())),
    };
    let mut is_escaped = false;
    for (index, byte) in text.bytes().enumerate().skip(1) {
        if byte == closing && !is_escaped {
            return (&text[1..index], &text[index + 1..]);
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    (text, "")
}

impl Line {
    pub fn get(&self, selector: &str) -> Option<&str> {
        self.layout.select(selector, self.fields.len()).map(|position| self.fields[position].as_str())
    }

    pub fn field_count(&self) -> usize {
        self.fields.len()
    }

    pub fn values(&self) -> BTreeMap<String, String> {
        let mut selectors: Vec<String> = (1..=self.fields.len()).map(|number| format!("${number}")).collect();
        for (column, name) in self.layout.names.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            selectors[self.layout.position(column, self.fields.len())] = format!("${name}");
        }
        selectors.into_iter().zip(self.fields.iter().cloned()).collect()
    }
}
