//! Evaluates the recorded configurations against an account's rules.

use super::record_resources::{Account, AccountState};
use crate::evaluator::Evaluator;
use crate::prelude::*;
use crate::record::{Evaluation, Item, Rule};
use breakwater_resources::TaskError;
use std::collections::HashMap;

/// The number of results in one transaction.
const BATCH_MAX: usize = 50;

impl Account<'_> {
    /// A rule that was put, or whose evaluation was requested, evaluates all resources. The others evaluate the new
    /// items.
    pub async fn evaluate(&self, state: &mut AccountState) -> Result<(), TaskError> {
        let (keys, mut all) = (Keys(&self.scope), None);
        for entry in self.ctx.entries(&keys.rules()).await? {
            let Some(mut stored) = self.pass.decode::<Rule>(&entry) else { continue };
            let rule = &mut stored.record;
            let is_requested = rule.evaluations_requested != rule.evaluations_completed;
            if !is_requested && state.has_evaluated_all {
                self.evaluate_rule(rule, &state.unevaluated, false).await?;
                continue;
            }
            if all.is_none() {
                let items = self.newest(&keys.items(None)).await?;
                all = Some(Vec::from_iter(items.into_values().map(|(item, _)| item)));
            }
            self.evaluate_rule(rule, all.as_deref().unwrap_or_default(), true).await?;
            if is_requested {
                rule.evaluations_completed = rule.evaluations_requested;
                rule.evaluated_unix_ms = Some(self.ctx.clock.unix_ms());
                self.ctx.write(vec![stored.unchanged()], vec![stored.put()?]).await?;
            }
        }
        state.unevaluated.clear();
        state.has_evaluated_all = true;
        Ok(())
    }

    /// If `is_all`, the items are those of all resources, and the rule's other results are deleted.
    async fn evaluate_rule(&self, rule: &Rule, items: &[Item], is_all: bool) -> Result<(), TaskError> {
        let Some(evaluator) = Evaluator::new(rule) else { return Ok(()) };
        let items: Vec<&Item> = items.iter().filter(|item| evaluator.applies_to(&item.kind)).collect();
        if items.is_empty() && !is_all {
            return Ok(());
        }
        let mut results = HashMap::new();
        for entry in self.ctx.entries(&Keys(&self.scope).results(Some(&rule.name))).await? {
            results.extend(self.pass.decode::<Evaluation>(&entry).map(|result| (result.key, result.record)));
        }
        let now_unix_ms = self.ctx.clock.unix_ms();
        let mut ops = Vec::new();
        for item in items {
            let key = Keys(&self.scope).result(&rule.name, &item.kind, &item.id);
            let previous = results.remove(&key);
            match evaluator.evaluate(&self.scope, item, now_unix_ms) {
                Some((compliance, annotation)) => {
                    let evaluation = Evaluation {
                        rule: rule.name.clone(),
                        kind: item.kind.clone(),
                        id: item.id.clone(),
                        compliance,
                        captured_unix_ms: item.captured_unix_ms,
                        recorded_unix_ms: now_unix_ms,
                        annotation,
                    };
                    let is_same = |previous: &Evaluation| {
                        Evaluation { recorded_unix_ms: now_unix_ms, ..previous.clone() } == evaluation
                    };
                    if !previous.as_ref().is_some_and(is_same) {
                        ops.push(put(key, &evaluation)?);
                    }
                }
                None => ops.extend(previous.map(|_| Op::Delete { key })),
            }
        }
        if is_all {
            ops.extend(results.into_keys().map(|key| Op::Delete { key }));
        }
        while !ops.is_empty() {
            let rest = ops.split_off(ops.len().min(BATCH_MAX));
            self.ctx.write(vec![Compare::Exists(Keys(&self.scope).rule(&rule.name))], ops).await?;
            ops = rest;
        }
        Ok(())
    }
}
