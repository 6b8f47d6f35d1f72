//! Evaluates rules and clauses.

use crate::compare::{Evaluated, Work};
use crate::data::Data;
use crate::query::Scope;
use crate::syntax::{Block, Check, Clause, ClauseKind, Clauses, Comparison, File, Operand, Query, Rule, Step};
use crate::{GuardError, Report, Status};
use breakwater_evaluation::Budget;
use std::collections::{HashMap, HashSet};

/// Of blocks, filters, and rules and variables that refer to others.
const DEPTH_MAX: usize = 80;
const FAILURES_MAX: usize = 20;

pub struct Evaluation<'a> {
    file: &'a File,
    root: &'a Data,
    pub work: Work<'a>,
    depth: usize,
    /// The keys that queries have captured, by variable.
    pub captured: HashMap<&'a str, Vec<&'a Data>>,
    /// The status and the failures of each rule that has been evaluated.
    results: HashMap<&'a str, (Status, Vec<&'a str>)>,
    failures: Vec<&'a str>,
}

/// Combines statuses of which all must hold.
fn all(left: Status, right: Status) -> Status {
    if right == Status::Fail || left == Status::Skip { right } else { left }
}

/// Combines statuses of which one must hold.
fn any(left: Status, right: Status) -> Status {
    if right == Status::Pass || left == Status::Skip { right } else { left }
}

fn status_of(holds: bool) -> Status {
    if holds { Status::Pass } else { Status::Fail }
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    let mut seen = HashSet::new();
    names.filter(move |name| seen.insert(*name))
}

pub fn file(file: &File, root: &Data, budget: &Budget) -> Evaluated<Report> {
    let work = Work { budget, patterns: Budget::default() };
    let (captured, results) = (HashMap::new(), HashMap::new());
    let mut evaluation = Evaluation { file, root, work, depth: 0, captured, results, failures: Vec::new() };
    let scope = Scope::new(root, &file.variables, None);
    let mut rules = Vec::new();
    for name in distinct(file.rules.iter().filter(|rule| rule.parameters.is_none()).map(|rule| &*rule.name)) {
        rules.push((name.to_owned(), evaluation.named_rule(name, &scope)?));
    }
    let status = rules.iter().map(|(_, status)| *status).fold(Status::Skip, all);
    let failures = distinct(evaluation.failures.into_iter()).take(FAILURES_MAX).map(str::to_owned).collect();
    Ok(Report { status, failures, rules })
}

fn satisfies(value: Option<&Data>, check: Check) -> bool {
    match (check, value) {
        (Check::Exists, _) => value.is_some(),
        (Check::Empty, Some(Data::Text(text))) => text.is_empty(),
        (Check::Empty, Some(Data::List(all))) => all.is_empty(),
        (Check::Empty, Some(Data::Map(entries))) => entries.is_empty(),
        (Check::Empty, None | Some(Data::Null))
        | (Check::IsString, Some(Data::Text(_)))
        | (Check::IsList, Some(Data::List(_)))
        | (Check::IsStruct, Some(Data::Map(_)))
        | (Check::IsBool, Some(Data::Bool(_)))
        | (Check::IsInt, Some(Data::Int(_)))
        | (Check::IsFloat, Some(Data::Float(_)))
        | (Check::IsNull, Some(Data::Null)) => true,
        _ => false,
    }
}

fn combine(query: &Query, mut outcomes: impl Iterator<Item = bool>) -> Status {
    status_of(if query.is_some { outcomes.any(|holds| holds) } else { outcomes.all(|holds| holds) })
}

impl<'a> Evaluation<'a> {
    pub fn nested<T>(&mut self, work: impl FnOnce(&mut Self) -> Evaluated<T>) -> Evaluated<T> {
        if self.depth >= DEPTH_MAX {
            return Err(GuardError::TooDeep);
        }
        self.depth += 1;
        let result = work(self);
        self.depth -= 1;
        result
    }

    /// Of several rules with one name, the first that applies counts.
    fn named_rule(&mut self, name: &'a str, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        if let Some((status, failures)) = self.results.get(name) {
            self.failures.extend(failures);
            return self.work.charge(failures.len()).map(|()| *status);
        }
        self.work.charge(self.file.rules.len())?;
        let (mut status, first_failure) = (Status::Skip, self.failures.len());
        let scope = Scope::new(self.root, &[], Some(scope.outermost()));
        for rule in self.file.rules.iter().filter(|rule| rule.name == name && rule.parameters.is_none()) {
            if status == Status::Skip {
                status = self.when(&rule.conditions, &rule.body, &scope)?;
            }
        }
        let failures = distinct(self.failures[first_failure..].iter().copied()).take(FAILURES_MAX).collect();
        self.results.insert(name, (status, failures));
        Ok(status)
    }

    fn call(&mut self, name: &str, arguments: &'a [Operand], scope: &Scope<'a, '_>) -> Evaluated<Status> {
        self.work.charge(self.file.rules.len() + arguments.len())?;
        let is_called =
            |rule: &&Rule| rule.name == name && rule.parameters.as_ref().map(Vec::len) == Some(arguments.len());
        // The parser has checked that the rule exists.
        let Some(rule) = self.file.rules.iter().find(is_called) else { return Ok(Status::Fail) };
        let inner = Scope::new(scope.this, &[], Some(scope));
        for (parameter, argument) in rule.parameters.iter().flatten().zip(arguments) {
            let selection = self.operand(argument, scope)?;
            inner.resolved.borrow_mut().insert(parameter, selection);
        }
        self.when(&rule.conditions, &rule.body, &inner)
    }

    fn when(&mut self, conditions: &'a Clauses, body: &'a Block, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        if !conditions.is_empty() && self.conditions(conditions, scope)? != Status::Pass {
            return Ok(Status::Skip);
        }
        self.clauses(&body.clauses, &Scope::new(scope.this, &body.variables, Some(scope)))
    }

    /// Evaluates clauses whose failures aren't reported.
    pub fn conditions(&mut self, clauses: &'a Clauses, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        let first_failure = self.failures.len();
        let status = self.clauses(clauses, scope);
        self.failures.truncate(first_failure);
        status
    }

    fn clauses(&mut self, clauses: &'a Clauses, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        self.work.charge(1)?;
        let mut status = Status::Skip;
        for alternatives in clauses {
            let (mut best, first_failure) = (Status::Skip, self.failures.len());
            for clause in alternatives {
                best = any(best, self.nested(|evaluation| evaluation.clause(clause, scope))?);
                if best == Status::Pass {
                    self.failures.truncate(first_failure);
                    break;
                }
            }
            status = all(status, best);
        }
        Ok(status)
    }

    fn clause(&mut self, clause: &'a Clause, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        self.work.charge(1)?;
        let first_failure = self.failures.len();
        let status = match &clause.kind {
            ClauseKind::Check { query, check, is_negated } => self.check(query, *check, *is_negated, scope)?,
            ClauseKind::Compare { query, comparison, is_negated, with } => {
                self.compare(query, (*comparison, *is_negated), with, scope)?
            }
            ClauseKind::ForEach { query, is_required, body } => self.for_each(query, *is_required, body, scope)?,
            ClauseKind::When { conditions, body } => self.when(conditions, body, scope)?,
            ClauseKind::Rule { name, arguments: None, is_negated } => {
                status_of((self.named_rule(name, scope)? == Status::Pass) != *is_negated)
            }
            ClauseKind::Rule { name, arguments: Some(arguments), is_negated } => {
                match self.call(name, arguments, scope)? {
                    Status::Skip => Status::Skip,
                    status => status_of((status == Status::Pass) != *is_negated),
                }
            }
        };
        if status == Status::Fail && self.failures.len() == first_failure {
            self.failures.push(&clause.message);
        }
        Ok(status)
    }

    fn check(&mut self, query: &'a Query, check: Check, is_negated: bool, scope: &Scope<'a, '_>) -> Evaluated<Status> {
        let values = self.query(query, scope)?.values;
        let is_filtered = matches!(query.steps.last(), Some(Step::Filter { .. } | Step::KeyFilter { .. }));
        // After a filter or a variable, `empty` asks whether anything was selected.
        let is_selection = check == Check::Empty && (is_filtered || query.variable.is_some() && query.steps.is_empty());
        if values.is_empty() {
            return Ok(if is_selection { status_of(!is_negated) } else { Status::Skip });
        }
        let holds = |value: Option<&Data>| match is_selection && is_filtered {
            true => matches!(value, None | Some(Data::Null)),
            false => satisfies(value, check),
        };
        Ok(combine(query, values.into_iter().map(|value| holds(value) != is_negated)))
    }

    fn compare(
        &mut self,
        query: &'a Query,
        (comparison, is_negated): (Comparison, bool),
        with: &'a Operand,
        scope: &Scope<'a, '_>,
    ) -> Evaluated<Status> {
        let values = self.query(query, scope)?.values;
        if values.is_empty() {
            return Ok(Status::Skip);
        }
        let Some(right) = self.operand(with, scope)?.into_right() else { return Ok(Status::Fail) };
        if right.values.is_empty() {
            return Ok(Status::Skip);
        }
        let mut outcomes = Vec::new();
        for value in values {
            match value {
                Some(value) => outcomes.extend(self.work.compare(value, comparison, &right)?),
                None => outcomes.push(None),
            }
        }
        Ok(combine(query, outcomes.into_iter().map(|outcome| outcome == Some(!is_negated))))
    }

    fn for_each(
        &mut self,
        query: &'a Query,
        is_required: bool,
        body: &'a Block,
        scope: &Scope<'a, '_>,
    ) -> Evaluated<Status> {
        let values = self.query(query, scope)?.values;
        let mut status = if is_required && values.is_empty() { Status::Fail } else { Status::Skip };
        for value in values {
            let one = match value {
                Some(value) => self.clauses(&body.clauses, &Scope::new(value, &body.variables, Some(scope)))?,
                None => Status::Fail,
            };
            status = if query.is_some { any(status, one) } else { all(status, one) };
        }
        Ok(status)
    }
}
