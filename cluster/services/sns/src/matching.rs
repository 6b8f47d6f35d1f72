//! Matches a message against the filter policies of its topic's subscriptions.

use crate::attributes::filter;
use crate::filter::{LIMITS, attribute_values};
use crate::prelude::*;
use crate::record::Message;
use breakwater_resources::{Budget, Evaluator, Exceeded, evaluate};
use std::cell::LazyCell;

const FILTERS: Evaluator = Evaluator::new("sns.filter_policies").with_limits(LIMITS);
/// Parsing this many bytes of a policy counts as one step.
const POLICY_BYTES_PER_STEP: usize = 4;

/// Returns for each subscription whether it receives the message.
pub async fn recipients(subscriptions: &[Subscription], message: &Message) -> Result<Vec<bool>, AwsError> {
    let outcome = match FILTERS.try_inline(|budget| match_all(subscriptions, message, budget)) {
        Some(outcome) => outcome,
        None => {
            let owned = (subscriptions.to_vec(), message.clone());
            evaluate(&FILTERS, &message.scope, move |budget| match_all(&owned.0, &owned.1, budget)).await?
        }
    };
    outcome.map_err(|_| {
        invalid("Message Reason: the message has too many values to be matched against the topic's filter policies")
    })
}

fn match_all(subscriptions: &[Subscription], message: &Message, budget: &Budget) -> Result<Vec<bool>, Exceeded> {
    // Each is parsed once for all filter policies. A body that isn't a JSON object matches nothing; so does a message
    // without attributes.
    let body = LazyCell::new(|| serde_json::from_str(message.texts.get("default")?).ok().filter(Value::is_object));
    let attributes = LazyCell::new(|| (!message.attributes.is_empty()).then(|| attribute_values(&message.attributes)));
    let receives = |subscription: &Subscription| {
        if !subscription.is_confirmed {
            return Ok(false);
        }
        budget.charge(subscription.attributes.get("FilterPolicy").map_or(0, String::len) / POLICY_BYTES_PER_STEP)?;
        match filter(subscription) {
            Ok(None) => Ok(true),
            Ok(Some((filter, matches_body))) => {
                let value = if matches_body { &*body } else { &*attributes };
                value.as_ref().map_or(Ok(false), |value| filter.matches(value, budget))
            }
            Err(_) => Ok(false),
        }
    };
    subscriptions.iter().map(receives).collect()
}
