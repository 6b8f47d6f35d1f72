//! Compares values. Values of different types satisfy neither a comparison nor its negation.

use crate::GuardError;
use crate::data::Data;
use crate::syntax::Comparison;
use breakwater_evaluation::Budget;
use std::cmp::Ordering;
use std::ops::Bound;

/// Comparing this many bytes of text counts as one step.
const BYTES_PER_STEP: usize = 32;

pub type Evaluated<T> = Result<T, GuardError>;

/// The work that one evaluation may still do.
pub struct Work<'b> {
    pub budget: &'b Budget,
    /// A step of a pattern is far smaller than one of a policy.
    pub patterns: Budget,
}

/// The values on the right of an operator.
pub struct Right<'a> {
    pub values: Vec<&'a Data>,
    /// Whether it is written in the policy. A query's results are treated as a set instead.
    pub is_literal: bool,
}

fn order(left: &Data, right: &Data) -> Option<Ordering> {
    match (left, right) {
        (Data::Int(left), Data::Int(right)) => Some(left.cmp(right)),
        (Data::Float(left), Data::Float(right)) => left.partial_cmp(right),
        (Data::Int(left), Data::Float(right)) => (*left as f64).partial_cmp(right),
        (Data::Float(left), Data::Int(right)) => left.partial_cmp(&(*right as f64)),
        (Data::Text(left), Data::Text(right)) => Some(left.cmp(right)),
        _ => None,
    }
}

fn is_in_range(value: &Data, (lower, upper): &(Bound<Data>, Bound<Data>)) -> Option<bool> {
    let is_within = |bound: &Bound<Data>, side: Ordering| match bound {
        Bound::Included(limit) => order(value, limit).map(|order| order != side.reverse()),
        Bound::Excluded(limit) => order(value, limit).map(|order| order == side),
        Bound::Unbounded => Some(true),
    };
    Some(is_within(lower, Ordering::Greater)? && is_within(upper, Ordering::Less)?)
}

impl Work<'_> {
    pub fn charge(&mut self, steps: usize) -> Evaluated<()> {
        self.budget.charge(steps).map_err(|_| GuardError::TooComplex)
    }

    pub fn charge_for(&mut self, value: &Data) -> Evaluated<()> {
        self.charge(1 + value.text().map_or(0, str::len) / BYTES_PER_STEP)
    }

    /// Returns None if the types differ. A string equals a pattern that it contains, and a number its range.
    fn equals(&mut self, left: &Data, right: &Data) -> Evaluated<Option<bool>> {
        self.charge_for(left)?;
        Ok(match (left, right) {
            (Data::Null, Data::Null) => Some(true),
            (Data::Bool(left), Data::Bool(right)) => Some(left == right),
            (Data::Text(text), Data::Regex(pattern)) | (Data::Regex(pattern), Data::Text(text)) => {
                Some(pattern.is_found_in(text, &self.patterns).map_err(|_| GuardError::TooComplex)?)
            }
            (value, Data::Range(range)) => is_in_range(value, range),
            (Data::List(left), Data::List(right)) => Some(left.len() == right.len() && self.are_equal(left, right)?),
            (Data::Map(left), Data::Map(right)) => Some(left.len() == right.len() && self.has_entries(left, right)?),
            _ => order(left, right).map(Ordering::is_eq),
        })
    }

    fn are_equal(&mut self, left: &[Data], right: &[Data]) -> Evaluated<bool> {
        for (left, right) in left.iter().zip(right) {
            if self.equals(left, right)? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_entries(&mut self, left: &[(Data, Data)], right: &[(Data, Data)]) -> Evaluated<bool> {
        for (key, value) in left {
            self.charge(right.len())?;
            let Some((_, other)) = right.iter().find(|(other, _)| other.text() == key.text()) else { return Ok(false) };
            if self.equals(value, other)? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_among<'d>(&mut self, value: &Data, all: impl IntoIterator<Item = &'d Data>) -> Evaluated<bool> {
        for one in all {
            if self.equals(value, one)? == Some(true) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the outcomes for one value on the left. A list has one for each element, unless it is compared as a whole.
    pub fn compare(&mut self, left: &Data, comparison: Comparison, right: &Right<'_>) -> Evaluated<Vec<Option<bool>>> {
        self.charge(right.values.len())?;
        let holds: fn(Ordering) -> bool = match comparison {
            Comparison::Equal => return self.compare_equal(left, right),
            Comparison::In => return self.compare_in(left, right),
            Comparison::Less => Ordering::is_lt,
            Comparison::LessOrEqual => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::GreaterOrEqual => Ordering::is_ge,
        };
        let mut outcomes = Vec::new();
        for limit in right.values.iter().flat_map(|value| value.elements()) {
            self.charge(1)?;
            for element in left.elements() {
                self.charge_for(element)?;
                outcomes.push(order(element, limit).map(holds));
            }
        }
        Ok(outcomes)
    }

    fn compare_equal(&mut self, left: &Data, right: &Right<'_>) -> Evaluated<Vec<Option<bool>>> {
        match (left, &right.values[..]) {
            (_, [Data::List(all)]) if right.is_literal && all.len() == 1 && !matches!(left, Data::List(_)) => {
                Ok(vec![self.equals(left, &all[0])?])
            }
            (_, [whole @ Data::List(_)]) if right.is_literal => Ok(vec![self.equals(left, whole)?]),
            (_, [value]) if right.is_literal => left.elements().iter().map(|one| self.equals(one, value)).collect(),
            (_, values) => Ok(vec![Some(self.is_among(left, values.iter().copied())?)]),
        }
    }

    fn compare_in(&mut self, left: &Data, right: &Right<'_>) -> Evaluated<Vec<Option<bool>>> {
        let candidates = || right.values.iter().flat_map(|value| value.elements());
        match &right.values[..] {
            [whole @ Data::Text(text)] if right.is_literal => {
                let is_part = |one: &Data| self.charge_for(whole).map(|()| one.text().map(|part| text.contains(part)));
                left.elements().iter().map(is_part).collect()
            }
            [value] if right.is_literal && !matches!(value, Data::List(_)) => Ok(vec![self.equals(left, value)?]),
            _ if matches!(candidates().next(), Some(Data::List(_))) => {
                Ok(vec![Some(self.is_among(left, candidates())?)])
            }
            _ => {
                self.charge(left.elements().len().saturating_mul(right.values.len()))?;
                left.elements().iter().map(|one| self.is_among(one, candidates()).map(Some)).collect()
            }
        }
    }
}
