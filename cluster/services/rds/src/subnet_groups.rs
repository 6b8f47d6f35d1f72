//! DB subnet groups. The region is one network with a host in each zone; the names of subnets are kept, and each stands for a zone.

use crate::parameters;
use crate::prelude::*;
use breakwater_types::Scope;
use serde::Serialize;
use std::collections::BTreeMap;

/// The region's one network.
const NETWORK: &str = "vpc-00000000";
const SUBNETS_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubnetGroupRecord {
    pub name: String,
    pub description: String,
    pub subnets: Vec<String>,
    pub tags: BTreeMap<String, String>,
}

impl Resource for SubnetGroupRecord {
    const KIND: Kind = SUBNET_GROUP;

    fn tags(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.tags
    }
}

impl SubnetGroupRecord {
    pub fn shown(&self, ctx: &Context, scope: &Scope) -> Value {
        let zones: Vec<String> = ctx.hosts.zones().iter().map(ToString::to_string).collect();
        let subnets = self.subnets.iter().enumerate().map(|(n, subnet)| {
            let zone = zones.get(n % zones.len().max(1));
            json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": {"Name": zone}, "SubnetStatus": "Active"})
        });
        json!({
            "DBSubnetGroupName": self.name,
            "DBSubnetGroupDescription": self.description,
            "VpcId": NETWORK,
            "SubnetGroupStatus": "Complete",
            "Subnets": subnets.collect::<Vec<_>>(),
            "DBSubnetGroupArn": SUBNET_GROUP.arn(scope, &self.name).to_string(),
            "SupportedNetworkTypes": ["IPV4"],
        })
    }
}

fn check(subnets: &[String]) -> Result<(), AwsError> {
    let is_good = |subnet: &&String| {
        subnet.strip_prefix("subnet-").is_some_and(|id| {
            !id.is_empty() && id.len() <= 32 && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        })
    };
    if let Some(subnet) = subnets.iter().find(|subnet| !is_good(subnet)) {
        return Err(AwsError::client("InvalidSubnet", format!("Some input subnets in :[{subnet}] are invalid.")));
    }
    if subnets.len() > SUBNETS_MAX {
        return Err(AwsError::client(
            "DBSubnetQuotaExceededFault",
            format!("At most {SUBNETS_MAX} subnets in a group."),
        ));
    }
    match subnets.len() {
        0 | 1 => Err(AwsError::client(
            "DBSubnetGroupDoesNotCoverEnoughAZs",
            format!(
                "The DB subnet group doesn't meet Availability Zone (AZ) coverage requirement. Current AZ coverage: {}. Add \
                 subnets to cover at least 2 AZs.",
                subnets.len()
            ),
        )),
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(rename = "DBSubnetGroupName")]
    name: String,
    #[serde(rename = "DBSubnetGroupDescription")]
    description: String,
    subnet_ids: Vec<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateDBSubnetGroup;

impl OnResource for CreateDBSubnetGroup {
    type Context = Context;
    type Request = CreateRequest;
    const NAME: &'static str = "CreateDBSubnetGroup";
    const ACTION: &'static str = "rds:CreateDBSubnetGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SUBNET_GROUP;

    fn named(request: &CreateRequest) -> &str {
        &request.name
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = parameters::group_name("DBSubnetGroupName", &request.name)?;
        check(&request.subnet_ids)?;
        let mut tags = BTreeMap::new();
        add_tags(&mut tags, &request.tags)?;
        let group = SubnetGroupRecord { name, description: request.description, subnets: request.subnet_ids, tags };
        ctx.commit(call, || async {
            let at = SUBNET_GROUP.key(&call.scope, &group.name);
            if ctx.resource::<SubnetGroupRecord>(call, &group.name).await?.is_some() {
                let message = format!("The DB subnet group '{}' already exists.", group.name);
                return Err(AwsError::client("DBSubnetGroupAlreadyExists", message));
            }
            let response = json!({"DBSubnetGroup": group.shown(ctx, &call.scope)});
            let compares = vec![breakwater_meta::Compare::Absent(at.clone())];
            Ok(Change { compares, ops: vec![put(at, &group)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(rename = "DBSubnetGroupName")]
    name: String,
    #[serde(rename = "DBSubnetGroupDescription")]
    description: Option<String>,
    subnet_ids: Vec<String>,
}

pub struct ModifyDBSubnetGroup;

impl OnResource for ModifyDBSubnetGroup {
    type Context = Context;
    type Request = ModifyRequest;
    const NAME: &'static str = "ModifyDBSubnetGroup";
    const ACTION: &'static str = "rds:ModifyDBSubnetGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SUBNET_GROUP;

    fn named(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        check(&request.subnet_ids)?;
        ctx.commit(call, || async {
            let mut found = ctx.existing::<SubnetGroupRecord>(call, &request.name).await?;
            found.record.subnets.clone_from(&request.subnet_ids);
            if let Some(description) = &request.description {
                found.record.description.clone_from(description);
            }
            let response = json!({"DBSubnetGroup": found.record.shown(ctx, &call.scope)});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(rename = "DBSubnetGroupName")]
    name: String,
}

pub struct DeleteDBSubnetGroup;

impl OnResource for DeleteDBSubnetGroup {
    type Context = Context;
    type Request = DeleteRequest;
    const NAME: &'static str = "DeleteDBSubnetGroup";
    const ACTION: &'static str = "rds:DeleteDBSubnetGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = SUBNET_GROUP;

    fn named(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = ctx.existing::<SubnetGroupRecord>(call, &request.name).await?;
            let name = &found.record.name;
            if let Some(user) = ctx.all(call).await?.iter().find(|instance| instance.subnet_group == *name) {
                return Err(AwsError::client(
                    "InvalidDBSubnetGroupStateFault",
                    format!(
                        "Cannot delete the subnet group '{name}' because at least one database instance: {} is still using it.",
                        user.name
                    ),
                ));
            }
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBSubnetGroupName")]
    name: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeDBSubnetGroups;

impl OnResource for DescribeDBSubnetGroups {
    type Context = Context;
    type Request = DescribeRequest;
    const NAME: &'static str = "DescribeDBSubnetGroups";
    const ACTION: &'static str = "rds:DescribeDBSubnetGroups";
    const ACCESS: Access = Access::List;
    const KIND: Kind = SUBNET_GROUP;

    fn named(request: &DescribeRequest) -> &str {
        request.name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let found = match &request.name {
            Some(name) => vec![ctx.existing::<SubnetGroupRecord>(call, name).await?.record],
            None => ctx.list(call).await?,
        };
        let named = found.into_iter().map(|group| (group.name.clone(), group)).collect();
        let page = page(named, request.max_records, request.marker.as_deref())?;
        let shown = page.items.iter().map(|group| group.shown(ctx, &call.scope));
        Ok(paged("DBSubnetGroups", shown.collect(), page.next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_have_names_and_cover_two_zones() {
        let check =
            |names: &[&str]| check(&names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>()).map_err(|e| e.code);
        assert_eq!(check(&["subnet-0a1b", "subnet-0a1c"]), Ok(()));
        assert_eq!(check(&["subnet-0a1b"]), Err("DBSubnetGroupDoesNotCoverEnoughAZs".into()));
        assert_eq!(check(&["subnet-0a1b", "x"]), Err("InvalidSubnet".into()));
    }
}
