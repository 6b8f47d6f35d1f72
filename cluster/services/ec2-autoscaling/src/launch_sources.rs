//! Turns a launch template or configuration into requests of RunInstances, and checks that a caller may send them.

use crate::context::{as_invalid, elements, given};
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_types::Scope;
use std::time::Duration;
use tokio::time::Instant;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TemplateSpecification {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    version: Option<String>,
}

/// Returns the template as a group stores it, and the number of the version that it names now.
#[boxed]
async fn describe_version(role: &Client, mut request: Value, version: &str) -> Result<(Source, String), AwsError> {
    request["Versions"] = json!([version]);
    let response = role.call::<Value>("ec2", "DescribeLaunchTemplateVersions", request).await;
    let response =
        response.map_err(|error| as_invalid("You must use a valid fully-formed launch template. ", error))?;
    let found = &response["LaunchTemplateVersions"][0];
    let text = |member: &str| found[member].as_str().unwrap_or_default().to_owned();
    let source = Source::Template {
        id: text("LaunchTemplateId"),
        name: text("LaunchTemplateName"),
        version: version.to_owned(),
    };
    Ok((source, found["VersionNumber"].to_string()))
}

impl TemplateSpecification {
    pub async fn resolve(&self, role: &Client) -> Result<Source, AwsError> {
        let request = match (given(&self.launch_template_id), given(&self.launch_template_name)) {
            (Some(id), _) => json!({"LaunchTemplateId": id}),
            (None, Some(name)) => json!({"LaunchTemplateName": name}),
            (None, None) => {
                return Err(invalid("Valid requests must contain either launchTemplateId or LaunchTemplateName"));
            }
        };
        Ok(describe_version(role, request, given(&self.version).unwrap_or("$Default")).await?.0)
    }
}

/// Replaces `$Latest` or `$Default` with the number that it stands for now.
pub async fn pinned(role: &Client, source: &Source) -> Result<Source, AwsError> {
    let Source::Template { id, version, .. } = source else { return Ok(source.clone()) };
    let (_, number) = describe_version(role, json!({"LaunchTemplateId": id}), version).await?;
    Ok(source.with_version(&number))
}

fn without_nulls(mut object: Value) -> Value {
    object.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| !value.is_null()));
    object
}

/// Translates the members of a launch configuration.
pub fn configuration_request(members: &Value, subnet_id: Option<&str>) -> Value {
    let mapping = |mapping: &Value| {
        let mut mapping = mapping.clone();
        mapping["NoDevice"] = if mapping["NoDevice"] == true { "".into() } else { Value::Null };
        without_nulls(mapping)
    };
    let profile = members["IamInstanceProfile"].as_str().map(|name| match name.starts_with("arn:") {
        true => json!({"Arn": name}),
        false => json!({"Name": name}),
    });
    let (group_ids, group_names): (Vec<_>, Vec<_>) = elements(&members["SecurityGroups"])
        .iter()
        .filter_map(Value::as_str)
        .partition(|group| group.starts_with("sg-"));
    let mut request = json!({
        "MinCount": 1,
        "MaxCount": 1,
        "IamInstanceProfile": profile,
        "Monitoring": members["InstanceMonitoring"],
        "BlockDeviceMappings": elements(&members["BlockDeviceMappings"]).iter().map(mapping).collect::<Value>(),
        "SecurityGroups": group_names,
    });
    for name in ["ImageId", "InstanceType", "KeyName", "UserData", "EbsOptimized", "MetadataOptions"] {
        request[name] = members[name].clone();
    }
    match members["AssociatePublicIpAddress"].as_bool() {
        Some(is_public) => {
            let interface = json!({
                "DeviceIndex": 0, "AssociatePublicIpAddress": is_public, "Groups": group_ids, "SubnetId": subnet_id,
            });
            request["NetworkInterfaces"] = json!([without_nulls(interface)]);
        }
        None => (request["SecurityGroupIds"], request["SubnetId"]) = (json!(group_ids), json!(subnet_id)),
    }
    without_nulls(request)
}

/// Returns the request for one instance, without the group's tags.
#[boxed]
pub async fn run_request(
    ctx: &Context,
    scope: &Scope,
    source: &Source,
    placement: &Placement,
) -> Result<Value, AwsError> {
    let subnet_id = placement.subnet_id.as_deref();
    let mut request = match source {
        Source::Template { id, version, .. } => without_nulls(json!({
            "MinCount": 1, "MaxCount": 1, "LaunchTemplate": {"LaunchTemplateId": id, "Version": version},
            "SubnetId": subnet_id,
        })),
        Source::Configuration(name) => {
            let key = LAUNCH_CONFIGURATION.key(scope, name);
            let entry = ctx.meta().get(&key, Instant::now() + READ_TIMEOUT).await.map_err(AwsError::unavailable)?;
            let entry = entry.ok_or_else(|| (LAUNCH_CONFIGURATION.not_found)(name))?;
            let configuration: LaunchConfiguration = from_stored(&entry.value).map_err(AwsError::internal)?;
            configuration_request(&configuration.members()?, subnet_id)
        }
    };
    request["Placement"] = json!({"AvailabilityZone": placement.zone});
    Ok(request)
}

pub async fn dry_run(client: &Client, mut request: Value) -> Result<(), AwsError> {
    request["DryRun"] = true.into();
    match client.call::<Value>("ec2", "RunInstances", request).await {
        Err(error) if error.code == "DryRunOperation" => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(AwsError::internal("EC2 launched an instance in a dry run")),
    }
}

/// The linked role may launch anything and pass any role, so the caller must be allowed to launch these instances.
#[boxed]
pub async fn authorize(ctx: &Context, call: &Call, source: &Source, placements: &[Placement]) -> Result<(), AwsError> {
    let (noun, name) = match source {
        Source::Template { name, .. } => ("launch template", name),
        Source::Configuration(name) => ("launch configuration", name),
    };
    let caller = &ctx.clients.as_caller(call);
    let checks = placements.iter().map(|placement| async move {
        dry_run(caller, run_request(ctx, &call.scope, source, placement).await?).await.map_err(|error| {
            match error.code == "UnauthorizedOperation" {
                true => AwsError::new(
                    "AccessDenied",
                    403,
                    format!("You are not authorized to use {noun}: {name}. {}", error.message),
                ),
                false => as_invalid(&format!("You must use a valid fully-formed {noun}. "), error),
            }
        })
    });
    futures::future::join_all(checks.collect::<Vec<_>>()).await.into_iter().collect()
}
