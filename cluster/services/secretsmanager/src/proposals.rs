//! The secret that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, key_arn, name, text};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub fn secret(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["Name"]);
    let mut secret = json!({"Name": name, "ARN": scope.arn("secretsmanager", &format!("secret:{name}"))});
    secret.copy(properties, &["Description"]);
    if text(&properties["KmsKeyId"]).is_some() {
        secret["KmsKeyId"] = key_arn(scope, &properties["KmsKeyId"], "secretsmanager");
    }
    Proposed::new("AWS::SecretsManager::Secret", secret)
}
