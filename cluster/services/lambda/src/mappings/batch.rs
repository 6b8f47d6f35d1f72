//! The payload of a batch, and the function's response to it.

use crate::invoke::PAYLOAD_BYTES_MAX;
use breakwater_resources::functions::FunctionResponse;
use serde::Deserialize;
use std::collections::HashMap;

const EMPTY_PAYLOAD: &str = r#"{"Records":[]}"#;

/// A message or a stream's record, with what its source needs to know about it.
pub struct Item<T> {
    /// The `itemIdentifier` of a partial batch response.
    pub id: String,
    pub json: String,
    pub details: T,
}

pub fn payload<T>(items: &[Item<T>]) -> String {
    format!(r#"{{"Records":[{}]}}"#, Vec::from_iter(items.iter().map(|item| item.json.as_str())).join(","))
}

pub fn is_full<T>(items: &[Item<T>], size_max: usize) -> bool {
    items.len() >= size_max || items.iter().map(|item| item.json.len()).sum::<usize>() >= PAYLOAD_BYTES_MAX
}

/// Divides items into batches whose payloads a function accepts.
pub fn split<T>(items: Vec<Item<T>>, size_max: usize) -> Vec<Vec<Item<T>>> {
    let mut batches: Vec<Vec<Item<T>>> = Vec::new();
    let mut bytes = 0;
    for item in items {
        bytes += item.json.len() + 1;
        match batches.last_mut() {
            Some(last) if last.len() < size_max && bytes <= PAYLOAD_BYTES_MAX => last.push(item),
            _ => {
                bytes = EMPTY_PAYLOAD.len() + item.json.len();
                batches.push(vec![item]);
            }
        }
    }
    batches
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PartialResponse {
    batch_item_failures: Option<Vec<ItemFailure>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ItemFailure {
    item_identifier: String,
}

/// Returns for each item whether it failed. A malformed response or an unknown identifier fails them all.
pub fn failures<T>(items: &[Item<T>], response: &FunctionResponse, reports_failures: bool) -> Vec<bool> {
    if response.function_error.is_some() || !reports_failures || is_empty(&response.payload) {
        return vec![response.function_error.is_some(); items.len()];
    }
    reported_failures(items, &response.payload).unwrap_or_else(|| vec![true; items.len()])
}

/// As at AWS, an empty string and an empty list are empty responses too.
fn is_empty(payload: &[u8]) -> bool {
    matches!(payload.trim_ascii(), b"" | b"\"\"") || serde_json::from_slice::<[(); 0]>(payload).is_ok()
}

fn reported_failures<T>(items: &[Item<T>], payload: &[u8]) -> Option<Vec<bool>> {
    let response: Option<PartialResponse> = serde_json::from_slice(payload).ok()?;
    let mut has_failed: HashMap<&str, bool> = items.iter().map(|item| (item.id.as_str(), false)).collect();
    for failure in response.and_then(|response| response.batch_item_failures).into_iter().flatten() {
        *has_failed.get_mut(failure.item_identifier.as_str())? = true;
    }
    Some(items.iter().map(|item| has_failed[item.id.as_str()]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(sizes: &[usize]) -> Vec<Item<()>> {
        (0..).zip(sizes).map(|(id, size)| Item { id: format!("m{id}"), json: "1".repeat(*size), details: () }).collect()
    }

    #[test]
    fn only_a_valid_response_lets_a_part_succeed() {
        let failed = |payload: &str, is_reported| {
            let response = FunctionResponse { payload: payload.to_owned().into(), ..FunctionResponse::default() };
            failures(&items(&[1, 1]), &response, is_reported)
        };
        let listing = |entries: &str| format!(r#"{{"batchItemFailures": [{entries}]}}"#);
        for payload in ["", "null", "{}", "[]", "[ ]\n", r#""""#, r#"{"batchItemFailures": null}"#, &listing("")] {
            assert_eq!(failed(payload, true), [false, false], "{payload}");
        }
        for entry in [
            "{",
            r#"{"itemIdentifier": ""}"#,
            r#"{"itemIdentifier": null}"#,
            r#"{"id": "m1"}"#,
            r#"{"itemIdentifier": "m2"}"#,
        ] {
            assert_eq!(failed(&listing(entry), true), [true, true], "{entry}");
        }
        assert_eq!([failed(r#"["m1"]"#, true), failed(r#""m1""#, true)], [[true, true]; 2]);
        let second = listing(r#"{"itemIdentifier": "m1"}"#);
        assert_eq!([failed(&second, true), failed(&second, false)], [[false, true], [false, false]]);
    }

    #[test]
    fn batches_end_at_their_size_and_at_the_limit_of_a_payload() {
        let batches = split(items(&[1, 1, 1, PAYLOAD_BYTES_MAX - EMPTY_PAYLOAD.len() - 2, 1, 1]), 3);
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [3, 2, 1]);
        assert_eq!(payload(&batches[1]).len(), PAYLOAD_BYTES_MAX);
    }
}
