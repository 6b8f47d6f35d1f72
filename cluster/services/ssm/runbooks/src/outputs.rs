//! The outputs that a step declares.

use crate::{Invalid, Selector, boolean, integer, text};
use breakwater_evaluation::Budget;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputType {
    String,
    Integer,
    Boolean,
    StringList,
    StringMap,
    MapList,
}

#[derive(Clone, Debug)]
pub struct Output {
    pub name: String,
    pub selector: Selector,
    pub output_type: OutputType,
}

impl Output {
    pub(crate) fn parse(declared: &Value) -> Result<Output, Invalid> {
        let member = |name: &str| declared[name].as_str().ok_or_else(|| Invalid(format!("An output needs a {name}.")));
        let name = member("Name")?;
        let output_type = match declared.get("Type").map_or_else(|| "String".to_owned(), text).as_str() {
            "String" => OutputType::String,
            "Integer" => OutputType::Integer,
            "Boolean" => OutputType::Boolean,
            "StringList" => OutputType::StringList,
            "StringMap" => OutputType::StringMap,
            "MapList" => OutputType::MapList,
            other => return Err(Invalid(format!("The output {name} has the unknown type {other}."))),
        };
        Ok(Output { name: name.to_owned(), selector: Selector::parse(member("Selector")?)?, output_type })
    }

    /// Returns the output's value in a response. If nothing matches, a list is empty and other types have no value.
    pub fn select(&self, response: &Value, budget: &Budget) -> Result<Option<Value>, Invalid> {
        let Some(selected) = self.selector.select(response, budget)? else {
            let is_list = matches!(self.output_type, OutputType::StringList | OutputType::MapList);
            return Ok(is_list.then(|| Value::Array(Vec::new())));
        };
        let converted = match self.output_type {
            OutputType::String => Some(text(&selected).into()),
            OutputType::Integer => integer(&selected).map(Value::from),
            OutputType::Boolean => boolean(&selected).map(Value::from),
            OutputType::StringList => Some(flatten(selected).iter().map(text).collect()),
            OutputType::StringMap => Some(selected).filter(Value::is_object),
            OutputType::MapList => {
                Some(flatten(selected)).filter(|maps| maps.iter().all(Value::is_object)).map(Value::Array)
            }
        };
        let mismatch = || Invalid(format!("The value of the output {} is no {:?}.", self.name, self.output_type));
        converted.map(Some).ok_or_else(mismatch)
    }
}

fn flatten(value: Value) -> Vec<Value> {
    match value {
        Value::Array(elements) => elements.into_iter().flat_map(flatten).collect(),
        other => vec![other],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn select(selector: &str, output_type: &str) -> Result<Option<Value>, Invalid> {
        let response = json!({"Size": 8, "Count": "2", "On": "True", "Groups": [{"Ids": [1, 2]}, {"Ids": [3]}]});
        Output::parse(&json!({"Name": "Out", "Selector": selector, "Type": output_type}))?
            .select(&response, &Budget::default())
    }

    #[test]
    fn values_get_the_declared_type() {
        for (selector, output_type, expected) in [
            ("$.Size", "String", json!("8")),
            ("$.Count", "Integer", json!(2)),
            ("$.On", "Boolean", json!(true)),
            ("$..Ids", "StringList", json!(["1", "2", "3"])),
            ("$.Count", "StringList", json!(["2"])),
            ("$.Other", "StringList", json!([])),
            ("$.Groups[1]", "StringMap", json!({"Ids": [3]})),
            ("$.Groups[1]", "MapList", json!([{"Ids": [3]}])),
        ] {
            assert_eq!(select(selector, output_type), Ok(Some(expected)), "{selector} as {output_type}");
        }
        assert_eq!(select("$.Other", "String"), Ok(None));
    }

    #[test]
    fn a_mismatch_names_the_output_and_not_its_value() {
        assert_eq!(select("$.On", "Integer"), Err(Invalid("The value of the output Out is no Integer.".into())));
        assert!(select("$..Ids", "MapList").is_err());
        assert!(select("$.Size", "Float").is_err());
    }
}
