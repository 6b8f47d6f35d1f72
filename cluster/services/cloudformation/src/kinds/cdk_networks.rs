//! `Custom::VpcRestrictDefaultSG`, of the CDK's `Vpc`: while it exists, the VPC's default security group lacks the two
//! rules that it was created with.

use super::cdk::required;
use super::*;
use crate::calls::status_reason;

pub const RESTRICT_DEFAULT_GROUP: Kind =
    Kind { name: "Custom::VpcRestrictDefaultSG", service: "ec2", handler: Some(&RestrictDefaultGroup), ..DEFAULT };

struct RestrictDefaultGroup;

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
            Err(e) if !is_done(&e.code) => return Err(Stop::Failed(status_reason(&RESTRICT_DEFAULT_GROUP, &e))),
            _ => {}
        }
    }
    Ok(())
}

impl Handler for RestrictDefaultGroup {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let group = worker.resolve_plain(required(properties, "DefaultSecurityGroupId")?).await?;
            let operations = ["RevokeSecurityGroupIngress", "RevokeSecurityGroupEgress"];
            change_rules(worker, &group, operations, |code| code == "InvalidPermission.NotFound").await?;
            worker.resource.physical = group;
            Ok(json!({}))
        })
    }

    /// Another group replaces the resource, and the other properties have no effect.
    fn update<'w>(&self, _: &'w mut Worker, _: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(std::future::ready(Ok(json!({}))))
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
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
