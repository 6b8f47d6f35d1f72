//! Handlers and tasks on one node.

use crate::events::{Position, Scan, Selection};
use crate::record::{GROUPS, LogGroup, SEGMENT_BLOBS};
use crate::{Context, tasks};
use breakwater_aws::AwsError;
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_meta::records::{NodeRecord, from_stored, node_key, to_stored};
use breakwater_resources::Blob;
use breakwater_resources::Task;
use breakwater_resources::functions::{FunctionResponse, FunctionRunner, Invocation, InvocationType, Script};
use breakwater_service_testkit::TestNode;
use breakwater_types::NodeKind;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

const HOUR_MS: i64 = 3_600_000;

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
    /// Timestamps in these tests are relative to it.
    start_ms: i64,
}

impl Region {
    /// It has the log group `g` with the streams `a` and `b`.
    async fn start(bytes_max: u64) -> Region {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        // Blobs are placed only on nodes that have a record.
        let name = platform.transport.name().clone();
        let key = node_key(&name);
        let holder = NodeRecord {
            name,
            kind: NodeKind::Control,
            zone: None,
            rpc: ([127, 0, 0, 1], 0).into(),
            raft_id: 1,
            is_draining: false,
        };
        node.put(key.clone(), to_stored(&holder).unwrap()).await.unwrap();
        platform.nodes.until(Instant::now() + Duration::from_secs(60), || platform.nodes.get(&key)).await.unwrap();
        let kms_nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let (meta, region, clock) = (platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        let keys = Arc::new(Keys::new(platform.mirror(record::PREFIX), kms_nodes, meta, region, clock));
        let ctx = crate::start(platform, bytes_max, keys);
        let region = Region { start_ms: ctx.clock.unix_ms(), node, ctx };
        region.ok("CreateLogGroup", json!({})).await;
        for stream in ["a", "b"] {
            region.ok("CreateLogStream", json!({"logStreamName": stream})).await;
        }
        region
    }

    async fn call(&self, operation: &str, mut request: Value) -> Result<Value, AwsError> {
        request["logGroupName"] = "g".into();
        self.node.invoke("logs", operation, request).await
    }

    async fn ok(&self, operation: &str, request: Value) -> Value {
        self.call(operation, request).await.unwrap()
    }

    /// Each message is the stream's name and the time.
    async fn put(&self, stream: &str, times: &[i64]) -> Result<Value, AwsError> {
        let event = |time: &i64| json!({"timestamp": self.start_ms + time, "message": format!("{stream}{time}")});
        self.call(
            "PutLogEvents",
            json!({"logStreamName": stream, "logEvents": Value::from_iter(times.iter().map(event))}),
        )
        .await
    }

    /// Returns the messages of each page, until the token is absent or repeats, and that token.
    async fn pages(&self, operation: &str, mut request: Value, token: &str) -> (Vec<String>, Value) {
        let mut pages = Vec::new();
        loop {
            let response = self.ok(operation, request.clone()).await;
            let messages =
                response["events"].as_array().unwrap().iter().map(|event| event["message"].as_str().unwrap());
            pages.push(Vec::from_iter(messages).join(" "));
            if response[token].is_null() || response[token] == request["nextToken"] {
                return (pages, response[token].clone());
            }
            request["nextToken"] = response[token].clone();
        }
    }

    async fn all(&self) -> String {
        self.pages("FilterLogEvents", json!({"limit": 2}), "nextToken").await.0.join(" ")
    }

    async fn run(&self, task: impl Task) {
        self.node.sync(&self.ctx.mirror).await.unwrap();
        let status = self.node.run_once(&task).await.unwrap();
        assert!(status.failed_records.is_empty(), "{:?}", status.failed_records);
    }

    /// Returns the number of segments' blobs that are left.
    async fn collect_garbage(&self) -> usize {
        for _ in 0..2 {
            self.run(tasks::CollectGarbage(self.ctx.clone())).await;
        }
        self.ctx.blobs.list(SEGMENT_BLOBS, None, 10, Instant::now() + Duration::from_secs(60)).await.unwrap().len()
    }

    async fn pack(&self) {
        self.node.clock.advance_ms(HOUR_MS);
        self.run(tasks::PackBlocks(self.ctx.clone())).await;
    }
}

#[tokio::test]
async fn pages_merge_segments_and_blocks_in_both_directions_and_the_last_token_returns_new_events() {
    let region = Region::start(1 << 20).await;
    region.put("a", &[1, 4, 7]).await.unwrap();
    region.put("b", &[2, 4]).await.unwrap();
    region.pack().await;
    region.put("a", &[3, 8]).await.unwrap();
    assert_eq!(region.collect_garbage().await, 1);
    assert_eq!(region.all().await, "a1 b2 a3 a4 b4 a7 a8");
    let request = json!({"logStreamName": "a", "limit": 2});
    assert_eq!(region.pages("GetLogEvents", request, "nextBackwardToken").await.0, ["a7 a8", "a3 a4", "a1", ""]);
    let request = json!({"logStreamName": "a", "limit": 3, "startFromHead": true});
    let (pages, token) = region.pages("GetLogEvents", request, "nextForwardToken").await;
    assert_eq!(pages, ["a1 a3 a4", "a7 a8", ""]);
    region.put("a", &[8, 9]).await.unwrap();
    let request = json!({"logStreamName": "a", "nextToken": token});
    assert_eq!(region.pages("GetLogEvents", request, "nextForwardToken").await.0, ["a8 a9", ""]);
    region.ok("DeleteLogStream", json!({"logStreamName": "a"})).await;
    region.ok("CreateLogStream", json!({"logStreamName": "a"})).await;
    assert_eq!(region.all().await, "b2 b4");
}

#[tokio::test]
async fn a_late_stream_does_not_make_each_page_read_all_segments() {
    let region = Region::start(1 << 20).await;
    for segment in 0..6 {
        for (stream, start_ms) in [("a", 0), ("b", HOUR_MS)] {
            region.put(stream, &Vec::from_iter((0..10).map(|event| start_ms + segment * 10 + event))).await.unwrap();
        }
        region.pack().await;
    }
    let group: LogGroup = from_stored(&region.ctx.mirror.scan_prefix(GROUPS.as_bytes())[0].value).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    let (mut token, mut times, mut pages) = (Some(Position::at(0)), Vec::new(), 0);
    while let Some(from) = token {
        let selection = Selection { from, until: Position::at(i64::MAX), is_backward: false, has_stream: &|_| true };
        let mut scan = Scan::open(&region.ctx, &group, selection, deadline).await.unwrap();
        while let Some(event) = scan.next(1, deadline).await.unwrap() {
            times.push(event.position.timestamp - region.start_ms);
        }
        // Each segment and each block costs over 2,000 bytes.
        assert!(scan.scanned_bytes < 12_000 && pages < 30, "page {pages} scanned {} bytes", scan.scanned_bytes);
        (token, pages) = (scan.remainder(), pages + 1);
    }
    assert_eq!(times, Vec::from_iter((0..60).chain(HOUR_MS..HOUR_MS + 60)));
}

#[tokio::test]
async fn a_full_account_is_throttled_until_its_events_expire_and_a_deleted_group_leaves_nothing() {
    let region = Region::start(2 * (4_096 + 60)).await;
    region.put("a", &[1]).await.unwrap();
    assert_eq!(region.put("a", &[2]).await.unwrap_err().code, "ThrottlingException");
    region.pack().await;
    region.node.clock.advance_ms(24 * HOUR_MS);
    assert_eq!((region.collect_garbage().await, region.all().await), (1, "a1".to_owned()));
    region.ok("PutRetentionPolicy", json!({"retentionInDays": 1})).await;
    assert_eq!(region.all().await, "");
    assert_eq!(region.collect_garbage().await, 0);

    let response = region.put("b", &[2, 25 * HOUR_MS, 28 * HOUR_MS]).await.unwrap();
    assert_eq!(response["rejectedLogEventsInfo"], json!({"tooNewLogEventStartIndex": 2, "expiredLogEventEndIndex": 1}));
    region.pack().await;
    region.ok("DeleteLogGroup", json!({})).await;
    assert_eq!(region.collect_garbage().await, 0);
    assert!(region.ctx.machine().groups().is_empty());
}

#[tokio::test]
async fn a_query_reads_packed_and_recent_events_and_expires_with_its_results() {
    let region = Region::start(1 << 20).await;
    region.put("a", &[1, 2]).await.unwrap();
    region.pack().await;
    region.put("a", &[3, 1_000]).await.unwrap();
    let start_s = region.start_ms / 1_000;
    let request = json!({"startTime": start_s, "endTime": start_s, "queryString": "stats count(*) as events"});
    let query = region.ok("StartQuery", request).await;
    region.run(tasks::RunQueries(region.ctx.clone())).await;
    let response = region.ok("GetQueryResults", query.clone()).await;
    assert_eq!(response["results"], json!([[{"field": "events", "value": "3"}]]));
    region.node.clock.advance_ms(25 * HOUR_MS);
    region.collect_garbage().await;
    assert_eq!(region.call("GetQueryResults", query).await.unwrap_err().code, "ResourceNotFoundException");
}

#[tokio::test]
async fn blocks_are_not_packed_before_their_filters_have_seen_them() {
    let region = Region::start(1 << 20).await;
    let transformation = json!({"metricName": "m", "metricNamespace": "n", "metricValue": "1"});
    region
        .ok(
            "PutMetricFilter",
            json!({"filterName": "f", "filterPattern": "c", "metricTransformations": [transformation]}),
        )
        .await;
    region.node.sync(&region.ctx.mirror).await.unwrap();
    region.put("a", &[1]).await.unwrap();
    for blobs in [0, 0, 1] {
        region.pack().await;
        assert_eq!(region.collect_garbage().await, blobs);
        region.run(tasks::ApplyFilters(region.ctx.clone())).await;
    }
}

#[tokio::test]
async fn a_test_of_a_filter_is_refused_before_its_response_outgrows_its_messages() {
    let region = Region::start(1 << 20).await;
    let test = |pattern: &str, messages: Vec<String>| {
        let request = json!({"filterPattern": pattern, "logEventMessages": messages});
        region.node.invoke("logs", "TestMetricFilter", request)
    };
    let response = test("[a, ...]", vec!["x ".repeat(500); 50]).await.unwrap();
    assert_eq!(response["matches"][49]["extractedValues"]["$500"], "x");
    let many_fields = test("[a, ...]", vec!["x ".repeat(40_000); 50]).await.unwrap_err();
    assert!(many_fields.message.contains("too large"), "{many_fields}");
    let long = test("{ $.a = 1 }", vec![format!("[{}0]", "0,".repeat(1 << 20))]).await.unwrap_err();
    assert_eq!(long.code, "InvalidParameterException");
}

/// Records the messages of each asynchronous call, unless it has an error to return.
#[derive(Default)]
struct Lambda {
    next_error: Mutex<Option<AwsError>>,
    calls: Mutex<Vec<String>>,
}

impl FunctionRunner for Lambda {
    fn invoke<'i>(&'i self, call: Invocation<'i>, _: Instant) -> BoxFuture<'i, Result<FunctionResponse, AwsError>> {
        let error = self.next_error.lock().unwrap().take();
        if error.is_none() && call.kind == InvocationType::Event {
            let mut payload: Value = serde_json::from_slice(&call.payload).unwrap();
            let data: Blob = serde_json::from_value(payload["awslogs"]["data"].take()).unwrap();
            let message: Value = serde_json::from_reader(flate2::read::GzDecoder::new(&data.0[..])).unwrap();
            let events = message["logEvents"].as_array().unwrap().iter();
            self.calls
                .lock()
                .unwrap()
                .push(Vec::from_iter(events.map(|event| event["message"].as_str().unwrap())).join(" "));
        }
        Box::pin(async { error.map_or_else(|| Ok(FunctionResponse::default()), Err) })
    }

    fn run_script(&self, _: Script) -> BoxFuture<'_, Result<FunctionResponse, AwsError>> {
        unreachable!()
    }
}

#[tokio::test]
async fn subscribed_events_wait_for_lambda_and_are_dropped_if_it_refuses_them() {
    let region = Region::start(1 << 20).await;
    let lambda = Arc::new(Lambda::default());
    region.node.platform.functions.provide(lambda.clone());
    let arn = "arn:aws:lambda:us-east-1:111122223333:function:f";
    region.ok("PutSubscriptionFilter", json!({"filterName": "f", "filterPattern": "-a2", "destinationArn": arn})).await;
    region.node.sync(&region.ctx.mirror).await.unwrap();
    for (stream, time) in [("a", 1), ("a", 2), ("b", 3), ("a", 4)] {
        region.put(stream, &[time]).await.unwrap();
    }
    let forward = || tasks::ForwardEvents(region.ctx.clone());
    *lambda.next_error.lock().unwrap() = Some(AwsError::unavailable("no quorum"));
    assert_eq!(region.node.run_once(&forward()).await.unwrap().failed_records.len(), 1);
    region.pack().await;
    assert_eq!(region.collect_garbage().await, 0);
    region.run(forward()).await;

    region.put("a", &[5]).await.unwrap();
    *lambda.next_error.lock().unwrap() = Some(AwsError::client("ResourceNotFoundException", "deleted"));
    region.run(forward()).await;
    region.run(forward()).await;
    assert_eq!(*lambda.calls.lock().unwrap(), ["a1 a4", "b3"]);
    region.pack().await;
    assert_eq!(region.collect_garbage().await, 1);
}
