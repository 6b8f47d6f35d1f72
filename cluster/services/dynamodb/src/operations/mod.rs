//! DynamoDB's operations, one a file, and the list from which everything else is derived.

pub mod attribute_names;
mod backups;
mod batch_execute_statement;
mod batch_get_item;
mod batch_write_item;
pub mod conditions;
mod continuous_backups;
pub mod create_table;
mod delete_item;
mod delete_table;
mod describe_contributor_insights;
mod describe_endpoints;
mod describe_kinesis_streaming_destination;
mod describe_limits;
mod describe_table;
mod describe_time_to_live;
pub mod encryption;
pub mod errors;
mod execute_statement;
mod execute_transaction;
mod expressions;
mod get_item;
mod get_resource_policy;
pub mod global_indexes;
mod global_reads;
mod index_updates;
mod legacy;
mod list_tables;
mod list_tags_of_resource;
pub mod new_partitions;
mod partiql;
mod partiql_reads;
mod put_item;
mod query;
pub mod read;
pub mod restore_table_from_backup;
mod restore_table_to_point_in_time;
mod restore_target;
mod scan;
pub mod shapes;
pub mod stream_specification;
mod table_schema;
mod tag_resource;
pub mod throughput;
mod transact_get_items;
mod transact_write_items;
mod untag_resource;
mod update_item;
mod update_table;
mod update_time_to_live;
pub mod validate;
pub mod write;

use crate::node::Context;
use crate::throughput::counted::Counted;
use crate::transfers::{exports, imports};
use breakwater_aws::{Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "dynamodb",
    global: false,
    target_prefix: "DynamoDB_20120810",
    model_namespace: "com.amazonaws.dynamodb.v20120810",
    protocol: Protocol::AwsJson10,
    operations: OPERATIONS,
    missing: MISSING,
};

static OPERATIONS: &[breakwater_aws::OperationEntry<Context>] = &[
    entry::<batch_execute_statement::BatchExecuteStatement>(),
    entry::<Counted<batch_get_item::BatchGetItem>>(),
    entry::<Counted<batch_write_item::BatchWriteItem>>(),
    entry::<backups::CreateBackup>(),
    entry::<create_table::CreateTable>().ignores(&["GlobalTableSettingsReplicationMode"]),
    entry::<backups::DeleteBackup>(),
    entry::<Counted<delete_item::DeleteItem>>(),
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
    entry::<Counted<execute_statement::ExecuteStatement>>(),
    entry::<Counted<execute_transaction::ExecuteTransaction>>(),
    entry::<exports::ExportTableToPointInTime>().refuses(&["IncrementalExportSpecification"], errors::invalid),
    entry::<Counted<get_item::GetItem>>(),
    entry::<get_resource_policy::GetResourcePolicy>(),
    entry::<imports::ImportTable>(),
    entry::<backups::ListBackups>(),
    entry::<exports::ListExports>(),
    entry::<imports::ListImports>(),
    entry::<list_tables::ListTables>(),
    entry::<list_tags_of_resource::ListTagsOfResource>(),
    entry::<Counted<put_item::PutItem>>(),
    entry::<Counted<query::Query>>(),
    entry::<restore_table_from_backup::RestoreTableFromBackup>(),
    entry::<restore_table_to_point_in_time::RestoreTableToPointInTime>(),
    entry::<Counted<scan::Scan>>(),
    entry::<tag_resource::TagResource>(),
    entry::<Counted<transact_get_items::TransactGetItems>>(),
    entry::<Counted<transact_write_items::TransactWriteItems>>(),
    entry::<untag_resource::UntagResource>(),
    entry::<continuous_backups::UpdateContinuousBackups>(),
    entry::<Counted<update_item::UpdateItem>>(),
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
            Some(model) => breakwater_aws::coverage::compare(&super::SERVICE, &model).unwrap(),
            None => println!("skipped: no botocore on this machine"),
        }
    }
}
