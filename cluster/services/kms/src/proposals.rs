//! The key that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, is_true};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub fn key(scope: &Scope, properties: &Value) -> Proposed {
    let mut key = json!({"KeyId": "unnamed", "Arn": scope.arn("kms", "key/unnamed"), "KeyManager": "CUSTOMER",
        "KeyState": "Enabled", "Enabled": true, "KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT",
        "Origin": "AWS_KMS", "MultiRegion": false});
    key.copy(properties, &["Description", "Enabled", "KeySpec", "KeyUsage", "MultiRegion", "Origin"]);
    let rotation = json!({"KeyRotationEnabled": is_true(&properties["EnableKeyRotation"])});
    Proposed { settings: [("GetKeyRotationStatus", rotation)].into(), ..Proposed::new("AWS::KMS::Key", key) }
}
