//! Handlers, timers and deliveries on one node.

use crate::record::Schedule;
use crate::{Context, tasks};
use breakwater_aws::AwsError;
use breakwater_event_targets::timers::FireTimers;
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_resources::ServiceRequest;
use breakwater_service_testkit::TestNode;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const QUEUE: &str = "arn:aws:sqs:us-east-1:111122223333:jobs";

/// Its clock begins at 2026-01-01, 00:00 UTC.
struct Region {
    node: TestNode,
    ctx: Arc<Context>,
}

fn schedule(expression: &str) -> Value {
    let input = "<aws.scheduler.scheduled-time> <aws.scheduler.attempt-number>";
    json!({"Name": "a", "ScheduleExpression": expression, "FlexibleTimeWindow": {"Mode": "OFF"},
        "Target": {"Arn": QUEUE, "RoleArn": "arn:aws:iam::111122223333:role/r", "Input": input}})
}

impl Region {
    async fn start() -> Region {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let keys = Keys::new(
            platform.mirror(record::PREFIX),
            nodes,
            platform.meta.clone(),
            platform.region.clone(),
            platform.clock.clone(),
        );
        breakwater_sqs::start(
            platform,
            breakwater_sqs::Settings { url: String::new(), bytes_max: 1 << 30 },
            keys.into(),
        );
        Region { ctx: crate::start(platform), node }
    }

    async fn call(&self, operation: &str, request: Value) -> Result<Value, AwsError> {
        self.node.invoke("scheduler", operation, request).await
    }

    async fn fire_after(&self, minutes: i64) {
        self.node.clock.advance_ms(minutes * 60_000);
        self.node.sync(&self.ctx.mirror).await.unwrap();
        let task = FireTimers::<Schedule>::new(&self.node.platform, self.ctx.mirror.clone());
        assert!(self.node.run_once(&task).await.unwrap().failed_records.is_empty());
    }

    /// Waits for calls to targets, while the clock runs.
    async fn calls(&self, count: usize) -> Vec<ServiceRequest> {
        let mut calls = Vec::new();
        for _ in 0..3_000 {
            calls.extend(self.node.gateway.take_calls());
            if calls.len() >= count {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.node.clock.advance_ms(20);
        }
        assert_eq!(calls.len(), count);
        calls
    }
}

#[tokio::test]
async fn missed_occurrences_fire_once_and_the_last_one_deletes_the_schedule() {
    let region = Region::start().await;
    let mut request = schedule("cron(0 9 * * ? *)");
    request["ScheduleExpressionTimezone"] = "Europe/Berlin".into();
    request["EndDate"] = (region.ctx.clock.unix_s() + 5 * 86_400).into();
    request["ActionAfterCompletion"] = "DELETE".into();
    region.call("CreateSchedule", request).await.unwrap();
    for (days, expected) in [(3, "2026-01-03T08:00:00Z 1"), (9, "2026-01-05T08:00:00Z 1")] {
        region.node.gateway.respond("SendMessage", Ok(json!({})));
        region.fire_after(days * 1_440).await;
        region.fire_after(0).await;
        assert_eq!(region.calls(1).await[0].input["MessageBody"], expected);
    }
    assert_eq!(region.call("GetSchedule", json!({"Name": "a"})).await.unwrap_err().status, 404);
}

#[tokio::test]
async fn a_throttled_call_is_retried_and_then_becomes_a_dead_letter() {
    let region = Region::start().await;
    let mut request = schedule("rate(1 day)");
    request["Target"]["RetryPolicy"] = json!({"MaximumRetryAttempts": 1});
    request["Target"]["DeadLetterConfig"] = json!({"Arn": format!("{QUEUE}-failed")});
    region.call("CreateSchedule", request).await.unwrap();
    for response in [Err(AwsError::throttling()), Err(AwsError::throttling()), Ok(json!({}))] {
        region.node.gateway.respond("SendMessage", response);
    }
    region.fire_after(0).await;
    let calls = region.calls(3).await;
    assert_eq!(calls[1].input["MessageBody"], "2026-01-01T00:00:00Z 2");
    assert_eq!(calls[2].input["QueueUrl"], "/111122223333/jobs-failed");
    assert_eq!(calls[2].input["MessageAttributes"]["EXHAUSTED_RETRY_CONDITION"]["StringValue"], "MaximumRetryAttempts");
}

#[tokio::test]
async fn an_input_that_outgrows_a_queue_becomes_a_truncated_dead_letter() {
    let region = Region::start().await;
    let mut request = schedule("rate(1 day)");
    request["Name"] = "a".repeat(64).into();
    request["Target"]["Input"] = "<aws.scheduler.schedule-arn>".repeat(9_300).into();
    request["Target"]["DeadLetterConfig"] = json!({"Arn": format!("{QUEUE}-failed")});
    region.call("CreateSchedule", request).await.unwrap();
    for response in [Err(AwsError::client("InvalidParameterValue", "too long")), Ok(json!({}))] {
        region.node.gateway.respond("SendMessage", response);
    }
    region.fire_after(0).await;
    let letter = region.calls(2).await.remove(1).input;
    assert!(letter["MessageBody"].as_str().unwrap().len() < 1 << 20);
    assert_eq!(letter["MessageAttributes"]["IS_PAYLOAD_TRUNCATED"]["StringValue"], "true");
}

#[tokio::test]
async fn deleting_a_group_deletes_only_its_schedules() {
    let region = Region::start().await;
    let mut request = schedule("at(2030-01-01T00:00:00)");
    for group in ["g2", "g"] {
        region.call("CreateScheduleGroup", json!({"Name": group})).await.unwrap();
        request["GroupName"] = group.into();
        region.call("CreateSchedule", request.clone()).await.unwrap();
    }
    region.call("DeleteScheduleGroup", json!({"Name": "g"})).await.unwrap();
    assert_eq!(region.call("UpdateSchedule", request).await.unwrap_err().code, "ConflictException");
    region.node.sync(&region.ctx.mirror).await.unwrap();
    region.node.run_once(&tasks::DeleteGroups(region.ctx.clone())).await.unwrap();
    let remaining = &region.call("ListSchedules", json!({})).await.unwrap()["Schedules"];
    assert_eq!((&remaining[0]["GroupName"], remaining.get(1)), (&json!("g2"), None));
}
