//! The calls that create or change topics.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources;
use crate::proactive::resource::{Resource, TOPIC, elements, set_member, text};

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("AddPermission", |request| Box::pin(change_permission(request))),
    ("CreateTopic", |request| Box::pin(create(request))),
    ("RemovePermission", |request| Box::pin(change_permission(request))),
    ("SetTopicAttributes", |request| Box::pin(set_attribute(request))),
    ("TagResource", |request| Box::pin(retag(request))),
    ("UntagResource", |request| Box::pin(retag(request))),
];

/// Returns the ARN of the existing topic that a request changes. Its policy may allow that to other accounts.
pub fn changed_topic<'r>(request: &'r Request<'_>) -> &'r str {
    match request.operation {
        "CreateTopic" => "",
        "TagResource" | "UntagResource" => request.tagged_arn(),
        _ => request.text("TopicArn"),
    }
}

async fn describe(request: &Request<'_>, arn: &str) -> Result<Resource, Undetermined> {
    let attributes = request.get("GetTopicAttributes", json!({"TopicArn": arn}), "/Attributes").await?;
    let tags = request.get("ListTagsForResource", json!({"ResourceArn": arn}), "").await?;
    Ok(Resource::new(TOPIC, attributes).with_tags(&tags["Tags"]))
}

async fn create(request: &Request<'_>) -> Proposal {
    let (scope, name) = (request.scope(), request.text("Name"));
    // For an existing topic the call changes nothing, and programs use it to look up the ARN.
    if request.find("GetTopicAttributes", json!({"TopicArn": scope.arn("sns", name)})).await.is_ok_and(|t| t.is_some())
    {
        return Ok(Vec::new());
    }
    let topic = new_resources::topic(scope, name, &request.input["Attributes"]);
    Ok(vec![Transition::creation(topic.with_tags(&request.input["Tags"]))])
}

async fn set_attribute(request: &Request<'_>) -> Proposal {
    let change = |topic: &mut Resource| {
        topic.remove(request.text("AttributeName"));
        topic.set(request.text("AttributeName"), &request.input["AttributeValue"]);
    };
    Ok(vec![Transition::change(describe(request, changed_topic(request)).await?, change)])
}

async fn change_permission(request: &Request<'_>) -> Proposal {
    let prefixed = |member: &str, prefix: &str, suffix: &str| -> Vec<String> {
        elements(&request.input[member]).iter().filter_map(text).map(|name| format!("{prefix}{name}{suffix}")).collect()
    };
    let change = |topic: &mut Resource| {
        let document = text(&topic.description["Policy"]).unwrap_or_default();
        let mut policy: Value = serde_json::from_str(document).unwrap_or_default();
        let mut statements = match &policy["Statement"] {
            Value::Array(statements) => statements.clone(),
            single => vec![single.clone()],
        };
        statements.retain(|statement| statement["Sid"] != request.text("Label"));
        if request.operation == "AddPermission" {
            statements.push(json!({
                "Sid": request.text("Label"), "Effect": "Allow", "Action": prefixed("ActionName", "SNS:", ""),
                "Principal": {"AWS": prefixed("AWSAccountId", "arn:aws:iam::", ":root")},
                "Resource": topic.description["TopicArn"],
            }));
        }
        set_member(&mut policy, "Statement", &statements.into());
        topic.set("Policy", &policy.to_string().into());
    };
    Ok(vec![Transition::change(describe(request, changed_topic(request)).await?, change)])
}

async fn retag(request: &Request<'_>) -> Proposal {
    let topic = describe(request, changed_topic(request)).await?;
    Ok(vec![Transition::change(topic, |topic| request.retag(&mut topic.tags))])
}
