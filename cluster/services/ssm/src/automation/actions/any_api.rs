//! `aws:executeAwsApi`, `aws:assertAwsResourceProperty` and `aws:waitForAwsResourceProperty`.

use crate::automation::api::{ApiCall, Repetition};
use crate::automation::attempt::{Attempt, Backoff, CALL_INTERVAL_MAX, Interrupt, fail};
use crate::prelude::*;
use breakwater_runbooks::{Selector, text, texts};
use std::collections::HashSet;

const PROPERTY_INPUTS: &[&str] = &["PropertySelector", "DesiredValues"];

/// Every input but the service, the operation and `own_inputs` is a member of the request.
fn prepare(attempt: &Attempt<'_>, own_inputs: &[&str]) -> Result<ApiCall, Interrupt> {
    let mut members = attempt.record.inputs.0.clone();
    members.retain(|name, _| name != "Service" && name != "Api" && !own_inputs.contains(&name.as_str()));
    let call = attempt.prepare(&text(&attempt.input("Service")), &text(&attempt.input("Api")), members.into())?;
    // A change notices a stop by itself, after finding out whether it has been made.
    if call.repetition() == Repetition::Harmless {
        attempt.require_not_stopped()?;
    }
    Ok(call)
}

pub async fn execute(attempt: &mut Attempt<'_>) -> Result<Value, Interrupt> {
    let call = prepare(attempt, &[])?;
    attempt.send(&call).await?.map_err(|e| call.failure(&e))
}

struct Property {
    selector: Selector,
    desired: HashSet<String>,
}

impl Property {
    fn of(attempt: &Attempt<'_>) -> Result<Property, Interrupt> {
        let selector = Selector::parse(&text(&attempt.input("PropertySelector")))?;
        Ok(Property { selector, desired: HashSet::from_iter(texts(&attempt.input("DesiredValues"))) })
    }

    async fn select(&self, attempt: &Attempt<'_>, response: Value) -> Result<Option<Value>, Interrupt> {
        let selector = self.selector.clone();
        let response = Arc::new(response);
        Ok(attempt.run.evaluate(move |budget| selector.select(&response, budget)).await?)
    }

    /// If several values are selected, each must be desired. Runbooks write booleans as `True` or `true`.
    fn is_desired(&self, selected: Option<&Value>) -> bool {
        let [allows_false, allows_true] =
            ["false", "true"].map(|word| self.desired.iter().any(|one| one.eq_ignore_ascii_case(word)));
        let is_desired = |value: &Value| match value {
            Value::Bool(false) => allows_false,
            Value::Bool(true) => allows_true,
            _ => self.desired.contains(&text(value)),
        };
        selected.is_some_and(|selected| {
            is_desired(selected) || selected.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(is_desired))
        })
    }
}

pub async fn assert_property(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    let (call, property) = (prepare(attempt, PROPERTY_INPUTS)?, Property::of(attempt)?);
    let response = attempt.send(&call).await?.map_err(|e| call.failure(&e))?;
    let selected = property.select(attempt, response.clone()).await?;
    if property.is_desired(selected.as_ref()) {
        return Ok(());
    }
    if selected != property.select(attempt, call.without_secrets(response)).await? {
        return fail("The property is not among the desired values. It is not shown, because it may be a secret.");
    }
    let actual = selected.map_or_else(|| "missing".to_owned(), |value| value.to_string());
    fail(format!("The property is {actual}, which is not among the desired values."))
}

pub async fn wait_for_property(attempt: &mut Attempt<'_>) -> Result<(), Interrupt> {
    let (call, property) = (prepare(attempt, PROPERTY_INPUTS)?, Property::of(attempt)?);
    if call.repetition() != Repetition::Harmless {
        return fail(format!("A step can't wait by calling {}, which makes changes.", call.name()));
    }
    let mut backoff = Backoff::up_to(CALL_INTERVAL_MAX);
    loop {
        let selected = match attempt.send(&call).await? {
            Ok(response) => property.select(attempt, response).await?,
            Err(e) if is_absence(&e) => None,
            Err(e) => return Err(call.failure(&e)),
        };
        if property.is_desired(selected.as_ref()) {
            return Ok(());
        }
        attempt.back_off(&mut backoff).await?;
    }
}

/// Whether the resource doesn't exist, which may change.
fn is_absence(error: &AwsError) -> bool {
    error.status == 404 || ["NotFound", "NoSuch", "DoesNotExist"].iter().any(|part| error.code.contains(part))
}
