//! CreateCacheCluster, DescribeCacheClusters, DeleteCacheCluster: clusters of memcached, single Redis servers, and members of groups.

use crate::deletion::Leaving;
use crate::groups::{NEWS_EVERY, NEWS_MAX};
use crate::prelude::*;
use crate::request::{New, Wish, cache_name, create};
use crate::shapes::{Shown, too_many};
use breakwater_cache_contract::servers::MEMBERS_MAX;
use tokio::time::Instant;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cache_cluster_id: String,
    replication_group_id: Option<String>,
    num_cache_nodes: Option<usize>,
    preferred_availability_zone: Option<String>,
    #[serde(default)]
    preferred_availability_zones: Vec<String>,
    #[serde(flatten)]
    wish: Wish,
}

pub struct CreateCacheCluster;

impl OnResource for CreateCacheCluster {
    on_resource!(CreateCacheCluster, CreateRequest, Access::Write, CLUSTER);

    fn named(request: &CreateRequest) -> &str {
        &request.cache_cluster_id
    }

    fn makes(request: &CreateRequest) -> Option<(Kind, &str)> {
        request.wish.snapshot()
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.wish.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        if request.replication_group_id.is_some() {
            return Err(invalid_combination("Use IncreaseReplicaCount to add a replica to a replication group."));
        }
        let name = cache_name("CacheClusterId", &request.cache_cluster_id)?;
        let engine = request.wish.engine(Engine::Memcached)?;
        let count = request.num_cache_nodes.unwrap_or(1);
        if engine == Engine::Redis && count != 1 {
            return Err(invalid_parameter(
                "Cannot create a Redis cluster with a NumCacheNodes parameter greater than 1.",
            ));
        }
        if !(1..=MEMBERS_MAX).contains(&count) {
            return Err(too_many());
        }
        let zones = match request.preferred_availability_zone.filter(|zone| zone != "Multiple") {
            Some(zone) => vec![zone; count],
            None => request.preferred_availability_zones,
        };
        let new = New {
            name,
            description: String::new(),
            is_replication_group: false,
            automatic_failover: false,
            is_multi_az: false,
            count,
            zones,
            shards: vec![],
        };
        let (set, servers) = request.wish.cache(ctx, call, (CLUSTER, engine), new).await?;
        let exists =
            || AwsError::client("CacheClusterAlreadyExists", format!("Cache cluster {} already exists.", set.name));
        let shown = |servers: &[CacheRecord]| {
            let one = |servers| Shown { ctx, scope: &call.scope, set: &set, servers }.cluster(None, false);
            json!({"CacheCluster": servers.first().map(one)})
        };
        create(ctx, call, (Cluster(set.clone()), &set), servers, exists, shown).await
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

impl OnResource for DescribeCacheClusters {
    on_resource!(DescribeCacheClusters, DescribeRequest, Access::List, CLUSTER);

    fn named(request: &DescribeRequest) -> &str {
        request.cache_cluster_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let until = Instant::now() + NEWS_MAX;
        let with_nodes = request.show_cache_node_info == Some(true);
        loop {
            ctx.hosts.look().await;
            let mut shown = Vec::new();
            for (kind, set, servers) in ctx.all(call).await? {
                let one = Shown { ctx, scope: &call.scope, set: &set, servers: &servers };
                let describe = |member: Option<&Member>| {
                    let cluster = one.cluster(member, with_nodes);
                    (one.is_settling(&cluster["CacheClusterStatus"]), cluster)
                };
                if kind == CLUSTER {
                    shown.push((set.name.clone(), describe(None)));
                } else if request.show_cache_clusters_not_in_replication_groups != Some(true) {
                    let members = servers.members.iter();
                    shown.extend(members.map(|m| (servers.member_name(m.n), describe(Some(m)))));
                }
            }
            if let Some(named) = &request.cache_cluster_id {
                let name = name_of(named);
                shown.retain(|(known, _)| *known == name);
                if shown.is_empty() {
                    return Err((CLUSTER.not_found)(named));
                }
            }
            let is_settling = matches!(&shown[..], [(_, (true, _))]);
            if !is_settling || Instant::now() > until {
                let shown = shown.into_iter().map(|(name, (_, cluster))| (name, cluster)).collect();
                let page = page(shown, request.max_records, request.marker.as_deref())?;
                return Ok(paged("CacheClusters", page.items, page.next));
            }
            tokio::time::sleep(NEWS_EVERY).await;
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

impl OnResource for DeleteCacheCluster {
    on_resource!(DeleteCacheCluster, DeleteRequest, Access::Write, CLUSTER);

    fn makes(request: &DeleteRequest) -> Option<(Kind, &str)> {
        Some((SNAPSHOT, request.final_snapshot_identifier.as_deref()?))
    }

    fn named(request: &DeleteRequest) -> &str {
        &request.cache_cluster_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let named = &request.cache_cluster_id;
        if ctx.resource::<Cluster>(call, named).await?.is_none() && ctx.named_by_member(call, named).await?.is_some() {
            return crate::scaling::remove(ctx, call, named).await;
        }
        ctx.commit(call, || async {
            let Set { set, servers } =
                ctx.cluster_to_delete(call, named, request.final_snapshot_identifier.is_some()).await?;
            let one = Shown { ctx, scope: &call.scope, set: &set.record.0, servers: &servers.record };
            let mut gone = one.cluster(None, false);
            gone["CacheClusterStatus"] = "deleting".into();
            let leaving = Leaving { kind: CLUSTER, set: &set.record.0, shards: &[servers], delete: set.delete() };
            let (mut compares, ops) = ctx.leaves(call, leaving, request.final_snapshot_identifier.as_deref()).await?;
            compares.push(set.unchanged());
            Ok(Change { compares, ops, response: json!({"CacheCluster": gone}) })
        })
        .await
    }
}
