//! Mappings, with SQS's real store for their checkpoints and messages.

use super::{Host, Region, deadline};
use crate::mappings::{self, MAPPING};
use crate::tasks::CollectCheckpoints;
use breakwater_aws::AwsError;
use breakwater_lambda_contract::{NodeRequest, Readiness};
use breakwater_meta::records::from_message;
use breakwater_resources::Leadership;
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout_at};

const STREAM: &str = "arn:aws:dynamodb:us-east-1:111122223333:table/t/stream/2026-01-01T00:00:00.000";

#[tokio::test]
async fn latest_outlasts_its_iterator_and_checkpoints_end_with_their_mapping() {
    let region = Region::start(Readiness::Ready).await;
    region.create().await.unwrap();
    let Region { node, ctx, .. } = &region;
    let record = |sequence: &str, age_s: i64| json!({"dynamodb": {"SequenceNumber": sequence, "ApproximateCreationDateTime": ctx.clock.unix_s() - age_s}});
    let shards = json!([{"ShardId": "shard", "SequenceNumberRange": {}}]);
    node.gateway.respond("DescribeStream", Ok(json!({"StreamDescription": {"Shards": shards}})));
    node.gateway.respond("GetShardIterator", Ok(json!({"ShardIterator": "iterator"})));
    node.gateway.respond("GetRecords", Ok(json!({})));
    node.gateway.respond("GetRecords", Err(AwsError::client("ExpiredIteratorException", "expired")));
    node.gateway.respond("GetRecords", Ok(json!({"Records": [record("1001", 5), record("1002", 0)]})));
    // The host's response is no JSON, so the batch fails and the checkpoint stays at its first record.
    let request = json!({"EventSourceArn": STREAM, "StartingPosition": "LATEST", "FunctionResponseTypes": ["ReportBatchItemFailures"]});
    let id = region.ok("CreateEventSourceMapping", request).await["UUID"].take();
    node.sync(&ctx.mirror).await.unwrap();
    let key = MAPPING.key(&node.scope, id.as_str().unwrap());
    let worker = tokio::spawn(mappings::run(ctx.clone(), key, Leadership(Arc::new(|| Some(1)))));
    let store = ctx.internal_queues.store().unwrap();
    let until = deadline();
    while store.local_checkpoints().len() < 2 {
        assert!(Instant::now() < until);
        sleep(Duration::from_millis(10)).await;
    }
    node.run_once(&CollectCheckpoints(ctx.clone())).await.unwrap();
    let stored = store.checkpoints(&node.scope.account, "", until).await.unwrap();
    assert_eq!(stored[0].value, "PROBLEM: Function call failed");
    assert!(String::from_utf8_lossy(&stored[1].value).contains("1002"), "{stored:?}");
    node.invoke("lambda", "DeleteEventSourceMapping", json!({"UUID": id})).await.unwrap();
    worker.await.unwrap().unwrap();
    node.run_once(&CollectCheckpoints(ctx.clone())).await.unwrap();
    assert!(store.local_checkpoints().is_empty());
}

/// Signals each call. If it is lost, the outcome of its calls is unknown.
struct ObservedHost {
    host: Arc<Host>,
    is_lost: bool,
    called: Notify,
    /// Calls wait while it is locked.
    pause: Mutex<()>,
}

impl Handler for ObservedHost {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        if matches!(from_message::<NodeRequest>(&call.payload), Ok(NodeRequest::Invoke(_))) {
            self.called.notify_one();
            return Box::pin(async move {
                drop(self.pause.lock().await);
                if self.is_lost {
                    return Err((Refusal::Failed, "the host was lost".to_owned()));
                }
                self.host.clone().handle(call).await
            });
        }
        self.host.clone().handle(call)
    }
}

#[tokio::test]
async fn a_fifo_batch_stays_invisible_only_while_its_handler_may_be_running_or_has_requested() {
    for (is_lost, requested_s, first_visible_ms) in
        [(true, None, 80_000), (false, None, 4_000), (false, Some(900), 900_000), (false, Some(0), 0)]
    {
        let region = Region::start(Readiness::Ready).await;
        region.create().await.unwrap();
        let Region { node, ctx, host } = &region;
        let host = Arc::new(ObservedHost { host: host.clone(), is_lost, called: Notify::new(), pause: Mutex::new(()) });
        let paused = host.pause.lock().await;
        node.platform.transport.register(Kind::Functions, &[NodeKind::Control], host.clone());
        // The function's timeout is three seconds too.
        let attributes = json!({"FifoQueue": "true", "ContentBasedDeduplication": "true", "VisibilityTimeout": "3"});
        node.invoke("sqs", "CreateQueue", json!({"QueueName": "q.fifo", "Attributes": attributes})).await.unwrap();
        let message = json!({"QueueUrl": "q.fifo", "MessageBody": "text", "MessageGroupId": "g"});
        node.invoke("sqs", "SendMessage", message).await.unwrap();
        node.gateway.respond("GetQueueAttributes", Ok(json!({"Attributes": attributes})));
        // The host's response is no JSON, so a batch that it completes has failed.
        let source = "arn:aws:sqs:us-east-1:111122223333:q.fifo";
        let request = json!({"EventSourceArn": source, "FunctionResponseTypes": ["ReportBatchItemFailures"]});
        let id = region.ok("CreateEventSourceMapping", request).await["UUID"].take();
        node.sync(&ctx.mirror).await.unwrap();

        let receive = json!({"QueueUrl": "q.fifo", "MessageSystemAttributeNames": ["All"]});
        let received = node.invoke("sqs", "ReceiveMessage", receive.clone()).await.unwrap();
        let handle = received["Messages"][0]["ReceiptHandle"].clone();
        node.gateway.respond("ReceiveMessage", Ok(received));
        node.gateway.respond("ReceiveMessage", Err(AwsError::access_denied("only one batch is scripted")));
        let key = MAPPING.key(&node.scope, id.as_str().unwrap());
        let worker = tokio::spawn(mappings::run(ctx.clone(), key, Leadership(Arc::new(|| Some(1)))));
        timeout_at(deadline(), host.called.notified()).await.unwrap();
        if let Some(timeout_s) = requested_s {
            let request = json!({"QueueUrl": "q.fifo", "ReceiptHandle": handle, "VisibilityTimeout": timeout_s});
            node.invoke("sqs", "ChangeMessageVisibility", request).await.unwrap();
        }
        drop(paused);
        node.invoke("lambda", "DeleteEventSourceMapping", json!({"UUID": id})).await.unwrap();
        worker.await.unwrap().unwrap();

        for elapsed_ms in [0, 4_000, 80_000, 900_000] {
            node.clock.advance_ms(elapsed_ms);
            let response = node.invoke("sqs", "ReceiveMessage", receive.clone()).await.unwrap();
            // Without a request, the visibility at once depends on how long the test has taken.
            if elapsed_ms > 0 || requested_s.is_some() {
                let case = format!("lost: {is_lost}, requested: {requested_s:?}, after {elapsed_ms} ms");
                assert_eq!(response["Messages"][0].is_object(), elapsed_ms >= first_visible_ms, "{case}");
            }
        }
    }
}
