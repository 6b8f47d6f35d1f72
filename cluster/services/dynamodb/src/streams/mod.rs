//! DynamoDB Streams, which clients see as a separate service. It reads the feeds of table partitions
//! ([`crate::partition::feed`]).

mod describe_stream;
mod get_records;
mod get_shard_iterator;
mod lineage;
mod list_streams;
mod shard;

use crate::node::Context;
use breakwater_aws::{Protocol, Service, entry};

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "dynamodb",
    global: false,
    target_prefix: "DynamoDBStreams_20120810",
    model_namespace: "com.amazonaws.dynamodb.v20120810",
    protocol: Protocol::AwsJson10,
    operations: OPERATIONS,
    missing: &[],
};

const OPERATIONS: &[breakwater_aws::OperationEntry<Context>] = &[
    entry::<describe_stream::DescribeStream>(),
    entry::<get_records::GetRecords>(),
    entry::<get_shard_iterator::GetShardIterator>(),
    entry::<list_streams::ListStreams>(),
];

#[cfg(test)]
mod tests {
    #[test]
    fn every_operation_of_awss_model_is_done() {
        match breakwater_aws::coverage::botocore_operations("dynamodbstreams") {
            Some(model) => breakwater_aws::coverage::compare(&super::SERVICE, &model).unwrap(),
            None => println!("skipped: no botocore on this machine"),
        }
    }
}
