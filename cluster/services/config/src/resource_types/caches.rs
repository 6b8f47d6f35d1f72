//! The clusters of ElastiCache and DAX. AWS's managed rules report on these types.

use super::sources::{Query, link, query};
use super::{DEFAULT, ResourceType};
use serde_json::json;

const TAGS: Query =
    query("elasticache", "ListTagsForResource", "/TagList/*").with(|cache| json!({"ResourceName": cache.arn}));

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: "AWS::ElastiCache::CacheCluster",
        list: Some(query("elasticache", "DescribeCacheClusters", "/CacheClusters/*")),
        id: "/CacheClusterId",
        arn: "/ARN",
        created: "/CacheClusterCreateTime",
        zone: "/PreferredAvailabilityZone",
        tags: Some(TAGS),
        links: &[
            link("Is contained in ReplicationGroup", "AWS::ElastiCache::ReplicationGroup", "/ReplicationGroupId"),
            link("Is associated with SecurityGroup", "AWS::EC2::SecurityGroup", "/SecurityGroups/*/SecurityGroupId"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::ElastiCache::ReplicationGroup",
        list: Some(query("elasticache", "DescribeReplicationGroups", "/ReplicationGroups/*")),
        id: "/ReplicationGroupId",
        arn: "/ARN",
        created: "/ReplicationGroupCreateTime",
        tags: Some(TAGS),
        links: &[link("Contains CacheCluster", "AWS::ElastiCache::CacheCluster", "/MemberClusters/*")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::DAX::Cluster",
        list: Some(query("dax", "DescribeClusters", "/Clusters/*")),
        id: "/ClusterName",
        arn: "/ClusterArn",
        created: "",
        tags: Some(query("dax", "ListTags", "/Tags/*").with(|cluster| json!({"ResourceName": cluster.arn}))),
        volatile: &["ActiveNodes", "NodeStatus"],
        links: &[link(
            "Is associated with SecurityGroup",
            "AWS::EC2::SecurityGroup",
            "/SecurityGroups/*/SecurityGroupIdentifier",
        )],
        ..DEFAULT
    },
];
