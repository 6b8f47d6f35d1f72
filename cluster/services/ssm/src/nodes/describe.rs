//! DescribeInstanceInformation.

use super::Target;
use crate::prelude::*;
use breakwater_commands_contract::nodes::ManagedNode;

const PAGE_SIZE_DEFAULT: usize = 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LegacyFilter {
    key: String,
    value_set: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    #[serde(default)]
    instance_information_filter_list: Vec<LegacyFilter>,
    #[serde(default)]
    filters: Vec<Target>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

/// The key of a filter, the member that it compares, and its possible values if they are few.
const FILTERS: &[(&str, &str, &[&str])] = &[
    ("InstanceIds", "InstanceId", &[]),
    ("AgentVersion", "AgentVersion", &[]),
    ("PingStatus", "PingStatus", &["Online", "ConnectionLost", "Inactive"]),
    ("PlatformTypes", "PlatformType", &["Linux", "Windows", "MacOS"]),
    ("PlatformType", "PlatformType", &["Linux", "Windows", "MacOS"]),
    ("ResourceType", "ResourceType", &["EC2Instance", "ManagedInstance"]),
    ("SourceIds", "SourceId", &[]),
    ("SourceTypes", "SourceType", &[]),
    // As at AWS, only nodes that were registered by an activation have these two.
    ("ActivationIds", "ActivationId", &[]),
    ("IamRole", "IamRole", &[]),
];

/// Returns the member of a description that a filter compares.
fn member_of(filter: &Target) -> Result<&'static str, AwsError> {
    let Some((_, member, possible)) = FILTERS.iter().find(|(key, ..)| *key == filter.key) else {
        return Err(AwsError::client("InvalidFilterKey", format!("The filter key {} isn't supported.", filter.key)));
    };
    let is_valid = |value: &str| match *member {
        "InstanceId" => value.starts_with("i-") || value.starts_with("mi-"),
        _ => possible.is_empty() || possible.contains(&value),
    };
    match filter.values.iter().find(|value| !is_valid(value)) {
        None => Ok(member),
        Some(value) => {
            let message = format!("The value {value} isn't valid for the filter {}.", filter.key);
            Err(AwsError::client("InvalidInstanceInformationFilterValue", message))
        }
    }
}

fn describe(ctx: &Context, node: &ManagedNode) -> Value {
    let facts = &node.facts;
    let last_ping_unix_ms = ctx.nodes.presence.last_ping(&node.id).map_or(node.registered_unix_ms, |ping| ping.unix_ms);
    let (resource_type, source_type) = match node.host {
        Some(_) => ("ManagedInstance", "AWS::SSM::ManagedInstance"),
        None => ("EC2Instance", "AWS::EC2::Instance"),
    };
    let mut description = json!({
        "InstanceId": node.id,
        "PingStatus": if super::is_online(ctx, node) { "Online" } else { "ConnectionLost" },
        "LastPingDateTime": seconds(last_ping_unix_ms),
        "AgentVersion": facts.agent_version,
        "IsLatestVersion": facts.agent_version == env!("CARGO_PKG_VERSION"),
        "PlatformType": "Linux",
        "PlatformName": facts.os_name,
        "PlatformVersion": facts.os_version,
        "ResourceType": resource_type,
        "SourceId": node.id,
        "SourceType": source_type,
    });
    for (member, text) in [("IPAddress", &facts.address), ("ComputerName", &facts.computer_name)] {
        if !text.is_empty() {
            description[member] = json!(text);
        }
    }
    if let Some(host) = &node.host {
        description["Name"] = json!(host);
        description["RegistrationDate"] = seconds(node.registered_unix_ms);
    }
    description
}

pub struct DescribeInstanceInformation;

impl ResourceOperation for DescribeInstanceInformation {
    operation!(DescribeInstanceInformation, Request, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if !request.filters.is_empty() && !request.instance_information_filter_list.is_empty() {
            return Err(AwsError::validation("Specify either Filters or InstanceInformationFilterList, not both."));
        }
        let legacy = request.instance_information_filter_list.into_iter();
        let legacy = legacy.map(|filter| Target { key: filter.key, values: filter.value_set });
        let is_about_tags = |filter: &Target| filter.key == "tag-key" || filter.key.starts_with("tag:");
        let (by_tag, others): (Vec<_>, Vec<_>) = legacy.chain(request.filters).partition(is_about_tags);
        let members = others.iter().map(member_of).collect::<Result<Vec<_>, _>>()?;
        let matches = |description: &Value| {
            let mut filters = others.iter().zip(&members);
            filters.all(|(filter, member)| filter.values.iter().any(|value| description[*member] == *value))
        };
        if !ctx.nodes.mirror.filled(call.deadline).await || !ctx.ec2.mirror.filled(call.deadline).await {
            return Err(AwsError::unavailable("this node hasn't read the managed nodes yet"));
        }
        // As at AWS, stopped instances aren't listed.
        let running = super::select(ctx, &call.scope, &by_tag).into_iter().filter(|node| super::is_running(ctx, node));
        let all = running.map(|node| (node.id.clone(), describe(ctx, &node))).filter(|(_, found)| matches(found));
        let limit = request.max_results.unwrap_or(PAGE_SIZE_DEFAULT);
        let page = Page::of(all.collect(), request.next_token.as_deref(), limit);
        let page = page.ok_or_else(|| AwsError::client("InvalidNextToken", "The specified token isn't valid."))?;
        Ok(API.page_response("InstanceInformationList", page, |description| description))
    }
}
