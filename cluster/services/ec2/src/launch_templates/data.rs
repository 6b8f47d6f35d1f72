//! `LaunchTemplateData`: its validation, and how it completes a request of RunInstances.

use crate::API;
use crate::errors::{invalid_value, unsupported};
use crate::instances::RunRequest;
use crate::kinds;
use breakwater_aws::AwsError;
use breakwater_resources::Tag;
use serde::Deserialize;
use serde_json::{Value, json};

const DATA_BYTES_MAX: usize = 64 << 10;
/// What RunInstances refuses, in the spelling of templates.
const REFUSED: &[&str] = &[
    "ElasticGpuSpecifications",
    "ElasticInferenceAccelerators",
    "EnclaveOptions",
    "HibernationOptions",
    "InstanceMarketOptions",
    "InstanceRequirements",
    "KernelId",
    "LicenseSpecifications",
    "Operator",
    "RamDiskId",
    "SecondaryInterfaces",
];
/// A request's structure replaces the template's of these. Others are merged member by member.
const INDIVISIBLE: &[&str] = &["IamInstanceProfile", "Placement"];
const GROUP_MEMBERS: [&str; 2] = ["SecurityGroupIds", "SecurityGroups"];
/// The members of an instance, and the members of its interface with the same meaning.
const INTERFACE_MEMBERS: [(&str, &str); 3] =
    [("SubnetId", "SubnetId"), ("SecurityGroupIds", "Groups"), ("PrivateIpAddress", "PrivateIpAddress")];

/// Clients send empty values for members that aren't set.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn asks_for_something(value: &Value) -> bool {
    match value {
        Value::Bool(flag) => *flag,
        Value::Object(members) => members.values().any(asks_for_something),
        _ => !is_empty(value),
    }
}

fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the data as it is stored. The resources that it names needn't exist before a launch.
pub fn validated(data: &Value) -> Result<String, AwsError> {
    if let Some(name) = REFUSED.iter().find(|name| asks_for_something(&data[**name])) {
        return Err(unsupported(format!("The parameter LaunchTemplateData.{name} is not supported in this Region.")));
    }
    let malformed = |_| invalid_value("The parameter LaunchTemplateData is invalid.".to_owned());
    RunRequest::deserialize(data).map_err(malformed)?.check_members()?;
    for specification in elements(&data["TagSpecifications"]) {
        let kind = specification["ResourceType"].as_str().unwrap_or_default();
        if ![kinds::INSTANCE, kinds::VOLUME, kinds::NETWORK_INTERFACE].iter().any(|one| one.word == kind) {
            return Err(invalid_value(format!("'{kind}' is not a valid taggable resource type for this operation.")));
        }
        // A service may launch from the template, and it could set the reserved tags.
        let tags = Option::<Vec<Tag>>::deserialize(&specification["Tags"]).map_err(malformed)?;
        API.new_tags(&tags.unwrap_or_default())?;
    }
    let text = data.to_string();
    if text.len() > DATA_BYTES_MAX {
        return Err(invalid_value(format!("LaunchTemplateData is limited to {DATA_BYTES_MAX} bytes.")));
    }
    Ok(text)
}

fn overlay(base: &mut Value, requested: &Value) {
    match (base, requested) {
        (_, requested) if is_empty(requested) => {}
        (Value::Object(base), Value::Object(members)) => {
            for (name, value) in members.iter().filter(|(_, value)| !is_empty(value)) {
                match base.get_mut(name).filter(|_| !INDIVISIBLE.contains(&name.as_str())) {
                    Some(existing) => overlay(existing, value),
                    None => {
                        base.insert(name.clone(), value.clone());
                    }
                }
            }
        }
        (base, _) => *base = requested.clone(),
    }
}

/// Returns the request of RunInstances with the members of a template's data that it doesn't override.
pub fn merge_launch_template(data: &Value, request: &Value) -> Value {
    let mut merged = Value::Object(data.as_object().cloned().unwrap_or_default());
    if !request.is_object() {
        return merged;
    }
    if GROUP_MEMBERS.iter().any(|member| !is_empty(&request[member])) {
        for member in GROUP_MEMBERS {
            merged[member] = json!([]);
        }
    }
    overlay(&mut merged, request);
    let requested_mappings = elements(&request["BlockDeviceMappings"]);
    let is_overridden =
        |mapping: &Value| requested_mappings.iter().any(|one| one["DeviceName"] == mapping["DeviceName"]);
    let mappings = elements(&data["BlockDeviceMappings"]).iter().filter(|mapping| !is_overridden(mapping));
    merged["BlockDeviceMappings"] = mappings.chain(requested_mappings).cloned().collect();
    // Of two tags with one key the later counts.
    let tags = elements(&data["TagSpecifications"]).iter().chain(elements(&request["TagSpecifications"]));
    merged["TagSpecifications"] = tags.cloned().collect();
    merge_interface(&mut merged, data, request);
    merged
}

/// One side may describe the network by an interface, and the other by members of the instance.
fn merge_interface(merged: &mut Value, data: &Value, request: &Value) {
    let of_instance = |source: &Value| -> Value {
        INTERFACE_MEMBERS.iter().map(|(outer, inner)| (*inner, source[outer].clone())).collect()
    };
    let (layers, moved_from) = match (elements(&data["NetworkInterfaces"]), elements(&request["NetworkInterfaces"])) {
        ([stored], [requested]) => ([stored.clone(), requested.clone()], &Value::Null),
        ([stored], []) => ([stored.clone(), of_instance(request)], request),
        ([], [requested]) if is_empty(&requested["NetworkInterfaceId"]) => {
            ([of_instance(data), requested.clone()], data)
        }
        _ => return,
    };
    let mut interface = json!({});
    layers.iter().for_each(|layer| overlay(&mut interface, layer));
    merged["NetworkInterfaces"] = json!([interface]);
    if let Some(members) = merged.as_object_mut() {
        for (outer, _) in INTERFACE_MEMBERS.iter().filter(|(outer, _)| !is_empty(&moved_from[outer])) {
            members.remove(*outer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_overrides_members_and_devices_and_adds_tags() {
        let data = json!({
            "ImageId": "ami-1", "InstanceType": "t3.nano", "SecurityGroups": ["web"],
            "IamInstanceProfile": {"Name": "a"},
            "MetadataOptions": {"HttpTokens": "optional", "HttpPutResponseHopLimit": 3},
            "BlockDeviceMappings": [{"DeviceName": "/dev/sdf"}, {"DeviceName": "/dev/sdg"}],
            "TagSpecifications": [{"ResourceType": "volume"}],
        });
        let request = json!({
            "ImageId": "", "InstanceType": "t3.micro", "SecurityGroupIds": ["sg-1"], "IamInstanceProfile": {"Arn": "b"},
            "MetadataOptions": {"HttpTokens": "required"},
            "BlockDeviceMappings": [{"DeviceName": "/dev/sdf", "NoDevice": ""}],
            "TagSpecifications": [{"ResourceType": "instance"}],
        });
        let expected = json!({
            "ImageId": "ami-1", "InstanceType": "t3.micro", "SecurityGroups": [], "SecurityGroupIds": ["sg-1"],
            "IamInstanceProfile": {"Arn": "b"},
            "MetadataOptions": {"HttpTokens": "required", "HttpPutResponseHopLimit": 3},
            "BlockDeviceMappings": [{"DeviceName": "/dev/sdg"}, {"DeviceName": "/dev/sdf", "NoDevice": ""}],
            "TagSpecifications": [{"ResourceType": "volume"}, {"ResourceType": "instance"}],
        });
        assert_eq!(merge_launch_template(&data, &request), expected);
    }

    #[test]
    fn members_of_the_instance_move_into_the_other_side_s_interface() {
        let public = json!({"NetworkInterfaces": [{"AssociatePublicIpAddress": true}]});
        let merged = merge_launch_template(&public, &json!({"SubnetId": "subnet-1"}));
        assert_eq!(merged["NetworkInterfaces"], json!([{"AssociatePublicIpAddress": true, "SubnetId": "subnet-1"}]));
        assert_eq!(merged.get("SubnetId"), None);
        let merged = merge_launch_template(&json!({"SecurityGroupIds": ["sg-1"]}), &public);
        assert_eq!(merged["NetworkInterfaces"], json!([{"AssociatePublicIpAddress": true, "Groups": ["sg-1"]}]));
        assert_eq!(merged.get("SecurityGroupIds"), None);
    }

    #[test]
    fn what_a_launch_would_refuse_is_not_stored() {
        let reserved = json!([{"ResourceType": "instance", "Tags": [{"Key": "aws:autoscaling:groupName"}]}]);
        for data in [
            json!({"InstanceMarketOptions": {"MarketType": "spot"}}),
            json!({"Placement": {"Tenancy": "dedicated"}}),
            json!({"NetworkInterfaces": [{"Ipv6AddressCount": 1}]}),
            json!({"UserData": "%"}),
            json!({"TagSpecifications": reserved}),
        ] {
            assert!(validated(&data).is_err(), "{data}");
        }
        assert!(validated(&json!({"EnclaveOptions": {"Enabled": false}, "KernelId": ""})).is_ok());
    }
}
