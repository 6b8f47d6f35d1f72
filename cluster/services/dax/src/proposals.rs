//! The cluster that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, is_true, name};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub fn cluster(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["ClusterName"]);
    let status = if is_true(&properties["SSESpecification"]["SSEEnabled"]) { "ENABLED" } else { "DISABLED" };
    let mut cluster = json!({"ClusterName": name, "ClusterArn": scope.arn("dax", &format!("cache/{name}")),
        "Status": "available", "SSEDescription": {"Status": status}, "ClusterEndpointEncryptionType": "NONE"});
    cluster.copy(properties, &["ClusterEndpointEncryptionType", "Description", "NodeType"]);
    Proposed::new("AWS::DAX::Cluster", cluster)
}
