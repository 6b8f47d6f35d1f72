//! DynamoDB's operations on tables and backups, and the list of all operations.

pub mod admission;
mod backups;
mod continuous_backups;
pub mod create_table;
mod delete_table;
mod describe_contributor_insights;
mod describe_endpoints;
mod describe_kinesis_streaming_destination;
mod describe_limits;
mod describe_table;
mod describe_time_to_live;
mod get_resource_policy;
mod index_updates;
mod list_tables;
mod list_tags_of_resource;
pub mod restore_table_from_backup;
mod restore_table_to_point_in_time;
mod restore_target;
mod tag_resource;
mod untag_resource;
mod update_table;
mod update_time_to_live;

use crate::transfers::{exports, imports};
use breakwater_aws::{Protocol, Service, entry};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::{errors, on_items};
use std::sync::OnceLock;

pub fn service() -> &'static Service<Context> {
    static SERVICE: OnceLock<Service<Context>> = OnceLock::new();
    SERVICE.get_or_init(|| Service {
        name: "dynamodb",
        global: false,
        target_prefix: "DynamoDB_20120810",
        model_namespace: "com.amazonaws.dynamodb.v20120810",
        protocol: Protocol::AwsJson10,
        operations: [on_items(), ON_TABLES].concat().leak(),
        missing: MISSING,
    })
}

const ON_TABLES: &[breakwater_aws::OperationEntry<Context>] = &[
    entry::<backups::CreateBackup>(),
    entry::<create_table::CreateTable>().ignores(&["GlobalTableSettingsReplicationMode"]),
    entry::<backups::DeleteBackup>(),
    entry::<delete_table::DeleteTable>(),
    entry::<backups::DescribeBackup>(),
    entry::<continuous_backups::DescribeContinuousBackups>(),
    entry::<describe_contributor_insights::DescribeContributorInsights>(),
    entry::<describe_endpoints::DescribeEndpoints>(),
    entry::<exports::DescribeExport>(),
    entry::<imports::DescribeImport>(),
    entry::<describe_kinesis_streaming_destination::DescribeKinesisStreamingDestination>(),
    entry::<describe_limits::DescribeLimits>(),
    entry::<describe_table::DescribeTable>(),
    entry::<describe_time_to_live::DescribeTimeToLive>(),
    entry::<exports::ExportTableToPointInTime>().refuses(&["IncrementalExportSpecification"], errors::invalid),
    entry::<get_resource_policy::GetResourcePolicy>(),
    entry::<imports::ImportTable>(),
    entry::<backups::ListBackups>(),
    entry::<exports::ListExports>(),
    entry::<imports::ListImports>(),
    entry::<list_tables::ListTables>(),
    entry::<list_tags_of_resource::ListTagsOfResource>(),
    entry::<restore_table_from_backup::RestoreTableFromBackup>(),
    entry::<restore_table_to_point_in_time::RestoreTableToPointInTime>(),
    entry::<tag_resource::TagResource>(),
    entry::<untag_resource::UntagResource>(),
    entry::<continuous_backups::UpdateContinuousBackups>(),
    entry::<update_table::UpdateTable>(),
    entry::<update_time_to_live::UpdateTimeToLive>(),
];

/// What AWS has and we lack. This list may only shrink.
const MISSING: &[&str] = &[
    "CreateGlobalTable",
    "DeleteResourcePolicy",
    "DescribeGlobalTable",
    "DescribeGlobalTableSettings",
    "DescribeTableReplicaAutoScaling",
    "DisableKinesisStreamingDestination",
    "EnableKinesisStreamingDestination",
    "ListContributorInsights",
    "ListGlobalTables",
    "PutResourcePolicy",
    "UpdateContributorInsights",
    "UpdateGlobalTable",
    "UpdateGlobalTableSettings",
    "UpdateKinesisStreamingDestination",
    "UpdateTableReplicaAutoScaling",
];

#[cfg(test)]
mod tests {
    #[test]
    fn every_operation_of_awss_model_is_done_or_named_as_missing() {
        match breakwater_aws::coverage::botocore_operations("dynamodb") {
            Some(model) => breakwater_aws::coverage::compare(super::service(), &model).unwrap(),
            None => println!("skipped: no botocore on this machine"),
        }
    }
}
