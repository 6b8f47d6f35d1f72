//! `{{ name }}` and `{{ssm:name}}`. Other text in double braces, as Docker's `{{.State}}`, is left alone.

use crate::{Bound, Invalid, Stored, invalid};
use breakwater_evaluation::{Budget, Limits};
use serde_json::Value;
use std::borrow::Cow;
use std::ops::Range;

/// A short document can repeat a long value many times, so the inserted text is bounded.
const INSERTED_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy)]
enum Placeholder<'t> {
    Parameter(&'t str),
    Stored(&'t str),
    Secure(&'t str),
}

pub fn is_parameter_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Reads the placeholder with which `text` begins, and returns its length.
fn parse(text: &str) -> Option<(usize, Placeholder<'_>)> {
    let inner = text.strip_prefix("{{")?.trim_start_matches(' ');
    let (word, rest) = inner.split_at(inner.find(|c: char| !c.is_ascii_alphanumeric() && !"_-./:".contains(c))?);
    let rest = rest.trim_start_matches(' ').strip_prefix("}}")?;
    let placeholder = match word.split_once(':') {
        Some(("ssm", name)) if !name.is_empty() => Placeholder::Stored(name),
        Some(("ssm-secure", name)) => Placeholder::Secure(name),
        None if is_parameter_name(word) => Placeholder::Parameter(word),
        _ => return None,
    };
    Some((text.len() - rest.len(), placeholder))
}

fn find(text: &str) -> impl Iterator<Item = (Range<usize>, Placeholder<'_>)> {
    let at = |(start, _)| parse(text.get(start..)?).map(|(length, placeholder)| (start..start + length, placeholder));
    text.match_indices('{').filter_map(at)
}

pub fn stored_names(text: &str) -> impl Iterator<Item = &str> {
    find(text).filter_map(|(_, found)| if let Placeholder::Stored(name) = found { Some(name) } else { None })
}

pub fn parameter_names(text: &str) -> impl Iterator<Item = &str> {
    find(text).filter_map(|(_, found)| if let Placeholder::Parameter(name) = found { Some(name) } else { None })
}

pub fn has_placeholder(text: &str) -> bool {
    find(text).next().is_some()
}

pub fn visit_texts(value: &Value, visit: &mut impl FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter().for_each(|item| visit_texts(item, visit)),
        Value::Object(members) => members.values().for_each(|member| visit_texts(member, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces placeholders. Use one for all values of a request, because it counts the inserted text.
pub struct Substitution<'s> {
    stored: &'s Stored,
    inserted: Budget,
}

impl<'s> Substitution<'s> {
    pub fn new(stored: &'s Stored) -> Substitution<'s> {
        Substitution { stored, inserted: Budget::new(Limits::bytes(INSERTED_BYTES_MAX)) }
    }

    /// Text that is only a placeholder takes the type of its value. A name that isn't in `bound` stays as it is.
    pub fn apply(&mut self, value: &Value, bound: &Bound) -> Result<Value, Invalid> {
        Ok(match value {
            Value::String(text) => self.apply_to_text(text, bound)?,
            Value::Array(items) => items.iter().map(|item| self.apply(item, bound)).collect::<Result<_, _>>()?,
            Value::Object(members) => {
                let members = members.iter().map(|(key, member)| Ok((key.clone(), self.apply(member, bound)?)));
                Value::Object(members.collect::<Result<_, Invalid>>()?)
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        })
    }

    pub fn charge(&mut self, bytes: usize) -> Result<(), Invalid> {
        if self.inserted.reserve(bytes).is_err() {
            return invalid(format!("The parameters add more than {INSERTED_BYTES_MAX} bytes to the document."));
        }
        Ok(())
    }

    fn apply_to_text(&mut self, text: &str, bound: &Bound) -> Result<Value, Invalid> {
        let (mut result, mut copied) = (String::new(), 0);
        for (range, placeholder) in find(text) {
            let Some(value) = self.value(placeholder, bound)? else { continue };
            let inserted = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            self.charge(inserted.len())?;
            if range.len() == text.len() {
                return Ok(value.into_owned());
            }
            result.push_str(text.get(copied..range.start).unwrap_or_default());
            result.push_str(&inserted);
            copied = range.end;
        }
        Ok((result + text.get(copied..).unwrap_or_default()).into())
    }

    fn value<'b>(&self, placeholder: Placeholder<'_>, bound: &'b Bound) -> Result<Option<Cow<'b, Value>>, Invalid> {
        match placeholder {
            Placeholder::Parameter(name) => Ok(bound.get(name).map(Cow::Borrowed)),
            Placeholder::Stored(name) => match self.stored.get(name) {
                Some(value) => Ok(Some(Cow::Owned(value.as_str().into()))),
                None => invalid(format!("The parameter {name} does not exist in Parameter Store.")),
            },
            Placeholder::Secure(name) => {
                invalid(format!("Documents can't refer to SecureString parameters, as ssm-secure:{name} does."))
            }
        }
    }
}
