//! Completes a request of RunInstances from its launch template.

use super::launch_request::RunRequest;
use crate::kinds::{self, Kind};
use crate::launch_templates::merge_launch_template;
use crate::operation::Target;
use crate::store::Store;
use breakwater_aws::AwsError;
use serde::Deserialize;
use serde_json::Value;

/// The members with which a request names a resource of a kind, as JSON pointers.
const NAMING_MEMBERS: [(Kind, &[&str]); 6] = [
    (kinds::IMAGE, &["/ImageId"]),
    (kinds::KEY_PAIR, &["/KeyName"]),
    (kinds::SUBNET, &["/SubnetId", "/NetworkInterfaces/0/SubnetId"]),
    (kinds::SECURITY_GROUP, &["/SecurityGroupIds/0", "/SecurityGroups/0", "/NetworkInterfaces/0/Groups/0"]),
    (kinds::NETWORK_INTERFACE, &["/NetworkInterfaces/0/NetworkInterfaceId"]),
    (kinds::SNAPSHOT, &["/BlockDeviceMappings/0"]),
];

/// The version that a request was completed from.
pub struct UsedTemplate {
    id: String,
    version: i64,
    /// The kinds of resource that the request itself names.
    overridden: Vec<Kind>,
}

/// Replaces the request with the merged one, and returns that one's members. None if it names no template.
pub fn expand(store: &Store<'_>, request: &mut RunRequest, members: &Value) -> Result<Option<Value>, AwsError> {
    let Some((id, version, data)) = request.launch_template.resolve(store)? else { return Ok(None) };
    let merged = merge_launch_template(&data, members);
    let is_named = |pointers: &[&str]| pointers.iter().any(|pointer| members.pointer(pointer).is_some());
    let overridden = NAMING_MEMBERS.iter().filter(|(_, pointers)| is_named(pointers)).map(|(kind, _)| *kind).collect();
    *request = RunRequest::deserialize(&merged).map_err(AwsError::internal)?;
    request.used_template = Some(UsedTemplate { id, version, overridden });
    Ok(Some(merged))
}

impl UsedTemplate {
    /// Adds the template, and its condition keys for every resource.
    pub fn extend_targets(&self, store: &Store<'_>, targets: Vec<Target>) -> Vec<Target> {
        let arn = kinds::LAUNCH_TEMPLATE.arn(&store.scope, &self.id);
        let with_keys = |target: Target| {
            let is_overridden = target.existing_kind().is_some_and(|kind| self.overridden.contains(&kind));
            target.with("ec2:LaunchTemplate", &arn).with("ec2:IsLaunchTemplateResource", !is_overridden)
        };
        std::iter::once(Target::of(kinds::LAUNCH_TEMPLATE, &self.id)).chain(targets).map(with_keys).collect()
    }

    pub fn tag(&self, store: &mut Store<'_>, instance_id: &str) -> Result<(), AwsError> {
        let mut tags = store.tags(instance_id)?;
        tags.insert("aws:ec2launchtemplate:id".to_owned(), self.id.clone());
        tags.insert("aws:ec2launchtemplate:version".to_owned(), self.version.to_string());
        store.set_tags(instance_id, tags)
    }
}
