//! CreateCacheCluster, DescribeCacheClusters and DeleteCacheCluster. A cache cluster is a set of memcached nodes, a
//! single Redis server, or a member of a replication group.

use crate::conditions;
use crate::creation::{CreateOptions, NewCache, create};
use crate::describe::ShardView;
use crate::groups::{SETTLE_INTERVAL, SETTLE_TIMEOUT};
use crate::kinds::of_kind;
use crate::prelude::*;
use crate::validation::cache_name;
use breakwater_cache_contract::servers::MEMBERS_MAX;
use tokio::time::Instant;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cache_cluster_id: String,
    replication_group_id: Option<String>,
    num_cache_nodes: Option<usize>,
    #[serde(rename = "AZMode")]
    az_mode: Option<String>,
    preferred_availability_zone: Option<String>,
    #[serde(default)]
    preferred_availability_zones: Vec<String>,
    #[serde(flatten)]
    options: CreateOptions,
}

pub struct CreateCacheCluster;

impl ResourceOperation for CreateCacheCluster {
    operation!(CreateCacheCluster, CreateRequest, Access::Write, CLUSTER);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.options.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[
        conditions::AUTH_TOKEN,
        conditions::ENGINE_TYPE,
        conditions::ENGINE_VERSION,
        conditions::MULTI_AZ,
        conditions::NODE_TYPE,
        conditions::PARAMETER_GROUP_NAME,
        conditions::SNAPSHOT_RETENTION,
    ];

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(request.options.resources((CLUSTER, &request.cache_cluster_id)))
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        request.options.conditions(Engine::Memcached, keys);
        let has_several_zones = request.preferred_availability_zones.windows(2).any(|pair| pair[0] != pair[1]);
        conditions::set(
            keys,
            conditions::MULTI_AZ,
            Some(has_several_zones || request.az_mode.as_deref() == Some("cross-az")),
        );
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        if request.replication_group_id.is_some() {
            return Err(invalid_combination("Use IncreaseReplicaCount to add a replica to a replication group."));
        }
        let name = cache_name("CacheClusterId", &request.cache_cluster_id)?;
        let engine = request.options.engine(Engine::Memcached)?;
        let count = request.num_cache_nodes.unwrap_or(1);
        if engine == Engine::Redis && count != 1 {
            return Err(invalid_parameter(
                "Cannot create a Redis cluster with a NumCacheNodes parameter greater than 1.",
            ));
        }
        if !(1..=MEMBERS_MAX).contains(&count) {
            return Err(too_many_nodes());
        }
        let zone = request.preferred_availability_zone.filter(|zone| zone != "Multiple");
        let is_single_az = request.az_mode.map_or(zone.is_some(), |mode| mode == "single-az");
        let zones = zone.map_or(request.preferred_availability_zones, |zone| vec![zone; count]);
        let new = NewCache {
            name,
            description: String::new(),
            is_single_az,
            automatic_failover: false,
            is_multi_az: false,
            count,
            zones,
            shards: vec![],
            has_slots: false,
        };
        let (config, servers) = request.options.build(ctx, call, (CLUSTER, engine), new).await?;
        let response = |servers: &[CacheRecord]| {
            let describe =
                |servers| ShardView { ctx, scope: &call.scope, config: &config, servers }.cluster(None, false);
            json!({"CacheCluster": servers.first().map(describe)})
        };
        create(ctx, call, (CLUSTER, &config), servers, response).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    cache_cluster_id: Option<String>,
    show_cache_node_info: Option<bool>,
    show_cache_clusters_not_in_replication_groups: Option<bool>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeCacheClusters;

impl ResourceOperation for DescribeCacheClusters {
    operation!(DescribeCacheClusters, DescribeRequest, Access::List, CLUSTER);

    fn name(request: &DescribeRequest) -> &str {
        request.cache_cluster_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let with_nodes = request.show_cache_node_info == Some(true);
        loop {
            ctx.hosts.poll().await;
            let mut clusters = Vec::new();
            for (kind, config, servers) in ctx.all_shards(call).await? {
                let view = ShardView { ctx, scope: &call.scope, config: &config, servers: &servers };
                let describe = |member: Option<&Member>| {
                    let cluster = view.cluster(member, with_nodes);
                    (view.is_settling(&cluster["CacheClusterStatus"]), cluster)
                };
                if kind == CLUSTER {
                    clusters.push((config.name.clone(), describe(None)));
                } else if request.show_cache_clusters_not_in_replication_groups != Some(true) {
                    let members = servers.members.iter();
                    clusters.extend(members.map(|m| (servers.member_name(m.n), describe(Some(m)))));
                }
            }
            if let Some(identifier) = &request.cache_cluster_id {
                let name = canonical_name(identifier);
                clusters.retain(|(id, _)| *id == name);
                // Clusters are listed after groups, and take precedence over a member of the same name.
                clusters = Vec::from_iter(clusters.pop());
                if clusters.is_empty() {
                    return Err((CLUSTER.not_found)(identifier));
                }
            }
            let is_settling = matches!(&clusters[..], [(_, (true, _))]);
            if !is_settling || Instant::now() > deadline {
                let clusters = clusters.into_iter().map(|(name, (_, cluster))| (name, cluster)).collect();
                let page = API.page(clusters, request.marker.as_deref(), request.max_records)?;
                return Ok(API.page_response("CacheClusters", page, identity));
            }
            tokio::time::sleep(SETTLE_INTERVAL).await;
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    cache_cluster_id: String,
    final_snapshot_identifier: Option<String>,
}

pub struct DeleteCacheCluster;

impl ResourceOperation for DeleteCacheCluster {
    operation!(DeleteCacheCluster, DeleteRequest, Access::Write, CLUSTER);

    fn resources(request: &DeleteRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let snapshot = of_kind(SNAPSHOT, &request.final_snapshot_identifier);
        Ok(of_kind(CLUSTER, [&request.cache_cluster_id]).chain(snapshot).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let (id, snapshot) = (&request.cache_cluster_id, request.final_snapshot_identifier.as_deref());
        ctx.commit(call, || async {
            if let Some(member) = ctx.owning_group(call, id).await? {
                return crate::scaling::remove_replica(ctx, call, member, snapshot).await;
            }
            let StoredCluster { config, servers } = ctx.cluster_in_any_state(call, id).await?;
            let view = ShardView { ctx, scope: &call.scope, config: &config.record, servers: &servers.record };
            let mut cluster = view.cluster(None, false);
            cluster["CacheClusterStatus"] = "deleting".into();
            let (compares, ops) = ctx.delete_cache(call, (CLUSTER, &config, &[servers]), snapshot).await?;
            Ok(Change { compares, ops, response: json!({"CacheCluster": cluster}) })
        })
        .await
    }
}
