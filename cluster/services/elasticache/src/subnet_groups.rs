//! Cache subnet groups. The region is one network with a host in each zone; the names of subnets are kept, and each stands for a zone.

use crate::prelude::*;
use crate::request::name;
use breakwater_types::Scope;
use serde::Serialize;

const NAME_CHARS_MAX: usize = 255;
/// The region's one network.
const NETWORK: &str = "vpc-00000000";
const SUBNETS_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubnetGroupRecord {
    pub name: String,
    pub description: String,
    pub subnets: Vec<String>,
    pub tags: Tags,
}

impl Resource for SubnetGroupRecord {
    const KIND: Kind = SUBNET_GROUP;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl SubnetGroupRecord {
    fn shown(&self, ctx: &Context, scope: &Scope) -> Value {
        let zones: Vec<String> = ctx.hosts.zones().iter().map(ToString::to_string).collect();
        let subnet = |(n, subnet): (usize, &String)| {
            let zone = zones.get(n % zones.len().max(1));
            json!({"SubnetIdentifier": subnet, "SubnetAvailabilityZone": {"Name": zone}, "SupportedNetworkTypes": ["ipv4"]})
        };
        json!({
            "CacheSubnetGroupName": self.name,
            "CacheSubnetGroupDescription": self.description,
            "VpcId": NETWORK,
            "Subnets": self.subnets.iter().enumerate().map(subnet).collect::<Vec<_>>(),
            "ARN": SUBNET_GROUP.arn(scope, &self.name).to_string(),
            "SupportedNetworkTypes": ["ipv4"],
        })
    }
}

fn check(subnets: &[String]) -> Result<(), AwsError> {
    let is_good = |subnet: &&String| {
        let id = subnet.strip_prefix("subnet-").unwrap_or_default();
        (1..=32).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    match subnets.iter().find(|subnet| !is_good(subnet)) {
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

impl OnResource for CreateCacheSubnetGroup {
    on_resource!(CreateCacheSubnetGroup, CreateRequest, Access::Write, SUBNET_GROUP);

    fn named(request: &CreateRequest) -> &str {
        &request.cache_subnet_group_name
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        check(&request.subnet_ids)?;
        let mut tags = Tags::new();
        add_tags(&mut tags, &request.tags)?;
        let group = SubnetGroupRecord {
            name: name("CacheSubnetGroupName", &request.cache_subnet_group_name, NAME_CHARS_MAX)?,
            description: request.cache_subnet_group_description,
            subnets: request.subnet_ids,
            tags,
        };
        ctx.commit(call, || async {
            let at = SUBNET_GROUP.key(&call.scope, &group.name);
            if group.name == "default" || ctx.resource::<SubnetGroupRecord>(call, &group.name).await?.is_some() {
                let message = format!("Cache Subnet Group {} already exists.", group.name);
                return Err(AwsError::client("CacheSubnetGroupAlreadyExists", message));
            }
            let response = json!({"CacheSubnetGroup": group.shown(ctx, &call.scope)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at, &group)?], response })
        })
        .await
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

impl OnResource for ModifyCacheSubnetGroup {
    on_resource!(ModifyCacheSubnetGroup, ModifyRequest, Access::Write, SUBNET_GROUP);

    fn named(request: &ModifyRequest) -> &str {
        &request.cache_subnet_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        if !request.subnet_ids.is_empty() {
            check(&request.subnet_ids)?;
        }
        ctx.commit(call, || async {
            let mut found = ctx.existing::<SubnetGroupRecord>(call, &request.cache_subnet_group_name).await?;
            if !request.subnet_ids.is_empty() {
                found.record.subnets.clone_from(&request.subnet_ids);
            }
            if let Some(description) = &request.cache_subnet_group_description {
                found.record.description.clone_from(description);
            }
            let response = json!({"CacheSubnetGroup": found.record.shown(ctx, &call.scope)});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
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

impl OnResource for DeleteCacheSubnetGroup {
    on_resource!(DeleteCacheSubnetGroup, DeleteRequest, Access::Write, SUBNET_GROUP);

    fn named(request: &DeleteRequest) -> &str {
        &request.cache_subnet_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = ctx.existing::<SubnetGroupRecord>(call, &request.cache_subnet_group_name).await?;
            let name = &found.record.name;
            if let Some((_, user, _)) = ctx.all(call).await?.iter().find(|(_, set, _)| set.subnet_group == *name) {
                let message = format!("Cache subnet group {name} is currently in use by {}.", user.name);
                return Err(AwsError::client("CacheSubnetGroupInUse", message));
            }
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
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

impl OnResource for DescribeCacheSubnetGroups {
    on_resource!(DescribeCacheSubnetGroups, DescribeRequest, Access::List, SUBNET_GROUP);

    fn named(request: &DescribeRequest) -> &str {
        request.cache_subnet_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let found = match &request.cache_subnet_group_name {
            Some(named) => vec![ctx.existing::<SubnetGroupRecord>(call, named).await?.record],
            None => ctx.list(call).await?,
        };
        let shown = found.iter().map(|group| (group.name.clone(), group.shown(ctx, &call.scope)));
        let page = page(shown.collect(), request.max_records, request.marker.as_deref())?;
        Ok(paged("CacheSubnetGroups", page.items, page.next))
    }
}
