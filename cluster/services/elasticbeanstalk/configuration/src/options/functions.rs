//! The two functions that `.ebextensions` have beyond CloudFormation's: `Fn::GetOptionSetting`, and a function within a
//! text, written as JSON between backticks.

use super::Options;
use super::definition::{Kind, find, is_password};
use super::namespaces::CUSTOM;
use crate::{ConfigurationError, invalid, printable};
use breakwater_templates::text;
use serde_json::{Map, Value, json};

const GET_OPTION: &str = "Fn::GetOptionSetting";
/// This also ends options that refer to each other. It leaves room for `serde_json`'s limit of 128.
const DEPTH_MAX: usize = 64;
const EXPANDED_BYTES_MAX: usize = 1 << 20;

fn is_function(value: &Value) -> bool {
    let is_name = |name: &String| name == "Ref" || name.starts_with("Fn::");
    value.as_object().is_some_and(|members| members.len() == 1 && members.keys().all(is_name))
}

/// Whether a value needs the environment's stack to be evaluated.
pub fn has_function(value: &Value) -> bool {
    match value {
        Value::Array(values) => values.iter().any(has_function),
        Value::Object(members) => is_function(value) || members.values().any(has_function),
        _ => false,
    }
}

/// Returns the text before the first embedded function, the function, and the text after it. Other backticks, such as
/// a shell's, are text.
fn split_at_function(text: &str) -> Option<(&str, Value, &str)> {
    text.match_indices("`{").find_map(|(start, _)| {
        let (json, after) = text[start + 1..].split_once('`')?;
        let function = serde_json::from_str(json).ok().filter(is_function)?;
        Some((&text[..start], function, after))
    })
}

pub fn has_embedded_function(text: &str) -> bool {
    split_at_function(text).is_some()
}

struct Expansion<'o> {
    options: &'o Options,
    bytes_left: usize,
}

impl Expansion<'_> {
    fn spend(&mut self, bytes: usize) -> Result<(), ConfigurationError> {
        let Some(left) = self.bytes_left.checked_sub(bytes + 1) else {
            return invalid(format!("The configuration expands to more than {EXPANDED_BYTES_MAX} bytes."));
        };
        self.bytes_left = left;
        Ok(())
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<Value, ConfigurationError> {
        if depth > DEPTH_MAX {
            return invalid("The configuration is nested too deeply, or an option refers to itself.");
        }
        self.spend(value.as_str().map_or(0, str::len))?;
        match value {
            Value::String(text) => self.string(text, depth),
            Value::Array(values) => values.iter().map(|value| self.value(value, depth + 1)).collect(),
            Value::Object(members) if members.len() == 1 && members.contains_key(GET_OPTION) => {
                self.option(&members[GET_OPTION], depth + 1)
            }
            Value::Object(members) => {
                let mut expanded = Map::new();
                for (name, value) in members {
                    self.spend(name.len())?;
                    expanded.insert(name.clone(), self.value(value, depth + 1)?);
                }
                Ok(expanded.into())
            }
            _ => Ok(value.clone()),
        }
    }

    fn string(&mut self, mut rest: &str, depth: usize) -> Result<Value, ConfigurationError> {
        let mut parts = Vec::new();
        while let Some((before, function, after)) = split_at_function(rest) {
            parts.push(before.into());
            parts.push(match self.value(&function, depth + 1)? {
                Value::Array(items) => join(",", items),
                value => value,
            });
            rest = after;
        }
        parts.push(rest.into());
        parts.retain(|part: &Value| part != "");
        Ok(join("", parts))
    }

    fn option(&mut self, arguments: &Value, depth: usize) -> Result<Value, ConfigurationError> {
        let is_known = |name: &String| ["Namespace", "OptionName", "DefaultValue"].contains(&name.as_str());
        let namespace = arguments.get("Namespace").map_or(Some(CUSTOM), Value::as_str);
        let names = namespace.zip(arguments["OptionName"].as_str());
        let names = names.filter(|_| arguments.as_object().is_some_and(|members| members.keys().all(is_known)));
        let Some((namespace, name)) = names else {
            return invalid(format!("{GET_OPTION} takes an OptionName, and may have a Namespace and a DefaultValue."));
        };
        if is_password(namespace, name) {
            return invalid(format!("{GET_OPTION} can't read DBPassword. The instances have it in RDS_PASSWORD."));
        }
        let is_list = find(namespace, name).is_ok_and(|(_, definition)| matches!(definition.kind, Kind::List));
        let options = self.options;
        match (options.text(namespace, name), arguments.get("DefaultValue")) {
            (Some(_), _) if is_list => self.value(&options.list(namespace, name).into(), depth),
            (Some(value), _) => self.value(&value.into(), depth),
            (None, Some(default)) => self.value(default, depth),
            (None, None) if options.settings.get(namespace, name).is_some() => Ok("".into()),
            (None, None) => invalid(format!(
                "{GET_OPTION} has no DefaultValue, and its option is not set (Namespace: '{}', OptionName: '{}').",
                printable(namespace),
                printable(name)
            )),
        }
    }
}

fn join(separator: &str, mut parts: Vec<Value>) -> Value {
    match parts.iter().map(text).collect::<Option<Vec<_>>>() {
        Some(texts) => texts.join(separator).into(),
        None if parts.len() == 1 => parts.remove(0),
        None => json!({"Fn::Join": [separator, parts]}),
    }
}

impl Options {
    /// Returns a value that has only CloudFormation's own functions.
    pub fn expand(&self, value: &Value) -> Result<Value, ConfigurationError> {
        Expansion { options: self, bytes_left: EXPANDED_BYTES_MAX }.value(value, 0)
    }
}
