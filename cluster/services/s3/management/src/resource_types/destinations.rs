//! Converts a bucket's access logging and replication between properties, requests and Config's items.

use breakwater_descriptions::json::{items, without_nulls};
use breakwater_descriptions::stack::{Observed, Properties, Step};
use serde_json::{Map, Value, json};

pub const LOGGING: &str = "LoggingConfiguration";
pub const REPLICATION: &str = "ReplicationConfiguration";

/// Without the property, the step disables logging. Without a destination, a bucket gets its own logs.
pub fn logging(id: &str, properties: &Properties) -> Step {
    let enabled = properties.get(LOGGING).map(|logging| {
        json!({
            "TargetBucket": logging["DestinationBucketName"].as_str().unwrap_or(id),
            "TargetPrefix": logging["LogFilePrefix"].as_str().unwrap_or_default(),
            "TargetObjectKeyFormat": logging["TargetObjectKeyFormat"],
        })
    });
    ("PutBucketLogging", json!({"Bucket": id, "BucketLoggingStatus": {"LoggingEnabled": enabled}}))
}

pub fn read_logging(_: &Observed<'_>, response: &Value) -> Value {
    let logging = response.get("LoggingEnabled").map(|enabled| {
        json!({"DestinationBucketName": enabled["TargetBucket"], "LogFilePrefix": enabled["TargetPrefix"],
            "TargetObjectKeyFormat": enabled["TargetObjectKeyFormat"]})
    });
    json!({LOGGING: logging})
}

/// Copies a rule, with other names for its id, for a filter's only tag, and for a filter's several tags.
fn renamed_rule(rule: &Value, from: [&str; 3], to: [&str; 3]) -> Value {
    let filter = rule.get("Filter").map(|filter| {
        let and = filter.get("And").map(|and| json!({"Prefix": and["Prefix"], to[2]: and[from[2]]}));
        json!({"Prefix": filter["Prefix"], to[1]: filter[from[1]], "And": and})
    });
    without_nulls(json!({
        to[0]: rule[from[0]], "Filter": filter, "Prefix": rule["Prefix"], "Priority": rule["Priority"],
        "Status": rule["Status"], "DeleteMarkerReplication": rule["DeleteMarkerReplication"],
        "Destination": rule["Destination"], "SourceSelectionCriteria": rule["SourceSelectionCriteria"],
    }))
}

const TEMPLATE_NAMES: [&str; 3] = ["Id", "TagFilter", "TagFilters"];
const API_NAMES: [&str; 3] = ["ID", "Tag", "Tags"];

pub fn replication(id: &str, properties: &Properties) -> Option<Step> {
    let replication = properties.get(REPLICATION)?;
    let rules: Value = items(&replication["Rules"]).map(|rule| renamed_rule(rule, TEMPLATE_NAMES, API_NAMES)).collect();
    Some(("PutBucketReplication", json!({"Bucket": id, REPLICATION: {"Role": replication["Role"], "Rules": rules}})))
}

pub fn read_replication(_: &Observed<'_>, response: &Value) -> Value {
    let replication = response.get(REPLICATION).map(|replication| {
        let rules = items(&replication["Rules"]).map(|rule| renamed_rule(rule, API_NAMES, TEMPLATE_NAMES));
        json!({"Role": replication["Role"], "Rules": Value::from_iter(rules)})
    });
    json!({REPLICATION: replication})
}

/// Converts the entry of an item, in which rules are named by their ids.
pub fn replication_entry(configuration: &Value) -> Value {
    let mut rules = Map::new();
    for (position, rule) in items(&configuration["rules"]).enumerate() {
        let destination = &rule["destination"];
        let mut entry = json!({
            "priority": rule["priority"], "status": rule["status"], "prefix": rule["prefix"], "filter": rule["filter"],
            "deleteMarkerReplication": rule["deleteMarkerReplication"],
            "sourceSelectionCriteria": rule["sourceSelectionCriteria"],
            "destinationConfig": {
                "bucketARN": destination["bucket"], "account": destination["account"],
                "storageClass": destination["storageClass"], "metrics": destination["metrics"],
                "accessControlTranslation": destination["accessControlTranslation"],
                "encryptionConfiguration": destination["encryptionConfiguration"],
                "replicationTime": destination["replicationTime"],
            },
        });
        // AWS's items lack this member, and its rules look the destination up.
        if items(&configuration["peerBuckets"]).any(|arn| *arn == destination["bucket"]) {
            entry["isCrossRegion"] = json!(true);
        }
        // A rule of a proposed bucket may have no id yet.
        let id = rule["id"].as_str();
        rules.insert(id.map_or_else(|| position.to_string(), str::to_owned), entry);
    }
    json!({"roleARN": configuration["role"], "rules": rules})
}
