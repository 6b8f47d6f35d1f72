//! The tree of documents that the metadata service shows to an instance.

use breakwater_compute_contract::credentials::{Outcome, RoleCredentials};
use breakwater_compute_contract::instances::Instance;
use breakwater_compute_contract::networks::{
    NetworkInterface, SecurityGroup, Subnet, Vpc, private_dns_name, public_dns_name,
};
use breakwater_types::instance::availability_zone;
use breakwater_types::{Region, rfc3339};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub struct Facts {
    pub region: Region,
    pub instance: Instance,
    pub interface: NetworkInterface,
    pub subnet: Option<Subnet>,
    pub vpc: Option<Vpc>,
    pub groups: Vec<SecurityGroup>,
    pub tags: BTreeMap<String, String>,
    pub role: Option<RoleCredentials>,
}

/// Returns a document, or the listing of a directory. The same tree is under `latest` and under every dated version.
pub fn find(facts: &Facts, path: &str) -> Option<Vec<u8>> {
    let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
    let Some((version, rest)) = segments.split_first() else { return Some(b"latest".to_vec()) };
    if *version != "latest" && !version.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let instance = &facts.instance;
    match rest {
        [] => return Some(b"dynamic\nmeta-data\nuser-data".to_vec()),
        ["user-data"] => return Some(instance.user_data.clone()).filter(|data| !data.is_empty()),
        // This one listing names the key, not the directory.
        ["meta-data", "public-keys"] => return instance.key.as_ref().map(|key| format!("0={}", key.name).into_bytes()),
        _ => {}
    }
    let tree = json!({"meta-data": meta_data(facts), "dynamic": {"instance-identity": {"document": identity(facts)}}});
    match rest.iter().try_fold(&tree, |node, name| node.get(name))? {
        Value::String(text) => Some(text.clone().into_bytes()),
        Value::Object(entries) => {
            let entries = entries.iter().filter(|(_, entry)| !entry.is_null());
            let mut names: Vec<_> =
                entries.map(|(name, entry)| format!("{name}{}", if entry.is_object() { "/" } else { "" })).collect();
            names.sort();
            Some(names.join("\n").into_bytes())
        }
        _ => None,
    }
}

/// Objects are directories, strings are documents, and null is absent.
fn meta_data(facts: &Facts) -> Value {
    let Facts { region, instance, interface, .. } = facts;
    let hostname = private_dns_name(region.as_str(), interface.private_address);
    let public_hostname = interface.public_address.map(public_dns_name);
    let mac = interface.mac.map(|byte| format!("{byte:02x}")).join(":");
    let group_names = facts.groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>().join("\n");
    let blocks: Vec<String> =
        facts.vpc.iter().flat_map(|vpc| &vpc.blocks).map(|block| block.cidr.to_string()).collect();
    json!({
        "ami-id": instance.image_id,
        "ami-launch-index": instance.launch_index.to_string(),
        "block-device-mapping": {"ami": instance.root_device.trim_start_matches("/dev/"), "root": instance.root_device},
        "hostname": hostname,
        "iam": iam(facts),
        "instance-action": "none",
        "instance-id": instance.id,
        "instance-life-cycle": "on-demand",
        "instance-type": instance.instance_type,
        "local-hostname": hostname,
        "local-ipv4": interface.private_address,
        "mac": mac,
        "network": {"interfaces": {"macs": {&mac: {
            "device-number": "0",
            "interface-id": interface.id,
            "local-hostname": hostname,
            "local-ipv4s": interface.private_address,
            "mac": mac,
            "owner-id": instance.account,
            "public-hostname": public_hostname,
            "public-ipv4s": interface.public_address,
            "security-group-ids": interface.group_ids.join("\n"),
            "security-groups": group_names,
            "subnet-id": interface.subnet_id,
            "subnet-ipv4-cidr-block": facts.subnet.as_ref().map(|subnet| subnet.cidr.to_string()),
            "vpc-id": interface.vpc_id,
            "vpc-ipv4-cidr-block": blocks.first(),
            "vpc-ipv4-cidr-blocks": blocks.join("\n"),
        }}}},
        "placement": {"availability-zone": availability_zone(region, &instance.zone), "region": region},
        "public-hostname": public_hostname,
        "public-ipv4": interface.public_address,
        "public-keys": instance.key.as_ref().map(|key| json!({"0": {"openssh-key": format!("{}\n", key.openssh)}})),
        "reservation-id": instance.reservation_id,
        "security-groups": group_names,
        "services": {"domain": "amazonaws.com", "partition": "aws"},
        "tags": instance.metadata.shows_tags.then(|| json!({"instance": facts.tags})),
    })
}

fn iam(facts: &Facts) -> Option<Value> {
    let profile = facts.instance.profile.as_ref()?;
    let launched = rfc3339(facts.instance.launched_unix_ms / 1_000);
    let info = json!({"Code": "Success", "LastUpdated": launched, "InstanceProfileArn": profile.arn,
                      "InstanceProfileId": profile.profile_id});
    let credentials = facts.role.as_ref().map(|role| {
        let document = match &role.outcome {
            Outcome::Issued(session) => json!({
                "Code": "Success",
                "LastUpdated": rfc3339(session.issued_unix_s),
                "Type": "AWS-HMAC",
                "AccessKeyId": session.access_key_id,
                "SecretAccessKey": session.secret,
                "Token": session.token,
                "Expiration": rfc3339(session.expires_unix_s),
            }),
            Outcome::Untrusted | Outcome::Unchanged => json!({
                "Code": "AssumeRoleUnauthorizedAccess",
                "Message": format!("EC2 cannot assume the role {}.", role.role_name),
                "LastUpdated": launched,
            }),
        };
        json!({&role.role_name: as_aws_prints(&document)})
    });
    Some(json!({"info": as_aws_prints(&info), "security-credentials": credentials}))
}

fn identity(Facts { region, instance, interface, .. }: &Facts) -> String {
    as_aws_prints(&json!({
        "accountId": instance.account,
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "x86_64" },
        "availabilityZone": availability_zone(region, &instance.zone),
        "billingProducts": null,
        "devpayProductCodes": null,
        "marketplaceProductCodes": null,
        "imageId": instance.image_id,
        "instanceId": instance.id,
        "instanceType": instance.instance_type,
        "kernelId": null,
        "pendingTime": rfc3339(instance.launched_unix_ms / 1_000),
        "privateIp": interface.private_address,
        "ramdiskId": null,
        "region": region,
        "version": "2017-09-30",
    }))
}

/// Prints one member a line, with a space on both sides of the colon. Scripts read these documents with grep and awk.
fn as_aws_prints(document: &Value) -> String {
    let members = document.as_object().into_iter().flatten().map(|(name, value)| format!("  \"{name}\" : {value}"));
    format!("{{\n{}\n}}", members.collect::<Vec<_>>().join(",\n"))
}
