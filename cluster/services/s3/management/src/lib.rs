//! What manages S3: its list of operations, its tasks and its resource types. It is compiled without optimization.
//!
//! All operations are defined in `breakwater_s3`, beside the settings that they change. They are generic or async, so each
//! is compiled where it is listed: those that put, get, list and delete objects there, and the others here.

mod account_cleanup;
mod resource_types;
mod start;
mod tasks;

pub use resource_types::DESCRIPTION;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use breakwater_s3::on_bucket::bucket_entry;
use breakwater_s3::{
    Context, account, acl, archive, buckets, cors, logging, multipart, notifications, object_lock, objects,
    replication, settings, website,
};
use std::sync::LazyLock;

pub fn service() -> &'static Service<Context> {
    static OPERATIONS: LazyLock<Vec<OperationEntry<Context>>> = LazyLock::new(|| {
        let mut all = [OTHER_OPERATIONS, breakwater_s3::object_operations()].concat();
        all.sort_by_key(|operation| operation.name);
        all
    });
    static SERVICE: LazyLock<Service<Context>> = LazyLock::new(|| Service {
        name: "s3",
        global: false,
        target_prefix: "",
        model_namespace: "",
        protocol: Protocol::Model("s3"),
        operations: &OPERATIONS,
        missing: &[],
    });
    &SERVICE
}

const OTHER_OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<buckets::create::CreateBucket>(),
    bucket_entry::<buckets::DeleteBucket>(),
    bucket_entry::<cors::DeleteBucketCors>(),
    bucket_entry::<settings::DeleteBucketEncryption>(),
    bucket_entry::<settings::DeleteBucketLifecycle>(),
    bucket_entry::<acl::operations::DeleteBucketOwnershipControls>(),
    bucket_entry::<settings::DeleteBucketPolicy>(),
    bucket_entry::<replication::DeleteBucketReplication>(),
    bucket_entry::<settings::DeleteBucketTagging>(),
    bucket_entry::<website::DeleteBucketWebsite>(),
    bucket_entry::<objects::tags::DeleteObjectTagging>(),
    bucket_entry::<settings::DeletePublicAccessBlock>(),
    bucket_entry::<settings::GetBucketAbac>(),
    bucket_entry::<settings::GetBucketAccelerateConfiguration>(),
    bucket_entry::<acl::operations::GetBucketAcl>(),
    bucket_entry::<cors::GetBucketCors>(),
    bucket_entry::<settings::GetBucketEncryption>(),
    bucket_entry::<settings::GetBucketLifecycleConfiguration>(),
    bucket_entry::<buckets::GetBucketLocation>(),
    bucket_entry::<logging::GetBucketLogging>(),
    bucket_entry::<notifications::GetBucketNotificationConfiguration>(),
    bucket_entry::<acl::operations::GetBucketOwnershipControls>(),
    bucket_entry::<settings::GetBucketPolicy>(),
    bucket_entry::<settings::GetBucketPolicyStatus>(),
    bucket_entry::<replication::GetBucketReplication>(),
    bucket_entry::<settings::GetBucketRequestPayment>(),
    bucket_entry::<settings::GetBucketTagging>(),
    bucket_entry::<settings::GetBucketVersioning>(),
    bucket_entry::<website::GetBucketWebsite>(),
    bucket_entry::<acl::operations::GetObjectAcl>(),
    bucket_entry::<objects::describe::GetObjectAttributes>(),
    bucket_entry::<object_lock::operations::GetObjectLegalHold>(),
    bucket_entry::<object_lock::operations::GetObjectLockConfiguration>(),
    bucket_entry::<object_lock::operations::GetObjectRetention>(),
    bucket_entry::<objects::tags::GetObjectTagging>(),
    bucket_entry::<settings::GetPublicAccessBlock>(),
    entry::<buckets::ListBuckets>(),
    bucket_entry::<multipart::listing::ListMultipartUploads>(),
    bucket_entry::<multipart::listing::ListParts>(),
    bucket_entry::<settings::PutBucketAbac>(),
    bucket_entry::<settings::PutBucketAccelerateConfiguration>(),
    bucket_entry::<acl::operations::PutBucketAcl>(),
    bucket_entry::<cors::PutBucketCors>(),
    bucket_entry::<settings::PutBucketEncryption>(),
    bucket_entry::<settings::PutBucketLifecycleConfiguration>(),
    bucket_entry::<logging::PutBucketLogging>(),
    bucket_entry::<notifications::PutBucketNotificationConfiguration>(),
    bucket_entry::<acl::operations::PutBucketOwnershipControls>(),
    bucket_entry::<settings::PutBucketPolicy>(),
    bucket_entry::<replication::PutBucketReplication>(),
    bucket_entry::<settings::PutBucketRequestPayment>(),
    bucket_entry::<settings::PutBucketTagging>(),
    bucket_entry::<settings::PutBucketVersioning>(),
    bucket_entry::<website::PutBucketWebsite>(),
    bucket_entry::<acl::operations::PutObjectAcl>(),
    bucket_entry::<object_lock::operations::PutObjectLegalHold>(),
    bucket_entry::<object_lock::operations::PutObjectLockConfiguration>(),
    bucket_entry::<object_lock::operations::PutObjectRetention>(),
    bucket_entry::<objects::tags::PutObjectTagging>(),
    bucket_entry::<settings::PutPublicAccessBlock>(),
    bucket_entry::<archive::RestoreObject>(),
];

#[inline(never)]
pub fn control_service() -> &'static Service<Context> {
    &CONTROL_SERVICE
}

const CONTROL_SERVICE: Service<Context> = Service {
    name: "s3",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("s3control"),
    operations: &[
        entry::<account::DeletePublicAccessBlock>(),
        entry::<account::GetPublicAccessBlock>(),
        bucket_entry::<buckets::tags::ListTagsForResource>(),
        entry::<account::PutPublicAccessBlock>(),
        bucket_entry::<buckets::tags::TagResource>(),
        bucket_entry::<buckets::tags::UntagResource>(),
    ],
    missing: &[],
};

#[cfg(test)]
mod tests {
    #[test]
    fn every_operation_is_in_the_aws_model() {
        if let Some(model) = breakwater_aws::coverage::botocore_operations("s3") {
            let ours = super::service().operations.iter().map(|operation| operation.name);
            assert_eq!(ours.filter(|name| !model.contains(*name)).collect::<Vec<_>>(), Vec::<&str>::new());
        }
    }

    #[test]
    fn an_operation_lists_only_the_keys_that_it_can_set() {
        let listing = |key: &str| -> Vec<&str> {
            let operations = crate::service().operations.iter();
            operations.filter(|entry| entry.condition_keys.contains(&key)).map(|entry| entry.name).collect()
        };
        assert_eq!(listing("s3:max-keys"), ["ListObjectVersions", "ListObjects", "ListObjectsV2"]);
        assert_eq!(listing("s3:if-none-match"), ["CompleteMultipartUpload", "CopyObject", "PutObject"]);
        assert_eq!(
            listing("s3:RequestObjectTagKeys"),
            ["CopyObject", "CreateMultipartUpload", "PutObject", "PutObjectTagging"]
        );
    }
}
