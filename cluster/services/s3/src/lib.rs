//! S3. The contents of objects are encrypted blobs (`breakwater_blobs`) in at least two zones. Everything else is in
//! the control store.
//!
//! Start reading at [`record`], then `versions` and `on_bucket`. `encryption` adds SSE-KMS and SSE-C, `acl`
//! access control lists, and `object_lock` retention and legal holds. `archive`, `logging` and `replication` each describe
//! their own background work. The package in `management` starts the service, and has the tasks and the resource types.

pub mod account;
pub mod acl;
pub mod admission;
pub mod archive;
mod attributes;
pub mod buckets;
pub mod checksums;
mod conditions;
mod contents;
mod context;
pub mod cors;
mod deletions;
mod delivery;
pub mod encryption;
pub mod errors;
pub mod lifecycle;
mod listing;
pub mod logging;
mod memory;
pub mod multipart;
pub mod notifications;
pub mod object_lock;
pub mod objects;
pub mod on_bucket;
pub mod piece;
mod policies;
mod post;
pub mod prelude;
pub mod record;
pub mod replication;
mod requests;
pub mod settings;
pub mod staging;
pub mod versions;
mod web;
pub mod website;

pub use contents::fuzz_range;
pub use context::Context;
pub use cors::fuzz_cors;
pub use delivery::{File, LogWriter, PlannedDelivery, Sender};
pub use lifecycle::fuzz_lifecycle;
pub use post::fuzz;
pub use replication::{PEER_REQUEST_BYTES_MAX, Peers, fuzz_replication};
pub use versions::Plan;
pub use web::web_handler;
pub use website::fuzz_website;

use breakwater_aws::OperationEntry;
use breakwater_aws::audit::{DataCall, Pending};
use on_bucket::bucket_entry;
use serde_json::{Map, Value, json};

/// The operations on the path of objects. An operation is compiled in the package that lists it, so these are optimized.
#[inline(never)]
pub fn object_operations() -> &'static [OperationEntry<Context>] {
    OBJECT_OPERATIONS
}

const OBJECT_OPERATIONS: &[OperationEntry<Context>] = &[
    bucket_entry::<multipart::completion::AbortMultipartUpload>(),
    bucket_entry::<multipart::completion::CompleteMultipartUpload>(),
    bucket_entry::<objects::copy::CopyObject>(),
    bucket_entry::<multipart::create::CreateMultipartUpload>(),
    bucket_entry::<deletions::DeleteObject>(),
    bucket_entry::<deletions::DeleteObjects>(),
    bucket_entry::<objects::get::GetObject>(),
    bucket_entry::<buckets::HeadBucket>(),
    bucket_entry::<objects::get::HeadObject>(),
    bucket_entry::<listing::versions::ListObjectVersions>(),
    bucket_entry::<listing::objects::ListObjects>(),
    bucket_entry::<listing::objects::ListObjectsV2>(),
    bucket_entry::<objects::put::PutObject>(),
    bucket_entry::<multipart::parts::UploadPart>(),
    bucket_entry::<multipart::parts::UploadPartCopy>(),
];

/// Returns the request parameters of a data event.
pub fn describe(pending: &Pending) -> DataCall {
    let request: Map<String, Value> =
        serde_json::from_slice(pending.data.as_deref().unwrap_or_default()).unwrap_or_default();
    let mut parameters = json!({});
    let names = [
        ("Bucket", "bucketName"),
        ("Key", "key"),
        ("VersionId", "versionId"),
        ("Prefix", "prefix"),
        ("UploadId", "uploadId"),
    ];
    for (member, name) in names {
        if let Some(value) = request.get(member) {
            parameters[name] = value.clone();
        }
    }
    DataCall { parameters, api_version: "" }
}
