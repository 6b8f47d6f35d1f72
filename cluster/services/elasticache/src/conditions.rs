//! ElastiCache's own condition keys, as listed in AWS's Service Authorization Reference.

use breakwater_aws::ConditionKeys;

pub const AT_REST_ENCRYPTION: &str = "elasticache:AtRestEncryptionEnabled";
pub const AUTH_TOKEN: &str = "elasticache:AuthTokenEnabled";
pub const AUTOMATIC_FAILOVER: &str = "elasticache:AutomaticFailoverEnabled";
pub const CLUSTER_MODE: &str = "elasticache:ClusterModeEnabled";
pub const ENGINE_TYPE: &str = "elasticache:EngineType";
pub const ENGINE_VERSION: &str = "elasticache:EngineVersion";
pub const KMS_KEY: &str = "elasticache:KmsKeyId";
pub const MULTI_AZ: &str = "elasticache:MultiAZEnabled";
pub const NODE_GROUPS: &str = "elasticache:NumNodeGroups";
pub const NODE_TYPE: &str = "elasticache:CacheNodeType";
pub const PARAMETER_GROUP_NAME: &str = "elasticache:CacheParameterGroupName";
pub const REPLICAS: &str = "elasticache:ReplicasPerNodeGroup";
pub const SNAPSHOT_RETENTION: &str = "elasticache:SnapshotRetentionLimit";
pub const TRANSIT_ENCRYPTION: &str = "elasticache:TransitEncryptionEnabled";
pub const USER_AUTHENTICATION: &str = "elasticache:UserAuthenticationMode";

/// Sets a key if the request has a value for it.
pub fn set(keys: &mut ConditionKeys, key: &'static str, value: Option<impl ToString>) {
    if let Some(value) = value {
        keys.set(key, value.to_string());
    }
}
