//! Runs the tasks on a real control store.

use super::{AdvanceRestores, ApplyLifecycleRules, CollectGarbage, ReplicateObjects};
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_meta::records::{NodeRecord, node_key, to_stored};
use breakwater_resources::functions::{FunctionResponse, FunctionRunner, Invocation, Script};
use breakwater_s3::checksums::Expected;
use breakwater_s3::notifications::{PublishEvents, QUEUES, QueuedEvent};
use breakwater_s3::piece::SPLIT_BYTES;
use breakwater_s3::prelude::*;
use breakwater_s3::record::{PendingDeletion, UploadedPart, bucket_key, part_key, pending_key};
use breakwater_s3::staging::{Staged, renewed};
use breakwater_s3::versions::Plan;
use breakwater_service_testkit::TestNode;
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

const UNREADABLE: [u8; 1] = [0xff];

async fn start_with_bucket() -> (TestNode, Arc<Context>, Bucket) {
    let node = TestNode::start().await.unwrap();
    let platform = &node.platform;
    let (mirror, nodes) =
        (platform.mirror(record::PREFIX), KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None));
    let keys = Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
    let (keys, settings) =
        (Arc::new(keys), breakwater_sns::Settings { url: String::new(), smtp: None, sqs: None, ca_file: None });
    let ctx = crate::start(platform, keys.clone(), breakwater_sns::start(platform, settings, keys).unwrap());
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
async fn a_locked_noncurrent_version_expires_only_after_its_lock() {
    const DAY_MS: i64 = 86_400_000;
    let (node, ctx, _) = start_with_bucket().await;
    let invoke = async |operation, mut request: Value| {
        request["Bucket"] = json!("vault");
        node.invoke("s3", operation, request).await.unwrap()
    };
    invoke("CreateBucket", json!({"ObjectLockEnabledForBucket": true})).await;
    let until_s = (ctx.clock.unix_ms() + 5 * DAY_MS) / 1_000;
    for request in [
        json!({"Key": "compliance", "ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until_s}),
        json!({"Key": "governance", "ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until_s}),
        json!({"Key": "held", "ObjectLockLegalHoldStatus": "ON"}),
        json!({"Key": "unlocked"}),
    ] {
        invoke("PutObject", request.clone()).await;
        invoke("DeleteObject", json!({"Key": request["Key"]})).await;
    }
    let rule = json!({"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}});
    invoke("PutBucketLifecycleConfiguration", json!({"LifecycleConfiguration": {"Rules": [rule]}})).await;

    let task = ApplyLifecycleRules(ctx);
    for expected in [&["compliance", "governance", "held"][..], &["held"]] {
        node.clock.advance_ms(3 * DAY_MS);
        node.run_once(&task).await.unwrap();
        let listed = invoke("ListObjectVersions", json!({})).await;
        let keys: Vec<_> =
            listed["Versions"].as_array().unwrap().iter().filter_map(|one| one["Key"].as_str()).collect();
        assert_eq!(keys, expected);
    }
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

#[tokio::test]
async fn a_restored_copy_expires_at_the_date_of_the_latest_request() {
    const DAY_MS: i64 = 86_400_000;
    let (node, ctx, bucket) = start_with_bucket().await;
    let object = json!({"Bucket": "photos", "Key": "a"});
    let restore = async |days: u32| {
        node.invoke("s3", "RestoreObject", json!({"Bucket": "photos", "Key": "a", "RestoreRequest": {"Days": days}}))
            .await
    };
    node.invoke("s3", "PutObject", json!({"Bucket": "photos", "Key": "a", "StorageClass": "GLACIER"})).await.unwrap();
    restore(1).await.unwrap();
    let task = AdvanceRestores(ctx);
    node.run_once(&task).await.unwrap();
    restore(5).await.unwrap();
    for is_restored in [true, false] {
        node.clock.advance_ms(3 * DAY_MS);
        node.run_once(&task).await.unwrap();
        let stored = node.get::<Object>(&bucket.object("a")).await.unwrap().unwrap();
        assert_eq!(stored.restore.is_some(), is_restored);
        assert_eq!(node.invoke("s3", "GetObject", object.clone()).await.is_ok(), is_restored);
    }
}

#[tokio::test]
async fn a_version_whose_rule_is_removed_leaves_the_backlog_and_never_expires() {
    let (node, ctx, bucket) = start_with_bucket().await;
    node.invoke("s3", "CreateBucket", json!({"Bucket": "copies"})).await.unwrap();
    for name in ["photos", "copies"] {
        let request = json!({"Bucket": name, "VersioningConfiguration": {"Status": "Enabled"}});
        node.invoke("s3", "PutBucketVersioning", request).await.unwrap();
    }
    let configuration = json!({"Role": format!("arn:aws:iam::{}:role/r", bucket.account),
        "Rules": [{"Status": "Enabled", "Destination": {"Bucket": "arn:aws:s3:::copies"}}]});
    let request = json!({"Bucket": "photos", "ReplicationConfiguration": configuration});
    node.invoke("s3", "PutBucketReplication", request).await.unwrap();
    let object = json!({"Bucket": "photos", "Key": "a"});
    node.invoke("s3", "PutObject", object.clone()).await.unwrap();
    assert_eq!(node.invoke("s3", "HeadObject", object.clone()).await.unwrap()["ReplicationStatus"], "PENDING");
    node.invoke("s3", "DeleteBucketReplication", json!({"Bucket": "photos"})).await.unwrap();

    node.run_once(&ReplicateObjects::new(ctx.clone())).await.unwrap();
    assert_eq!(node.invoke("s3", "HeadObject", object.clone()).await.unwrap()["ReplicationStatus"], "FAILED");
    let backlog = breakwater_s3::replication::BACKLOG.as_bytes();
    let entries: Vec<breakwater_s3::record::VersionRef> =
        ctx.store().all(&ctx.internal_call(&bucket.account), backlog).await.unwrap();
    assert_eq!(entries, []);

    for _ in 0..2 {
        node.invoke("s3", "PutObject", object.clone()).await.unwrap();
    }
    let rule = json!({"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}});
    let request = json!({"Bucket": "photos", "LifecycleConfiguration": {"Rules": [rule]}});
    node.invoke("s3", "PutBucketLifecycleConfiguration", request).await.unwrap();
    node.clock.advance_ms(3 * 86_400_000);
    node.run_once(&ApplyLifecycleRules(ctx)).await.unwrap();
    let listed = node.invoke("s3", "ListObjectVersions", json!({"Bucket": "photos"})).await.unwrap();
    assert_eq!(listed["Versions"].as_array().unwrap().len(), 2, "only the second of three versions expires");
}

/// Chunks are placed only on nodes that have a record.
async fn register_holder(node: &TestNode) {
    let (name, rpc) = ("control-node-a1".parse().unwrap(), ([127, 0, 0, 1], 0).into());
    let holder = NodeRecord { name, kind: NodeKind::Control, zone: None, rpc, raft_id: 1, is_draining: false };
    let key = node_key(&holder.name);
    node.put(key.clone(), to_stored(&holder).unwrap()).await.unwrap();
    let (nodes, deadline) = (&node.platform.nodes, Instant::now() + Duration::from_secs(60));
    nodes.until(deadline, || nodes.get(&key)).await.unwrap();
}

async fn stage_two_blobs(ctx: &Arc<Context>, call: &Call) -> Staged {
    let body = Bytes::from(vec![1; SPLIT_BYTES as usize + 1]).into();
    let verifier = Expected::default().verifier(None).unwrap();
    ctx.stage(call, &call.scope.account, body, verifier, None).await.unwrap().0
}

async fn count_blobs(ctx: &Context, names: &[String]) -> usize {
    let mut count = 0;
    for name in names {
        count += usize::from(ctx.blobs.open(name, Instant::now() + Duration::from_secs(60)).await.unwrap().is_some());
    }
    count
}

#[tokio::test]
async fn staged_blobs_are_collected_unless_they_are_leased_or_committed() {
    let (node, ctx, Bucket { account, .. }) = start_with_bucket().await;
    register_holder(&node).await;
    let (call, task) = (ctx.internal_call(&account), CollectGarbage(ctx.clone()));
    let (mut committed, mut expired) = (stage_two_blobs(&ctx, &call).await, stage_two_blobs(&ctx, &call).await);
    let abandoned = stage_two_blobs(&ctx, &call).await;
    let names = [&committed, &expired, &abandoned].map(|staged| staged.piece.blobs(&account).collect::<Vec<_>>());

    drop(abandoned);
    let deadline = Instant::now() + Duration::from_secs(50);
    while count_blobs(&ctx, &names[2]).await > 0 {
        assert!(Instant::now() < deadline);
        node.run_once(&task).await.unwrap();
    }
    assert_eq!(count_blobs(&ctx, &names[1]).await, 2);
    assert!(ctx.commit_staged(&renewed(&call), &account, Plan::default(), &mut committed).await.unwrap());

    // The lease may be renewed after the clock has moved.
    while count_blobs(&ctx, &names[1]).await > 0 {
        assert!(Instant::now() < deadline);
        node.clock.advance_ms(120_000);
        node.run_once(&task).await.unwrap();
    }
    assert!(!ctx.commit_staged(&renewed(&call), &account, Plan::default(), &mut expired).await.unwrap());
    assert_eq!(count_blobs(&ctx, &names[0]).await, 2);
}

/// Counts the calls for each request id, and throttles the first call for two of them.
#[derive(Default)]
struct ThrottlingRunner(Mutex<BTreeMap<String, usize>>);

impl FunctionRunner for ThrottlingRunner {
    fn invoke<'i>(&'i self, call: Invocation<'i>, _: Instant) -> BoxFuture<'i, Result<FunctionResponse, AwsError>> {
        let event: Value = serde_json::from_slice(&call.payload).unwrap();
        let id = event["RequestId"].as_str().unwrap();
        let mut counts = self.0.lock().unwrap();
        let count = counts.entry(id.to_owned()).or_default();
        *count += 1;
        let is_throttled = *count == 1 && ["00", "12"].contains(&id);
        let result = if is_throttled { Err(AwsError::throttling()) } else { Ok(FunctionResponse::default()) };
        Box::pin(std::future::ready(result))
    }

    fn run_script(&self, _: Script) -> BoxFuture<'_, Result<FunctionResponse, AwsError>> {
        unreachable!("S3 runs no scripts")
    }
}

#[tokio::test]
async fn events_that_a_function_accepts_after_a_throttled_one_are_not_repeated() {
    let (node, ctx, bucket) = start_with_bucket().await;
    let runner = Arc::new(ThrottlingRunner::default());
    node.platform.functions.provide(runner.clone());
    for number in 0..20 {
        let event = QueuedEvent {
            account: bucket.account.clone(),
            bucket: bucket.name.clone(),
            topic_arn: "arn:aws:lambda:us-east-1:111122223333:function:f".to_owned(),
            unix_ms: ctx.clock.unix_ms(),
            request_id: format!("{number:02}"),
            object: None,
            trace_header: None,
            requester: String::new(),
            details: None,
        };
        node.put(format!("{QUEUES}photos/f/{number:02}").into_bytes(), to_stored(&event).unwrap()).await.unwrap();
    }
    let queued = node.platform.mirror(QUEUES.as_bytes());
    node.sync(&queued).await.unwrap();
    let deadline = Instant::now() + Duration::from_secs(50);
    while queued.count_prefix(QUEUES.as_bytes()) > 0 {
        assert!(Instant::now() < deadline);
        node.run_once(&PublishEvents::task(&node.platform, &ctx)).await.unwrap();
        node.sync(&queued).await.unwrap();
    }
    let counts = Vec::from_iter(runner.0.lock().unwrap().values().copied());
    assert_eq!(counts, Vec::from_iter((0..20).map(|number| if [0, 12].contains(&number) { 2 } else { 1 })));
}
