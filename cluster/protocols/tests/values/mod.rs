//! Deterministic sample values for any shape of a model.

use breakwater_protocols::{Kind, Location, Member, Model, Shape};
use serde_json::{Map, Value, json};

pub struct Values {
    state: u64,
}

/// Below this depth, structures contain only scalars, because many shapes are recursive.
const DEPTH: usize = 4;

const TEXTS: &[&str] = &["a", "", "b c", " é&<\"'>/+%=;,.#?", "line\nbreak", "NaN", "12", "true", "{}"];
/// Strings that are safe in URIs and headers.
const PLAIN_TEXTS: &[&str] = &["a", "b-c", "x=1&y/z", "12"];

impl Values {
    pub fn new(seed: u64) -> Self {
        Values { state: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1 }
    }

    /// Returns a number below `below`, using xorshift64*.
    pub fn number(&mut self, below: usize) -> usize {
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        (self.state.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33) as usize % below
    }

    fn one<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.number(of.len())].clone()
    }

    /// Generates all members, or one for a union. Collections are never empty, because forms cannot express that.
    pub fn of(&mut self, model: &Model, shape: &Shape) -> Value {
        self.within(model, shape, TEXTS, 0).unwrap_or_else(|| json!({}))
    }

    fn within(&mut self, model: &Model, shape: &Shape, texts: &[&str], depth: usize) -> Option<Value> {
        let value = match &shape.kind {
            Kind::Boolean => json!(self.number(2) == 1),
            Kind::Integer => self.one(&[json!(0), json!(-1), json!(i32::MAX), json!(i32::MIN), json!(77)]),
            Kind::Long => self.one(&[json!(0), json!(i64::MAX), json!(i64::MIN), json!(-300), json!(1_u64 << 40)]),
            Kind::Float => self.one(&[json!(0.5), json!(-1.25), json!("NaN"), json!("Infinity")]),
            Kind::Double => self.one(&[json!(0.1), json!(1e300), json!(3.0), json!("NaN"), json!("-Infinity")]),
            Kind::String => json!(self.one(texts)),
            Kind::Blob => self.one(&[json!("AA=="), json!("/+8A"), json!("aGVsbG8gd29ybGQ=")]),
            Kind::Timestamp => self.one(&[json!(0), json!(1_514_869_445), json!(4_102_444_800_i64)]),
            Kind::Document => json!({"a": [1, null, "b"]}),
            Kind::List(element) => {
                let count = 1 + self.number(2);
                (0..count).filter_map(|_| self.within(model, model.shape(element.shape), texts, depth + 1)).collect()
            }
            Kind::Map { value, .. } => {
                let keys = if texts == TEXTS { ["key", "k & 2"] } else { ["key", "k-2"] };
                let keys = keys.into_iter().take(1 + self.number(2));
                let mut value = || self.within(model, model.shape(value.shape), texts, depth + 1);
                Value::Object(keys.filter_map(|key| Some((key.to_owned(), value()?))).collect())
            }
            Kind::Structure(structure) => {
                let chosen = structure.is_union.then(|| self.number(structure.members.len()));
                let mut members = Map::new();
                for (at, member) in structure.members.iter().enumerate() {
                    let shape = model.shape(member.shape);
                    let is_scalar = !matches!(shape.kind, Kind::List(_) | Kind::Map { .. } | Kind::Structure(_));
                    if chosen.map_or(depth < DEPTH || is_scalar, |chosen| chosen == at) {
                        let value = self.member(model, member, depth);
                        members.extend(value.map(|value| (member.name.to_string(), value)));
                    }
                }
                Value::Object(members)
            }
        };
        let is_empty = value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(Map::is_empty);
        (!is_empty).then_some(value)
    }

    fn member(&mut self, model: &Model, member: &Member, depth: usize) -> Option<Value> {
        match member.location() {
            Some(Location::StatusCode) => Some(json!(200)),
            location => {
                let texts = if location.is_some() { PLAIN_TEXTS } else { TEXTS };
                self.within(model, model.shape(member.shape), texts, depth + 1)
            }
        }
    }
}
