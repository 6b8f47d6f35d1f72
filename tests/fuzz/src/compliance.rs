//! Fuzzes AWS Config's languages: Guard policies and advanced queries.

use breakwater_config_queries::{Query, Results};
use breakwater_evaluation::Budget;
use breakwater_guard_language::{LIMITS, Policy, Status};
use serde_json::{Value, json};

fn item(size: u32) -> Value {
    json!({
        "resourceType": "AWS::EC2::Volume",
        "tags": [{"key": "team", "value": "shop"}, {"key": "é", "value": null}],
        "configuration": {"size": size, "encrypted": size > 9, "ratio": 0.5, "zones": [["a"], []], "none": {}},
        "Resources": {"One": {"Type": "AWS::S3::Bucket", "Uses": "One"}},
    })
}

/// A policy reports failures exactly if it fails.
pub(crate) fn guard(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Ok(report) = Policy::parse(text).and_then(|policy| policy.evaluate(&item(8), &Budget::new(LIMITS))) else {
        return;
    };
    assert_eq!(report.status == Status::Fail, !report.failures.is_empty());
}

/// Every row of a query is an object.
pub(crate) fn select(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Ok(query) = Query::parse(text) else { return };
    let budget = Budget::default();
    let mut results = Results::new(&query, &budget);
    for document in [item(8), item(100), json!({"configuration": "none", "tags": {"key": 1}})] {
        let Ok(()) = results.add(&document) else { return };
    }
    assert!(results.into_rows().iter().flatten().all(|row| row.starts_with('{')));
}
