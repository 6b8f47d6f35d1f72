//! Cache subnet groups. A group decides the VPC of its caches, but not their zones.

use crate::prelude::*;
use crate::validation::validate_name;
use breakwater_resources::Page;
use breakwater_resources::zones;
use breakwater_types::Scope;
use serde::Serialize;

const NAME_CHARS_MAX: usize = 255;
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
    fn describe(&self, ctx: &Context, scope: &Scope) -> Value {
        let zones = Vec::from_iter(ctx.hosts.zones().iter().map(|zone| zones::aws_name(&scope.region, zone)));
        let subnet = |(subnet, zone): (&str, Option<String>)| json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": {"Name": zone}, "SupportedNetworkTypes": ["ipv4"]});
        json!({
            "CacheSubnetGroupName": self.name,
            "CacheSubnetGroupDescription": self.description,
            "VpcId": ctx.vpcs.vpc_id(scope, &self.subnets),
            "Subnets": ctx.vpcs.with_zones(scope, &self.subnets, &zones).into_iter().map(subnet).collect::<Vec<_>>(),
            "ARN": SUBNET_GROUP.arn(scope, &self.name).to_string(),
            "SupportedNetworkTypes": ["ipv4"],
        })
    }
}

fn validate_subnets(subnets: &[String]) -> Result<(), AwsError> {
    let is_valid = |subnet: &&String| {
        let id = subnet.strip_prefix("subnet-").unwrap_or_default();
        (1..=32).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    match subnets.iter().find(|subnet| !is_valid(subnet)) {
        Some(subnet) => Err(AwsError::client("InvalidSubnet", format!("The subnet ID '{subnet}' does not exist."))),
        None if subnets.is_empty() => Err(invalid_parameter("The parameter SubnetIds must be provided.")),
        None if subnets.len() > SUBNETS_MAX => Err(AwsError::client(
            "CacheSubnetQuotaExceededFault",
            format!("A group has at most {SUBNETS_MAX} subnets."),
        )),
        None => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cache_subnet_group_name: String,
    cache_subnet_group_description: String,
    subnet_ids: Vec<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateCacheSubnetGroup;

impl ResourceOperation for CreateCacheSubnetGroup {
    operation!(CreateCacheSubnetGroup, CreateRequest, Access::Write, SUBNET_GROUP);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &CreateRequest) -> &str {
        &request.cache_subnet_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        validate_subnets(&request.subnet_ids)?;
        ctx.vpcs.check_subnets(call, &request.subnet_ids).await?;
        let tags = API.new_tags(&request.tags)?;
        let group = SubnetGroupRecord {
            name: validate_name("CacheSubnetGroupName", &request.cache_subnet_group_name, NAME_CHARS_MAX)?,
            description: request.cache_subnet_group_description,
            subnets: request.subnet_ids,
            tags,
        };
        if group.name == "default" {
            return Err((SUBNET_GROUP.already_exists)(&group.name));
        }
        ctx.create(call, &group, json!({"CacheSubnetGroup": group.describe(ctx, &call.scope)})).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    cache_subnet_group_name: String,
    cache_subnet_group_description: Option<String>,
    #[serde(default)]
    subnet_ids: Vec<String>,
}

pub struct ModifyCacheSubnetGroup;

impl ResourceOperation for ModifyCacheSubnetGroup {
    operation!(ModifyCacheSubnetGroup, ModifyRequest, Access::Write, SUBNET_GROUP);

    fn name(request: &ModifyRequest) -> &str {
        &request.cache_subnet_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        if !request.subnet_ids.is_empty() {
            validate_subnets(&request.subnet_ids)?;
            ctx.vpcs.check_subnets(call, &request.subnet_ids).await?;
        }
        ctx.update(call, &request.cache_subnet_group_name, |group: &mut SubnetGroupRecord| {
            if !request.subnet_ids.is_empty() {
                ctx.vpcs.check_same_vpc(&call.scope, &group.subnets, &request.subnet_ids)?;
                group.subnets.clone_from(&request.subnet_ids);
            }
            if let Some(description) = &request.cache_subnet_group_description {
                group.description.clone_from(description);
            }
            Ok(json!({"CacheSubnetGroup": group.describe(ctx, &call.scope)}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    cache_subnet_group_name: String,
}

pub struct DeleteCacheSubnetGroup;

impl ResourceOperation for DeleteCacheSubnetGroup {
    operation!(DeleteCacheSubnetGroup, DeleteRequest, Access::Write, SUBNET_GROUP);

    fn name(request: &DeleteRequest) -> &str {
        &request.cache_subnet_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let group = ctx.get::<SubnetGroupRecord>(call, &request.cache_subnet_group_name).await?;
            let name = &group.record.name;
            if let Some((_, cache, _)) =
                ctx.all_shards(call).await?.iter().find(|(_, config, _)| config.subnet_group == *name)
            {
                let message = format!("Cache subnet group {name} is currently in use by {}.", cache.name);
                return Err(AwsError::client("CacheSubnetGroupInUse", message));
            }
            Ok(Change { compares: vec![group.unchanged()], ops: vec![group.delete()], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    cache_subnet_group_name: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeCacheSubnetGroups;

impl ResourceOperation for DescribeCacheSubnetGroups {
    operation!(DescribeCacheSubnetGroups, DescribeRequest, Access::List, SUBNET_GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.cache_subnet_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let page: Page<SubnetGroupRecord> = ctx
            .page_or_one(
                call,
                request.cache_subnet_group_name.as_deref(),
                request.marker.as_deref(),
                request.max_records,
            )
            .await?;
        Ok(API.page_response("CacheSubnetGroups", page, |group| group.describe(ctx, &call.scope)))
    }
}
