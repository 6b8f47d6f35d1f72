//! Runs both tasks on a real control store that has unreadable records.

use super::{ApplyLifecycleRules, CollectGarbage};
use crate::prelude::*;
use crate::record::{PendingDeletion, UploadedPart, bucket_key, part_key, pending_key};
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_service_testkit::TestNode;
use std::collections::HashMap;

const UNREADABLE: [u8; 1] = [0xff];

async fn start_with_bucket() -> (TestNode, Arc<Context>, Bucket) {
    let node = TestNode::start().await.unwrap();
    let platform = &node.platform;
    let (mirror, nodes) =
        (platform.mirror(record::PREFIX), KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None));
    let keys = Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
    let ctx = crate::start(platform, Arc::new(keys));
    node.invoke("s3", "CreateBucket", json!({"Bucket": "photos"})).await.unwrap();
    let bucket = node.get(&bucket_key("photos")).await.unwrap().unwrap();
    (node, ctx, bucket)
}

#[tokio::test]
async fn lifecycle_rules_are_applied_past_unreadable_buckets_and_objects() {
    let (node, ctx, bucket) = start_with_bucket().await;
    node.put(bucket_key("archive"), UNREADABLE.into()).await.unwrap();
    node.put(bucket.object("a"), UNREADABLE.into()).await.unwrap();
    node.invoke("s3", "PutObject", json!({"Bucket": "photos", "Key": "b"})).await.unwrap();
    let rules = json!({"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Date": 0}}]});
    let request = json!({"Bucket": "photos", "LifecycleConfiguration": rules});
    node.invoke("s3", "PutBucketLifecycleConfiguration", request).await.unwrap();

    let (task, mut state) = (ApplyLifecycleRules(ctx), HashMap::new());
    // The second pass doesn't scan the bucket, and must still report the object.
    for _ in 0..2 {
        assert_eq!(node.run_once_with(&task, &mut state).await.unwrap().unreadable_records.len(), 2);
    }
    assert_eq!(node.get::<Object>(&bucket.object("b")).await.unwrap(), None);
}

#[tokio::test]
async fn garbage_is_collected_past_unreadable_deletions_and_parts() {
    let (node, ctx, Bucket { account, .. }) = start_with_bucket().await;
    let created = node.invoke("s3", "CreateMultipartUpload", json!({"Bucket": "photos", "Key": "a"})).await.unwrap();
    let id = created["UploadId"].as_str().unwrap();
    let part = json!({"Bucket": "photos", "Key": "a", "UploadId": id, "PartNumber": 2});
    node.invoke("s3", "UploadPart", part.clone()).await.unwrap();
    node.put(part_key(&account, id, 1), UNREADABLE.into()).await.unwrap();
    node.put(pending_key(&account, "0"), UNREADABLE.into()).await.unwrap();
    node.invoke("s3", "AbortMultipartUpload", part).await.unwrap();

    assert_eq!(node.run_once(&CollectGarbage(ctx)).await.unwrap().unreadable_records.len(), 2);
    assert_eq!(node.get::<UploadedPart>(&part_key(&account, id, 2)).await.unwrap(), None);
    assert!(node.get::<PendingDeletion>(&pending_key(&account, id)).await.unwrap().is_some());
}
