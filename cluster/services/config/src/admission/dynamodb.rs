//! The calls that create or change tables. Data nodes relay each of them to a control node.

use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources::{self, change_table, set_recovery};
use crate::proactive::resource::{Resource, TABLE, elements, text};

pub const OPERATIONS: &[(&str, Propose)] = &[
    ("CreateTable", |request| Box::pin(create(request))),
    ("ImportTable", |request| Box::pin(import(request))),
    ("RestoreTableFromBackup", |request| Box::pin(restore_backup(request))),
    ("RestoreTableToPointInTime", |request| Box::pin(restore_to_time(request))),
    ("TagResource", |request| Box::pin(retag(request))),
    ("UntagResource", |request| Box::pin(retag(request))),
    ("UpdateContinuousBackups", |request| Box::pin(update_recovery(request))),
    ("UpdateTable", |request| Box::pin(update(request))),
];

const RECOVERY: Deferred = Deferred { rules: &["DYNAMODB_PITR_ENABLED"], names: &["supplementaryConfiguration"] };
/// What CreateTable can set, but restores and imports can't.
const NOT_RESTORED: Deferred = Deferred {
    rules: &["DYNAMODB_TABLE_DELETION_PROTECTION_ENABLED", "REQUIRED_TAGS"],
    names: &["deletionProtectionEnabled", "streamSpecification", "tags"],
};

/// Takes a name or an ARN.
async fn describe(request: &Request<'_>, table: &str) -> Result<Resource, Undetermined> {
    let description = request.get("DescribeTable", json!({"TableName": table}), "/Table").await?;
    let input = json!({"ResourceArn": description["TableArn"]});
    let tags = request.list("ListTagsOfResource", input, ("Tags", "NextToken")).await?;
    let backups = request.get("DescribeContinuousBackups", json!({"TableName": table}), "").await?;
    let mut table = Resource::new(TABLE, description).with_tags(&tags.into());
    table.settings.insert("DescribeContinuousBackups", backups);
    Ok(table)
}

async fn create(request: &Request<'_>) -> Proposal {
    Ok(vec![Transition::creation(new_resources::table(request.scope(), request.input)).deferring(&[RECOVERY])])
}

async fn import(request: &Request<'_>) -> Proposal {
    let table = new_resources::table(request.scope(), &request.input["TableCreationParameters"]);
    Ok(vec![Transition::creation(table).deferring(&[RECOVERY, NOT_RESTORED])])
}

/// `source` has the members of a table's description.
fn restore(request: &Request<'_>, source: &Value) -> Vec<Transition> {
    let (scope, input) = (request.scope(), request.input);
    let mut table = new_resources::table(scope, &json!({"TableName": input["TargetTableName"]}));
    let inherited = ["AttributeDefinitions", "BillingModeSummary", "KeySchema", "ProvisionedThroughput"];
    table.copy(source, &inherited);
    table.copy(source, &["GlobalSecondaryIndexes", "LocalSecondaryIndexes", "SSEDescription", "TableClassSummary"]);
    table.set("GlobalSecondaryIndexes", &input["GlobalSecondaryIndexOverride"]);
    table.set("LocalSecondaryIndexes", &input["LocalSecondaryIndexOverride"]);
    let members = ["BillingMode", "OnDemandThroughput", "ProvisionedThroughput", "SSESpecification"];
    let overrides = members.into_iter().map(|member| (member, input[format!("{member}Override")].clone()));
    change_table(scope, &mut table, &overrides.collect());
    vec![Transition::creation(table).deferring(&[RECOVERY, NOT_RESTORED])]
}

async fn restore_backup(request: &Request<'_>) -> Proposal {
    let input = json!({"BackupArn": request.text("BackupArn")});
    let backup = request.get("DescribeBackup", input, "/BackupDescription").await?;
    let (details, features) = (&backup["SourceTableDetails"], &backup["SourceTableFeatureDetails"]);
    let mut source = Resource::new(TABLE, json!({"BillingModeSummary": {"BillingMode": details["BillingMode"]}}));
    source.copy(details, &["KeySchema", "ProvisionedThroughput"]);
    source.copy(features, &["GlobalSecondaryIndexes", "LocalSecondaryIndexes", "SSEDescription"]);
    Ok(restore(request, &source.description))
}

async fn restore_to_time(request: &Request<'_>) -> Proposal {
    let source = text(&request.input["SourceTableArn"]).unwrap_or(request.text("SourceTableName"));
    Ok(restore(request, &describe(request, source).await?.description))
}

async fn update(request: &Request<'_>) -> Proposal {
    let change = |table: &mut Resource| {
        change_table(request.scope(), table, request.input);
        for update in elements(&request.input["GlobalSecondaryIndexUpdates"]) {
            let mut indexes = elements(&table.description["GlobalSecondaryIndexes"]).to_vec();
            indexes.retain(|index| index["IndexName"] != update["Delete"]["IndexName"]);
            indexes.extend(update.get("Create").cloned());
            table.set("GlobalSecondaryIndexes", &indexes.into());
        }
    };
    Ok(vec![Transition::change(describe(request, request.text("TableName")).await?, change)])
}

async fn update_recovery(request: &Request<'_>) -> Proposal {
    let table = describe(request, request.text("TableName")).await?;
    let specification = &request.input["PointInTimeRecoverySpecification"];
    Ok(vec![Transition::change(table, |table| set_recovery(table, specification))])
}

async fn retag(request: &Request<'_>) -> Proposal {
    let table = describe(request, request.text("ResourceArn")).await?;
    Ok(vec![Transition::change(table, |table| request.retag(&mut table.tags))])
}
