//! The values of documents and of a policy's literals.

use crate::GuardError;
use breakwater_patterns::Pattern;
use serde_json::Value;
use std::ops::Bound;

const DEPTH_MAX: usize = 128;

pub enum Data {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Data>),
    /// Keys are [`Data::Text`], so that queries can return them.
    Map(Vec<(Data, Data)>),
    Regex(Box<Pattern>),
    Range(Box<(Bound<Data>, Bound<Data>)>),
}

impl Data {
    pub fn from_json(value: &Value, depth: usize) -> Result<Data, GuardError> {
        if depth > DEPTH_MAX {
            return Err(GuardError::TooDeep);
        }
        let child = |value| Data::from_json(value, depth + 1);
        Ok(match value {
            Value::Null => Data::Null,
            Value::Bool(value) => Data::Bool(*value),
            Value::Number(number) => {
                number.as_i64().map_or(Data::Float(number.as_f64().unwrap_or(f64::NAN)), Data::Int)
            }
            Value::String(text) => Data::Text(text.clone()),
            Value::Array(all) => Data::List(all.iter().map(child).collect::<Result<_, _>>()?),
            Value::Object(members) => {
                let entries = members.iter().map(|(key, value)| Ok((Data::Text(key.clone()), child(value)?)));
                Data::Map(entries.collect::<Result<_, _>>()?)
            }
        })
    }

    pub fn text(&self) -> Option<&str> {
        match self {
            Data::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the elements of a list, or else the value itself.
    pub fn elements(&self) -> &[Data] {
        match self {
            Data::List(all) => all,
            other => std::slice::from_ref(other),
        }
    }
}
