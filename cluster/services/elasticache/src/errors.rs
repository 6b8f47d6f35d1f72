//! The errors that several operations return.

use breakwater_aws::AwsError;
use breakwater_cache_contract::servers::MEMBERS_MAX;

pub fn invalid_parameter(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValue", message.into())
}

pub fn invalid_combination(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterCombination", message.into())
}

pub fn unsupported(feature: &str) -> AwsError {
    invalid_combination(format!("{feature} is not supported in this Region."))
}

pub fn not_in_cluster_mode(feature: &str) -> AwsError {
    invalid_combination(format!("{feature} is not supported for replication groups in cluster mode."))
}

pub fn too_many_nodes() -> AwsError {
    AwsError::client("NodeQuotaForClusterExceeded", format!("A cache has at most {MEMBERS_MAX} nodes."))
}
