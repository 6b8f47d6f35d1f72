//! The caches that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use super::clusters::defaults;
use crate::admission::{CLUSTER_TYPE, GROUP_TYPE};
use crate::describe::CLUSTER_MODE_SUFFIX;
use crate::kinds::{CLUSTER, GROUP};
use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, elements, is_true, key_arn, name, text};
use breakwater_types::Scope;
use serde_json::{Value, json};

const SHARED: &[&str] =
    &["AutoMinorVersionUpgrade", "Engine", "SnapshotRetentionLimit", "SnapshotWindow", "TransitEncryptionEnabled"];

/// Adds the members that groups and clusters share, and these others. Each is a property, or its default in a stack.
fn with_settings(mut cache: Value, properties: &Value, others: &[&str]) -> Value {
    cache["AtRestEncryptionEnabled"] = is_true(&properties["AtRestEncryptionEnabled"]).into();
    cache["AuthTokenEnabled"] = text(&properties["AuthToken"]).is_some().into();
    let names = [SHARED, others, &["CacheNodeType"]].concat();
    cache.copy(&properties.as_object().map_or(Value::Null, defaults), &names);
    cache.copy(properties, &names);
    cache
}

pub fn cluster(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["ClusterName"]).to_lowercase();
    let groups = elements(&properties["VpcSecurityGroupIds"]).iter();
    let cluster = json!({
        "CacheClusterId": name, "ARN": CLUSTER.arn(scope, &name).to_string(), "CacheClusterStatus": "available",
        "SecurityGroups": Value::from_iter(groups.map(|id| json!({"SecurityGroupId": id, "Status": "active"}))),
        "NumCacheNodes": 1,
    });
    let others = ["CacheSubnetGroupName", "EngineVersion", "NumCacheNodes", "PreferredMaintenanceWindow"];
    let mut cluster = with_settings(cluster, properties, &others);
    cluster.set("CacheSubnetGroupName", &text(&properties["CacheSubnetGroupName"]).map(str::to_lowercase).into());
    if let Some(group) = text(&properties["CacheParameterGroupName"]) {
        cluster["CacheParameterGroup"] = json!({"CacheParameterGroupName": group.to_lowercase()});
    }
    Proposed::new(CLUSTER_TYPE, cluster)
}

pub fn group(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["ReplicationGroupId"]).to_lowercase();
    let group = json!({"ReplicationGroupId": name, "ARN": GROUP.arn(scope, &name).to_string(), "Status": "available",
        "MemberClusters": [format!("{name}-001")]});
    let mut group = with_settings(group, properties, &["ClusterMode", "UserGroupIds"]);
    let has_cluster_mode = group["ClusterMode"] == "enabled"
        || text(&properties["CacheParameterGroupName"]).is_some_and(|name| name.ends_with(CLUSTER_MODE_SUFFIX));
    let switch = |is_on: bool| Value::from(if is_on { "enabled" } else { "disabled" });
    group["ClusterEnabled"] = has_cluster_mode.into();
    group["ClusterMode"] = switch(has_cluster_mode);
    group["AutomaticFailover"] = switch(properties.get("AutomaticFailoverEnabled").map_or(has_cluster_mode, is_true));
    group["MultiAZ"] = switch(is_true(&properties["MultiAZEnabled"]));
    group.set("Description", &properties["ReplicationGroupDescription"]);
    if text(&properties["KmsKeyId"]).is_some() {
        group["KmsKeyId"] = key_arn(scope, &properties["KmsKeyId"], "elasticache");
    }
    Proposed::new(GROUP_TYPE, group)
}
