//! Selects, groups and sorts documents. Of each document only the fields that the query names are retained.

use crate::condition::{number, values};
use crate::{Field, Function, Query};
use serde_json::{Map, Value, json};
use std::cmp::Ordering;
use std::collections::HashMap;

/// A document in a list of groups counts in each. This bounds the product of several such lists.
const GROUPS_PER_DOCUMENT_MAX: usize = 1_000;

#[derive(Default)]
struct Accumulator {
    count: u64,
    numbers: u64,
    sum: f64,
    /// The minimum or the maximum.
    extreme: Option<Value>,
}

struct Group {
    key: Vec<Value>,
    /// One for each field, and then for each sort key.
    accumulators: Vec<Accumulator>,
}

/// The results of a query over the documents that have been added.
pub struct Results<'q> {
    query: &'q Query,
    /// Each row with its sort keys.
    rows: Vec<(Vec<Value>, Value)>,
    groups: Vec<Group>,
    group_indexes: HashMap<String, usize>,
}

/// Numbers sort before strings, and missing values last.
fn order(left: &Value, right: &Value) -> Ordering {
    let rank = |value: &Value| [value.is_number(), value.is_string(), !value.is_null(), true].iter().position(|is| *is);
    rank(left).cmp(&rank(right)).then_with(|| match (left, right) {
        (Value::String(left), Value::String(right)) => left.cmp(right),
        (Value::Bool(_), _) | (_, Value::Bool(_)) => left.as_bool().cmp(&right.as_bool()),
        _ => left.as_f64().unwrap_or_default().total_cmp(&right.as_f64().unwrap_or_default()),
    })
}

/// Copies a property into a row, with the objects and lists on its path.
fn copy(document: &Value, path: &[String], row: &mut Value) {
    match (document, path) {
        (_, []) => row.clone_from(document),
        (Value::Array(all), _) => {
            if row.is_null() {
                *row = vec![json!({}); all.len()].into();
            }
            for (element, target) in all.iter().zip(row.as_array_mut().into_iter().flatten()) {
                copy(element, path, target);
            }
        }
        (_, [name, rest @ ..]) => {
            if let Some(member) = document.get(name).filter(|member| !member.is_null())
                && (rest.is_empty() || !values(member, rest).is_empty())
                && (row.is_null() || row.is_object())
            {
                copy(member, rest, &mut row[name]);
            }
        }
    }
}

impl Accumulator {
    fn add(&mut self, function: Function, value: &Value) {
        self.count += 1;
        if let Some(number) = number(value) {
            (self.numbers, self.sum) = (self.numbers + 1, self.sum + number);
        }
        let better = if function == Function::Min { Ordering::Less } else { Ordering::Greater };
        let is_scalar = value.is_number() || value.is_string();
        if is_scalar && self.extreme.as_ref().is_none_or(|extreme| order(value, extreme) == better) {
            self.extreme = Some(value.clone());
        }
    }

    fn result(&self, function: Function) -> Value {
        match function {
            Function::Count => self.count.into(),
            Function::Sum if self.sum.fract() == 0.0 && self.sum.abs() < 1e15 => (self.sum as i64).into(),
            Function::Sum => self.sum.into(),
            // The average of no numbers is NaN, which becomes null.
            Function::Avg => (self.sum / self.numbers as f64).into(),
            Function::Min | Function::Max => self.extreme.clone().unwrap_or_default(),
        }
    }
}

impl<'q> Results<'q> {
    pub fn new(query: &'q Query) -> Self {
        let mut results = Results { query, rows: Vec::new(), groups: Vec::new(), group_indexes: HashMap::new() };
        if query.is_aggregated() && query.groups.is_empty() {
            results.group(Vec::new());
        }
        results
    }

    fn fields(&self) -> impl Iterator<Item = &'q Field> + use<'q> {
        self.query.fields.iter().chain(self.query.order.iter().map(|(field, _)| field))
    }

    fn group(&mut self, key: Vec<Value>) -> &mut Group {
        let index = *self.group_indexes.entry(json!(key).to_string()).or_insert(self.groups.len());
        if index == self.groups.len() {
            self.groups.push(Group { key, accumulators: self.fields().map(|_| Accumulator::default()).collect() });
        }
        &mut self.groups[index]
    }

    pub fn add(&mut self, document: &Value) {
        if !self.query.condition.as_ref().is_none_or(|condition| condition.holds(document)) {
            return;
        }
        if self.query.is_aggregated() {
            return self.add_to_groups(document);
        }
        let mut row = Value::Object(Map::new());
        for field in &self.query.fields {
            if let Field::Property(path) = field {
                copy(document, path, &mut row);
                continue;
            }
            for (name, value) in document.as_object().into_iter().flatten() {
                if !value.is_object() && !value.is_array() && !value.is_null() {
                    row[name] = value.clone();
                }
            }
        }
        let sort_key = |(field, _): &(Field, bool)| match field {
            Field::Property(path) => values(document, path).first().map_or(Value::Null, |value| (*value).clone()),
            Field::All | Field::Aggregate(..) => Value::Null,
        };
        self.rows.push((self.query.order.iter().map(sort_key).collect(), row));
    }

    /// A document that lacks a property of GROUP BY is in no group.
    fn add_to_groups(&mut self, document: &Value) {
        let mut keys: Vec<Vec<&Value>> = vec![Vec::new()];
        for path in &self.query.groups {
            let mut distinct = values(document, path);
            distinct.sort_by_cached_key(|value| value.to_string());
            distinct.dedup();
            let extended = keys.iter().flat_map(|key| distinct.iter().map(move |value| [&key[..], &[*value]].concat()));
            keys = extended.take(GROUPS_PER_DOCUMENT_MAX).collect();
        }
        for key in keys {
            let fields = self.fields();
            for (field, accumulator) in fields.zip(&mut self.group(key.into_iter().cloned().collect()).accumulators) {
                if let Field::Aggregate(function, path) = field {
                    values(document, path).into_iter().for_each(|value| accumulator.add(*function, value));
                }
            }
        }
    }

    fn row_of(&self, group: &Group) -> (Vec<Value>, Value) {
        let value = |(field, accumulator): (&Field, &Accumulator)| match field {
            Field::Aggregate(function, _) => accumulator.result(*function),
            Field::Property(path) => {
                let index = self.query.groups.iter().position(|grouped| grouped == path);
                index.map_or(Value::Null, |index| group.key[index].clone())
            }
            Field::All => Value::Null,
        };
        let mut results: Vec<Value> = self.fields().zip(&group.accumulators).map(value).collect();
        let sort_keys = results.split_off(self.query.fields.len());
        let mut row = Value::Object(Map::new());
        for (field, result) in self.query.fields.iter().zip(results) {
            match field {
                Field::Property(path) => {
                    let nested = path.iter().rev().fold(result, |inner, name| json!({name: inner}));
                    copy(&nested, path, &mut row);
                }
                Field::All | Field::Aggregate(..) => row[field.name()] = result,
            }
        }
        (sort_keys, row)
    }

    /// Without ORDER BY, rows are in the order of their documents.
    pub fn into_rows(self) -> Vec<Value> {
        let grouped: Vec<_> = self.groups.iter().map(|group| self.row_of(group)).collect();
        let mut rows = if self.query.is_aggregated() { grouped } else { self.rows };
        rows.sort_by(|(left, _), (right, _)| {
            let orders = left.iter().zip(right).zip(&self.query.order).map(|((left, right), (_, is_descending))| {
                let is_reversed = *is_descending && !left.is_null() && !right.is_null();
                if is_reversed { order(right, left) } else { order(left, right) }
            });
            orders.fold(Ordering::Equal, Ordering::then)
        });
        rows.into_iter().map(|(_, row)| row).collect()
    }
}
