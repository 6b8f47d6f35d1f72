//! Finds the matches of a path, and charges a step for each value that it visits.
//!
//! A filter may refer to the root, so a short path can visit a response millions of times. Libraries of JSONPath can't
//! be stopped while they do that.

use super::syntax::{Choice, Comparison, Operand, Path, Segment, Test};
use breakwater_evaluation::{Budget, Exceeded};
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Ordering;

/// Comparing or hashing this many bytes counts as one step.
const BYTES_PER_STEP: usize = 32;

/// Why a walk ends before its last match.
enum Stop {
    Found,
    Exceeded(Exceeded),
}

impl From<Exceeded> for Stop {
    fn from(exceeded: Exceeded) -> Stop {
        Stop::Exceeded(exceeded)
    }
}

type Visit<'f, 'v> = &'f mut dyn FnMut(&'v Value) -> Result<(), Stop>;

struct Matcher<'v, 'b> {
    root: &'v Value,
    budget: &'b Budget,
}

/// Returns the matches in the order of RFC 9535.
pub fn matches<'v>(path: &Path, root: &'v Value, budget: &Budget) -> Result<Vec<&'v Value>, Exceeded> {
    let mut found = Vec::new();
    Matcher { root, budget }.search(path, root, &mut |value| {
        budget.reserve(size_of::<&Value>())?;
        found.push(value);
        Ok(())
    })?;
    Ok(found)
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|members| members.values()))
}

/// Returns the positions that a slice selects in a list of `length` elements.
fn slice(start: Option<i64>, end: Option<i64>, step: i64, length: i64) -> impl Iterator<Item = i64> {
    let (lowest, highest) = if step > 0 { (0, length) } else { (-1, length - 1) };
    let position = |index: i64| (if index < 0 { length + index } else { index }).clamp(lowest, highest);
    let first = start.map_or(if step > 0 { lowest } else { highest }, position);
    let end = end.map_or(if step > 0 { highest } else { lowest }, position);
    std::iter::successors(Some(first), move |at| Some(at + step)).take_while(move |at| (end - at) * step.signum() > 0)
}

fn text_steps(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() / BYTES_PER_STEP,
        Value::Number(number) => number.as_str().len() / BYTES_PER_STEP,
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => 0,
    }
}

impl<'v> Matcher<'v, '_> {
    /// Visits the matches of a path. Returns whether `visit` stopped it.
    fn search(&self, path: &Path, current: &'v Value, visit: Visit<'_, 'v>) -> Result<bool, Exceeded> {
        match self.walk(&path.segments, if path.is_absolute { self.root } else { current }, visit) {
            Ok(()) => Ok(false),
            Err(Stop::Found) => Ok(true),
            Err(Stop::Exceeded(exceeded)) => Err(exceeded),
        }
    }

    /// Each call is one level deeper in the value, whose parser has limited its depth.
    fn walk(&self, segments: &[Segment], value: &'v Value, visit: Visit<'_, 'v>) -> Result<(), Stop> {
        self.budget.charge(1)?;
        let Some((segment, rest)) = segments.split_first() else { return visit(value) };
        for choice in &segment.choices {
            self.choose(choice, value, &mut |child| self.walk(rest, child, visit))?;
        }
        if segment.includes_descendants {
            children(value).try_for_each(|child| self.walk(segments, child, visit))?;
        }
        Ok(())
    }

    fn choose(&self, choice: &Choice, value: &'v Value, visit: Visit<'_, 'v>) -> Result<(), Stop> {
        let elements = value.as_array().map_or(&[][..], Vec::as_slice);
        let length = i64::try_from(elements.len()).unwrap_or(i64::MAX);
        let element = |at: i64| elements.get(usize::try_from(at).ok()?);
        match *choice {
            Choice::Name(ref name) => {
                self.budget.charge(name.len() / BYTES_PER_STEP)?;
                value.get(name).map_or(Ok(()), visit)
            }
            Choice::Wildcard => children(value).try_for_each(visit),
            Choice::Index(index) => element(if index < 0 { length + index } else { index }).map_or(Ok(()), visit),
            Choice::Slice { start, end, step } => {
                slice(start, end, step, length).filter_map(element).try_for_each(visit)
            }
            Choice::Filter(ref test) => {
                children(value).try_for_each(|child| if self.holds(test, child)? { visit(child) } else { Ok(()) })
            }
        }
    }

    fn holds(&self, test: &Test, current: &'v Value) -> Result<bool, Exceeded> {
        self.budget.charge(1)?;
        let first_other_than = |tests: &[Test], usual: bool| {
            tests.iter().map(|test| self.holds(test, current)).find(|holds| *holds != Ok(usual)).unwrap_or(Ok(usual))
        };
        match test {
            Test::Any(tests) => first_other_than(tests, false),
            Test::All(tests) => first_other_than(tests, true),
            Test::Not(test) => self.holds(test, current).map(|holds| !holds),
            Test::Exists(path) => self.search(path, current, &mut |_| Err(Stop::Found)),
            Test::Compare(left, comparison, right) => {
                let order = match (self.operand(left, current)?, self.operand(right, current)?) {
                    (Some(left), Some(right)) => self.order(&left, &right)?,
                    (None, None) => Some(Ordering::Equal),
                    _ => None,
                };
                Ok(match comparison {
                    Comparison::Equal => order.is_some_and(Ordering::is_eq),
                    Comparison::NotEqual => order.is_none_or(Ordering::is_ne),
                    Comparison::Less => order.is_some_and(Ordering::is_lt),
                    Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
                    Comparison::Greater => order.is_some_and(Ordering::is_gt),
                    Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
                })
            }
        }
    }

    fn operand<'o>(&self, operand: &'o Operand, current: &'v Value) -> Result<Option<Cow<'o, Value>>, Exceeded>
    where
        'v: 'o,
    {
        Ok(match operand {
            Operand::Literal(value) => Some(Cow::Borrowed(value)),
            Operand::Value(path) => {
                let mut only = None;
                let has_several =
                    self.search(path, current, &mut |value| only.replace(value).map_or(Ok(()), |_| Err(Stop::Found)))?;
                only.filter(|_| !has_several).map(Cow::Borrowed)
            }
            Operand::Count(path) => {
                let mut count = 0_usize;
                self.search(path, current, &mut |_| {
                    count += 1;
                    Ok(())
                })?;
                Some(Cow::Owned(count.into()))
            }
            Operand::Length(inner) => {
                let Some(value) = self.operand(inner, current)? else { return Ok(None) };
                self.budget.charge(text_steps(&value))?;
                let length = match &*value {
                    Value::String(text) => Some(text.chars().count()),
                    Value::Array(elements) => Some(elements.len()),
                    Value::Object(members) => Some(members.len()),
                    Value::Null | Value::Bool(_) | Value::Number(_) => None,
                };
                length.map(|length| Cow::Owned(length.into()))
            }
        })
    }

    /// Only numbers and strings have an order. Other values are equal, or else None.
    fn order(&self, left: &Value, right: &Value) -> Result<Option<Ordering>, Exceeded> {
        self.budget.charge(1 + text_steps(left) + text_steps(right))?;
        let is_equal = match (left, right) {
            (Value::Number(left), Value::Number(right)) => {
                return Ok(left.as_f64().zip(right.as_f64()).and_then(|(left, right)| left.partial_cmp(&right)));
            }
            (Value::String(left), Value::String(right)) => return Ok(Some(left.cmp(right))),
            (Value::Array(left), Value::Array(right)) => {
                left.len() == right.len() && self.are_equal(left.iter().zip(right.iter().map(Some)))?
            }
            (Value::Object(left), Value::Object(right)) => {
                self.budget.charge(left.keys().map(|name| 1 + name.len() / BYTES_PER_STEP).sum())?;
                left.len() == right.len()
                    && self.are_equal(left.iter().map(|(name, value)| (value, right.get(name))))?
            }
            _ => left == right,
        };
        Ok(is_equal.then_some(Ordering::Equal))
    }

    fn are_equal<'p>(&self, pairs: impl Iterator<Item = (&'p Value, Option<&'p Value>)>) -> Result<bool, Exceeded> {
        for (left, right) in pairs {
            let Some(right) = right else { return Ok(false) };
            if self.order(left, right)? != Some(Ordering::Equal) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::{ProptestConfig, Strategy, prop, prop_assert_eq, proptest};
    use proptest::test_runner::RngSeed;
    use serde_json::json;
    use serde_json_path::JsonPath;

    /// The library finds nothing at a negative index in a comparison, contrary to the RFC.
    const OPERANDS: &str = concat!(
        r#"@|@\.[ab]|@\[1\]|\$\.[ab]|\$\.c\[1\]|'x'|"\\u00e9"|1|2\.0|-1e1"#,
        r"|length\(@\)|count\(@\.\.\*\)|value\(@\.\*\)"
    );

    fn path() -> impl Strategy<Value = String> {
        let compare =
            format!("({OPERANDS}) ?(==|!=|<) ?({OPERANDS})|({OPERANDS})(>|>=|<=)(1|'x')|({OPERANDS})==(null|true)");
        let basic = format!(r"({compare}|!?[@$]\.\.?[ab*]|!?\(@\[\?@\.a\]\))");
        let choice =
            format!(r"(\*|'[abc]'|-?[12]|0|(-?[1-4])?:(-?[1-4])?(:(-?[12]|0)?)?|\?{basic}( (&&|\|\|) {basic}){{0,2}})");
        prop::string::string_regex(&format!(r"\$(\.\.?[abc*]|(\.\.)?\[{choice}(, ?{choice})?\]){{1,3}}")).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1), cases: 3_000, failure_persistence: None, ..ProptestConfig::default()
        })]

        /// Earlier releases used that library, and stored runbooks must select the same values.
        #[test]
        fn the_matches_are_those_of_a_library(text in path()) {
            let root = json!({
                "a": 1, "b": {"a": "x", "b": [1, {"a": 2}], "c": null}, "c": [true, "é", {"a": 1, "b": 1}, [2, "y"]],
            });
            if let Ok(expected) = JsonPath::parse(&text) {
                let found = Path::parse(&text).map(|path| matches(&path, &root, &Budget::default()));
                prop_assert_eq!(found, Some(Ok(expected.query(&root).all())));
            }
        }
    }
}
