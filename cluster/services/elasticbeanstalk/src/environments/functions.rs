//! CloudFormation's functions in what instances get. The stack evaluates them in a resource's metadata, so its template
//! changes only when the functions do.

use serde_json::{Map, Value};

fn for_each_function(value: &mut Value, visit: &mut impl FnMut(&mut Value)) {
    match value {
        Value::Object(members)
            if members.len() == 1 && members.keys().all(|name| name == "Ref" || name.starts_with("Fn::")) =>
        {
            visit(value);
        }
        Value::Object(members) => members.values_mut().for_each(|member| for_each_function(member, visit)),
        Value::Array(items) => items.iter_mut().for_each(|item| for_each_function(item, visit)),
        _ => {}
    }
}

/// Returns the outermost functions of a value, by their position.
pub fn collect(value: &Value) -> Map<String, Value> {
    let mut functions = Map::new();
    for_each_function(&mut value.clone(), &mut |function| {
        functions.insert(functions.len().to_string(), function.take());
    });
    functions
}

/// Replaces the functions with the results of what [`collect`] returned. One without a result becomes an empty text.
pub fn replace(value: &mut Value, results: &Value) {
    let mut position = 0;
    for_each_function(value, &mut |function| {
        *function = results.get(position.to_string()).cloned().unwrap_or_else(|| "".into());
        position += 1;
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn results_return_to_the_places_of_their_functions() {
        let join = json!({"Fn::Join": ["", [{"Ref": "A"}]]});
        let mut value = json!([{"content": join, "mode": "000644"}, {"Ref": "AWS::NoValue"}, [{"Ref": "B"}]]);
        assert_eq!(Value::from(collect(&value)), json!({"0": join, "1": {"Ref": "AWS::NoValue"}, "2": {"Ref": "B"}}));
        replace(&mut value, &json!({"0": "a", "2": "b"}));
        assert_eq!(value, json!([{"content": "a", "mode": "000644"}, "", ["b"]]));
    }
}
