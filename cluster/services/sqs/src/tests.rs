//! Handlers and tasks on one node.

use crate::messages::receipts::handle_of;
use crate::record::{Address, DELETED};
use crate::{Context, Settings, tasks};
use breakwater_aws::AwsError;
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_rehearsal::Behaviour;
use breakwater_resources::internal_queues::{Channel, Consumer, Disposition, Message, NewMessage};
use breakwater_resources::queues::Source;
use breakwater_service_testkit::TestNode;
use breakwater_sqs_store::Receipt;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const ARN: &str = "arn:aws:sqs:us-east-1:111122223333:";

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
}

impl Region {
    /// It has the queue `a`.
    async fn start(bytes_max: u64) -> Region {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let kms_nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let (meta, region, clock) = (platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        let keys = Arc::new(Keys::new(platform.mirror(record::PREFIX), kms_nodes, meta, region, clock));
        let ctx = crate::start(platform, Settings { url: "http://region".to_owned(), bytes_max }, keys);
        let region = Region { node, ctx };
        region.ok("CreateQueue", json!({"QueueName": "a"})).await;
        region
    }

    async fn call(&self, operation: &str, request: Value) -> Result<Value, AwsError> {
        self.node.invoke("sqs", operation, request).await
    }

    async fn ok(&self, operation: &str, request: Value) -> Value {
        self.call(operation, request).await.unwrap()
    }

    async fn send(&self, queue: &str) -> Result<Value, AwsError> {
        self.call("SendMessage", json!({"QueueUrl": queue, "MessageBody": "text"})).await
    }

    async fn receive(&self, queue: &str) -> Vec<Value> {
        let response = self.ok("ReceiveMessage", json!({"QueueUrl": queue, "MaxNumberOfMessages": 10})).await;
        response["Messages"].as_array().cloned().unwrap_or_default()
    }

    async fn collect_garbage(&self) {
        self.node.sync(&self.ctx.mirror).await.unwrap();
        self.node.run_once(&tasks::CollectGarbage(self.ctx.clone())).await.unwrap();
    }
}

#[tokio::test]
async fn a_full_account_is_throttled_until_messages_expire_or_their_queue_is_deleted() {
    let region = Region::start(2_000).await;
    for frees_by_deletion in [false, true] {
        for _ in 0..2 {
            region.send("a").await.unwrap();
        }
        assert_eq!(region.send("a").await.unwrap_err().code, "RequestThrottled");
        region.collect_garbage().await;
        assert_eq!(region.receive("a").await.len(), 2);
        if frees_by_deletion {
            region.ok("DeleteQueue", json!({"QueueUrl": "a"})).await;
        } else {
            region.node.clock.advance_ms(345_600_001);
        }
        region.collect_garbage().await;
    }
    assert!(region.ctx.machine().queues().is_empty());
}

#[tokio::test]
async fn an_unreadable_record_keeps_its_messages_and_a_deleted_name_is_freed() {
    let region = Region::start(1 << 20).await;
    region.send("a").await.unwrap();
    region.node.put(b"sqs/queue/111122223333/a".to_vec(), vec![0xff]).await.unwrap();
    let deleted = format!("{DELETED}111122223333/b").into_bytes();
    let deleted_ms = breakwater_meta::records::to_stored(&region.ctx.clock.unix_ms()).unwrap();
    region.node.put(deleted.clone(), deleted_ms).await.unwrap();
    assert_eq!(region.call("CreateQueue", json!({"QueueName": "b"})).await.unwrap_err().code, "QueueDeletedRecently");
    region.node.clock.advance_ms(60_000);
    region.collect_garbage().await;
    assert_eq!(region.node.get::<i64>(&deleted).await.unwrap(), None);
    assert_eq!(region.ctx.machine().queues().len(), 1);
}

#[tokio::test]
async fn a_handle_from_before_a_restore_does_not_delete_a_waiting_message() {
    let region = Region::start(1 << 20).await;
    let address = Address::parse(&region.node.scope, "a").unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    let queue = region.ctx.find_cached(&address, deadline).await.unwrap().unwrap();
    // The region's first message had this handle, and the backup is older than that message.
    let handle = handle_of(&queue, Receipt { sequence: 0, receives: 1 });
    region.send("a").await.unwrap();
    region.ok("DeleteMessage", json!({"QueueUrl": "a", "ReceiptHandle": handle})).await;
    assert_eq!(region.receive("a").await.len(), 1);
}

#[tokio::test]
async fn a_message_wakes_one_poll_and_a_poll_that_was_dropped_takes_none() {
    let region = Region::start(1 << 20).await;
    let poll = || region.ok("ReceiveMessage", json!({"QueueUrl": "a", "WaitTimeSeconds": 20}));
    assert!(tokio::time::timeout(Duration::from_millis(200), poll()).await.is_err());
    let send = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        [region.send("a").await.unwrap(), region.send("a").await.unwrap()]
    };
    let (first, second, sent) = tokio::join!(poll(), poll(), send);
    let received = [first, second].map(|response| response["Messages"][0]["MessageId"].clone());
    assert!(sent.iter().all(|message| received.contains(&message["MessageId"])), "{received:?}");
}

#[tokio::test]
async fn a_move_task_returns_dead_letters_at_its_rate_if_the_caller_may_send() {
    let region = Region::start(1 << 20).await;
    let policy = json!({"deadLetterTargetArn": format!("{ARN}a"), "maxReceiveCount": "1"}).to_string();
    region
        .ok("CreateQueue", json!({"QueueName": "b", "Attributes": {"RedrivePolicy": policy, "VisibilityTimeout": "0"}}))
        .await;
    for _ in 0..3 {
        region.send("b").await.unwrap();
    }
    assert_eq!([region.receive("b").await.len(), region.receive("b").await.len()], [3, 0]);
    let start = json!({"SourceArn": format!("{ARN}a"), "MaxNumberOfMessagesPerSecond": 2});
    let allow =
        |resource: &str| json!([{"Effect": "Allow", "Action": "sqs:*", "Resource": format!("{ARN}{resource}")}]);
    region.node.set_policy(&allow("a")).unwrap();
    assert_eq!(region.call("StartMessageMoveTask", start.clone()).await.unwrap_err().code, "AccessDeniedException");
    region.node.set_policy(&allow("*")).unwrap();
    region.ok("StartMessageMoveTask", start).await;
    for (status, moved) in [("RUNNING", 2), ("COMPLETED", 3)] {
        region.node.sync(&region.ctx.mirror).await.unwrap();
        region.node.run_once(&tasks::MoveMessages(region.ctx.clone())).await.unwrap();
        let task =
            region.ok("ListMessageMoveTasks", json!({"SourceArn": format!("{ARN}a")})).await["Results"][0].take();
        assert_eq!([&task["Status"], &task["ApproximateNumberOfMessagesMoved"]], [&json!(status), &json!(moved)]);
    }
    assert_eq!(region.receive("b").await.len(), 3);
}

#[tokio::test]
async fn a_service_sends_only_for_the_sources_that_the_policy_names() {
    let region = Region::start(1 << 20).await;
    let queue_arn = format!("{ARN}a");
    let send = |arn| {
        let source = Source { service: "sns.amazonaws.com", arn, account: &region.node.scope.account };
        let deadline = Instant::now() + Duration::from_secs(60);
        region.node.platform.queues.sender().unwrap().send(
            source,
            &queue_arn,
            vec![json!({"MessageBody": "text"})],
            deadline,
        )
    };
    assert!(send("arn:aws:sns:us-east-1:111122223333:a").await.is_err());
    let statement = json!({"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "sqs:SendMessage",
        "Resource": queue_arn, "Condition": {"ArnLike": {"aws:SourceArn": "arn:aws:sns:*:*:a"}}});
    let attributes = json!({"Policy": json!({"Statement": statement}).to_string()});
    region.ok("SetQueueAttributes", json!({"QueueUrl": "a", "Attributes": attributes})).await;
    region.node.sync(&region.ctx.mirror).await.unwrap();
    assert!(send("arn:aws:sns:us-east-1:111122223333:b").await.is_err());
    send("arn:aws:sns:us-east-1:111122223333:a").await.unwrap();
    assert_eq!(region.receive("a").await.len(), 1);
}

#[tokio::test]
async fn in_rehearsal_mode_a_standard_queue_repeats_and_reorders() {
    let region = Region::start(1 << 20).await;
    region.node.rehearse(Behaviour::Duplicates);
    let mut sent = Vec::new();
    for _ in 0..40 {
        sent.push(region.send("a").await.unwrap()["MessageId"].take());
    }
    let mut received = Vec::new();
    for _ in 0..31 {
        region.node.clock.advance_ms(100);
        received.extend(region.receive("a").await.into_iter().map(|message| message["MessageId"].clone()));
    }
    assert!(sent.iter().all(|id| received.contains(id)));
    assert!(received.len() > sent.len() && received[..40] != sent[..]);
}

#[tokio::test]
async fn full_internal_queues_leave_room_in_the_queues_that_they_drain_into() {
    let region = Region::start(10_000).await;
    let TestNode { platform, scope, .. } = &region.node;
    let message = NewMessage::new(Channel::Events, "lane", vec![0; 10_000]);
    let deadline = Instant::now() + Duration::from_secs(60);
    let send = || platform.internal_queues.send(&scope.account, vec![message.clone()], deadline);
    send().await.unwrap();
    assert_eq!(send().await.unwrap_err().code, "ThrottlingException");
    region.send("a").await.unwrap();
}

/// Reports each message, and does what its body says.
struct Scripted(mpsc::UnboundedSender<Message>);

impl Consumer for Scripted {
    fn handle(&self, message: Message) -> BoxFuture<'_, Disposition> {
        Box::pin(async move {
            self.0.send(message.clone()).unwrap();
            match (&message.body[..], message.receives) {
                (b"hang", _) => std::future::pending().await,
                (b"retry", 1) => Disposition::RetryAfter(Duration::ZERO),
                (b"retry", _) => Disposition::Replace(vec![NewMessage::new(Channel::Events, "other", "last")]),
                _ => Disposition::Delete,
            }
        })
    }
}

#[tokio::test]
async fn internal_messages_are_retried_and_replaced_beside_a_lane_that_hangs() {
    let Region { node, ctx } = Region::start(1 << 30).await;
    let queues = &node.platform.internal_queues;
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut messages = vec![NewMessage::new(Channel::Events, "slow", "hang"); 300];
    let once = NewMessage { deduplication_id: Some("1".into()), ..NewMessage::new(Channel::Events, "quick", "retry") };
    messages.extend([once.clone(), once]);
    queues.send(&node.scope.account, messages, deadline).await.unwrap();
    // Internal queues have no records, and are no garbage for that.
    node.run_once(&tasks::CollectGarbage(ctx)).await.unwrap();
    let (sender, mut receiver) = mpsc::unbounded_channel();
    queues.consume(Channel::Events, Arc::new(Scripted(sender)));
    let mut handled = Vec::new();
    while handled.len() < 3 {
        let message = tokio::time::timeout_at(deadline, receiver.recv()).await.unwrap().unwrap();
        handled.extend((message.body != "hang").then_some((message.body, message.receives)));
    }
    assert_eq!(handled, [("retry".into(), 1), ("retry".into(), 2), ("last".into(), 1)]);
}
