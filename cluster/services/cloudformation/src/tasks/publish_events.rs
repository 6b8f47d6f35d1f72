//! Publishes stack events to the topics in `NotificationARNs`, in order and at least once.

use crate::context::Context;
use crate::record::{NOTIFICATIONS, Notification};
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_types::Scope;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

pub struct PublishEvents {
    pub ctx: Arc<Context>,
    /// A mirror of [`NOTIFICATIONS`].
    pub pending: Arc<Mirror>,
}

impl Task for PublishEvents {
    const NAME: &'static str = "cloudformation.publish_events";
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[NOTIFICATIONS];
    /// The keys that the previous pass deleted, which the mirror may still have.
    type State = HashSet<Vec<u8>>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.pending)
    }

    async fn run_once(&self, pass: &Pass, published: &mut Self::State) -> Result<(), TaskError> {
        published.retain(|key| self.pending.get(key).is_some());
        let mut delayed: HashSet<(Scope, String)> = HashSet::new();
        for stored in pass.decode_all::<Notification>(&self.pending.scan_prefix(NOTIFICATIONS)) {
            let stack = (stored.record.scope.clone(), stored.record.stack_arn.clone());
            if published.contains(&stored.key) || delayed.contains(&stack) {
                continue;
            }
            if pass.process("task.notification", stored.id(), self.publish(pass, &stored)).await {
                published.insert(stored.key);
            } else {
                delayed.insert(stack);
            }
        }
        Ok(())
    }
}

impl PublishEvents {
    async fn publish(&self, pass: &Pass, stored: &Versioned<Notification>) -> Result<(), TaskError> {
        let Notification { scope, stack_arn, caller, role_arn, topics, text } = &stored.record;
        for topic in topics {
            let input = json!({"TopicArn": topic, "Subject": "AWS CloudFormation Notification", "Message": text});
            let publish = async {
                let client = self.ctx.client_as(scope, stack_arn, caller, role_arn.as_ref()).await?;
                client.with_attempts(1).call::<Value>("sns", "Publish", input).await
            };
            match publish.await {
                Ok(_) => {}
                Err(e) if e.status >= 500 => return Err(TaskError::other(e)),
                Err(e) => {
                    tracing::warn!(stack = stack_arn, topic, error = %e, "failed to publish stack event, dropping it")
                }
            }
        }
        pass.write_if_unchanged(stored, vec![stored.delete()]).await
    }
}
