//! Handlers, tasks and consumers on one node, with real queues.

use crate::record::Rule;
use crate::{Context, Parts, tasks};
use breakwater_audit::AuditService;
use breakwater_event_targets::deadline;
use breakwater_event_targets::timers::FireTimers;
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_meta::Txn;
use breakwater_resources::Task;
use breakwater_resources::bus_events::{BusEvent, OUTBOX};
use breakwater_service_testkit::TestNode;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const QUEUE: &str = "arn:aws:sqs:us-east-1:111122223333:q";

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
}

impl Region {
    async fn start() -> Region {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let mirror = platform.mirror(record::PREFIX);
        let keys =
            Arc::new(Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone()));
        breakwater_sqs::start(
            platform,
            breakwater_sqs::Settings { url: String::new(), bytes_max: 1 << 30 },
            keys.clone(),
        );
        let topics = breakwater_sns::Settings { url: String::new(), smtp: None, sqs: None, ca_file: None };
        let parts = Parts {
            audit: AuditService::start(&platform.transport, platform.formats.clone(), platform.clock.clone()),
            logs: breakwater_logs::start(platform, 1 << 30, keys.clone()),
            sns: breakwater_sns::start(platform, topics, keys).unwrap(),
        };
        let ctx = crate::start(platform, parts);
        let policy = json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": "sqs:*", "Resource": "*"}});
        node.invoke("sqs", "CreateQueue", json!({"QueueName": "q", "Attributes": {"Policy": policy.to_string()}}))
            .await
            .unwrap();
        Region { node, ctx }
    }

    async fn call(&self, operation: &str, request: Value) -> Value {
        self.node.invoke("events", operation, request).await.unwrap()
    }

    async fn put_rule(&self, name: &str, targets: Value) {
        self.call("PutRule", json!({"Name": name, "EventPattern": r#"{"source": ["shop"]}"#})).await;
        self.call("PutTargets", json!({"Rule": name, "Targets": targets})).await;
    }

    async fn put_event(&self, detail: Value) {
        self.call(
            "PutEvents",
            json!({"Entries": [{"Source": "shop", "DetailType": "t", "Detail": detail.to_string()}]}),
        )
        .await;
    }

    async fn run(&self, task: impl Task) {
        self.node.sync(&self.ctx.mirror).await.unwrap();
        assert!(self.node.run_once(&task).await.unwrap().failed_records.is_empty());
    }

    /// Returns the sorted bodies of at least so many messages.
    async fn receive(&self, count: usize) -> Vec<String> {
        let request = json!({"QueueUrl": "q", "MaxNumberOfMessages": 10, "VisibilityTimeout": 43_200});
        let mut bodies = Vec::new();
        for _ in 0..3_000 {
            let response = self.node.invoke("sqs", "ReceiveMessage", request.clone()).await.unwrap();
            let messages = response["Messages"].as_array().into_iter().flatten();
            bodies.extend(messages.map(|message| message["Body"].as_str().unwrap().to_owned()));
            if bodies.len() >= count {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        bodies.sort();
        bodies
    }
}

#[tokio::test]
async fn a_large_event_reaches_each_target_once_although_its_deliveries_need_several_batches() {
    let region = Region::start().await;
    for rule in ["1", "2"] {
        let target = |id| json!({"Id": id, "Arn": QUEUE, "Input": format!("{rule}{id}")});
        region.put_rule(rule, json!(["3", "1", "2"].map(target))).await;
    }
    region.put_event(json!({"text": "x".repeat(900_000)})).await;
    assert_eq!(region.receive(6).await, ["11", "12", "13", "21", "22", "23"]);
}

#[tokio::test]
async fn an_event_is_refused_unless_it_fits_a_dead_letter_queue() {
    let region = Region::start().await;
    let target = json!({"Id": "a", "Arn": format!("{QUEUE}-missing"), "DeadLetterConfig": {"Arn": QUEUE}});
    region.put_rule("r", json!([target])).await;
    // The second event leaves no room for all attributes, and has a character that SQS refuses.
    for (room, failed) in [(100, 1), (300, 0)] {
        let detail = json!({"text": "x".repeat((1 << 20) - room), "end": "\u{ffff}"}).to_string();
        let request = json!({"Entries": [{"Source": "shop", "DetailType": "t", "Detail": detail}]});
        assert_eq!(region.call("PutEvents", request).await["FailedEntryCount"], failed);
    }
    let letter: Value = serde_json::from_str(&region.receive(1).await[0]).unwrap();
    assert_eq!(letter["detail"]["end"], "\u{ffff}");
}

#[tokio::test]
async fn a_pattern_that_exceeds_its_budget_does_not_stop_other_rules() {
    let region = Region::start().await;
    for rule in ["1", "2"] {
        region.put_rule(rule, json!([{"Id": "a", "Arn": QUEUE, "Input": rule}])).await;
    }
    let pattern = json!({"detail": {"text": vec![json!({"prefix": "x"}); 200]}});
    region.call("PutRule", json!({"Name": "1", "EventPattern": pattern.to_string()})).await;
    region.put_event(json!({"text": "x".repeat(500_000)})).await;
    assert_eq!(region.receive(1).await, ["2"]);
}

#[tokio::test]
async fn the_outbox_needs_a_rule_and_a_repeated_drain_delivers_once() {
    let region = Region::start().await;
    let event = |n: u32| BusEvent::new(&region.node.scope.account, 0, "shop", "t", Vec::new(), &json!({"n": n}));
    let first = event(1);
    assert!(region.ctx.mirror.filled(deadline()).await);
    assert!(region.node.platform.events.outbox(&first).is_none());
    region.put_rule("r", json!([{"Id": "a", "Arn": QUEUE, "InputPath": "$.detail.n"}])).await;
    for event in [first.clone(), first, event(2)] {
        let success = region.node.platform.events.outbox_all(&[event]);
        region.ctx.meta.txn(Txn { success, ..Txn::default() }, deadline()).await.unwrap();
        let events = tasks::DrainOutbox(region.ctx.clone());
        region.run(breakwater_resources::Outbox::new(&region.node.platform, region.ctx.mirror.clone(), events)).await;
    }
    assert_eq!(region.receive(2).await, ["1", "2"]);
    assert_eq!(region.ctx.mirror.count_prefix(OUTBOX.as_bytes()), 0);
}

#[tokio::test]
async fn a_rate_fires_once_after_an_outage_and_restarts_when_its_rule_is_enabled() {
    let region = Region::start().await;
    region.call("PutRule", json!({"Name": "r", "ScheduleExpression": "rate(5 minutes)"})).await;
    region
        .call("PutTargets", json!({"Rule": "r", "Targets": [{"Id": "a", "Arn": QUEUE, "InputPath": "$.time"}]}))
        .await;
    for (minutes, operation) in [(0, "EnableRule"), (17, "DisableRule"), (10, "EnableRule"), (5, "DisableRule")] {
        region.node.clock.advance_ms(minutes * 60_000);
        region.run(FireTimers::<Rule>::new(&region.node.platform, region.ctx.mirror.clone())).await;
        region.call(operation, json!({"Name": "r"})).await;
    }
    // A jump of the clock can repeat a delivery that is under way.
    let mut times = BTreeSet::new();
    for _ in 0..4 {
        times.extend(region.receive(usize::from(times.len() < 2)).await);
    }
    assert_eq!(Vec::from_iter(times), [r#""2026-01-01T00:16:00Z""#, r#""2026-01-01T00:28:00Z""#]);
}

#[tokio::test]
async fn a_target_that_uses_the_role_of_its_rule_needs_pass_role() {
    let region = Region::start().await;
    let rule =
        json!({"Name": "r", "ScheduleExpression": "rate(1 day)", "RoleArn": "arn:aws:iam::111122223333:role/admin"});
    region.call("PutRule", rule).await;
    region.node.set_policy(&json!([{"Effect": "Allow", "Action": "events:*", "Resource": "*"}])).unwrap();
    let targets = |arn| json!({"Rule": "r", "Targets": [{"Id": "a", "Arn": arn}]});
    region.call("PutTargets", targets(QUEUE)).await;
    let runbook = targets("arn:aws:ssm:us-east-1::automation-definition/AWS-StopEC2Instance");
    assert_eq!(region.node.invoke("events", "PutTargets", runbook).await.unwrap_err().code, "AccessDeniedException");
}
