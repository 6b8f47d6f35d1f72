//! `Custom::VpcRestrictDefaultSG`, of the CDK's `Vpc`: while it exists, the VPC's default security group lacks the two
//! rules that it was created with.

use super::BASE;
use super::cdk::required;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Lifecycle, Pending, Properties, StackType, Stop};
use serde_json::{Value, json};

pub const RESTRICT_DEFAULT_GROUP: ResourceType =
    ResourceType { name: "Custom::VpcRestrictDefaultSG", service: "ec2", stack: Some(&StackType::DEFAULT), ..BASE };

pub struct RestrictDefaultGroup;

/// Calls one operation for the default ingress rule, and one for the default egress rule. Ignores the errors that mean
/// that nothing is left to do.
async fn change_rules(
    worker: &Worker,
    group: &str,
    operations: [&'static str; 2],
    is_done: fn(&str) -> bool,
) -> Result<(), Stop> {
    let ingress = json!({"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": group}]});
    let egress = json!({"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]});
    for (operation, rule) in operations.into_iter().zip([ingress, egress]) {
        let request = json!({"GroupId": group, "IpPermissions": [rule]});
        match worker.call(&RESTRICT_DEFAULT_GROUP, operation, request).await {
            Err(e) if !is_done(&e.code) => return Err(RESTRICT_DEFAULT_GROUP.failure(&e)),
            _ => {}
        }
    }
    Ok(())
}

impl Lifecycle<Worker> for RestrictDefaultGroup {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        _: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let group = worker.resolve_plain(required(&properties, "DefaultSecurityGroupId")?).await?;
            let operations = ["RevokeSecurityGroupIngress", "RevokeSecurityGroupEgress"];
            change_rules(worker, &group, operations, |code| code == "InvalidPermission.NotFound").await?;
            worker.resource.physical = group;
            Ok(json!({}))
        })
    }

    /// Another group replaces the resource, and the other properties have no effect.
    fn update<'w>(&self, _: &'w mut Worker, _: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(std::future::ready(Ok(json!({}))))
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(async move {
            // As with the CDK's function, the rollback of a failed creation doesn't open the group.
            if worker.resource.physical.is_empty() {
                return Ok(());
            }
            let operations = ["AuthorizeSecurityGroupIngress", "AuthorizeSecurityGroupEgress"];
            let is_done = |code: &str| matches!(code, "InvalidPermission.Duplicate" | "InvalidGroup.NotFound");
            change_rules(worker, &worker.resource.physical, operations, is_done).await
        })
    }
}
