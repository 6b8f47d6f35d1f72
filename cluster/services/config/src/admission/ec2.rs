//! The calls that create or change instances, subnets, and the tags of EC2's resources.

use super::request::*;
use super::{security_groups, volumes};
use crate::prelude::*;
use crate::proactive::new_resources::{self, add_public_address, is_true, set_groups, set_profile};
use crate::proactive::resource::*;

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("AssociateAddress", |request| Box::pin(associate_address(request))),
    ("AssociateIamInstanceProfile", |request| Box::pin(change_profile(request))),
    ("AttachVolume", |request| Box::pin(volumes::attach(request))),
    ("AuthorizeSecurityGroupEgress", |request| Box::pin(security_groups::change_rules(request))),
    ("AuthorizeSecurityGroupIngress", |request| Box::pin(security_groups::change_rules(request))),
    ("CreateReplaceRootVolumeTask", |request| Box::pin(volumes::replace_root(request))),
    ("CreateSecurityGroup", |request| Box::pin(security_groups::create(request))),
    ("CreateSubnet", |request| Box::pin(create_subnet(request))),
    ("CreateTags", |request| Box::pin(retag(request))),
    ("CreateVolume", |request| Box::pin(volumes::create(request))),
    ("DeleteTags", |request| Box::pin(retag(request))),
    ("DisassociateIamInstanceProfile", |request| Box::pin(change_profile(request))),
    ("ModifyInstanceAttribute", |request| Box::pin(modify_attribute(request))),
    ("ModifyInstanceMetadataOptions", |request| Box::pin(modify_metadata_options(request))),
    ("ModifyNetworkInterfaceAttribute", |request| Box::pin(modify_interface(request))),
    ("ModifySecurityGroupRules", |request| Box::pin(security_groups::change_rules(request))),
    ("ModifySubnetAttribute", |request| Box::pin(modify_subnet(request))),
    ("ModifyVolume", |request| Box::pin(volumes::modify(request))),
    ("MonitorInstances", |request| Box::pin(set_monitoring(request, "enabled"))),
    ("ReplaceIamInstanceProfileAssociation", |request| Box::pin(change_profile(request))),
    ("RevokeSecurityGroupEgress", |request| Box::pin(security_groups::change_rules(request))),
    ("RevokeSecurityGroupIngress", |request| Box::pin(security_groups::change_rules(request))),
    ("RunInstances", |request| Box::pin(run(request))),
    ("UnmonitorInstances", |request| Box::pin(set_monitoring(request, "disabled"))),
];

/// EC2's limit for the values of filters in one request.
const FILTER_VALUES_MAX: usize = 200;

pub fn filter(name: &str, value: &str) -> Value {
    json!({"Filters": [{"Name": name, "Values": [value]}]})
}

/// Returns the resources of a type that have one of these ids. Unlike a list of ids, a filter doesn't wait for a state.
pub async fn describe_all(
    request: &Request<'_>,
    kind: &'static str,
    ids: &[Value],
) -> Result<Vec<Resource>, Undetermined> {
    let (operation, list, filter, id_member, prefix) = match kind {
        INSTANCE => ("DescribeInstances", "Reservations", "instance-id", "InstanceId", "i-"),
        VOLUME => ("DescribeVolumes", "Volumes", "volume-id", "VolumeId", "vol-"),
        SECURITY_GROUP => ("DescribeSecurityGroups", "SecurityGroups", "group-id", "GroupId", "sg-"),
        _ => ("DescribeSubnets", "Subnets", "subnet-id", "SubnetId", "subnet-"),
    };
    let ids: Vec<&Value> = ids.iter().filter(|id| text(id).is_some_and(|id| id.starts_with(prefix))).collect();
    let mut resources = Vec::new();
    for ids in ids.chunks(FILTER_VALUES_MAX) {
        let input = json!({"Filters": [{"Name": filter, "Values": ids}]});
        for listed in request.list(operation, input, (list, "NextToken")).await? {
            let descriptions = listed.get("Instances").map_or(std::slice::from_ref(&listed), elements);
            // Filters have wildcards, and a terminated instance has no item.
            let is_selected = |one: &&Value| ids.contains(&&one[id_member]) && one["State"]["Name"] != "terminated";
            for description in descriptions.iter().filter(is_selected) {
                resources.push(Resource::new(kind, description.clone()).with_tags(&description["Tags"]));
            }
        }
    }
    Ok(resources)
}

pub async fn describe(request: &Request<'_>, kind: &'static str, id: &Value) -> Result<Resource, Undetermined> {
    describe_all(request, kind, std::slice::from_ref(id)).await?.pop().ok_or(Undetermined::Missing)
}

/// Adds the tags that `TagSpecifications` has for a resource type, such as `volume`.
pub fn tagged(request: &Request<'_>, resource_type: &str, mut resource: Resource) -> Transition {
    let specifications = elements(&request.input["TagSpecifications"]).iter();
    for specification in specifications.filter(|specification| specification["ResourceType"] == resource_type) {
        resource.tags.extend(tags_in(&specification["Tags"]));
    }
    Transition::creation(resource)
}

async fn interface(request: &Request<'_>, id: &Value) -> Result<Value, Undetermined> {
    request.get("DescribeNetworkInterfaces", json!({"NetworkInterfaceIds": [id]}), "/NetworkInterfaces/0").await
}

/// Returns the subnets that a launch may choose from.
async fn candidate_subnets(request: &Request<'_>, subnet_id: &Value) -> Result<Vec<Value>, Undetermined> {
    if text(subnet_id).is_some() {
        return Ok(vec![describe(request, SUBNET, subnet_id).await?.description]);
    }
    let mut subnets =
        request.list("DescribeSubnets", filter("default-for-az", "true"), ("Subnets", "NextToken")).await?;
    let placement = &request.input["Placement"];
    let is_requested = |subnet: &Value| {
        let has_value = |member: &str| text(&placement[member]).is_some_and(|zone| subnet[member] == zone);
        has_value("AvailabilityZone") || has_value("AvailabilityZoneId")
    };
    if subnets.iter().any(is_requested) {
        subnets.retain(is_requested);
    }
    Ok(subnets)
}

/// Returns the request with the members of its launch template, if it names one.
async fn with_launch_template(request: &Request<'_>) -> Result<Value, Undetermined> {
    let template = &request.input["LaunchTemplate"];
    let members = ["LaunchTemplateId", "LaunchTemplateName"];
    let Some(member) = members.into_iter().find(|member| text(&template[member]).is_some()) else {
        return Ok(request.input.clone());
    };
    let version = text(&template["Version"]).unwrap_or("$Default");
    let input = json!({member: template[member], "Versions": [version], "ResolveAlias": true});
    let data =
        request.get("DescribeLaunchTemplateVersions", input, "/LaunchTemplateVersions/0/LaunchTemplateData").await?;
    let merge =
        request.readers.merge_launch_template.ok_or_else(|| AwsError::internal("launch templates have no reader"))?;
    Ok(merge(&data, request.input))
}

async fn run(request: &Request<'_>) -> Proposal {
    let input = with_launch_template(request).await?;
    let request = &Request { input: &input, ..*request };
    let mut instance = new_resources::instance(request.scope(), request.input);
    let specification = &request.input["NetworkInterfaces"][0];
    let mut is_public = specification["AssociatePublicIpAddress"].as_bool();
    if text(&specification["NetworkInterfaceId"]).is_some() {
        let existing = interface(request, &specification["NetworkInterfaceId"]).await?;
        instance.copy(&existing, &["SubnetId"]);
        instance.set("SecurityGroups", &existing["Groups"]);
        is_public = existing["Association"].is_object().then_some(true);
    }
    let subnets = candidate_subnets(request, &instance.description["SubnetId"]).await?;
    instance.copy(subnets.first().unwrap_or(&Value::Null), &["VpcId"]);
    if is_public.unwrap_or(subnets.iter().any(|subnet| is_true(&subnet["MapPublicIpOnLaunch"]))) {
        add_public_address(&mut instance);
    }
    let mut transitions = vec![tagged(request, "instance", instance)];
    transitions.extend(volumes::of_launch(request).await?);
    Ok(transitions)
}

async fn change_instance(request: &Request<'_>, id: &Value, change: impl FnOnce(&mut Resource)) -> Proposal {
    Ok(vec![Transition::change(describe(request, INSTANCE, id).await?, change)])
}

async fn associate_address(request: &Request<'_>) -> Proposal {
    let mut id = request.input["InstanceId"].clone();
    if text(&id).is_none() {
        id = interface(request, &request.input["NetworkInterfaceId"]).await?["Attachment"]["InstanceId"].clone();
    }
    change_instance(request, &id, add_public_address).await
}

async fn change_profile(request: &Request<'_>) -> Proposal {
    let mut id = request.input["InstanceId"].clone();
    if request.operation != "AssociateIamInstanceProfile" {
        let input = json!({"AssociationIds": [request.text("AssociationId")]});
        let pointer = "/IamInstanceProfileAssociations/0/InstanceId";
        id = request.get("DescribeIamInstanceProfileAssociations", input, pointer).await?;
    }
    let change = |instance: &mut Resource| {
        instance.remove("IamInstanceProfile");
        set_profile(request.scope(), instance, &request.input["IamInstanceProfile"]);
    };
    change_instance(request, &id, change).await
}

/// ModifyInstanceAttribute and ModifyNetworkInterfaceAttribute have these members in common.
fn change_network_settings(instance: &mut Resource, input: &Value) {
    instance.set("SourceDestCheck", &input["SourceDestCheck"]["Value"]);
    if let ids @ [_, ..] = elements(&input["Groups"]) {
        set_groups(instance, ids);
    }
}

async fn modify_attribute(request: &Request<'_>) -> Proposal {
    let change = |instance: &mut Resource| {
        change_network_settings(instance, request.input);
        for member in ["EbsOptimized", "InstanceType", "SourceDestCheck"] {
            let is_named = request.text("Attribute").eq_ignore_ascii_case(member);
            instance.set(member, &request.input[member]["Value"]);
            instance.set(member, if is_named { &request.input["Value"] } else { &Value::Null });
        }
    };
    change_instance(request, &request.input["InstanceId"], change).await
}

async fn modify_interface(request: &Request<'_>) -> Proposal {
    let interface = interface(request, &request.input["NetworkInterfaceId"]).await?;
    let change = |instance: &mut Resource| {
        change_network_settings(instance, request.input);
        if is_true(&request.input["AssociatePublicIpAddress"]) {
            add_public_address(instance);
        }
    };
    change_instance(request, &interface["Attachment"]["InstanceId"], change).await
}

async fn modify_metadata_options(request: &Request<'_>) -> Proposal {
    let change = |instance: &mut Resource| new_resources::change_metadata_options(instance, request.input);
    change_instance(request, &request.input["InstanceId"], change).await
}

async fn set_monitoring(request: &Request<'_>, state: &'static str) -> Proposal {
    let instances = describe_all(request, INSTANCE, elements(&request.input["InstanceIds"])).await?;
    let change = |instance: &mut Resource| instance.set("Monitoring", &json!({"State": state}));
    Ok(instances.into_iter().map(|instance| Transition::change(instance, change)).collect())
}

async fn create_subnet(request: &Request<'_>) -> Proposal {
    Ok(vec![tagged(request, "subnet", new_resources::subnet(request.scope(), request.input))])
}

async fn modify_subnet(request: &Request<'_>) -> Proposal {
    let subnet = describe(request, SUBNET, &request.input["SubnetId"]).await?;
    let is_public = &request.input["MapPublicIpOnLaunch"]["Value"];
    Ok(vec![Transition::change(subnet, |subnet| subnet.set("MapPublicIpOnLaunch", is_public))])
}

async fn retag(request: &Request<'_>) -> Proposal {
    let tags = elements(&request.input["Tags"]);
    // DeleteTags without tags deletes all, and a tag without a value matches every value.
    let is_deleted = |key: &str, value: &str| {
        tags.is_empty() || tags.iter().any(|tag| tag["Key"] == key && (tag["Value"].is_null() || tag["Value"] == value))
    };
    let change = |resource: &mut Resource| match request.operation {
        "CreateTags" => request.retag(&mut resource.tags),
        _ => resource.tags.retain(|key, value| !is_deleted(key, value)),
    };
    let mut transitions = Vec::new();
    for kind in [INSTANCE, SECURITY_GROUP, SUBNET, VOLUME] {
        let resources = describe_all(request, kind, elements(&request.input["Resources"])).await?;
        transitions.extend(resources.into_iter().map(|resource| Transition::change(resource, change)));
    }
    Ok(transitions)
}
