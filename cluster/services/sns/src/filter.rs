//! Filter policies, which select the messages that a subscription receives. This module does no I/O.

use breakwater_resources::{Budget, Exceeded, Limits};
use serde_json::{Map, Number, Value};
use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

const KEYS_MAX: usize = 5;
const COMBINATIONS_MAX: usize = 150;
const WILDCARDS_MAX: usize = 3;
/// The budget for matching one message against all filter policies of its topic. A step is one short value tested
/// against one rule.
pub const LIMITS: Limits = Limits::steps(50_000_000);
const BYTES_PER_STEP: usize = 16;
const OR: &str = "$or";
const TOO_COMPLEX: &str = "Filter policy is too complex";

/// All keys must match, each with at least one of its rules.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter(Vec<Clause>);

#[derive(Clone, Debug, PartialEq)]
enum Clause {
    /// The path of a key, and the rules for its value.
    Key(Vec<String>, Vec<Rule>),
    Any(Vec<Filter>),
}

#[derive(Clone, Debug, PartialEq)]
enum Rule {
    OneOf(ValueSet),
    Prefix(String),
    Suffix(String),
    IgnoreCase(String),
    /// The parts between the stars.
    Wildcard(Vec<String>),
    Not(Box<Rule>),
    Numeric(Vec<(Comparison, f64)>),
    Exists(bool),
    Cidr(IpAddr, u32),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Comparison {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// Values that are looked up in constant time: AWS doesn't limit the length of an `anything-but` list.
#[derive(Clone, Debug, Default, PartialEq)]
struct ValueSet {
    numbers: HashSet<u64>,
    others: HashSet<Value>,
}

/// Returns the same bits for all spellings of a number, such as `100` and `1e2`, or `0` and `-0`.
fn number_bits(value: &Value) -> Option<u64> {
    value.as_f64().map(|number| (number + 0.0).to_bits())
}

impl ValueSet {
    fn of<'v>(values: impl IntoIterator<Item = &'v Value>) -> ValueSet {
        let mut set = ValueSet::default();
        for value in values {
            match number_bits(value) {
                Some(bits) => set.numbers.insert(bits),
                None => set.others.insert(value.clone()),
            };
        }
        set
    }

    fn contains(&self, value: &Value) -> bool {
        number_bits(value).map_or_else(|| self.others.contains(value), |bits| self.numbers.contains(&bits))
    }
}

type Parsed<T> = Result<T, String>;

fn text(operator: &str, value: &Value) -> Parsed<String> {
    value.as_str().map(str::to_owned).ok_or_else(|| format!("{operator} match pattern must be a string"))
}

fn numeric(value: &Value) -> Parsed<Vec<(Comparison, f64)>> {
    let parts = value.as_array().filter(|parts| !parts.is_empty() && parts.len() % 2 == 0 && parts.len() <= 4);
    let parts = parts.ok_or("Value of numeric must be an array of one or two comparisons")?;
    let pair = |pair: &[Value]| {
        let comparison = match pair[0].as_str() {
            Some("=") => Comparison::Equal,
            Some("<") => Comparison::Less,
            Some("<=") => Comparison::LessOrEqual,
            Some(">") => Comparison::Greater,
            Some(">=") => Comparison::GreaterOrEqual,
            _ => return Err(format!("Unrecognized numeric range operator: {}", pair[0])),
        };
        let number = pair[1].as_f64().ok_or_else(|| format!("Value of {} must be numeric", pair[0]))?;
        Ok((comparison, number))
    };
    parts.chunks(2).map(pair).collect()
}

fn cidr(value: &Value) -> Parsed<Rule> {
    let (address, bits) = text("prefix", value)?
        .split_once('/')
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
        .ok_or("Malformed CIDR, one '/' required")?;
    let bits: u32 = bits.parse().map_err(|_| "Malformed CIDR, mask bits must be an integer")?;
    let address: IpAddr = address.parse().map_err(|_| format!("Nonstandard IP address: {address}"))?;
    match bits <= if address.is_ipv4() { 32 } else { 128 } {
        true => Ok(Rule::Cidr(address, bits)),
        false => Err("Malformed CIDR, mask bits are out of range".to_owned()),
    }
}

fn operator(name: &str, value: &Value) -> Parsed<Rule> {
    Ok(match name {
        "prefix" => Rule::Prefix(text(name, value)?),
        "suffix" => Rule::Suffix(text(name, value)?),
        "equals-ignore-case" => Rule::IgnoreCase(text(name, value)?.to_lowercase()),
        "wildcard" => {
            let pattern = text(name, value)?;
            if pattern.matches('*').count() > WILDCARDS_MAX || pattern.contains("**") {
                return Err(format!("A wildcard has at most {WILDCARDS_MAX} `*`, none beside another"));
            }
            Rule::Wildcard(pattern.split('*').map(str::to_owned).collect())
        }
        "numeric" => Rule::Numeric(numeric(value)?),
        "exists" => Rule::Exists(value.as_bool().ok_or("exists match pattern must be either true or false.")?),
        "cidr" => cidr(value)?,
        "anything-but" => Rule::Not(Box::new(match value {
            Value::Array(all) if !all.is_empty() => Rule::OneOf(ValueSet::of(all)),
            Value::Object(inner) => match inner.iter().next() {
                Some((name, value))
                    if inner.len() == 1 && ["prefix", "suffix", "wildcard"].contains(&name.as_str()) =>
                {
                    operator(name, value)?
                }
                _ => return Err("Unsupported anything-but pattern".to_owned()),
            },
            Value::String(_) | Value::Number(_) => Rule::OneOf(ValueSet::of([value])),
            _ => return Err("Inside anything-but list, either start|null|boolean is not supported.".to_owned()),
        })),
        _ => return Err(format!("Unrecognized match type {name}")),
    })
}

fn rule(value: &Value) -> Parsed<Rule> {
    match value {
        Value::Object(object) => match object.iter().next() {
            Some((name, value)) if object.len() == 1 => operator(name, value),
            _ => Err("Only one key allowed in match expression".to_owned()),
        },
        Value::Array(_) => Err("Match value must be String, number, true, false, or null".to_owned()),
        _ => Ok(Rule::OneOf(ValueSet::of([value]))),
    }
}

/// Checks the limits while it parses, so that nothing is built for a policy that exceeds them.
struct Parser<'p> {
    is_nested: bool,
    /// The levels above the object that is being read.
    path: Vec<&'p str>,
    keys: usize,
}

impl<'p> Parser<'p> {
    /// Recurses as deep as the JSON, which its parser limits to 128 levels.
    fn clauses(&mut self, object: &'p Map<String, Value>) -> Parsed<Vec<Clause>> {
        let (mut all, depth) = (Vec::new(), self.path.len());
        for (key, value) in object {
            match value {
                Value::Array(values) if key == OR && values.len() > 1 && values.iter().all(Value::is_object) => {
                    let branches = values.iter().filter_map(Value::as_object);
                    all.push(Clause::Any(
                        branches.map(|branch| self.clauses(branch).map(Filter)).collect::<Parsed<_>>()?,
                    ));
                }
                Value::Array(values) if values.is_empty() => return Err("Empty arrays are not allowed".to_owned()),
                Value::Array(values) => {
                    self.descend(key)?;
                    all.push(self.key(values)?);
                }
                Value::Object(inner) if self.is_nested => {
                    self.descend(key)?;
                    all.extend(self.clauses(inner)?);
                }
                Value::Object(_) => {
                    return Err(
                        "Filter policy scope MessageAttributes does not support nested filter policy".to_owned()
                    );
                }
                _ => return Err(format!("\"{key}\" must be an object or an array")),
            }
            self.path.truncate(depth);
        }
        if all.is_empty() { Err("Empty objects are not allowed".to_owned()) } else { Ok(all) }
    }

    /// In a policy for message bodies, a dot separates two levels. Each level counts as a combination.
    fn descend(&mut self, key: &'p str) -> Parsed<()> {
        let is_nested = self.is_nested;
        self.path.extend(key.split(|c| is_nested && c == '.').take(COMBINATIONS_MAX + 1));
        if self.path.len() > COMBINATIONS_MAX { Err(TOO_COMPLEX.to_owned()) } else { Ok(()) }
    }

    fn key(&mut self, values: &[Value]) -> Parsed<Clause> {
        self.keys += 1;
        if self.keys > KEYS_MAX {
            return Err(format!("Filter policy can not have more than {KEYS_MAX} keys"));
        }
        if values.len() > COMBINATIONS_MAX {
            return Err(TOO_COMPLEX.to_owned());
        }
        let rules = values.iter().map(rule).collect::<Parsed<_>>()?;
        Ok(Clause::Key(self.path.iter().map(|level| (*level).to_owned()).collect(), rules))
    }
}

/// Counts as AWS does: the product over all keys of values times depth. The branches of `$or` are added.
fn combinations(filter: &Filter) -> usize {
    let of = |clause: &Clause| match clause {
        Clause::Key(path, rules) => rules.len() * path.len(),
        Clause::Any(branches) => branches.iter().map(combinations).fold(0, usize::saturating_add),
    };
    filter.0.iter().map(of).fold(1, usize::saturating_mul)
}

fn matches_wildcard(parts: &[String], text: &str) -> bool {
    let Some((first, parts)) = parts.split_first() else { return false };
    let Some(mut rest) = text.strip_prefix(first.as_str()) else { return false };
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        // A search first prepares the whole part, however short the text is.
        if part.len() > rest.len() {
            return false;
        }
        let Some(index) = rest.find(part.as_str()) else { return false };
        rest = &rest[index + part.len()..];
    }
    rest.ends_with(last.as_str())
}

fn in_network(text: &str, network: IpAddr, bits: u32) -> bool {
    let Ok(address) = text.parse::<IpAddr>() else { return false };
    match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(n)) => bits == 0 || (a.to_bits() ^ n.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(a), IpAddr::V6(n)) => bits == 0 || (a.to_bits() ^ n.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}

impl Rule {
    fn matches(&self, value: &Value) -> bool {
        let text = value.as_str();
        match self {
            Rule::OneOf(set) => set.contains(value),
            Rule::Prefix(prefix) => text.is_some_and(|text| text.starts_with(prefix)),
            Rule::Suffix(suffix) => text.is_some_and(|text| text.ends_with(suffix)),
            Rule::IgnoreCase(expected) => text.is_some_and(|text| text.to_lowercase() == *expected),
            Rule::Wildcard(pattern) => text.is_some_and(|text| matches_wildcard(pattern, text)),
            Rule::Not(rule) => !rule.matches(value),
            Rule::Numeric(all) => value.as_f64().is_some_and(|value| {
                all.iter().all(|(comparison, bound)| match comparison {
                    Comparison::Equal => value == *bound,
                    Comparison::Less => value < *bound,
                    Comparison::LessOrEqual => value <= *bound,
                    Comparison::Greater => value > *bound,
                    Comparison::GreaterOrEqual => value >= *bound,
                })
            }),
            Rule::Exists(expected) => *expected,
            Rule::Cidr(network, bits) => text.is_some_and(|text| in_network(text, *network, *bits)),
        }
    }
}

/// The steps that it takes to test a value against one rule.
fn steps(value: &Value) -> usize {
    1 + match value {
        Value::Null | Value::Bool(_) => 0,
        Value::Number(number) => number.as_str().len() / BYTES_PER_STEP,
        Value::String(text) => text.len() / BYTES_PER_STEP,
        Value::Array(all) => all.iter().map(steps).sum(),
        Value::Object(object) => object.iter().map(|(key, value)| key.len() / BYTES_PER_STEP + steps(value)).sum(),
    }
}

/// Collects the values at a path, also inside arrays. It recurses as deep as the message's JSON, which its parser
/// limits to 128 levels.
fn values<'v>(value: &'v Value, path: &[String], found: &mut Vec<&'v Value>, budget: &Budget) -> Result<(), Exceeded> {
    budget.charge(1)?;
    match (value, path.split_first()) {
        (Value::Array(all), _) => all.iter().try_for_each(|one| values(one, path, found, budget))?,
        (Value::Object(object), Some((first, rest))) => {
            budget.charge(first.len() / BYTES_PER_STEP)?;
            if let Some(inner) = object.get(first) {
                values(inner, rest, found, budget)?;
            }
        }
        (_, None) => found.push(value),
        _ => {}
    }
    Ok(())
}

impl Clause {
    fn matches(&self, message: &Value, budget: &Budget) -> Result<bool, Exceeded> {
        match self {
            Clause::Any(branches) => {
                for branch in branches {
                    if branch.matches(message, budget)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Clause::Key(path, rules) => {
                let mut found = Vec::new();
                values(message, path, &mut found, budget)?;
                if found.is_empty() {
                    return Ok(rules.contains(&Rule::Exists(false)));
                }
                budget.charge(rules.len() * found.iter().copied().map(steps).sum::<usize>())?;
                Ok(found.iter().any(|value| rules.iter().any(|rule| rule.matches(value))))
            }
        }
    }
}

impl Filter {
    /// `is_nested` allows nested keys, which only policies for message bodies have.
    pub fn parse(document: &str, is_nested: bool) -> Parsed<Filter> {
        let value: Value = serde_json::from_str(document).map_err(|_| "failed to parse JSON.".to_owned())?;
        let object = value.as_object().ok_or("Filter policy must be a JSON object")?;
        let filter = Filter(Parser { is_nested, path: Vec::new(), keys: 0 }.clauses(object)?);
        match combinations(&filter) > COMBINATIONS_MAX {
            true => Err(TOO_COMPLEX.to_owned()),
            false => Ok(filter),
        }
    }

    pub fn matches(&self, message: &Value, budget: &Budget) -> Result<bool, Exceeded> {
        for clause in &self.0 {
            if !clause.matches(message, budget)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Converts message attributes to JSON for matching. Binary attributes are left out.
pub fn attribute_values(attributes: &BTreeMap<String, (String, String)>) -> Value {
    let value = |(kind, text): &(String, String)| match kind.split('.').next()? {
        "Number" => text.parse::<Number>().ok().map(Value::Number),
        "String" if kind == "String.Array" => serde_json::from_str(text).ok().filter(Value::is_array),
        "String" => Some(text.as_str().into()),
        _ => None,
    };
    attributes
        .iter()
        .filter_map(|(name, attribute)| Some((name.clone(), value(attribute)?)))
        .collect::<Map<_, _>>()
        .into()
}

#[cfg(test)]
mod tests;
