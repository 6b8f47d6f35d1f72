//! The description of the service and of its kinds of resources.

use crate::record::ClusterConfig;
use breakwater_aws::{Arn, AwsError};
use breakwater_resources::{Api, Paging, ResourceKind, Tagging, name_in};

const NAME_CHARS_MAX: usize = 20;

pub const API: Api = Api {
    invalid,
    conflict: || AwsError::new("InternalFailure", 500, "The resource was modified concurrently. Retry the request."),
    tagging: Tagging {
        list: "ListTags",
        returns_tags: true,
        too_many_code: Some("TagQuotaPerResourceExceeded"),
        ..Tagging::DEFAULT
    },
    paging: Paging { size_min: 20, ..Paging::DEFAULT },
    ..Api::new("dax")
};

/// AWS calls the resource type `application`, but its ARNs have `cache`.
pub const CLUSTER: ResourceKind = ResourceKind {
    canonical_name: |name| name_in(name).to_lowercase(),
    key_prefix: |_, scope| format!("{}/dax/cluster/", scope.key_prefix()).into_bytes(),
    format_arn: |_, scope, name| Arn::new(scope, "dax", &format!("cache/{name}")),
    not_found: |name| AwsError::client("ClusterNotFoundFault", format!("Cluster {name} not found.")),
    already_exists: |name| AwsError::client("ClusterAlreadyExistsFault", format!("Cluster {name} already exists.")),
    ..ResourceKind::tagged::<ClusterConfig>(&API, "application")
};

pub const PARAMETER_GROUP: ResourceKind = ResourceKind {
    canonical_name: str::to_lowercase,
    not_found: |name| AwsError::client("ParameterGroupNotFoundFault", format!("Parameter group {name} not found.")),
    already_exists: |name| AwsError::client("ParameterGroupAlreadyExistsFault", format!("{name} already exists.")),
    ..ResourceKind::untagged(&API, "parameter-group")
};

pub const SUBNET_GROUP: ResourceKind = ResourceKind {
    canonical_name: str::to_lowercase,
    not_found: |name| AwsError::client("SubnetGroupNotFoundFault", format!("Subnet group {name} not found.")),
    already_exists: |name| AwsError::client("SubnetGroupAlreadyExistsFault", format!("{name} already exists.")),
    ..ResourceKind::untagged(&API, "subnet-group")
};

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValueException", message.into())
}

/// Returns the name of a new cluster or group in lower case.
pub fn validate_name(name: &str) -> Result<String, AwsError> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && !name.ends_with('-')
        && !name.contains("--")
        && name.len() <= NAME_CHARS_MAX;
    match is_valid {
        true => Ok(name.to_lowercase()),
        false => Err(invalid(format!(
            "Invalid name {name}: a name has 1 to {NAME_CHARS_MAX} letters, digits and hyphens, begins with a letter, and \
             must not end with a hyphen or contain two consecutive hyphens."
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_rules_of_dax() {
        assert_eq!(validate_name("Orders-1").unwrap(), "orders-1");
        for bad in ["", "1a", "a-", "a--b", "a_b", "a23456789012345678901"] {
            assert!(validate_name(bad).is_err(), "{bad}");
        }
    }
}
