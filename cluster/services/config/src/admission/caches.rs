//! The calls that create or change ElastiCache's replication groups and cache clusters.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, change_cache_cluster, change_replication_group};
use crate::proactive::resource::{CACHE_CLUSTER, REPLICATION_GROUP, Resource, text};
use breakwater_resources::name_in;

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("AddTagsToResource", |request| Box::pin(retag(request))),
    ("CreateCacheCluster", |request| Box::pin(create_cluster(request))),
    ("CreateReplicationGroup", |request| Box::pin(create_group(request))),
    ("ModifyCacheCluster", |request| Box::pin(modify_cluster(request))),
    ("ModifyReplicationGroup", |request| Box::pin(modify_group(request))),
    ("RemoveTagsFromResource", |request| Box::pin(retag(request))),
];

/// Takes a name or an ARN. It lists all caches, because a request for one waits until that is available.
async fn describe(request: &Request<'_>, kind: &'static str, name: &str) -> Result<Resource, Undetermined> {
    let (operation, list, id_member) = match kind {
        REPLICATION_GROUP => ("DescribeReplicationGroups", "ReplicationGroups", "ReplicationGroupId"),
        _ => ("DescribeCacheClusters", "CacheClusters", "CacheClusterId"),
    };
    let (all, name) = (request.list(operation, json!({}), (list, "Marker")).await?, name_in(name).to_lowercase());
    let description = all.into_iter().find(|cache| cache[id_member] == name).ok_or(Undetermined::Missing)?;
    let tags = request.get("ListTagsForResource", json!({"ResourceName": description["ARN"]}), "").await?;
    Ok(Resource::new(kind, description).with_tags(&tags["TagList"]))
}

/// Returns a group and its first member. All members have the group's settings and tags.
async fn describe_group(request: &Request<'_>, name: &str) -> Result<[Resource; 2], Undetermined> {
    let group = describe(request, REPLICATION_GROUP, name).await?;
    let member = text(&group.description["MemberClusters"][0]).unwrap_or_default();
    let member = describe(request, CACHE_CLUSTER, member).await?;
    Ok([group, member])
}

async fn create_cluster(request: &Request<'_>) -> Proposal {
    let name = request.text("CacheClusterId");
    Ok(vec![Transition::creation(new_resources::cache_cluster(request.scope(), name, "memcached", request.input))])
}

async fn create_group(request: &Request<'_>) -> Proposal {
    Ok(new_resources::replication_group(request.scope(), request.input).map(Transition::creation).into())
}

async fn modify_cluster(request: &Request<'_>) -> Proposal {
    let cluster = describe(request, CACHE_CLUSTER, request.text("CacheClusterId")).await?;
    Ok(vec![Transition::change(cluster, |cluster| change_cache_cluster(cluster, request.input))])
}

async fn modify_group(request: &Request<'_>) -> Proposal {
    let [group, member] = describe_group(request, request.text("ReplicationGroupId")).await?;
    Ok(vec![
        Transition::change(group, |group| change_replication_group(group, request.input)),
        Transition::change(member, |member| change_cache_cluster(member, request.input)),
    ])
}

async fn retag(request: &Request<'_>) -> Proposal {
    let arn = request.tagged_arn();
    let resources: Vec<Resource> = match type_in(arn) {
        "replicationgroup" => describe_group(request, arn).await?.into(),
        "cluster" => {
            let cluster = describe(request, CACHE_CLUSTER, arn).await?;
            match text(&cluster.description["ReplicationGroupId"]) {
                Some(group) => describe_group(request, group).await?.into(),
                None => vec![cluster],
            }
        }
        _ => Vec::new(),
    };
    let change = |resource| Transition::change(resource, |resource| request.retag(&mut resource.tags));
    Ok(resources.into_iter().map(change).collect())
}
