//! DB subnet groups. A group decides the VPC of its databases, but not their zones.

use crate::prelude::*;
use std::collections::BTreeSet;

const SUBNETS_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubnetGroupRecord {
    pub name: String,
    pub description: String,
    pub subnets: Vec<String>,
    pub tags: Tags,
}

impl Record for SubnetGroupRecord {
    const KIND: ResourceKind = SUBNET_GROUP;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for SubnetGroupRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl SubnetGroupRecord {
    pub fn describe(&self, ctx: &Context, scope: &Scope) -> Value {
        let zones = Vec::from_iter(ctx.hosts.zone_names(&scope.region));
        let subnets = ctx.vpcs.with_zones(scope, &self.subnets, &zones).into_iter().map(|(subnet, zone)| {
            json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": {"Name": zone}, "SubnetStatus": "Active"})
        });
        json!({
            "DBSubnetGroupName": self.name,
            "DBSubnetGroupDescription": self.description,
            "VpcId": ctx.vpcs.vpc_id(scope, &self.subnets),
            "SubnetGroupStatus": "Complete",
            "Subnets": subnets.collect::<Vec<_>>(),
            "DBSubnetGroupArn": SUBNET_GROUP.arn(scope, &self.name).to_string(),
            "SupportedNetworkTypes": ["IPV4"],
        })
    }
}

fn check(subnets: &[String]) -> Result<(), AwsError> {
    let is_valid = |subnet: &&String| {
        subnet.strip_prefix("subnet-").is_some_and(|id| {
            !id.is_empty() && id.len() <= 32 && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        })
    };
    if let Some(subnet) = subnets.iter().find(|subnet| !is_valid(subnet)) {
        return Err(AwsError::client("InvalidSubnet", format!("Some input subnets in :[{subnet}] are invalid.")));
    }
    if subnets.len() > SUBNETS_MAX {
        return Err(AwsError::client(
            "DBSubnetQuotaExceededFault",
            format!("A group can have at most {SUBNETS_MAX} subnets."),
        ));
    }
    check_coverage(subnets.len())
}

async fn check_in_vpc(ctx: &Context, call: &Call, subnets: &[String]) -> Result<(), AwsError> {
    check(subnets)?;
    let zones: BTreeSet<String> =
        ctx.vpcs.check_subnets(call, subnets).await?.into_iter().map(|subnet| subnet.zone).collect();
    if zones.is_empty() { Ok(()) } else { check_coverage(zones.len()) }
}

fn check_coverage(zones: usize) -> Result<(), AwsError> {
    match zones {
        0 | 1 => Err(AwsError::client(
            "DBSubnetGroupDoesNotCoverEnoughAZs",
            format!(
                "The DB subnet group doesn't meet Availability Zone (AZ) coverage requirement. Current AZ coverage: \
                 {zones}. Add subnets to cover at least 2 AZs."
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

impl ResourceOperation for CreateDBSubnetGroup {
    operation!(CreateDBSubnetGroup, CreateRequest, Access::Write, SUBNET_GROUP);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &CreateRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = validation::group_name("DBSubnetGroupName", &request.name)?;
        check_in_vpc(ctx, call, &request.subnet_ids).await?;
        let tags = API.new_tags_of(call, &request.tags)?;
        let group = SubnetGroupRecord { name, description: request.description, subnets: request.subnet_ids, tags };
        ctx.create(call, &group, json!({"DBSubnetGroup": group.describe(ctx, &call.scope)})).await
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

impl ResourceOperation for ModifyDBSubnetGroup {
    operation!(ModifyDBSubnetGroup, ModifyRequest, Access::Write, SUBNET_GROUP);

    fn name(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        check_in_vpc(ctx, call, &request.subnet_ids).await?;
        ctx.update(call, &request.name, |group: &mut SubnetGroupRecord| {
            ctx.vpcs.check_same_vpc(&call.scope, &group.subnets, &request.subnet_ids)?;
            group.subnets.clone_from(&request.subnet_ids);
            if let Some(description) = &request.description {
                group.description.clone_from(description);
            }
            Ok(json!({"DBSubnetGroup": group.describe(ctx, &call.scope)}))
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

impl ResourceOperation for DeleteDBSubnetGroup {
    operation!(DeleteDBSubnetGroup, DeleteRequest, Access::Write, SUBNET_GROUP);

    fn name(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let instances = ctx.instances(call).await?;
        ctx.delete(call, &request.name, |SubnetGroupRecord { name, .. }: &_| {
            let Some(instance) = instances.iter().find(|instance| instance.subnet_group == *name) else {
                return Ok(json!({}));
            };
            let message = format!(
                "Cannot delete the subnet group '{name}' because at least one database instance: {} is still using it.",
                instance.name
            );
            Err(AwsError::client("InvalidDBSubnetGroupStateFault", message))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBSubnetGroupName")]
    name: Option<String>,
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeDBSubnetGroups;

impl ResourceOperation for DescribeDBSubnetGroups {
    operation!(DescribeDBSubnetGroups, DescribeRequest, Access::List, SUBNET_GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let page = request.page.read(ctx, call, request.name.as_deref(), |_: &SubnetGroupRecord| true).await?;
        Ok(API.page_response("DBSubnetGroups", page, |group| group.describe(ctx, &call.scope)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnet_ids_are_validated_and_must_cover_two_zones() {
        let check =
            |names: &[&str]| check(&names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>()).map_err(|e| e.code);
        assert_eq!(check(&["subnet-0a1b", "subnet-0a1c"]), Ok(()));
        assert_eq!(check(&["subnet-0a1b"]), Err("DBSubnetGroupDoesNotCoverEnoughAZs".into()));
        assert_eq!(check(&["subnet-0a1b", "x"]), Err("InvalidSubnet".into()));
    }
}
