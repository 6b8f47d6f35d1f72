//! Resolves queries and variables.

use crate::compare::{Evaluated, Right};
use crate::data::Data;
use crate::evaluate::Evaluation;
use crate::syntax::{Clauses, Operand, Query, Step, Variable};
use crate::{GuardError, Status};
use std::cell::RefCell;
use std::collections::HashMap;

/// The results of a query.
#[derive(Clone, Default)]
pub struct Selection<'a> {
    /// None stands for a path that the data doesn't have.
    pub values: Vec<Option<&'a Data>>,
    pub is_literal: bool,
}

impl<'a> Selection<'a> {
    /// Returns None if a value is missing.
    pub fn into_right(self) -> Option<Right<'a>> {
        Some(Right { values: self.values.into_iter().collect::<Option<_>>()?, is_literal: self.is_literal })
    }
}

/// The current value, and the variables of the enclosing blocks.
pub struct Scope<'a, 's> {
    pub this: &'a Data,
    variables: &'a [Variable],
    /// A call's arguments, and the variables that have been resolved.
    pub resolved: RefCell<HashMap<&'a str, Selection<'a>>>,
    parent: Option<&'s Scope<'a, 's>>,
}

impl<'a, 's> Scope<'a, 's> {
    pub fn new(this: &'a Data, variables: &'a [Variable], parent: Option<&'s Scope<'a, 's>>) -> Self {
        Scope { this, variables, resolved: RefCell::default(), parent }
    }

    /// Returns the scope of the whole policy.
    pub fn outermost(&self) -> &Self {
        self.parent.map_or(self, Scope::outermost)
    }
}

/// Guard finds `bucket_name` and `bucketName` under `BucketName`.
fn is_same_name(left: &str, right: &str) -> bool {
    let is_significant = |c: &char| !"_- ".contains(*c);
    let lower = |c: char| c.to_ascii_lowercase();
    left.chars().filter(is_significant).map(lower).eq(right.chars().filter(is_significant).map(lower))
}

impl<'a> Evaluation<'a> {
    pub fn operand(&mut self, operand: &'a Operand, scope: &Scope<'a, '_>) -> Evaluated<Selection<'a>> {
        match operand {
            Operand::Literal(value) => Ok(Selection { values: vec![Some(value)], is_literal: true }),
            Operand::Query(query) => {
                let mut selection = self.query(query, scope)?;
                selection.values.retain(|value| value.is_some() || !query.is_some);
                Ok(selection)
            }
        }
    }

    fn variable(&mut self, name: &'a str, innermost: &Scope<'a, '_>) -> Evaluated<Selection<'a>> {
        for scope in std::iter::successors(Some(innermost), |scope| scope.parent) {
            self.work.charge(1 + scope.variables.len())?;
            if let Some(selection) = scope.resolved.borrow().get(name) {
                return Ok(selection.clone());
            }
            if let Some(variable) = scope.variables.iter().rfind(|variable| variable.name == name) {
                let selection = self.nested(|evaluation| evaluation.operand(&variable.value, scope))?;
                scope.resolved.borrow_mut().insert(name, selection.clone());
                return Ok(selection);
            }
        }
        let values = self.captured.get(name).ok_or_else(|| GuardError::UndefinedVariable(name.to_owned()))?;
        Ok(Selection { values: values.iter().copied().map(Some).collect(), is_literal: false })
    }

    pub fn query(&mut self, query: &'a Query, scope: &Scope<'a, '_>) -> Evaluated<Selection<'a>> {
        let mut selection = match &query.variable {
            Some(name) => self.variable(name, scope)?,
            None => Selection { values: vec![Some(scope.this)], is_literal: false },
        };
        self.work.charge(1 + selection.values.len())?;
        let mut is_after_key = false;
        for step in &query.steps {
            let mut next = Vec::new();
            for value in selection.values {
                let before = next.len();
                match value {
                    Some(value) => self.step(step, value, is_after_key, scope, &mut next)?,
                    None => next.push(None),
                }
                self.work.charge(1 + next.len() - before)?;
            }
            self.work.charge(1)?;
            selection = Selection { values: next, is_literal: false };
            is_after_key = matches!(step, Step::Key(_) | Step::KeysOf(_));
        }
        Ok(selection)
    }

    fn member(&mut self, value: &'a Data, key: &str) -> Evaluated<Option<&'a Data>> {
        let entries = match value {
            Data::Map(entries) => entries,
            Data::List(all) => return Ok(key.parse().ok().and_then(|index: usize| all.get(index))),
            _ => return Ok(None),
        };
        entries.iter().try_for_each(|(name, _)| self.work.charge_for(name))?;
        let find = |is_key: &dyn Fn(&str) -> bool| entries.iter().find(|(name, _)| name.text().is_some_and(is_key));
        Ok(find(&|name| name == key).or_else(|| find(&|name| is_same_name(name, key))).map(|(_, value)| value))
    }

    fn capture(&mut self, variable: Option<&'a str>, key: Option<&'a Data>) {
        if let Some(variable) = variable {
            self.captured.entry(variable).or_default().extend(key);
        }
    }

    fn selects(&mut self, clauses: &'a Clauses, value: &'a Data, scope: &Scope<'a, '_>) -> Evaluated<bool> {
        Ok(self.conditions(clauses, &Scope::new(value, &[], Some(scope)))? == Status::Pass)
    }

    fn step(
        &mut self,
        step: &'a Step,
        value: &'a Data,
        is_after_key: bool,
        scope: &Scope<'a, '_>,
        results: &mut Vec<Option<&'a Data>>,
    ) -> Evaluated<()> {
        match (step, value) {
            (Step::Key(key), _) => results.push(self.member(value, key)?),
            (Step::KeysOf(variable), _) => {
                for keys in self.variable(variable, scope)?.values {
                    self.work.charge(keys.map_or(1, |keys| 1 + keys.elements().len()))?;
                    for key in keys.unwrap_or(&Data::Null).elements() {
                        results.push(key.text().map_or(Ok(None), |key| self.member(value, key))?);
                    }
                }
            }
            (Step::Index(index), Data::List(all)) => results.push(all.get(*index)),
            (Step::Elements | Step::Values { .. }, Data::List(all)) if !all.is_empty() => {
                results.extend(all.iter().map(Some))
            }
            (Step::Values { capture }, Data::Map(entries)) if !entries.is_empty() => {
                for (key, value) in entries {
                    self.capture(capture.as_deref(), Some(key));
                    results.push(Some(value));
                }
            }
            (Step::Elements, Data::List(_)) | (Step::Values { .. }, Data::List(_) | Data::Map(_)) => results.push(None),
            // Policies often allow one value where they allow a list.
            (Step::Elements | Step::Values { .. }, _) => results.push(Some(value)),
            (Step::Filter { capture, clauses }, Data::Map(entries)) if is_after_key => {
                for (key, value) in entries {
                    let is_selected = self.selects(clauses, value, scope)?;
                    self.capture(capture.as_deref(), is_selected.then_some(key));
                    results.extend(is_selected.then_some(Some(value)));
                }
            }
            (Step::Filter { clauses, .. }, _) if !is_after_key || matches!(value, Data::List(_)) => {
                for element in value.elements() {
                    results.extend(self.selects(clauses, element, scope)?.then_some(Some(element)));
                }
            }
            (Step::KeyFilter { capture, comparison, is_negated, with }, Data::Map(entries)) => {
                let right = self.operand(with, scope)?.into_right();
                let Some(right) = right else { return Ok(()) };
                for (key, value) in entries {
                    let outcomes = self.work.compare(key, *comparison, &right)?;
                    let is_selected = outcomes.contains(&Some(!is_negated));
                    self.capture(capture.as_deref(), is_selected.then_some(key));
                    results.extend(is_selected.then_some(Some(value)));
                }
            }
            (Step::Index(_) | Step::Filter { .. } | Step::KeyFilter { .. }, _) => results.push(None),
        }
        Ok(())
    }
}
