//! Configuration items, and the operations that read them.

use crate::context::ITEMS_API;
use crate::prelude::*;
use crate::record::{Compliance, Item, Relationship, Rule, Status};
use crate::recorded_types::ACCOUNT_TYPE;
use breakwater_resources::{Blob, ListQuery, list};
use breakwater_types::Scope;
use md5::{Digest, Md5};
use std::collections::HashMap;

/// The type of the items that record a resource's compliance. Their ids are `TYPE/ID`.
pub const COMPLIANCE_TYPE: &str = "AWS::Config::ResourceCompliance";
const BATCH_MAX: usize = 100;

impl Item {
    /// Returns the item that records the deletion of this item's resource.
    pub fn deleted(&self, captured_unix_ms: i64) -> Item {
        Item {
            status: Status::Deleted,
            captured_unix_ms,
            configuration: String::new(),
            supplementary: BTreeMap::new(),
            relationships: Vec::new(),
            causes: Vec::new(),
            ..self.clone()
        }
    }
}

/// Returns the item that records a resource's results. Without results, it is a deletion.
pub fn compliance_item(scope: &Scope, target: &Item, results: &[(&Rule, Compliance)], now_unix_ms: i64) -> Item {
    let rules = Vec::from_iter(results.iter().map(|(rule, compliance)| {
        json!({"configRuleArn": Keys(scope).rule_arn(&rule.id), "configRuleId": rule.id, "configRuleName": rule.name,
            "complianceType": compliance.name()})
    }));
    let is_compliant = results.iter().all(|(_, compliance)| *compliance != Compliance::NonCompliant);
    let overall = if is_compliant { Compliance::Compliant } else { Compliance::NonCompliant };
    let configuration = json!({"complianceType": overall.name(), "targetResourceId": target.id,
        "targetResourceType": target.kind, "configRuleList": rules});
    let relationship = Relationship {
        // AWS's name ends with this space.
        name: "Is associated with ".to_owned(),
        kind: target.kind.clone(),
        resource_id: target.id.clone(),
        resource_name: String::new(),
    };
    let item = Item {
        kind: COMPLIANCE_TYPE.to_owned(),
        id: target.resource_key(),
        name: String::new(),
        arn: String::new(),
        zone: String::new(),
        status: Status::Changed,
        captured_unix_ms: now_unix_ms,
        created_unix_ms: None,
        tags: BTreeMap::new(),
        configuration: configuration.to_string(),
        supplementary: BTreeMap::new(),
        relationships: vec![relationship],
        causes: Vec::new(),
    };
    if results.is_empty() { item.deleted(now_unix_ms) } else { item }
}

fn describe_relationship(related: &Relationship) -> Value {
    let mut description = json!({"resourceType": related.kind, "relationshipName": related.name});
    for (name, value) in [("resourceId", &related.resource_id), ("resourceName", &related.resource_name)] {
        if !value.is_empty() {
            description[name] = value.as_str().into();
        }
    }
    description
}

pub fn describe_item(scope: &Scope, item: &Item) -> Value {
    let status = match item.status {
        Status::Discovered => "ResourceDiscovered",
        Status::Changed => "OK",
        Status::Deleted => "ResourceDeleted",
    };
    let mut description = json!({
        "version": "1.3",
        "accountId": scope.account.as_str(),
        "configurationItemCaptureTime": seconds(item.captured_unix_ms),
        "configurationItemStatus": status,
        "configurationStateId": item.captured_unix_ms.to_string(),
        "configurationItemMD5Hash": hex::encode(Md5::digest(item.configuration.as_bytes())),
        "arn": item.arn,
        "resourceType": item.kind,
        "resourceId": item.id,
        "resourceName": item.name,
        "awsRegion": scope.region.as_str(),
        "availabilityZone": item.zone,
        "tags": item.tags,
        "relatedEvents": Vec::from_iter(item.causes.iter().map(|cause| &cause.event_id)),
        "relationships": Vec::from_iter(item.relationships.iter().map(describe_relationship)),
        "supplementaryConfiguration": item.supplementary,
    });
    if item.status != Status::Deleted {
        description["configuration"] = json!(item.configuration);
    }
    if let Some(time) = item.created_unix_ms {
        description["resourceCreationTime"] = seconds(time);
    }
    description
}

/// Returns a filter that accepts the newest item of each resource, if it is called in the order of the keys.
pub fn is_newest() -> impl Fn(&Item) -> bool {
    let last = parking_lot::Mutex::new(String::new());
    move |item| {
        let resource = item.resource_key();
        std::mem::replace(&mut *last.lock(), resource.clone()) != resource
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoryRequest {
    resource_type: String,
    resource_id: String,
    later_time: Option<Value>,
    earlier_time: Option<Value>,
    chronological_order: Option<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

pub struct GetResourceConfigHistory;

impl ResourceOperation for GetResourceConfigHistory {
    operation!(GetResourceConfigHistory, HistoryRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: HistoryRequest) -> Result<Value, AwsError> {
        let prefix = Keys(&call.scope).items_of(&request.resource_type, &request.resource_id);
        let mut all: Vec<Item> = ctx.store().all(call, &prefix).await?;
        if all.is_empty() {
            let message = format!(
                "Resource {} of resourceType:{} is unknown or has not been discovered",
                request.resource_id, request.resource_type
            );
            return Err(error("ResourceNotDiscoveredException", message));
        }
        let ms = |time: &Option<Value>| time.as_ref().and_then(Value::as_f64).map(|seconds| (seconds * 1_000.0) as i64);
        let (until, since) = (ms(&request.later_time), ms(&request.earlier_time));
        all.retain(|item| {
            until.is_none_or(|until| item.captured_unix_ms <= until)
                && since.is_none_or(|since| item.captured_unix_ms >= since)
        });
        if request.chronological_order.as_deref() == Some("Forward") {
            all.reverse();
        }
        let numbered = all.into_iter().enumerate().map(|(number, item)| (format!("{number:09}"), item)).collect();
        let page = page(numbered, request.limit.or(Some(10)), request.next_token.as_deref())?;
        Ok(ITEMS_API.page_response("configurationItems", page, |item| describe_item(&call.scope, &item)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    resource_type: String,
    #[serde(default)]
    resource_ids: Vec<String>,
    resource_name: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    include_deleted_resources: bool,
    next_token: Option<String>,
}

pub struct ListDiscoveredResources;

impl ResourceOperation for ListDiscoveredResources {
    operation!(ListDiscoveredResources, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let is_newest = is_newest();
        let is_selected = |item: &Item| {
            is_newest(item)
                && (request.include_deleted_resources || item.status != Status::Deleted)
                && (request.resource_ids.is_empty() || request.resource_ids.contains(&item.id))
                && request.resource_name.as_ref().is_none_or(|name| *name == item.name)
        };
        // A token holds a resource's id. The keys of its items continue with a zero byte, so a 1 sorts after all of
        // them.
        let after_items = |token| Blob::read(token).map(|id| Blob::text(&[&id.0[..], &[1]].concat()));
        let token = request
            .next_token
            .as_deref()
            .map(|token| after_items(token).ok_or_else(|| API.invalid_token()))
            .transpose()?;
        let prefix = Keys(&call.scope).items(Some(&request.resource_type));
        let query =
            ListQuery { prefix: &prefix, name_prefix: "", token: token.as_deref(), limit: page_size(request.limit)? };
        let mut page = list(ctx.store(), call, query, is_selected).await?.ok_or_else(|| API.invalid_token())?;
        page.next = page.next.and(page.items.last()).map(|last| Blob::text(last.id.as_bytes()));
        Ok(ITEMS_API.page_response("resourceIdentifiers", page, |item| {
            let mut description = json!({"resourceType": item.kind, "resourceId": item.id, "resourceName": item.name});
            if item.status == Status::Deleted {
                description["resourceDeletionTime"] = seconds(item.captured_unix_ms);
            }
            description
        }))
    }
}

#[derive(Deserialize)]
pub struct BatchRequest {
    #[serde(rename = "resourceKeys")]
    keys: Vec<ResourceKey>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceKey {
    resource_type: String,
    resource_id: String,
}

pub struct BatchGetResourceConfig;

impl ResourceOperation for BatchGetResourceConfig {
    operation!(BatchGetResourceConfig, BatchRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BatchRequest) -> Result<Value, AwsError> {
        if request.keys.is_empty() || request.keys.len() > BATCH_MAX {
            return Err(error("ValidationException", format!("The request must have 1 to {BATCH_MAX} resource keys.")));
        }
        let (mut items, mut unprocessed) = (Vec::new(), Vec::new());
        for key in &request.keys {
            let prefix = Keys(&call.scope).items_of(&key.resource_type, &key.resource_id);
            let history: Vec<Item> = ctx.store().all(call, &prefix).await?;
            match history.first().filter(|item| item.status != Status::Deleted) {
                Some(item) => {
                    let mut description = describe_item(&call.scope, item);
                    if let Value::Object(members) = &mut description {
                        members.retain(|name, _| {
                            !["configurationItemMD5Hash", "tags", "relatedEvents", "relationships"]
                                .contains(&name.as_str())
                        });
                    }
                    items.push(description);
                }
                None => unprocessed.push(json!({"resourceType": key.resource_type, "resourceId": key.resource_id})),
            }
        }
        Ok(json!({"baseConfigurationItems": items, "unprocessedResourceKeys": unprocessed}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CountsRequest {
    #[serde(default)]
    resource_types: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

pub struct GetDiscoveredResourceCounts;

impl ResourceOperation for GetDiscoveredResourceCounts {
    operation!(GetDiscoveredResourceCounts, CountsRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CountsRequest) -> Result<Value, AwsError> {
        let items: Vec<Item> = ctx.store().all(call, &Keys(&call.scope).items(None)).await?;
        let mut counts: HashMap<String, u64> = HashMap::new();
        for item in items.into_iter().filter(is_newest()).filter(|item| item.status != Status::Deleted) {
            // Compliance items are counted only on request.
            let is_selected = match request.resource_types.is_empty() {
                true => item.kind != COMPLIANCE_TYPE,
                false => request.resource_types.contains(&item.kind),
            };
            if is_selected && item.kind != ACCOUNT_TYPE {
                *counts.entry(item.kind).or_default() += 1;
            }
        }
        let total: u64 = counts.values().sum();
        // The type with the most resources sorts first.
        let entry = |(kind, count): (String, u64)| (format!("{:020}{kind}", u64::MAX - count), (kind, count));
        let page = page(counts.into_iter().map(entry).collect(), request.limit, request.next_token.as_deref())?;
        let mut response = ITEMS_API.page_response(
            "resourceCounts",
            page,
            |(kind, count)| json!({"resourceType": kind, "count": count}),
        );
        response["totalDiscoveredResources"] = total.into();
        Ok(response)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn scope() -> Scope {
        Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap())
    }

    pub fn bucket() -> Item {
        Item {
            kind: "AWS::S3::Bucket".to_owned(),
            id: "b".to_owned(),
            name: "b".to_owned(),
            arn: "arn:aws:s3:::b".to_owned(),
            zone: "Regional".to_owned(),
            status: Status::Discovered,
            captured_unix_ms: 1,
            created_unix_ms: None,
            tags: BTreeMap::new(),
            configuration: r#"{"name":"b"}"#.to_owned(),
            supplementary: BTreeMap::new(),
            relationships: Vec::new(),
            causes: Vec::new(),
        }
    }

    #[test]
    fn a_resource_without_results_has_no_compliance() {
        let item = compliance_item(&scope(), &bucket(), &[], 5);
        assert_eq!((item.id.as_str(), item.status), ("AWS::S3::Bucket/b", Status::Deleted));
        assert_eq!(describe_item(&scope(), &item).get("configuration"), None);
    }
}
