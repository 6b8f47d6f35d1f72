//! The last scan of a node, and the description of the node that findings and coverage share.

use crate::prelude::*;
use crate::store;
use breakwater_commands_contract::nodes::{ManagedNode, NodeFacts};
use breakwater_compute_contract::instances::{self, Instance};
use breakwater_compute_contract::networks::NetworkInterface;

pub const RESOURCE_TYPE: &str = "AWS_EC2_INSTANCE";

/// It outlives its node until the node's closed findings have expired.
#[derive(Clone, Serialize, Deserialize)]
pub struct Scan {
    pub account: AccountId,
    /// As it was during the scan.
    pub resource: Resource,
    pub inputs: Inputs,
    pub outcome: Outcome,
    pub scanned_unix_ms: i64,
    /// When the first closed finding expires.
    pub next_expiry_unix_ms: Option<i64>,
}

/// The revisions of the records that a scan read; 0 for a missing one. The node is scanned again when they change.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inputs {
    pub node: u64,
    pub inventory: u64,
    pub advisories: u64,
    pub feed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Scanned,
    NoInventory,
    /// No feed is imported, and the agent hasn't reported advisories.
    NoAdvisories,
    SourcesUnreachable,
    /// The feed has nothing about the node's release.
    UnknownRelease,
    /// The findings exceed what is stored for one node.
    TooManyFindings,
    NodeGone,
}

pub fn key(account: &AccountId, id: &str) -> Vec<u8> {
    store::key(store::SCANS, account, id)
}

/// An instance or a host.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Resource {
    pub id: String,
    /// As `DEBIAN_12`.
    pub platform: Option<String>,
    pub tags: Tags,
    pub addresses: Vec<String>,
    pub instance_type: Option<String>,
    pub image_id: Option<String>,
    pub key_name: Option<String>,
    pub profile_arn: Option<String>,
    pub vpc_id: Option<String>,
    pub subnet_id: Option<String>,
    pub launched_unix_ms: Option<i64>,
}

fn platform(facts: &NodeFacts) -> String {
    format!("{}_{}", facts.os_id, facts.os_version).trim_end_matches('_').replace('.', "_").to_uppercase()
}

impl Resource {
    pub fn of_node(ctx: &Context, node: &ManagedNode) -> Resource {
        let mut resource =
            Resource { id: node.id.clone(), platform: Some(platform(&node.facts)), ..Resource::default() };
        if let Some(host) = &node.host {
            resource.tags.insert("Name".to_owned(), host.to_string());
            resource.addresses.push(node.facts.address.clone());
        }
        resource.refreshed(ctx, &node.account)
    }

    /// Adds what EC2 knows now. Hosts and deleted instances stay as they are.
    pub fn refreshed(mut self, ctx: &Context, account: &AccountId) -> Resource {
        let Some(instance) = ctx.ec2.get::<Instance>(account, &self.id) else { return self };
        if let Some(interface) = ctx.ec2.get::<NetworkInterface>(account, &instance.interface_id) {
            let addresses = [interface.private_address].into_iter().chain(interface.public_address);
            self.addresses = addresses.map(|address| address.to_string()).collect();
            (self.vpc_id, self.subnet_id) = (Some(interface.vpc_id), Some(interface.subnet_id));
        }
        Resource {
            tags: ctx.ec2.get::<instances::Tags>(account, &self.id).map(|stored| stored.tags).unwrap_or_default(),
            instance_type: Some(instance.instance_type),
            image_id: Some(instance.image_id),
            key_name: instance.key.map(|key| key.name),
            profile_arn: instance.profile.map(|profile| profile.arn),
            launched_unix_ms: Some(instance.launched_unix_ms),
            ..self
        }
    }

    pub fn describe(&self, scope: &Scope) -> Value {
        json!({
            "type": RESOURCE_TYPE,
            "id": self.id,
            "partition": "aws",
            "region": scope.region.as_str(),
            "tags": self.tags,
            "details": {"awsEc2Instance": {
                "type": self.instance_type,
                "imageId": self.image_id,
                "ipV4Addresses": self.addresses,
                "ipV6Addresses": [],
                "keyName": self.key_name,
                "iamInstanceProfileArn": self.profile_arn,
                "vpcId": self.vpc_id,
                "subnetId": self.subnet_id,
                "launchedAt": self.launched_unix_ms.map(seconds),
                "platform": self.platform,
            }},
        })
    }
}
