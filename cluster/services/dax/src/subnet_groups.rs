//! Subnet groups. A group decides the VPC of its clusters, but not their zones.

use crate::prelude::*;
use crate::record::SubnetGroupRecord;

fn describe(ctx: &Context, call: &Call, group: &SubnetGroupRecord) -> Value {
    let subnets = ctx.vpcs.with_zones(&call.scope, &group.subnets, &ctx.hosts.zones()).into_iter().map(|(subnet, zone)| {
        json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": zone, "SupportedNetworkTypes": ["ipv4"]})
    });
    json!({
        "SubnetGroupName": group.name,
        "Description": group.description,
        "VpcId": ctx.vpcs.vpc_id(&call.scope, &group.subnets),
        "Subnets": subnets.collect::<Vec<_>>(),
        "SupportedNetworkTypes": ["ipv4"],
    })
}

fn validate_subnets(subnets: &[String]) -> Result<(), AwsError> {
    match subnets.iter().find(|subnet| !subnet.starts_with("subnet-")) {
        Some(subnet) => Err(AwsError::client("InvalidSubnet", format!("Subnet {subnet} is invalid."))),
        None if subnets.is_empty() => {
            Err(AwsError::client("InvalidSubnet", "A subnet group needs at least one subnet."))
        }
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

impl ResourceOperation for CreateSubnetGroup {
    operation!(CreateSubnetGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        validate_subnets(&request.subnet_ids)?;
        ctx.vpcs.check_subnets(call, &request.subnet_ids).await?;
        let group = SubnetGroupRecord {
            name: validate_name(&request.subnet_group_name)?,
            description: request.description.unwrap_or_default(),
            subnets: request.subnet_ids,
        };
        ctx.create(call, &group, json!({"SubnetGroup": describe(ctx, call, &group)})).await
    }
}

pub struct UpdateSubnetGroup;

impl ResourceOperation for UpdateSubnetGroup {
    operation!(UpdateSubnetGroup, CreateRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.vpcs.check_subnets(call, &request.subnet_ids).await?;
        ctx.update(call, &request.subnet_group_name, |group: &mut SubnetGroupRecord| {
            if let Some(description) = &request.description {
                group.description.clone_from(description);
            }
            if !request.subnet_ids.is_empty() {
                validate_subnets(&request.subnet_ids)?;
                ctx.vpcs.check_same_vpc(&call.scope, &group.subnets, &request.subnet_ids)?;
                group.subnets.clone_from(&request.subnet_ids);
            }
            Ok(json!({"SubnetGroup": describe(ctx, call, group)}))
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

impl ResourceOperation for DeleteSubnetGroup {
    operation!(DeleteSubnetGroup, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let group = ctx.get::<SubnetGroupRecord>(call, &request.subnet_group_name).await?;
            let all: Vec<ClusterConfig> = ctx.all(call).await?;
            if all.iter().any(|config| config.subnet_group == group.record.name) {
                return Err(AwsError::client(
                    "SubnetGroupInUseFault",
                    format!("A cluster uses {}.", group.record.name),
                ));
            }
            let response = json!({"DeletionMessage": format!("Subnet group {} has been deleted.", group.record.name)});
            Ok(Change { compares: vec![group.unchanged()], ops: vec![group.delete()], response })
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

impl ResourceOperation for DescribeSubnetGroups {
    operation!(DescribeSubnetGroups, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (token, size, mut groups) = (request.next_token.as_deref(), request.max_results, Vec::new());
        for name in &request.subnet_group_names {
            groups.push((name.to_lowercase(), ctx.get::<SubnetGroupRecord>(call, name).await?.record));
        }
        let page = match groups.is_empty() {
            true => ctx.page(call, token, size, |_| true).await?,
            false => API.page(groups, token, size)?,
        };
        Ok(API.page_response("SubnetGroups", page, |group| describe(ctx, call, &group)))
    }
}
