//! Publishes stack events to the topics in `NotificationARNs`, in order and at least once.

use crate::context::Context;
use crate::record::{NOTIFICATIONS, Notification};
use breakwater_aws::AwsError;
use breakwater_resources::queues::is_transient;
use breakwater_resources::{Delivered, Delivery, Drops, Envelope, Versioned, put};
use serde_json::{Value, json};
use std::sync::Arc;

pub struct PublishEvents {
    pub ctx: Arc<Context>,
    pub drops: Arc<Drops>,
}

impl PublishEvents {
    async fn publish(&self, notification: &Notification, topic: &str) -> Result<(), AwsError> {
        let Notification { scope, stack_arn, caller, role_arn, text, .. } = notification;
        let input = json!({"TopicArn": topic, "Subject": "AWS CloudFormation Notification", "Message": text});
        let client = self.ctx.client_as(scope, stack_arn, caller, role_arn.as_ref()).await?;
        client.with_attempts(1).call::<Value>("sns", "Publish", input).await.map(drop)
    }
}

impl Delivery for PublishEvents {
    const TASK: &'static str = "cloudformation.publish_events";
    const FAULT_POINT: &'static str = "task.notification";
    const SERVICE: &'static str = "cloudformation";
    const PREFIX: &'static [u8] = NOTIFICATIONS;
    type Record = Notification;

    fn envelope(&self, Versioned { key, record, .. }: &Versioned<Notification>) -> Option<Envelope> {
        let time = key.strip_prefix(NOTIFICATIONS)?.split(|byte| *byte == b'-').next()?;
        let created_unix_ms = std::str::from_utf8(time).ok()?.parse().ok()?;
        Some(Envelope { account: record.scope.account.clone(), lane: record.stack_arn.clone(), created_unix_ms })
    }

    async fn deliver(&self, batch: &[Versioned<Notification>]) -> Result<Delivered, AwsError> {
        let Versioned { key, record, .. } = &batch[0];
        for (index, topic) in record.topics.iter().enumerate() {
            match self.publish(record, topic).await {
                Ok(()) => {}
                Err(error) if !is_transient(&error) => {
                    self.drops.record(&record.scope.account, Self::SERVICE, topic, 1, &error)
                }
                Err(error) if index == 0 => return Err(error),
                // Otherwise each retry would publish to the earlier topics again.
                Err(_) => {
                    let rest = Notification { topics: record.topics[index..].to_vec(), ..record.clone() };
                    return Ok(Delivered { count: 0, ops: vec![put(key.clone(), &rest)?] });
                }
            }
        }
        Ok(Delivered::first(1))
    }
}
