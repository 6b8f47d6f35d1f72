//! CreateLaunchConfiguration, DescribeLaunchConfigurations and DeleteLaunchConfiguration.

use super::groups::check_name;
use crate::context::{as_invalid, given, is_transient, limit_exceeded};
use crate::launch_sources::{configuration_request, dry_run};
use crate::prelude::*;
use breakwater_aws::audit::{new_id, uuid};
use breakwater_compute_contract::networks::{SecurityGroup, Subnet};
use serde::Serialize;
use serde_json::Map;

pub const CONFIGURATIONS_MAX: usize = 200;
const MEMBERS_BYTES_MAX: usize = 64 << 10;

pub const OPERATIONS: Operations = &[
    resource_entry::<CreateLaunchConfiguration>().refuses(
        &["ClassicLinkVPCId", "ClassicLinkVPCSecurityGroups", "InstanceId", "KernelId", "RamdiskId", "SpotPrice"],
        API.invalid,
    ),
    resource_entry::<DescribeLaunchConfigurations>(),
    resource_entry::<DeleteLaunchConfiguration>(),
];

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CreateRequest {
    launch_configuration_name: String,
    image_id: String,
    instance_type: String,
    key_name: String,
    security_groups: Vec<String>,
    user_data: String,
    block_device_mappings: Vec<Map<String, Value>>,
    instance_monitoring: Map<String, Value>,
    iam_instance_profile: Option<String>,
    ebs_optimized: bool,
    associate_public_ip_address: Option<bool>,
    placement_tenancy: Option<String>,
    metadata_options: Option<Map<String, Value>>,
}

/// Has EC2 check the image, the key, the profile and the groups. The caller's permissions matter once a group uses it.
async fn validate(ctx: &Context, call: &Call, request: &CreateRequest, members: &Value) -> Result<(), AwsError> {
    let (view, account) = (&ctx.parts.ec2, &call.scope.account);
    let vpc_id = request.security_groups.iter().find_map(|id| Some(view.get::<SecurityGroup>(account, id)?.vpc_id));
    let subnet = view.of_account::<Subnet>(account).into_iter().find(|subnet| Some(&subnet.vpc_id) == vpc_id.as_ref());
    if let Some(profile) = given(&request.iam_instance_profile)
        && crate::pending_profiles::is_pending(ctx, call, profile).await?
    {
        return Err(invalid(format!("Invalid IamInstanceProfile: {profile}")));
    }
    let launch = configuration_request(members, subnet.as_ref().map(|subnet| subnet.id.as_str()));
    match dry_run(&ctx.as_default_role(&call.scope).await?, launch).await {
        // The subnets may not exist yet.
        Err(error) if subnet.is_none() && ["MissingInput", "InvalidParameter"].contains(&&*error.code) => Ok(()),
        // Terraform retries on this wording, which is AWS's.
        Err(error) if !is_transient(&error) && error.message.contains("iamInstanceProfile") => Err(invalid(format!(
            "Invalid IamInstanceProfile: {}",
            given(&request.iam_instance_profile).unwrap_or_default()
        ))),
        result => result.map_err(|error| as_invalid("", error)),
    }
}

struct CreateLaunchConfiguration;

impl ResourceOperation for CreateLaunchConfiguration {
    operation!(CreateLaunchConfiguration, CreateRequest, Access::Write, LAUNCH_CONFIGURATION);
    const CONDITION_KEYS: &'static [&'static str] = &["autoscaling:ImageId", "autoscaling:InstanceType"];

    fn name(request: &CreateRequest) -> &str {
        &request.launch_configuration_name
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set("autoscaling:ImageId", request.image_id.as_str());
        keys.set("autoscaling:InstanceType", request.instance_type.as_str());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, mut request: CreateRequest) -> Result<Value, AwsError> {
        let name = request.launch_configuration_name.clone();
        ctx.require_current_format()?;
        check_name("LaunchConfigurationName", &name)?;
        if request.image_id.is_empty() || request.instance_type.is_empty() {
            return Err(invalid("Valid requests must contain both the ImageId and InstanceType parameters."));
        }
        if given(&request.placement_tenancy).is_some_and(|tenancy| tenancy != "default") {
            return Err(invalid("Only the PlacementTenancy default is supported in this Region."));
        }
        request.instance_monitoring.entry("Enabled").or_insert(true.into());
        let members = json!(request);
        if members.to_string().len() > MEMBERS_BYTES_MAX {
            return Err(invalid(format!("A launch configuration is limited to {MEMBERS_BYTES_MAX} bytes.")));
        }
        validate(ctx, call, &request, &members).await?;
        let (id, created_unix_ms, members) = (uuid(new_id()), ctx.now_ms(), members.to_string());
        let configuration = LaunchConfiguration { name: name.clone(), id, created_unix_ms, members };
        ctx.commit(call, || async {
            let mut change = ctx.serialized(call).await?;
            let existing = ctx.all::<LaunchConfiguration>(call).await?;
            if existing.iter().any(|other| other.name == name) {
                return Err((LAUNCH_CONFIGURATION.already_exists)(&name));
            }
            if existing.len() >= CONFIGURATIONS_MAX {
                return Err(limit_exceeded("launch configurations", CONFIGURATIONS_MAX));
            }
            change.ops.push(put(LAUNCH_CONFIGURATION.key(&call.scope, &name), &configuration)?);
            Ok(change)
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    launch_configuration_names: Vec<String>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeLaunchConfigurations;

impl ResourceOperation for DescribeLaunchConfigurations {
    operation!(DescribeLaunchConfigurations, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (names, mut all) = (&request.launch_configuration_names, Vec::new());
        for one in ctx.all::<LaunchConfiguration>(call).await? {
            if names.is_empty() || names.contains(&one.name) {
                let mut description = one.members()?;
                description["LaunchConfigurationARN"] =
                    LaunchConfiguration::format_arn(&call.scope, &one.id, &one.name).into();
                description["CreatedTime"] = seconds(one.created_unix_ms);
                description["ClassicLinkVPCSecurityGroups"] = json!([]);
                all.push((one.name, description));
            }
        }
        PageRequest(request.next_token, request.max_records).respond("LaunchConfigurations", all)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeleteRequest {
    launch_configuration_name: String,
}

struct DeleteLaunchConfiguration;

impl ResourceOperation for DeleteLaunchConfiguration {
    operation!(DeleteLaunchConfiguration, DeleteRequest, Access::Write, LAUNCH_CONFIGURATION);

    fn name(request: &DeleteRequest) -> &str {
        &request.launch_configuration_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let name = &request.launch_configuration_name;
        let source = Source::Configuration(name.clone());
        let uses_it =
            |group: &Group| group.source == source || group.launches.iter().any(|launch| launch.source == source);
        ctx.commit(call, || async {
            let mut change = ctx.serialized(call).await?;
            change.ops.push(ctx.get::<LaunchConfiguration>(call, name).await?.delete());
            match ctx.all::<Group>(call).await?.into_iter().find(uses_it) {
                Some(group) => Err(AwsError::client(
                    "ResourceInUse",
                    format!(
                        "Cannot delete launch configuration {name} because it is attached to AutoScalingGroup {}",
                        group.name
                    ),
                )),
                None => Ok(change),
            }
        })
        .await
    }
}
