//! Subnet groups. The region is one network: the names of subnets are kept, and each stands for a zone.

use crate::prelude::*;
use crate::record::SubnetGroupRecord;

/// The region's one network.
const NETWORK: &str = "vpc-00000000";

pub async fn existing(ctx: &Context, call: &Call, named: &str) -> Result<Versioned<SubnetGroupRecord>, AwsError> {
    let found = ctx.find(call, SUBNET_GROUP, named).await?;
    found.ok_or_else(|| fault("SubnetGroupNotFoundFault", format!("Subnet group {named} not found.")))
}

fn shown(ctx: &Context, group: &SubnetGroupRecord) -> Value {
    let zones = ctx.hosts.zones();
    let subnets = group.subnets.iter().enumerate().map(|(n, subnet)| {
        json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": zones.get(n % zones.len().max(1)), "SupportedNetworkTypes": ["ipv4"]})
    });
    json!({"SubnetGroupName": group.name, "Description": group.description, "VpcId": NETWORK, "Subnets": subnets.collect::<Vec<_>>(),
           "SupportedNetworkTypes": ["ipv4"]})
}

fn check(subnets: &[String]) -> Result<(), AwsError> {
    match subnets.iter().find(|subnet| !subnet.starts_with("subnet-")) {
        Some(subnet) => Err(fault("InvalidSubnet", format!("Subnet {subnet} is invalid."))),
        None if subnets.is_empty() => Err(fault("InvalidSubnet", "A subnet group has at least one subnet.")),
        None => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    subnet_group_name: String,
    description: Option<String>,
    #[serde(default)]
    subnet_ids: Vec<String>,
}

pub struct CreateSubnetGroup;

impl Operation for CreateSubnetGroup {
    on_anything!(CreateSubnetGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        check(&request.subnet_ids)?;
        let group = SubnetGroupRecord {
            name: name(&request.subnet_group_name)?,
            description: request.description.unwrap_or_default(),
            subnets: request.subnet_ids,
        };
        let at = key(&call.scope, SUBNET_GROUP, &group.name);
        ctx.commit(call, || async {
            if ctx.find::<SubnetGroupRecord>(call, SUBNET_GROUP, &group.name).await?.is_some() {
                return Err(fault("SubnetGroupAlreadyExistsFault", format!("{} already exists.", group.name)));
            }
            let response = json!({"SubnetGroup": shown(ctx, &group)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at.clone(), &group)?], response })
        })
        .await
    }
}

pub struct UpdateSubnetGroup;

impl Operation for UpdateSubnetGroup {
    on_anything!(UpdateSubnetGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = existing(ctx, call, &request.subnet_group_name).await?;
            if let Some(description) = &request.description {
                found.record.description.clone_from(description);
            }
            if !request.subnet_ids.is_empty() {
                check(&request.subnet_ids)?;
                found.record.subnets.clone_from(&request.subnet_ids);
            }
            let response = json!({"SubnetGroup": shown(ctx, &found.record)});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    subnet_group_name: String,
}

pub struct DeleteSubnetGroup;

impl Operation for DeleteSubnetGroup {
    on_anything!(DeleteSubnetGroup, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = existing(ctx, call, &request.subnet_group_name).await?;
            let all: Vec<CacheRecord> = ctx.store().all(call, &prefix(&call.scope, CLUSTER)).await?;
            if all.iter().any(|cache| cache.subnet_group == found.record.name) {
                return Err(fault("SubnetGroupInUseFault", format!("A cluster uses {}.", found.record.name)));
            }
            let response = json!({"DeletionMessage": format!("Subnet group {} has been deleted.", found.record.name)});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    subnet_group_names: Vec<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeSubnetGroups;

impl Operation for DescribeSubnetGroups {
    on_anything!(DescribeSubnetGroups, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut groups = Vec::new();
        for named in &request.subnet_group_names {
            groups.push(existing(ctx, call, named).await?.record);
        }
        if groups.is_empty() {
            groups = ctx.store().all(call, &prefix(&call.scope, SUBNET_GROUP)).await?;
        }
        let named = groups.iter().map(|group| (group.name.clone(), shown(ctx, group))).collect();
        page("SubnetGroups", named, request.max_results, request.next_token.as_deref())
    }
}
