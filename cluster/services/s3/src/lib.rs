//! S3: buckets, and objects in them. Their contents are in `breakwater_blobs`, in two zones or more, each on its host's disk under
//! the region's keys; everything else is in the control store.
//!
//! Start reading at [`record`], then `versions`.

mod about;
mod buckets;
mod checksums;
mod contents;
mod context;
mod deliver;
pub(crate) mod errors;
mod expirer;
mod keeper;
mod lifecycle;
mod listing;
mod multipart;
mod objects;
mod on_bucket;
mod options;
mod policies;
mod prelude;
pub mod record;
mod settings;
mod start;
mod versions;

pub use context::{COPIES_KIB_MAX, Context};
pub use deliver::{File, Sender};
pub use start::start;
pub use versions::Plan;

use breakwater_aws::audit::{DataCall, Pending};
use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use on_bucket::On;
use serde_json::{Map, Value, json};

pub static SERVICE: Service<Context> = Service {
    name: "s3",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("s3"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<On<multipart::AbortMultipartUpload>>(),
    entry::<On<multipart::CompleteMultipartUpload>>(),
    entry::<On<objects::CopyObject>>(),
    entry::<buckets::CreateBucket>(),
    entry::<On<multipart::CreateMultipartUpload>>(),
    entry::<On<buckets::DeleteBucket>>(),
    entry::<On<settings::DeleteBucketEncryption>>(),
    entry::<On<settings::DeleteBucketLifecycle>>(),
    entry::<On<settings::DeleteBucketOwnershipControls>>(),
    entry::<On<settings::DeleteBucketPolicy>>(),
    entry::<On<settings::DeleteBucketTagging>>(),
    entry::<On<objects::DeleteObject>>(),
    entry::<On<objects::DeleteObjectTagging>>(),
    entry::<On<objects::DeleteObjects>>(),
    entry::<On<settings::DeletePublicAccessBlock>>(),
    entry::<On<settings::GetBucketAccelerateConfiguration>>(),
    entry::<On<settings::GetBucketAcl>>(),
    entry::<On<settings::GetBucketCors>>(),
    entry::<On<settings::GetBucketEncryption>>(),
    entry::<On<settings::GetBucketLifecycleConfiguration>>(),
    entry::<On<buckets::GetBucketLocation>>(),
    entry::<On<settings::GetBucketLogging>>(),
    entry::<On<settings::GetBucketNotificationConfiguration>>(),
    entry::<On<settings::GetBucketOwnershipControls>>(),
    entry::<On<settings::GetBucketPolicy>>(),
    entry::<On<settings::GetBucketPolicyStatus>>(),
    entry::<On<settings::GetBucketReplication>>(),
    entry::<On<settings::GetBucketRequestPayment>>(),
    entry::<On<settings::GetBucketTagging>>(),
    entry::<On<settings::GetBucketVersioning>>(),
    entry::<On<settings::GetBucketWebsite>>(),
    entry::<On<objects::GetObject>>(),
    entry::<On<settings::GetObjectAcl>>(),
    entry::<On<objects::GetObjectAttributes>>(),
    entry::<On<settings::GetObjectLockConfiguration>>(),
    entry::<On<objects::GetObjectTagging>>(),
    entry::<On<settings::GetPublicAccessBlock>>(),
    entry::<On<buckets::HeadBucket>>(),
    entry::<On<objects::HeadObject>>(),
    entry::<buckets::ListBuckets>(),
    entry::<On<multipart::ListMultipartUploads>>(),
    entry::<On<listing::ListObjectVersions>>(),
    entry::<On<listing::ListObjects>>(),
    entry::<On<listing::ListObjectsV2>>(),
    entry::<On<multipart::ListParts>>(),
    entry::<On<settings::PutBucketEncryption>>(),
    entry::<On<settings::PutBucketLifecycleConfiguration>>(),
    entry::<On<settings::PutBucketOwnershipControls>>(),
    entry::<On<settings::PutBucketPolicy>>(),
    entry::<On<settings::PutBucketTagging>>(),
    entry::<On<settings::PutBucketVersioning>>(),
    entry::<On<objects::PutObject>>(),
    entry::<On<objects::PutObjectTagging>>(),
    entry::<On<settings::PutPublicAccessBlock>>(),
    entry::<On<multipart::UploadPart>>(),
    entry::<On<multipart::UploadPartCopy>>(),
];

/// What a data event tells of a request.
pub fn describe(pending: &Pending) -> DataCall {
    let request: Map<String, Value> =
        serde_json::from_slice(pending.data.as_deref().unwrap_or_default()).unwrap_or_default();
    let mut told = json!({});
    let names = [
        ("Bucket", "bucketName"),
        ("Key", "key"),
        ("VersionId", "versionId"),
        ("Prefix", "prefix"),
        ("UploadId", "uploadId"),
    ];
    for (member, name) in names {
        if let Some(value) = request.get(member) {
            told[name] = value.clone();
        }
    }
    DataCall { parameters: told, api_version: "" }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_operation_is_awss() {
        if let Some(model) = breakwater_aws::coverage::botocore_operations("s3") {
            let ours = super::OPERATIONS.iter().map(|operation| operation.name);
            assert_eq!(ours.filter(|name| !model.contains(*name)).collect::<Vec<_>>(), Vec::<&str>::new());
        }
    }
}
