//! The rules about ElastiCache and DAX.

use super::table::*;

const CLUSTER: &[&str] = &["AWS::ElastiCache::CacheCluster"];
const DAX: &[&str] = &["AWS::DAX::Cluster"];
const GROUP: &[&str] = &["AWS::ElastiCache::ReplicationGroup"];

const IS_REDIS: Test = Not(&Is("/engine", "memcached"));
/// A member of a replication group has the group's settings, so only the group is evaluated.
const IS_GROUP_OR_STANDALONE: Test = Not(&All(&[Has("/cacheClusterId"), Has("/replicationGroupId")]));

pub(super) static RULES: &[ManagedRule] = &[
    rule(
        "DAX_ENCRYPTION_ENABLED",
        DAX,
        IsOneOf("/sSEDescription/status", &["ENABLED", "ENABLING"]),
        "The cluster isn't encrypted at rest.",
    )
    .periodic(),
    rule(
        "DAX_TLS_ENDPOINT_ENCRYPTION",
        DAX,
        Is("/clusterEndpointEncryptionType", "TLS"),
        "The cluster's endpoint doesn't use TLS.",
    )
    .periodic(),
    rule(
        "ELASTICACHE_AUTO_MINOR_VERSION_UPGRADE_CHECK",
        CLUSTER,
        Is("/autoMinorVersionUpgrade", "true"),
        "Automatic minor version upgrades are disabled.",
    )
    .when(IS_REDIS)
    .periodic(),
    rule(
        "ELASTICACHE_REDIS_CLUSTER_AUTOMATIC_BACKUP_CHECK",
        &["AWS::ElastiCache::CacheCluster", "AWS::ElastiCache::ReplicationGroup"],
        All(&[Not(&Is("/snapshotRetentionLimit", "0")), AtLeast("/snapshotRetentionLimit", "snapshotRetentionPeriod")]),
        "Automatic snapshots are disabled, or aren't retained long enough.",
    )
    .when(All(&[IS_REDIS, IS_GROUP_OR_STANDALONE]))
    .takes(&[number("snapshotRetentionPeriod").or("15")])
    .periodic(),
    rule(
        "ELASTICACHE_REPL_GRP_AUTO_FAILOVER_ENABLED",
        GROUP,
        Is("/automaticFailover", "enabled"),
        "Automatic failover is disabled.",
    )
    .periodic(),
    rule(
        "ELASTICACHE_REPL_GRP_ENCRYPTED_AT_REST",
        GROUP,
        Is("/atRestEncryptionEnabled", "true"),
        "The replication group isn't encrypted at rest.",
    )
    .and(KeyListed("/kmsKeyId", "approvedKMSKeyIds"), "The replication group's KMS key isn't one of the approved keys.")
    .takes(&[text("approvedKMSKeyIds")])
    .periodic(),
    rule(
        "ELASTICACHE_REPL_GRP_ENCRYPTED_IN_TRANSIT",
        GROUP,
        Is("/transitEncryptionEnabled", "true"),
        "The replication group doesn't use TLS.",
    )
    .periodic(),
    rule(
        "ELASTICACHE_SUBNET_GROUP_CHECK",
        CLUSTER,
        All(&[Has("/cacheSubnetGroupName"), Not(&Is("/cacheSubnetGroupName", "default"))]),
        "The cluster is in the default subnet group.",
    )
    .periodic(),
];
