//! CreateCluster, DescribeClusters, UpdateCluster, DeleteCluster.

use crate::events::told;
use crate::parameters::{DEFAULT_GROUP, times};
use crate::prelude::*;
use breakwater_dax_contract::{self as dax, number_key};
use breakwater_meta::prefix_end;
use std::time::Duration;
use tokio::time::Instant;

const NODES_MAX: usize = 11;
/// A question about one cluster that is being made is answered when it serves, or after so long.
const NEWS_MAX: Duration = Duration::from_secs(6);
const NEWS_EVERY: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Encryption {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cluster_name: String,
    node_type: String,
    description: Option<String>,
    replication_factor: usize,
    #[serde(default)]
    availability_zones: Vec<String>,
    subnet_group_name: Option<String>,
    #[serde(default)]
    security_group_ids: Vec<String>,
    preferred_maintenance_window: Option<String>,
    iam_role_arn: String,
    parameter_group_name: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(rename = "SSESpecification")]
    encryption: Option<Encryption>,
    cluster_endpoint_encryption_type: Option<String>,
}

pub struct CreateCluster;

impl Operation for CreateCluster {
    on_cluster!(CreateCluster, CreateRequest, Access::Write, cluster_name);
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole"];

    fn conditions(_ctx: &Context, _call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    fn further_grants(_ctx: &Context, _call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        vec![("iam:PassRole", Arn::raw(request.iam_role_arn.as_str()))]
    }

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        name(&request.cluster_name)?;
        if !request.node_type.starts_with("dax.") {
            return Err(invalid(format!("Invalid node type: {}", request.node_type)));
        }
        if !(1..=NODES_MAX).contains(&request.replication_factor) {
            return Err(invalid(format!("ReplicationFactor must be between 1 and {NODES_MAX}")));
        }
        if !request.iam_role_arn.starts_with("arn:aws:iam::") || !request.iam_role_arn.contains(":role/") {
            return Err(invalid(format!("Invalid ARN of a role: {}", request.iam_role_arn)));
        }
        if let Some(group) = request.security_group_ids.first() {
            return Err(invalid(format!("Security group {group} does not exist: the region has none.")));
        }
        match request.cluster_endpoint_encryption_type.as_deref() {
            None | Some("NONE" | "TLS") => Ok(()),
            Some(other) => Err(invalid(format!("Invalid ClusterEndpointEncryptionType: {other}"))),
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let nodes = ctx.hosts.choose(request.replication_factor, &[], &request.availability_zones).await?;
        let group = request.parameter_group_name.as_deref().filter(|group| !group.is_empty()).unwrap_or(DEFAULT_GROUP);
        let (item_ttl_ms, query_ttl_ms) = times(ctx, call, group).await?;
        let subnet_group = match request.subnet_group_name.as_deref() {
            None | Some("" | "default") => "default".to_owned(),
            Some(named) => crate::subnets::existing(ctx, call, named).await?.record.name,
        };
        let owner = key(&call.scope, CLUSTER, &request.cluster_name);
        let cache = CacheRecord {
            name: name(&request.cluster_name)?,
            id: format!("{:032x}", rand::random::<u128>()),
            description: request.description.unwrap_or_default(),
            node_type: request.node_type,
            created_unix_ms: ctx.clock.unix_ms(),
            maintenance_window: request.preferred_maintenance_window.unwrap_or("sun:04:00-sun:05:00".to_owned()),
            parameter_group: group.to_lowercase(),
            subnet_group,
            is_encrypted: request.encryption.is_some_and(|encryption| encryption.enabled),
            tags: crate::tags::checked(BTreeMap::new(), &request.tags)?,
        };
        let cluster = ClusterRecord {
            id: cache.id.clone(),
            number: 0,
            account: call.scope.account.clone(),
            name: cache.name.clone(),
            nodes,
            role: request.iam_role_arn,
            uses_tls: request.cluster_endpoint_encryption_type.as_deref() == Some("TLS"),
            item_ttl_ms,
            query_ttl_ms,
            restarts: 0,
            owner: owner.clone(),
        };
        ctx.commit(call, || async {
            if ctx.find::<CacheRecord>(call, CLUSTER, &cache.name).await?.is_some() {
                return Err(fault("ClusterAlreadyExistsFault", format!("Cluster {} already exists.", cache.name)));
            }
            let (number, is_free, takes) = ctx.free_number(call).await?;
            let cluster = ClusterRecord { number, ..cluster.clone() };
            let response = json!({"Cluster": ctx.shown(&call.scope, &cache, &cluster, &[])});
            let made = told(ctx, call, &cache.name, "Cluster created.")?;
            let ops = vec![put(owner.clone(), &cache)?, put(dax::key(&cluster.id), &cluster)?, takes, made];
            Ok(Change { compares: vec![Compare::Absent(owner.clone()), is_free], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    cluster_names: Vec<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeClusters;

impl Operation for DescribeClusters {
    type Context = Context;
    type Request = DescribeRequest;
    type Response = Value;
    const NAME: &'static str = "DescribeClusters";
    const ACTION: &'static str = "dax:DescribeClusters";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "application";

    fn resources(_ctx: &Context, call: &Call, request: &DescribeRequest) -> Vec<Arn> {
        match request.cluster_names.is_empty() {
            true => vec![arn_of(&call.scope, "*")],
            false => request.cluster_names.iter().map(|name| arn_of(&call.scope, name)).collect(),
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let until = Instant::now() + NEWS_MAX;
        loop {
            let names = match request.cluster_names.is_empty() {
                true => {
                    let all: Vec<CacheRecord> = ctx.store().all(call, &prefix(&call.scope, CLUSTER)).await?;
                    all.into_iter().map(|cache| cache.name).collect()
                }
                false => request.cluster_names.clone(),
            };
            let running = ctx.hosts.running().await;
            let mut shown = Vec::new();
            for name in names {
                let Cluster { cache, nodes } = ctx.cluster(call, &name).await?;
                let its = running.get(&nodes.record.id).map_or(&[][..], Vec::as_slice);
                shown.push((cache.record.name.clone(), ctx.shown(&call.scope, &cache.record, &nodes.record, its)));
            }
            let is_new = matches!(&shown[..], [(_, one)] if one["Status"] == "creating");
            if !is_new || Instant::now() > until {
                return page("Clusters", shown, request.max_results, request.next_token.as_deref());
            }
            tokio::time::sleep(NEWS_EVERY).await;
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    cluster_name: String,
    description: Option<String>,
    preferred_maintenance_window: Option<String>,
    parameter_group_name: Option<String>,
}

pub struct UpdateCluster;

impl Operation for UpdateCluster {
    on_cluster!(UpdateCluster, UpdateRequest, Access::Write, cluster_name);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let group = request.parameter_group_name.as_deref();
        let times = match group {
            Some(group) => Some(times(ctx, call, group).await?),
            None => None,
        };
        ctx.commit(call, || async {
            let Cluster { mut cache, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            for (to, wished) in [
                (&mut cache.record.description, &request.description),
                (&mut cache.record.maintenance_window, &request.preferred_maintenance_window),
            ] {
                if let Some(wished) = wished {
                    to.clone_from(wished);
                }
            }
            if let (Some(group), Some((items, queries))) = (group, times) {
                cache.record.parameter_group = group.to_lowercase();
                (nodes.record.item_ttl_ms, nodes.record.query_ttl_ms) = (items, queries);
            }
            ctx.changed(call, &cache, &nodes)
        })
        .await
    }
}

/// Deletes the lists of attributes' names that the cluster's clients have numbers of.
pub fn without_lists(id: &str) -> Op {
    let start = dax::lists_prefix(id);
    Op::DeleteRange { end: prefix_end(&start), start }
}

impl Context {
    /// Writes both, and answers with the cluster.
    pub fn changed(
        &self,
        call: &Call,
        cache: &Versioned<CacheRecord>,
        nodes: &Versioned<ClusterRecord>,
    ) -> Result<Change<Value>, AwsError> {
        let running = self.hosts.seen.lock().get(&nodes.record.id).cloned().unwrap_or_default();
        let response = json!({"Cluster": self.shown(&call.scope, &cache.record, &nodes.record, &running)});
        let compares = vec![cache.unchanged(), nodes.unchanged()];
        Ok(Change { compares, ops: vec![cache.put()?, nodes.put()?], response })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    cluster_name: String,
}

pub struct DeleteCluster;

impl Operation for DeleteCluster {
    on_cluster!(DeleteCluster, DeleteRequest, Access::Write, cluster_name);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Cluster { cache, nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let mut gone = ctx.shown(&call.scope, &cache.record, &nodes.record, &[]);
            gone["Status"] = "deleting".into();
            let takes = Op::Delete { key: number_key(nodes.record.number) };
            let compares = vec![cache.unchanged(), nodes.unchanged()];
            let told = told(ctx, call, &cache.record.name, "Cluster deleted.")?;
            let ops = vec![cache.delete(), nodes.delete(), takes, without_lists(&nodes.record.id), told];
            Ok(Change { compares, ops, response: json!({"Cluster": gone}) })
        })
        .await
    }
}
