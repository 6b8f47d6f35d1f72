//! Selects, groups and sorts documents. Of each document only the fields that the query names are retained.
//!
//! A short query can name a large property many times, and put it into many groups. So every copy is reserved in the
//! budget before it is made.

use crate::condition::{is_value_of, number, text_steps, values};
use crate::{Field, Function, Query, QueryError};
use breakwater_evaluation::{Budget, Exceeded, VALUE_BYTES};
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

struct Row {
    sort_keys: Vec<Value>,
    /// As text, it takes a fraction of the memory of a value.
    json: String,
}

/// The results of a query over the documents that have been added.
pub struct Results<'q> {
    query: &'q Query,
    budget: &'q Budget,
    rows: Vec<Row>,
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

/// All objects sort alike, so their members aren't retained.
fn sort_key(value: &Value, budget: &Budget) -> Result<Value, Exceeded> {
    if value.is_object() { budget.copy(&json!({})) } else { budget.copy(value) }
}

/// Copies a property into a row, with the objects and lists on its path.
fn copy(document: &Value, path: &[String], row: &mut Value, budget: &Budget) -> Result<(), Exceeded> {
    budget.charge(1)?;
    match (document, path) {
        (_, []) => *row = budget.copy(document)?,
        // A query that also selects the string itself gets that.
        _ if is_value_of(document, path) && !row.is_string() => *row = json!({"value": budget.copy(document)?}),
        (Value::Array(all), _) => {
            if row.is_null() {
                budget.reserve(all.len() * VALUE_BYTES)?;
                *row = vec![json!({}); all.len()].into();
            }
            for (element, target) in all.iter().zip(row.as_array_mut().into_iter().flatten()) {
                copy(element, path, target, budget)?;
            }
        }
        (_, [name, rest @ ..]) => {
            if let Some(member) = document.get(name).filter(|member| !member.is_null())
                && (rest.is_empty() || !values(member, rest, budget)?.is_empty())
                && (row.is_null() || row.is_object())
            {
                copy(member, rest, &mut row[name], budget)?;
            }
        }
    }
    Ok(())
}

/// Returns the JSON text of the value that `build` creates. Only the text stays reserved.
fn to_json(budget: &Budget, build: impl FnOnce() -> Result<Value, Exceeded>) -> Result<String, Exceeded> {
    let before = budget.left().bytes;
    let mut json = build()?.to_string();
    json.shrink_to_fit();
    budget.release(before - budget.left().bytes);
    budget.reserve(VALUE_BYTES + json.len()).map(|()| json)
}

impl Accumulator {
    fn add(&mut self, function: Function, value: &Value, budget: &Budget) -> Result<(), Exceeded> {
        budget.charge(text_steps(value))?;
        self.count += 1;
        if let Some(number) = number(value) {
            (self.numbers, self.sum) = (self.numbers + 1, self.sum + number);
        }
        let better = match function {
            Function::Min => Ordering::Less,
            Function::Max => Ordering::Greater,
            Function::Count | Function::Sum | Function::Avg => return Ok(()),
        };
        let is_scalar = value.is_number() || value.is_string();
        if is_scalar && self.extreme.as_ref().is_none_or(|extreme| order(value, extreme) == better) {
            self.extreme = Some(budget.copy(value)?);
        }
        Ok(())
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
    pub fn new(query: &'q Query, budget: &'q Budget) -> Self {
        Results { query, budget, rows: Vec::new(), groups: Vec::new(), group_indexes: HashMap::new() }
    }

    fn fields(&self) -> impl Iterator<Item = &'q Field> + use<'q> {
        self.query.fields.iter().chain(self.query.order.iter().map(|(field, _)| field))
    }

    fn group(&mut self, key: &[&Value]) -> Result<&mut Group, Exceeded> {
        let budget = self.budget;
        let copy_key = || key.iter().map(|value| budget.copy(value)).collect::<Result<Vec<_>, _>>();
        let json = to_json(budget, || copy_key().map(Value::Array))?;
        if let Some(index) = self.group_indexes.get(&json) {
            budget.release(VALUE_BYTES + json.len());
            return Ok(&mut self.groups[*index]);
        }
        budget.reserve(self.fields().count() * size_of::<Accumulator>())?;
        let index = self.groups.len();
        let accumulators = self.fields().map(|_| Accumulator::default()).collect();
        self.groups.push(Group { key: copy_key()?, accumulators });
        self.group_indexes.insert(json, index);
        Ok(&mut self.groups[index])
    }

    pub fn add(&mut self, document: &Value) -> Result<(), QueryError> {
        self.budget.charge(1)?;
        if !self.query.condition.as_ref().map_or(Ok(true), |condition| condition.holds(document, self.budget))? {
            return Ok(());
        }
        if self.query.is_aggregated() {
            return Ok(self.add_to_groups(document)?);
        }
        let budget = self.budget;
        let key = |(field, _): &(Field, bool)| match field {
            Field::Property(path) => sort_key(values(document, path, budget)?.first().unwrap_or(&&Value::Null), budget),
            Field::All | Field::Aggregate(..) => sort_key(&Value::Null, budget),
        };
        let sort_keys = self.query.order.iter().map(key).collect::<Result<_, _>>()?;
        let json = to_json(budget, || self.select(document))?;
        self.rows.push(Row { sort_keys, json });
        Ok(())
    }

    fn select(&self, document: &Value) -> Result<Value, Exceeded> {
        let mut row = Value::Object(Map::new());
        for field in &self.query.fields {
            if let Field::Property(path) = field {
                copy(document, path, &mut row, self.budget)?;
                continue;
            }
            for (name, value) in document.as_object().into_iter().flatten() {
                if !value.is_object() && !value.is_array() && !value.is_null() {
                    row[name] = self.budget.copy(value)?;
                }
            }
        }
        Ok(row)
    }

    /// Returns the different values of a property, in the order of their text.
    fn distinct<'d>(&self, document: &'d Value, path: &[String]) -> Result<Vec<&'d Value>, Exceeded> {
        let mut distinct = values(document, path, self.budget)?;
        let before = self.budget.left().bytes;
        distinct.iter().try_for_each(|value| self.budget.reserve_copy(value))?;
        distinct.sort_by_cached_key(|value| value.to_string());
        distinct.dedup();
        self.budget.release(before - self.budget.left().bytes);
        Ok(distinct)
    }

    /// A document that lacks a property of GROUP BY is in no group.
    fn add_to_groups(&mut self, document: &Value) -> Result<(), Exceeded> {
        let budget = self.budget;
        let mut keys: Vec<Vec<&Value>> = vec![Vec::new()];
        for (length, path) in self.query.groups.iter().enumerate() {
            let distinct = self.distinct(document, path)?;
            budget.charge((keys.len() * distinct.len()).min(GROUPS_PER_DOCUMENT_MAX) * (length + 1))?;
            let extended = keys.iter().flat_map(|key| distinct.iter().map(move |value| [&key[..], &[*value]].concat()));
            keys = extended.take(GROUPS_PER_DOCUMENT_MAX).collect();
        }
        for key in keys {
            let fields = self.fields();
            for (field, accumulator) in fields.zip(&mut self.group(&key)?.accumulators) {
                budget.charge(1)?;
                if let Field::Aggregate(function, path) = field {
                    let mut all = values(document, path, budget)?.into_iter();
                    all.try_for_each(|value| accumulator.add(*function, value, budget))?;
                }
            }
        }
        Ok(())
    }

    fn value_of(&self, group: &Group, (field, accumulator): (&Field, &Accumulator)) -> Result<Value, Exceeded> {
        self.budget.charge(self.query.groups.len())?;
        match field {
            Field::Aggregate(function, _) => self.budget.copy(&accumulator.result(*function)),
            Field::Property(path) => {
                let index = self.query.groups.iter().position(|grouped| grouped == path);
                self.budget.copy(index.map_or(&Value::Null, |index| &group.key[index]))
            }
            Field::All => Ok(Value::Null),
        }
    }

    fn row_of(&self, group: &Group) -> Result<Row, Exceeded> {
        let columns = || self.fields().zip(&group.accumulators);
        let json = to_json(self.budget, || {
            let mut row = Value::Object(Map::new());
            for column @ (field, _) in columns().take(self.query.fields.len()) {
                let result = self.value_of(group, column)?;
                match field {
                    Field::Property(path) => {
                        let nest = |inner, name: &String| Value::Object(Map::from_iter([(name.clone(), inner)]));
                        copy(&path.iter().rev().fold(result, nest), path, &mut row, self.budget)?;
                    }
                    Field::All | Field::Aggregate(..) => row[field.name()] = result,
                }
            }
            Ok(row)
        })?;
        let sort_keys = columns().skip(self.query.fields.len()).map(|column| self.value_of(group, column));
        Ok(Row { sort_keys: sort_keys.collect::<Result<_, _>>()?, json })
    }

    /// Returns each row as JSON. Without ORDER BY, rows are in the order of their documents.
    pub fn into_rows(mut self) -> Result<Vec<String>, QueryError> {
        // An aggregate without GROUP BY has a row even if no document matches.
        if self.query.is_aggregated() && self.query.groups.is_empty() {
            self.group(&[])?;
        }
        let grouped = self.groups.iter().map(|group| self.row_of(group)).collect::<Result<Vec<_>, _>>()?;
        let mut rows = if self.query.is_aggregated() { grouped } else { self.rows };
        rows.sort_by(|left, right| {
            let keys = left.sort_keys.iter().zip(&right.sort_keys).zip(&self.query.order);
            let mut orders = keys.map(|((left, right), (_, is_descending))| {
                let is_reversed = *is_descending && !left.is_null() && !right.is_null();
                if is_reversed { order(right, left) } else { order(left, right) }
            });
            orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        });
        Ok(rows.into_iter().map(|row| row.json).collect())
    }
}
