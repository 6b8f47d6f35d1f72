//! Compares the properties that a template sets with those that were read.
//!
//! In actual values, null means that the resource doesn't have the property. A member that is missing, or that has
//! another structure than the schema's, wasn't read and isn't compared.

use super::documents;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Interpreted, Properties, Shape, Shapes, Type};
use breakwater_resources::Tags;
use breakwater_templates::text;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::net::Ipv4Addr;

/// Members that identify an element of a list.
const IDENTIFIERS: [&str; 7] = ["Id", "IndexName", "PolicyName", "ScheduledActionName", "AttributeName", "Name", "Key"];
/// These services store most names and settings in lower case.
const CASE_INSENSITIVE_SERVICES: [&str; 4] = ["dax", "ec2", "elasticache", "rds"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// A JSON pointer.
    pub path: String,
    /// Null for an added element.
    pub expected: Value,
    /// Null for a removed property or element.
    pub actual: Value,
}

impl Difference {
    pub fn new(path: impl Into<String>, expected: &Value, actual: &Value) -> Difference {
        Difference { path: path.into(), expected: expected.clone(), actual: actual.clone() }
    }

    pub fn describe(&self) -> Value {
        let kind = match (&self.expected, &self.actual) {
            (Value::Null, _) => "ADD",
            (_, Value::Null) => "REMOVE",
            _ => "NOT_EQUAL",
        };
        let [expected, actual] =
            [&self.expected, &self.actual].map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        json!({"PropertyPath": self.path, "ExpectedValue": expected, "ActualValue": actual, "DifferenceType": kind})
    }
}

pub struct Comparer<'a> {
    pub kind: &'static ResourceType,
    pub interpreted: &'a Interpreted,
    /// Whether another resource has added this element to a top-level list.
    pub is_declared_elsewhere: &'a dyn Fn(&Value) -> bool,
}

/// The position of a value.
#[derive(Default)]
struct Position {
    /// As the schema's defaults have it: without indexes.
    path: String,
    pointer: String,
}

impl Position {
    fn member(&self, name: &str) -> Position {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) };
        Position { path, pointer: format!("{}/{name}", self.pointer) }
    }

    fn element(&self, index: usize) -> Position {
        Position { path: self.path.clone(), pointer: format!("{}/{index}", self.pointer) }
    }
}

/// The actual value with only what the template sets, and its differences.
type Compared = (Value, Vec<Difference>);

impl Comparer<'_> {
    /// Returns the expected and the actual values of the properties that were read, and their differences.
    pub fn compare(&self, expected: &Properties, actual: &Properties) -> (Properties, Properties, Vec<Difference>) {
        let (mut actual, differences) =
            self.members(expected, actual, &self.kind.schema().properties, &Position::default());
        let mut expected = expected.clone();
        expected.retain(|name, _| actual.contains_key(name));
        actual.retain(|_, value| !value.is_null());
        (expected, actual, differences)
    }

    fn members(
        &self,
        expected: &Properties,
        actual: &Properties,
        shapes: &Shapes,
        at: &Position,
    ) -> (Properties, Vec<Difference>) {
        let (mut members, mut differences) = (Properties::new(), Vec::new());
        for (name, value) in expected {
            let compared = actual.get(name).zip(shapes.get(name));
            if let Some((value, more)) =
                compared.and_then(|(actual, shape)| self.value(value, actual, shape, &at.member(name)))
            {
                members.insert(name.clone(), value);
                differences.extend(more);
            }
        }
        (members, differences)
    }

    /// Returns None if the value wasn't read. The depth of this recursion is that of the schema.
    fn value(&self, expected: &Value, actual: &Value, shape: &Shape, at: &Position) -> Option<Compared> {
        let canonical = |value: &Value| self.interpreted.canonical_member(value, shape, &at.path);
        let is_same = match (expected, actual) {
            // Templates switch a property off with an empty string, and the service then chooses a value.
            (Value::String(text), _) if text.is_empty() => return None,
            (_, Value::Null) => *expected == false || canonical(expected).is_none(),
            _ if shape.kind == Type::Document => return documents::compare(expected, actual, &at.pointer),
            (Value::Object(expected), Value::Object(actual)) => {
                let (mut members, differences) = self.members(expected, actual, &shape.properties, at);
                members.retain(|_, value| !value.is_null());
                return Some((members.into(), differences));
            }
            (Value::Array(expected), Value::Array(actual)) => {
                return self.list(expected, actual, shape.items.as_ref()?, at);
            }
            (Value::Object(_) | Value::Array(_), _) | (_, Value::Object(_) | Value::Array(_)) => return None,
            _ => {
                canonical(expected) == canonical(actual)
                    || self.is_equivalent(&text(expected)?, &text(actual)?, &at.path)?
            }
        };
        Some(match is_same {
            true => (expected.clone(), vec![]),
            false => (actual.clone(), vec![Difference::new(&at.pointer, expected, actual)]),
        })
    }

    /// Whether a service may return `actual` for `expected`. Returns None if that takes another call to decide.
    fn is_equivalent(&self, expected: &str, actual: &str, path: &str) -> Option<bool> {
        let is_arn_of = |arn: &str, name: &str| {
            arn.starts_with("arn:") && arn.strip_suffix(name).is_some_and(|start| start.ends_with([':', '/']))
        };
        let is_alias = |text: &str| text.starts_with("alias/") || text.contains(":alias/");
        if path.ends_with("KeyId") && is_alias(expected) != is_alias(actual) {
            return None;
        }
        // A template may name a zone `az-a`, for which services return `us-east-1a`.
        let is_same_zone = || expected.strip_prefix("az-").is_some_and(|letter| actual.ends_with(letter));
        let is_minor_version = || actual.starts_with(&format!("{}.", expected.trim_end_matches(".x")));
        Some(
            (path != "Value" && (is_arn_of(actual, expected) || is_arn_of(expected, actual)))
                || (self.kind.service == "ec2" && ec2_spelling(path, expected) == ec2_spelling(path, actual))
                || (path == "EngineVersion" && is_minor_version())
                || ((path.contains("AvailabilityZone") || path.contains("AZs")) && is_same_zone())
                || (CASE_INSENSITIVE_SERVICES.contains(&self.kind.service) && expected.eq_ignore_ascii_case(actual)),
        )
    }

    /// Services reorder lists, so elements are paired by their values, and then by their identifiers.
    fn list(&self, expected: &[Value], actual: &[Value], items: &Shape, at: &Position) -> Option<Compared> {
        if actual.iter().any(|element| element.is_object() != (items.kind == Type::Object))
            && items.kind != Type::Document
        {
            return None;
        }
        let mut unpaired: Vec<&Value> = actual.iter().collect();
        let mut paired: Vec<Option<Compared>> = vec![None; expected.len()];
        // An element with few members matches more, so it chooses last.
        let mut order: Vec<usize> = (0..expected.len()).collect();
        order.sort_by_key(|index| Reverse(expected[*index].as_object().map_or(0, Properties::len)));
        for must_equal in [true, false] {
            for &index in &order {
                if paired[index].is_some() {
                    continue;
                }
                let (element, at) = (&expected[index], at.element(index));
                let identifier = IDENTIFIERS.iter().find(|name| element.get(**name).is_some());
                let pair = unpaired.iter().enumerate().find_map(|(position, candidate)| {
                    let compared = self.value(element, candidate, items, &at)?;
                    let has_identifier = identifier.is_some_and(|name| element[*name] == candidate[*name]);
                    (compared.1.is_empty() || (!must_equal && has_identifier)).then_some((position, compared))
                });
                if let Some((position, compared)) = pair {
                    unpaired.remove(position);
                    paired[index] = Some(compared);
                }
            }
        }
        let (mut elements, mut differences) = (Vec::new(), Vec::new());
        for (index, pair) in paired.into_iter().enumerate() {
            match pair {
                Some((element, more)) => {
                    elements.push(element);
                    differences.extend(more);
                }
                // Services store a repeated element once.
                None if expected[..index].contains(&expected[index]) => {}
                None => differences.push(Difference::new(at.element(index).pointer, &expected[index], &Value::Null)),
            }
        }
        for added in unpaired.into_iter().filter(|added| at.path.contains('/') || !(self.is_declared_elsewhere)(added))
        {
            let added = documents::without_nulls(added.clone());
            differences.push(Difference::new(at.element(elements.len()).pointer, &Value::Null, &added));
            elements.push(added);
        }
        Some((elements.into(), differences))
    }
}

/// EC2 names the common protocols, and clears the host bits of an address range.
pub fn ec2_spelling(path: &str, value: &str) -> String {
    let network = || {
        let (address, length) = value.split_once('/')?;
        let mask = !u32::MAX.checked_shr(length.parse().ok()?).unwrap_or(0);
        Some(format!("{}/{length}", Ipv4Addr::from_bits(address.parse::<Ipv4Addr>().ok()?.to_bits() & mask)))
    };
    let protocols = [("all", "-1"), ("icmp", "1"), ("tcp", "6"), ("udp", "17"), ("icmpv6", "58")];
    let protocol = protocols.iter().find(|(name, _)| path.ends_with("Protocol") && name.eq_ignore_ascii_case(value));
    let network = network().filter(|_| path.contains("Cidr"));
    protocol.map(|(_, number)| (*number).to_owned()).or(network).unwrap_or_else(|| value.to_owned())
}

/// The indexes in the paths are those of the tags in the order of their keys.
pub fn tag_differences(expected: &Tags, actual: &Tags) -> Vec<Difference> {
    let tag = |key: &String, value: &String| json!({"Key": key, "Value": value});
    let changed = expected.iter().enumerate().filter_map(|(index, (key, value))| match actual.get(key) {
        Some(other) if other == value => None,
        Some(other) => Some(Difference::new(format!("/Tags/{index}/Value"), &json!(value), &json!(other))),
        None => Some(Difference::new(format!("/Tags/{index}"), &tag(key, value), &Value::Null)),
    });
    let added = actual.iter().enumerate().filter(|(_, (key, _))| !expected.contains_key(*key));
    let added =
        added.map(|(index, (key, value))| Difference::new(format!("/Tags/{index}"), &Value::Null, &tag(key, value)));
    changed.chain(added).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each difference as `TYPE PATH`.
    fn differences(kind: &str, expected: Value, actual: Value) -> Vec<String> {
        let kind = crate::resource_types::find(kind).unwrap();
        let interpreted = Interpreted::new(kind, expected.as_object().unwrap());
        let comparer =
            Comparer { kind, interpreted: &interpreted, is_declared_elsewhere: &|element| element == "other" };
        let all = comparer.compare(&interpreted.effective, actual.as_object().unwrap()).2;
        let line = |one: &Difference| format!("{} {}", one.describe()["DifferenceType"].as_str().unwrap(), one.path);
        all.iter().map(line).collect()
    }

    #[test]
    fn spelling_and_unread_properties_are_no_drift() {
        let expected = json!({"AllocatedStorage": "20", "Engine": "Postgres", "EngineVersion": "15", "KmsKeyId": "k",
            "MultiAZ": "false", "MasterUserPassword": "secret", "DBSubnetGroupName": "a"});
        let actual = json!({"AllocatedStorage": 20, "Engine": "postgres", "EngineVersion": "15.4", "MultiAZ": null,
            "KmsKeyId": "arn:aws:kms:us-east-1:1:key/k", "DBSubnetGroupName": {"Name": "b"}, "DBName": "unset"});
        assert_eq!(differences("AWS::RDS::DBInstance", expected, actual), [""; 0]);
    }

    #[test]
    fn a_default_that_the_template_sets_is_compared() {
        let found = differences(
            "AWS::KMS::Key",
            json!({"Enabled": true, "Description": "a"}),
            json!({"Enabled": false, "Description": null}),
        );
        assert_eq!(found, ["NOT_EQUAL /Enabled", "REMOVE /Description"]);
    }

    #[test]
    fn elements_are_paired_by_value_and_then_by_identifier() {
        let dimension = |name: &str, value: &str| json!({"Name": name, "Value": value});
        let expected =
            json!({"AlarmActions": ["a", "b", "a"], "Dimensions": [dimension("x", "1"), dimension("y", "2")]});
        let actual =
            json!({"AlarmActions": ["other", "c", "a"], "Dimensions": [dimension("y", "3"), dimension("x", "1")]});
        assert_eq!(
            differences("AWS::CloudWatch::Alarm", expected, actual),
            ["REMOVE /AlarmActions/1", "ADD /AlarmActions/1", "NOT_EQUAL /Dimensions/1/Value"]
        );
    }
}
