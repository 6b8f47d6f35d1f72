//! The types of SNS, CloudWatch, CloudFormation, CloudTrail, Inspector and AWS Config itself.

use super::sources::{Query, keep_if, only, query};
use super::{DEFAULT, Draft, ResourceType, Source, Target, all};
use crate::discovery::json::{pascal_case, select};
use crate::record::Relationship;
use serde_json::{Value, json};

pub const TRAILS: Query = query("cloudtrail", "DescribeTrails", "/trailList/*");
pub const INSPECTOR_ACCOUNTS: Query = query("inspector2", "BatchGetAccountStatus", "/accounts/*");

/// The types whose physical id in a stack is their name, and not their id in AWS Config.
const NAMED_IN_STACKS: [&str; 6] = [
    "AWS::EC2::EIP",
    "AWS::IAM::Group",
    "AWS::IAM::InstanceProfile",
    "AWS::IAM::Role",
    "AWS::IAM::User",
    "AWS::RDS::DBInstance",
];

const STACK_RESOURCES: Query = query("cloudformation", "ListStackResources", "/StackResourceSummaries/*")
    .with(|stack| json!({"StackName": stack.id}))
    .map(|resource| only(&resource, &["LogicalResourceId", "PhysicalResourceId", "ResourceType"]));

const fn of_trail_bucket(operation: &'static str, path: &'static str) -> Source {
    Source::Call(query("s3", operation, path).with(|trail| json!({"Bucket": trail.description["S3BucketName"]})))
}

/// Returns the relationship of a stack to one of its resources, if that is of a recorded type.
fn contained(resource: &Value) -> Option<Relationship> {
    let physical = resource["PhysicalResourceId"].as_str().filter(|id| !id.is_empty())?;
    let (kind, id, name) = match resource["ResourceType"].as_str()? {
        "AWS::IAM::ManagedPolicy" => ("AWS::IAM::Policy", "", physical.rsplit('/').next()?),
        // In a template, this is an inline policy.
        "AWS::IAM::Policy" => return None,
        kind if NAMED_IN_STACKS.contains(&kind) => (kind, "", physical),
        kind => (kind, physical, ""),
    };
    all().iter().any(|recorded| recorded.name == kind).then(|| Relationship {
        name: format!("Contains {}", kind.rsplit("::").next().unwrap_or_default()),
        kind: kind.to_owned(),
        resource_id: id.to_owned(),
        resource_name: name.to_owned(),
    })
}

fn link_stack_resources(draft: &mut Draft) {
    if let Some(resources) = draft.supplementary.get("StackResourceSummaries") {
        draft.relationships.extend(select(resources, "/*").into_iter().filter_map(contained));
    }
}

fn inspector_filter(filter: Value) -> Value {
    let mut converted = pascal_case(only(&filter, &["arn", "name", "description", "createdAt"]));
    converted["FilterAction"] = filter["action"].clone();
    converted["FilterCriteria"] = pascal_case(filter["criteria"].clone());
    let tags = filter["tags"].as_object().into_iter().flatten();
    converted["Tags"] = tags.map(|(key, value)| json!({"Key": key, "Value": value})).collect();
    converted
}

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: "AWS::SNS::Topic",
        list: Some(query("sns", "ListTopics", "/Topics/*")),
        id: "/TopicArn",
        describe: Some(query("sns", "GetTopicAttributes", "/Attributes").with(|topic| json!({"TopicArn": topic.id}))),
        arn: "/TopicArn",
        created: "",
        tags: Some(query("sns", "ListTagsForResource", "/Tags/*").with(|topic| json!({"ResourceArn": topic.arn}))),
        volatile: &["SubscriptionsConfirmed", "SubscriptionsPending", "SubscriptionsDeleted"],
        is_original: true,
        synonyms: &[
            ("topicArn", "TopicArn"),
            ("owner", "Owner"),
            ("displayName", "DisplayName"),
            ("kmsMasterKeyId", "KmsMasterKeyId"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::CloudWatch::Alarm",
        list: Some(query("monitoring", "DescribeAlarms", "/MetricAlarms/*")),
        id: "/AlarmName",
        arn: "/AlarmArn",
        created: "",
        tags: Some(
            query("monitoring", "ListTagsForResource", "/Tags/*").with(|alarm| json!({"ResourceARN": alarm.arn})),
        ),
        volatile: &[
            "StateReason",
            "StateReasonData",
            "StateUpdatedTimestamp",
            "StateValue",
            "StateTransitionedTimestamp",
        ],
        is_original: true,
        synonyms: &[("oKActions", "okactions")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::CloudFormation::Stack",
        list: Some(query("cloudformation", "DescribeStacks", "/Stacks/*")),
        id: "/StackId",
        name_path: "/StackName",
        arn: "/StackId",
        created: "/CreationTime",
        is_original: true,
        extras: &[(Target::Entry("StackResourceSummaries"), Source::Call(STACK_RESOURCES))],
        adjust: link_stack_resources,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::CloudTrail::Trail",
        list: Some(TRAILS),
        affected_by: &["s3"],
        id: "/Name",
        arn: "/TrailARN",
        created: "",
        tags: Some(
            query("cloudtrail", "ListTags", "/ResourceTagList/*/TagsList/*")
                .with(|trail| json!({"ResourceIdList": [trail.arn]})),
        ),
        is_original: true,
        extras: &[
            (Target::Entry("BucketPolicyStatus"), of_trail_bucket("GetBucketPolicyStatus", "/PolicyStatus")),
            (
                Target::Entry("BucketPublicAccessBlock"),
                of_trail_bucket("GetPublicAccessBlock", "/PublicAccessBlockConfiguration"),
            ),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::InspectorV2::Activation",
        list: Some(
            INSPECTOR_ACCOUNTS.map(|account| keep_if(account["state"]["status"] == "ENABLED", pascal_case(account))),
        ),
        id: "/AccountId",
        arn: "",
        arn_prefix: "activation/",
        created: "",
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::InspectorV2::Filter",
        list: Some(query("inspector2", "ListFilters", "/filters/*").map(inspector_filter)),
        id: "/Arn",
        name_path: "/Name",
        created: "/CreatedAt",
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::Config::ConfigurationRecorder",
        list: Some(query("config", "DescribeConfigurationRecorders", "/ConfigurationRecorders/*").map(pascal_case)),
        id: "/Name",
        created: "",
        tags: Some(
            query("config", "ListTagsForResource", "/Tags/*").with(|recorder| json!({"ResourceArn": recorder.arn})),
        ),
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::Config::ConformancePack",
        list: Some(query("config", "DescribeConformancePacks", "/ConformancePackDetails/*")),
        id: "/ConformancePackName",
        arn: "/ConformancePackArn",
        created: "",
        keeps_spelling: true,
        ..DEFAULT
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_contains_its_resources_of_recorded_types() {
        let related = |kind: &str, physical: &str| {
            let one = contained(&json!({"ResourceType": kind, "PhysicalResourceId": physical}))?;
            Some([one.name, one.resource_id, one.resource_name].join("|"))
        };
        assert_eq!(related("AWS::S3::Bucket", "logs").as_deref(), Some("Contains Bucket|logs|"));
        assert_eq!(related("AWS::IAM::Role", "app").as_deref(), Some("Contains Role||app"));
        let policy = related("AWS::IAM::ManagedPolicy", "arn:aws:iam::111122223333:policy/team/read");
        assert_eq!(policy.as_deref(), Some("Contains Policy||read"));
        for kind in ["AWS::IAM::Policy", "AWS::S3::BucketPolicy"] {
            assert_eq!(related(kind, "inline"), None);
        }
    }
}
