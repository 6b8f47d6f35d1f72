//! The section `Rules`: assertions about the values of parameters.

use crate::functions::{Halt, halt, plain};
use crate::references::References;
use crate::scalars::{flag, text};
use crate::template::PSEUDO;
use crate::{Scope, Template, TemplateError, invalid};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The parameter types that rules can look up, with their attributes besides `Tags.KEY`.
const ATTRIBUTES: [(&str, &[&str]); 3] = [
    ("AWS::EC2::SecurityGroup::Id", &[]),
    ("AWS::EC2::Subnet::Id", &["AvailabilityZone", "VpcId"]),
    ("AWS::EC2::VPC::Id", &["DefaultNetworkAcl", "DefaultSecurityGroup"]),
];
const LOOKUPS_MAX: usize = 100;

/// What a rule needs to know about the account's resources of one parameter type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lookup {
    /// `AWS::EC2::VPC::Id`.
    pub kind: String,
    /// `None` for the ids themselves.
    pub attribute: Option<String>,
}

/// The result of each lookup, by resource id. An assertion that needs a missing lookup isn't checked.
pub type Inventory = BTreeMap<Lookup, BTreeMap<String, String>>;

fn assertions(rule: &Value) -> &[Value] {
    rule["Assertions"].as_array().map_or(&[], |all| all)
}

impl Template {
    pub(crate) fn check_rule_syntax(&self) -> Result<(), TemplateError> {
        let rules = match &self.rules {
            Value::Null => return Ok(()),
            Value::Object(rules) => rules,
            _ => return invalid("Template format error: Rules must be an object."),
        };
        for (name, rule) in rules {
            if !rule["Assertions"].is_array() || assertions(rule).iter().any(|one| one.get("Assert").is_none()) {
                return invalid(format!(
                    "Template format error: [/Rules/{name}] Every rule must contain a list of Assertions, each with an \
                     Assert member."
                ));
            }
        }
        let mut unknown = References::of(&self.rules).names;
        unknown.retain(|name| self.parameter(name).is_none() && !PSEUDO.contains(&name.as_str()));
        if !unknown.is_empty() {
            let unknown = Vec::from_iter(unknown).join(", ");
            return invalid(format!(
                "Template format error: Unresolved parameter dependencies [{unknown}] in the Rules block of the template"
            ));
        }
        self.rule_lookups().map(drop)
    }

    /// The lookups that [`Scope::check_rules`] needs.
    pub fn rule_lookups(&self) -> Result<BTreeSet<Lookup>, TemplateError> {
        let (mut lookups, mut pending) = (BTreeSet::new(), vec![&self.rules]);
        while let Some(value) = pending.pop() {
            match value {
                Value::Array(values) => pending.extend(values),
                Value::Object(members) => {
                    for (name, argument) in members {
                        match name.as_str() {
                            "Fn::RefAll" | "Fn::ValueOf" | "Fn::ValueOfAll" => {
                                lookups.insert(self.lookup(name, argument)?);
                            }
                            _ => pending.push(argument),
                        }
                    }
                }
                _ => {}
            }
        }
        match lookups.len() <= LOOKUPS_MAX {
            true => Ok(lookups),
            false => invalid(format!("Template error: rules can look up at most {LOOKUPS_MAX} different attributes")),
        }
    }

    fn lookup(&self, function: &str, argument: &Value) -> Result<Lookup, TemplateError> {
        let (kind, attribute) = match (function, argument, argument.as_array().map(Vec::as_slice)) {
            ("Fn::RefAll", Value::String(kind), _) => (kind.as_str(), None),
            ("Fn::ValueOfAll", _, Some([Value::String(kind), Value::String(name)])) => (kind.as_str(), Some(name)),
            ("Fn::ValueOf", _, Some([Value::String(parameter), Value::String(name)])) => {
                match self.parameter(parameter) {
                    Some(parameter) => (parameter.element_kind(), Some(name)),
                    None => return invalid(format!("Template error: Fn::ValueOf names no parameter: {parameter}")),
                }
            }
            _ => return invalid(format!("Template error: {function} object is malformed")),
        };
        let Some((_, attributes)) = ATTRIBUTES.iter().find(|(supported, _)| *supported == kind) else {
            return invalid(format!("Template error: {function} does not support the parameter type {kind}"));
        };
        match attribute.filter(|name| !name.starts_with("Tags.") && !attributes.contains(&name.as_str())) {
            Some(name) => invalid(format!("Template error: the parameter type {kind} has no attribute {name}")),
            None => Ok(Lookup { kind: kind.to_owned(), attribute: attribute.cloned() }),
        }
    }
}

impl Scope<'_> {
    /// Fails with the description of the first assertion that is false.
    pub fn check_rules(&self, inventory: &Inventory) -> Result<(), TemplateError> {
        let rules = Rules { scope: self, inventory };
        let decide = |value: &Value| match rules.test(value) {
            Ok(holds) => Ok(Some(holds)),
            Err(Halt::Unknown) => Ok(None),
            Err(Halt::Invalid(e)) => Err(e),
        };
        for (name, rule) in self.template.rules.as_object().into_iter().flatten() {
            if rule.get("RuleCondition").map_or(Ok(Some(true)), decide)? != Some(true) {
                continue;
            }
            for assertion in assertions(rule) {
                if decide(&assertion["Assert"])? == Some(false) {
                    let reason = text(&assertion["AssertDescription"]).unwrap_or_else(|| format!("rule {name} failed"));
                    return invalid(format!("Parameter validation failed: assertion error: {reason}."));
                }
            }
        }
        Ok(())
    }
}

struct Rules<'a> {
    scope: &'a Scope<'a>,
    inventory: &'a Inventory,
}

impl Rules<'_> {
    fn test(&self, value: &Value) -> Result<bool, Halt> {
        flag(&self.value(value)?).map_or_else(|| halt("Template error: an assertion must be true or false"), Ok)
    }

    /// A string counts as a list of one.
    fn members(&self, value: &Value) -> Result<BTreeSet<String>, Halt> {
        Ok(match self.value(value)? {
            Value::Array(values) => values.iter().filter_map(text).collect(),
            value => text(&value).into_iter().collect(),
        })
    }

    fn value(&self, value: &Value) -> Result<Value, Halt> {
        self.scope.budget.step(|| match value {
            Value::Array(values) => values.iter().map(|value| self.value(value)).collect(),
            Value::Object(members) if members.len() == 1 => self.function(value, members),
            _ => Ok(self.scope.resolve(value)?.unwrap_or_default()),
        })
    }

    fn function(&self, whole: &Value, members: &Map<String, Value>) -> Result<Value, Halt> {
        let Some((name, argument)) = members.iter().next() else { return Ok(Value::Null) };
        let holds = match (name.as_str(), argument.as_array().map_or(&[][..], |list| &list[..])) {
            ("Fn::RefAll" | "Fn::ValueOf" | "Fn::ValueOfAll", _) => return self.look_up(name, argument),
            ("Fn::If", [Value::String(condition), yes, no]) => {
                return self.value(if self.scope.holds(Some(condition.as_str()))? { yes } else { no });
            }
            ("Fn::If", [condition, yes, no]) => return self.value(if self.test(condition)? { yes } else { no }),
            ("Fn::Not", [one]) => !self.test(one)?,
            ("Fn::And" | "Fn::Or", all @ [_, ..]) => {
                let all = all.iter().map(|one| self.test(one)).collect::<Result<Vec<bool>, _>>()?;
                if name == "Fn::And" { !all.contains(&false) } else { all.contains(&true) }
            }
            ("Fn::Equals", [one, other]) => plain(self.value(one)?) == plain(self.value(other)?),
            ("Fn::Contains", [list, one]) => self.members(list)?.is_superset(&self.members(one)?),
            ("Fn::EachMemberEquals" | "Fn::EachMemberIn", [list, allowed]) => {
                self.members(list)?.is_subset(&self.members(allowed)?)
            }
            ("Fn::Not" | "Fn::And" | "Fn::Or" | "Fn::Equals" | "Fn::Contains", _)
            | ("Fn::EachMemberEquals" | "Fn::EachMemberIn", _) => {
                return halt(format!("Template error: {name} object is malformed"));
            }
            _ => return Ok(self.scope.resolve(whole)?.unwrap_or_default()),
        };
        Ok(holds.into())
    }

    fn look_up(&self, function: &str, argument: &Value) -> Result<Value, Halt> {
        let results = self.inventory.get(&self.scope.template.lookup(function, argument)?).ok_or(Halt::Unknown)?;
        let copy = |result: &str| self.scope.counted(result.into());
        // A resource without the tag has an empty value.
        let of_id = |id: &Value| copy(id.as_str().and_then(|id| results.get(id)).map_or("", String::as_str));
        let parameter = argument[0].as_str().and_then(|name| self.scope.parameters.get(name));
        Ok(match (function, parameter) {
            ("Fn::ValueOf", Some(Value::Array(ids))) => ids.iter().map(of_id).collect::<Result<_, _>>()?,
            ("Fn::ValueOf", id) => of_id(id.unwrap_or(&Value::Null))?,
            _ => results.values().map(|result| copy(result)).collect::<Result<_, _>>()?,
        })
    }
}
