//! The table that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use super::table::RECOVERY_DAYS_DEFAULT;
use crate::operations::admission::TABLE_TYPE;
use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{Overlay, is_true, key_arn, name, text};
use breakwater_types::Scope;
use serde_json::{Value, json};

/// A table's record needs a valid key schema, which the properties need not have.
pub fn table(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["TableName"]);
    let mut table = json!({
        "TableName": name, "TableArn": scope.arn("dynamodb", &format!("table/{name}")), "TableStatus": "ACTIVE",
        "DeletionProtectionEnabled": false, "ProvisionedThroughput": {"ReadCapacityUnits": 0, "WriteCapacityUnits": 0},
    });
    table.copy(properties, &["AttributeDefinitions", "GlobalSecondaryIndexes", "KeySchema", "LocalSecondaryIndexes"]);
    table.copy(properties, &["DeletionProtectionEnabled", "OnDemandThroughput", "WarmThroughput"]);
    if properties["BillingMode"] != "PAY_PER_REQUEST" {
        table["ProvisionedThroughput"].overlay(&properties["ProvisionedThroughput"]);
    }
    for member in ["BillingMode", "TableClass"] {
        table.set(&format!("{member}Summary"), &text(&properties[member]).map(|value| json!({member: value})).into());
    }
    if let Some(view) = properties["StreamSpecification"].get("StreamViewType") {
        table["StreamSpecification"] = json!({"StreamEnabled": true, "StreamViewType": view});
    }
    if is_true(&properties["SSESpecification"]["SSEEnabled"]) {
        let key = key_arn(scope, &properties["SSESpecification"]["KMSMasterKeyId"], "dynamodb");
        table["SSEDescription"] = json!({"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key});
    }
    let specification = &properties["PointInTimeRecoverySpecification"];
    let mut recovery = match is_true(&specification["PointInTimeRecoveryEnabled"]) {
        true => json!({"PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": RECOVERY_DAYS_DEFAULT}),
        false => json!({"PointInTimeRecoveryStatus": "DISABLED"}),
    };
    recovery.overlay(specification);
    let backups = json!({"ContinuousBackupsStatus": "ENABLED", "PointInTimeRecoveryDescription": recovery});
    let settings = [("DescribeContinuousBackups", json!({"ContinuousBackupsDescription": backups}))];
    Proposed { settings: settings.into(), ..Proposed::new(TABLE_TYPE, table) }
}
