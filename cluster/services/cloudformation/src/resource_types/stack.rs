//! Stacks.

use breakwater_descriptions::config::{ConfigType, Draft, Relationship, Source, Target};
use breakwater_descriptions::json::{pick, select};
use breakwater_descriptions::stack::{Naming, Rules, StackType};
use breakwater_descriptions::{ArnForm, Listing, NameInArn, Query, ResourceType, Tagging, catalog, query};
use serde_json::{Value, json};

pub const STACK: ResourceType = ResourceType {
    name: "AWS::CloudFormation::Stack",
    arn: Some(ArnForm { name: NameInArn::First, ..ArnForm::new("stack") }),
    listing: Some(Listing {
        id: "/StackId",
        name: "/StackName",
        arn: "/StackId",
        created: "/CreationTime",
        columns: &[("Status", "/StackStatus"), ("Description", "/Description")],
        ..Listing::new("Stacks", query("cloudformation", "DescribeStacks", "/Stacks/*"))
    }),
    tagging: Some(Tagging::with("", "", |id, _| json!({"StackName": id}))),
    stack: Some(&NESTED),
    config: Some(&STACK_ITEM),
    ..ResourceType::of_service("cloudformation", "")
};

const NESTED: StackType = StackType {
    naming: Some(Naming { property: "StackName", chars_max: 128, is_lowercase: false }),
    rules: Rules { is_untagged: true, ..Rules::NONE },
    ..StackType::DEFAULT
};

const STACK_ITEM: ConfigType = ConfigType {
    is_original: true,
    extras: &[(Target::Entry("StackResourceSummaries"), Source::Call(STACK_RESOURCES))],
    adjust: link_stack_resources,
    complete: |draft| {
        let entries = [("EnableTerminationProtection", "enableTerminationProtection"), ("ParentStackId", "parentId")];
        let entries = entries.map(|(entry, member)| (entry, draft.configuration[member].clone()));
        draft.supplementary.extend(entries.into_iter().filter(|(_, value)| !value.is_null()));
    },
    ..ConfigType::DEFAULT
};

/// The types whose physical id in a stack is their name, and not their id in AWS Config.
const NAMED_IN_STACKS: [&str; 11] = [
    "AWS::AutoScaling::AutoScalingGroup",
    "AWS::AutoScaling::LaunchConfiguration",
    "AWS::AutoScaling::ScheduledAction",
    "AWS::EC2::EIP",
    "AWS::ElasticBeanstalk::ApplicationVersion",
    "AWS::ElasticBeanstalk::Environment",
    "AWS::IAM::Group",
    "AWS::IAM::InstanceProfile",
    "AWS::IAM::Role",
    "AWS::IAM::User",
    "AWS::RDS::DBInstance",
];

const STACK_RESOURCES: Query = query("cloudformation", "ListStackResources", "/StackResourceSummaries/*")
    .with(|stack| json!({"StackName": stack.id}))
    .map(|resource| pick(&resource, &["LogicalResourceId", "PhysicalResourceId", "ResourceType"]));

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
    catalog::types().any(|other| other.config_name() == Some(kind)).then(|| Relationship {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_contains_its_resources_of_recorded_types() {
        breakwater_control::install_descriptions();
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
