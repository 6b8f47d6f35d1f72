//! Instances.

use super::groups::are_group_ids;
use super::items::{INSTANCE_ITEM, INSTANCES};
use super::{BASE, TAGGED_BY_ID, attribute, filtered, groups, is_in_use, set_attributes, tagged};
use crate::instances::DEFAULT_TYPE;
use breakwater_descriptions::json::{items, pluck};
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, DynWork, Effect, Id, Lifecycle, Observed, Pending, Properties, Reaction, Read, Rules,
    StackType, Step, Update, has, is_set, list, only, renamed, string,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType};
use serde_json::{Value, json};

const MODIFY: &str = "ModifyInstanceAttribute";
const MAPPINGS: &str = "BlockDeviceMappings";
const PROFILE: &str = "IamInstanceProfile";
/// The response of DescribeVolumes for the property `Volumes`, which [`Instance`] adds to the properties.
const DESCRIBED_VOLUMES: &str = "DescribedVolumes";
/// The attributes that can be changed while the instance runs, and those for which it is stopped.
const WHILE_RUNNING: [&str; 3] = ["DisableApiTermination", "InstanceInitiatedShutdownBehavior", "SourceDestCheck"];
const WHILE_STOPPED: [&str; 3] = ["EbsOptimized", "InstanceType", "UserData"];

fn profile(properties: &Properties) -> Option<Value> {
    let profile = string(properties, PROFILE);
    has(properties, PROFILE).then(|| json!({if profile.starts_with("arn:") { "Arn" } else { "Name" }: profile}))
}

/// The ids and names of the instance's security groups.
fn groups_of(properties: &Properties) -> Vec<&str> {
    let lists = ["SecurityGroupIds", "SecurityGroups"].into_iter().flat_map(|name| list(properties, name));
    lists.filter_map(Value::as_str).filter(|group| !group.is_empty()).collect()
}

fn launch(properties: &Properties) -> Option<Step> {
    let is_propagated = is_set(properties, "PropagateTagsToVolumeOnCreation");
    let request = tagged(properties, if is_propagated { &["instance", "volume"] } else { &["instance"] });
    let is_listed_as_name = |group: &str| list(properties, "SecurityGroups").iter().any(|name| name == group);
    let is_id = |group: &&str| group.starts_with("sg-") || (groups::is_group_id(group) && !is_listed_as_name(group));
    let (ids, names): (Vec<&str>, Vec<&str>) = groups_of(properties).into_iter().partition(is_id);
    let interfaces = list(properties, "NetworkInterfaces").iter().filter_map(Value::as_object);
    let interfaces = interfaces.map(|interface| renamed(interface, &[("GroupSet", "Groups")], Value::Null));
    let mut converted = json!({
        "MinCount": 1,
        "MaxCount": 1,
        "CreditSpecification":
            request["CreditSpecification"].get("CPUCredits").map(|option| json!({"CpuCredits": option})),
        PROFILE: profile(properties),
        "Monitoring": properties.get("Monitoring").map(|is_enabled| json!({"Enabled": is_enabled})),
        "NetworkInterfaces": Vec::from_iter(interfaces),
        "Placement": only(properties, &["AvailabilityZone", "AvailabilityZoneId", "Tenancy"]),
        "SecurityGroupIds": ids,
        "SecurityGroups": names,
    });
    if has(properties, "LaunchTemplate") {
        // An empty member would override that of the template.
        let is_empty = |value: &&mut Value| **value == json!([]) || **value == json!({});
        converted.as_object_mut()?.values_mut().filter(is_empty).for_each(|value| *value = Value::Null);
    }
    Some(("RunInstances", renamed(request.as_object()?, &[], converted)))
}

fn volume_call(operation: &'static str, id: &str, volume: &Value) -> Step {
    (operation, json!({"InstanceId": id, "VolumeId": volume["VolumeId"], "Device": volume["Device"]}))
}

/// Sets what RunInstances doesn't take. An earlier attempt may have attached some of the volumes.
fn complete(id: &str, properties: &Properties) -> Vec<Step> {
    let is_attached = |volume: &&Value| {
        let attachments = list(properties, DESCRIBED_VOLUMES).iter().map(|described| &described["Attachments"][0]);
        attachments.into_iter().any(|one| one["InstanceId"] == id && one["VolumeId"] == volume["VolumeId"])
    };
    let volumes = list(properties, "Volumes").iter().filter(|volume| !is_attached(volume));
    let mut steps = set_attributes(MODIFY, ("InstanceId", id), only(properties, &["SourceDestCheck"]));
    steps.extend(volumes.map(|volume| volume_call("AttachVolume", id, volume)));
    steps
}

/// The mappings without the one member that can change in place.
fn fixed_mappings(properties: &Properties) -> Vec<Value> {
    let mut mappings = list(properties, MAPPINGS).to_vec();
    for ebs in mappings.iter_mut().filter_map(|mapping| mapping.get_mut("Ebs")?.as_object_mut()) {
        ebs.remove("DeleteOnTermination");
        ebs.sort_keys();
    }
    mappings.sort_by_cached_key(Value::to_string);
    mappings
}

fn effect(name: &str, old: &Properties, new: &Properties) -> Option<Effect> {
    Some(match name {
        MAPPINGS if fixed_mappings(old) != fixed_mappings(new) => Effect::Replacement,
        MAPPINGS | "SecurityGroupIds" => Effect::InPlace,
        "PropagateTagsToVolumeOnCreation" => Effect::Ignored,
        _ if WHILE_STOPPED.contains(&name) => Effect::InPlace,
        _ => return None,
    })
}

fn changed_groups<'u>(update: &'u Update<'_>) -> Option<Vec<&'u str>> {
    update.differs("SecurityGroupIds").then(|| groups_of(&update.new.effective))
}

fn change_profile(update: &Update<'_>) -> Option<Step> {
    let current = update.description["IamInstanceProfileAssociations"][0]["AssociationId"].as_str();
    let (operation, profile) = match (current, profile(&update.new.effective)) {
        (None, None) => return None,
        (None, profile) => ("AssociateIamInstanceProfile", profile),
        (Some(_), None) => ("DisassociateIamInstanceProfile", None),
        (Some(_), profile) => ("ReplaceIamInstanceProfileAssociation", profile),
    };
    let request = json!({"InstanceId": update.id, "AssociationId": current, PROFILE: profile});
    update.differs(PROFILE).then_some((operation, request))
}

/// The settings that have operations of their own.
fn change_options(update: &Update<'_>) -> Vec<Step> {
    let (id, mut steps) = (update.id, Vec::new());
    if let Some(is_enabled) = update.change("Monitoring") {
        let operation = if is_enabled == true { "MonitorInstances" } else { "UnmonitorInstances" };
        steps.push((operation, json!({"InstanceIds": [id]})));
    }
    if let Some(options) = update.change("MetadataOptions") {
        let mut request = json!({"InstanceId": id});
        for (name, default) in metadata_defaults() {
            request[name] = options.get(name).cloned().unwrap_or(default);
        }
        steps.push(("ModifyInstanceMetadataOptions", request));
    }
    if let Some(specification) = update.change("CreditSpecification") {
        let is_unlimited =
            ["t3", "t4"].iter().any(|family| string(&update.new.effective, "InstanceType").starts_with(family));
        let credits =
            specification["CPUCredits"].as_str().unwrap_or(if is_unlimited { "unlimited" } else { "standard" });
        let request = json!({"InstanceCreditSpecifications": [{"InstanceId": id, "CpuCredits": credits}]});
        steps.push(("ModifyInstanceCreditSpecification", request));
    }
    steps
}

fn change_volumes(update: &Update<'_>) -> Vec<Step> {
    let attachments = || items(&update.description[MAPPINGS]).map(|mapping| &mapping["Ebs"]);
    let is_attached =
        |volume: &Value| attachments().any(|ebs| ebs["VolumeId"] == volume["VolumeId"] && ebs["Status"] != "detaching");
    // A resumed worker may find the volume at its new device already.
    let is_at_its_device = |volume: &Value| {
        items(&update.description[MAPPINGS]).any(|mapping| {
            mapping["Ebs"]["VolumeId"] == volume["VolumeId"] && mapping["DeviceName"] == volume["Device"]
        })
    };
    let removed = update.removed("Volumes").into_iter();
    let detached = Vec::from_iter(removed.filter(|volume| is_attached(volume) && is_at_its_device(volume)));
    let is_moved = |volume: &Value| detached.iter().any(|old| old["VolumeId"] == volume["VolumeId"]);
    let attached = update.added("Volumes").into_iter().filter(|volume| !is_attached(volume) || is_moved(volume));
    let mut steps = Vec::from_iter(detached.iter().map(|volume| volume_call("DetachVolume", update.id, volume)));
    steps.extend(attached.map(|volume| volume_call("AttachVolume", update.id, volume)));
    for mapping in update.added(MAPPINGS).into_iter().filter(|mapping| mapping["Ebs"].is_object()) {
        let is_deleted = mapping["Ebs"].get("DeleteOnTermination").cloned().unwrap_or(true.into());
        let mappings = json!([{"DeviceName": mapping["DeviceName"], "Ebs": {"DeleteOnTermination": is_deleted}}]);
        steps.push((MODIFY, json!({"InstanceId": update.id, MAPPINGS: mappings})));
    }
    steps
}

fn update_instance(update: &Update<'_>) -> Vec<Step> {
    let (id, target) = (update.id, ("InstanceId", update.id));
    let mut steps = set_attributes(MODIFY, target, update.changes(&WHILE_RUNNING));
    let groups = changed_groups(update).map(|groups| groups::resolved_ids(&groups, &update.response));
    steps.extend(groups.map(|ids| (MODIFY, json!({"InstanceId": id, "Groups": ids}))));
    steps.extend(change_profile(update));
    let while_stopped = set_attributes(MODIFY, target, update.changes(&WHILE_STOPPED));
    if !while_stopped.is_empty() {
        // A stopped instance is started too, because an earlier attempt may have stopped it.
        steps.push(("StopInstances", json!({"InstanceIds": [id]})));
        steps.extend(while_stopped);
        steps.push(("StartInstances", json!({"InstanceIds": [id]})));
    }
    [steps, change_options(update), change_volumes(update)].concat()
}

/// Those of this region's images.
fn metadata_defaults() -> [(&'static str, Value); 5] {
    [
        ("HttpEndpoint", "enabled".into()),
        ("HttpProtocolIpv6", "disabled".into()),
        ("HttpPutResponseHopLimit", 2.into()),
        ("HttpTokens", "required".into()),
        ("InstanceMetadataTags", "disabled".into()),
    ]
}

fn defaults(_: &Properties) -> Value {
    let mut defaults = json!({"Affinity": "default", "BlockDeviceMappings/Ebs/DeleteOnTermination": true,
        "CreditSpecification": {}, "DisableApiTermination": false, "EbsOptimized": false, "EnclaveOptions": {},
        "EnclaveOptions/Enabled": false, "HibernationOptions": {}, "InstanceInitiatedShutdownBehavior": "stop",
        "InstanceType": DEFAULT_TYPE, "Ipv6AddressCount": 0, "MetadataOptions": {}, "Monitoring": false,
        "PropagateTagsToVolumeOnCreation": false, "SourceDestCheck": true, "Tenancy": "default", "UserData": ""});
    for (name, default) in metadata_defaults() {
        defaults[format!("MetadataOptions/{name}")] = default;
    }
    defaults
}

fn has_state(instance: &Value, states: &[&str]) -> bool {
    states.iter().any(|state| instance["State"]["Name"] == *state)
}

pub const INSTANCE: ResourceType = ResourceType {
    name: "AWS::EC2::Instance",
    arn: Some(ArnForm::new("instance")),
    find: Some(Find {
        related: |instance| {
            let request = filtered(&[("instance-id", instance["InstanceId"].as_str().unwrap_or_default())]);
            let has_profile = instance[PROFILE].is_object() && has_state(instance, &["running", "stopped"]);
            Vec::from_iter(has_profile.then_some(("DescribeIamInstanceProfileAssociations", request)))
        },
        is_ready: |instance| {
            let is_attaching = items(&instance[MAPPINGS]).any(|mapping| mapping["Ebs"]["Status"] == "attaching");
            has_state(instance, &["running", "stopped"]) && !is_attaching
        },
        is_failed: |instance| has_state(instance, &["shutting-down", "terminated"]),
        failure_pointer: Some("/StateReason/Message"),
        is_deleted: |instance| has_state(instance, &["terminated"]),
        ..Find::new("DescribeInstances", "/Reservations/0/Instances/0", |id| json!({"InstanceIds": [id]}))
    }),
    listing: Some(Listing {
        id: "/InstanceId",
        created: "/LaunchTime",
        zone: "/Placement/AvailabilityZone",
        columns: &[
            ("State", "/State/Name"),
            ("Type", "/InstanceType"),
            ("Zone", "/Placement/AvailabilityZone"),
            ("Private address", "/PrivateIpAddress"),
        ],
        ..Listing::new("Instances", INSTANCES)
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&INSTANCE_STACK),
    config: Some(&INSTANCE_ITEM),
    ..BASE
};

const INSTANCE_STACK: StackType = StackType {
    id: Id::Created("/Instances/0/InstanceId"),
    identifiers: &["InstanceId"],
    calls: Calls {
        create: launch,
        complete,
        lookup: |update| groups::describe_all(&changed_groups(update)?, &update.description),
        update: update_instance,
        delete: |id, _, _| vec![("TerminateInstances", json!({"InstanceIds": [id]}))],
        // A new instance profile takes a moment to reach EC2, and so does a detachment to free its volume and device.
        on_error: |operation, e| {
            let is_occupied = operation == "AttachVolume" && (is_in_use(e) || e.message.ends_with("already in use"));
            if is_occupied || e.message.contains("iamInstanceProfile") { Reaction::Retry } else { Reaction::Fail }
        },
        ..Calls::NONE
    },
    lifecycle: &Instance,
    attributes: |id, instance| {
        json!({"InstanceId": id, "AvailabilityZone": instance["Placement"]["AvailabilityZone"],
            "VpcId": instance["VpcId"], "PrivateIp": instance["PrivateIpAddress"],
            "PrivateDnsName": instance["PrivateDnsName"], "PublicDnsName": instance["PublicDnsName"],
            "PublicIp": instance["PublicIpAddress"].as_str().unwrap_or_default(),
            "State.Code": instance["State"]["Code"].to_string(), "State.Name": instance["State"]["Name"]})
    },
    rules: Rules {
        defaults,
        refused: &[
            "Affinity",
            "ElasticGpuSpecifications",
            "ElasticInferenceAccelerators",
            "EnclaveOptions",
            "HibernationOptions",
            "HostId",
            "HostResourceGroupArn",
            "Ipv6AddressCount",
            "Ipv6Addresses",
            "KernelId",
            "LicenseSpecifications",
            "PlacementGroupName",
            "RamdiskId",
            "SsmAssociations",
        ],
        ignored: &["AdditionalInfo", "NetworkInterfaces/EnaSrdSpecification"],
        effect,
        ..Rules::NONE
    },
    deletion: Deletion { is_asynchronous: true, ..Deletion::DEFAULT },
    drift: Drift {
        converted: |Observed { description: instance, .. }| {
            json!({"IamInstanceProfile": instance["IamInstanceProfile"]["Arn"],
                "SecurityGroupIds": pluck(&instance["SecurityGroups"], "GroupId")})
        },
        reads: &[Read::new(
            &["DisableApiTermination"],
            |target| attribute("DescribeInstanceAttribute", "InstanceId", "disableApiTermination", target),
            |_, response| json!({"DisableApiTermination": response["DisableApiTermination"]["Value"] == true}),
        )],
        is_skipped: |Observed { properties, .. }, name| match name {
            // The description includes what the image and other resources add.
            "BlockDeviceMappings" => true,
            "SecurityGroupIds" => !are_group_ids(&properties[name]) || properties.get("SecurityGroups").is_some(),
            _ => false,
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// Checks the volumes to attach before the launch.
struct Instance;

impl Lifecycle for Instance {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        mut properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let ids = Vec::from_iter(list(&properties, "Volumes").iter().map(|volume| &volume["VolumeId"]));
            if !ids.is_empty() {
                let response = work.request(kind, ("DescribeVolumes", json!({"VolumeIds": ids}))).await?;
                properties.insert(DESCRIBED_VOLUMES.to_owned(), response["Volumes"].clone());
            }
            work.create_plain(kind, properties).await
        })
    }
}
