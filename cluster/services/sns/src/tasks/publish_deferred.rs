//! Publishes the services' messages that were queued because KMS was unavailable.

use crate::context::{SnsArn, no_topic};
use crate::prelude::*;
use crate::record::{DEFERRED, DeferredMessage};
use crate::service_message::{Publisher, Rejection, find_topic};
use breakwater_resources::{Delivered, Delivery, Envelope};
use breakwater_service_keys::{Authority, ServiceCall};
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(10);

pub struct PublishDeferred(pub Arc<Context>);

impl Delivery for PublishDeferred {
    const TASK: &'static str = "sns.publish_deferred";
    const FAULT_POINT: &'static str = "task.deferred_message";
    const SERVICE: &'static str = "sns";
    const PREFIX: &'static [u8] = DEFERRED;
    const SORTS_BY_REVISION: bool = true;
    type Record = DeferredMessage;

    fn envelope(&self, Versioned { record, .. }: &Versioned<DeferredMessage>) -> Option<Envelope> {
        let account = record.scope.account.clone();
        Some(Envelope { account, lane: record.topic_arn.clone(), created_unix_ms: record.unix_ms })
    }

    /// The topic's policy was evaluated when the message was queued. The key's policy is evaluated now.
    async fn deliver(&self, batch: &[Versioned<DeferredMessage>]) -> Result<Delivered, AwsError> {
        let (ctx, message, deadline) = (&*self.0, &batch[0].record, Instant::now() + TIMEOUT);
        let SnsArn { scope, topic, .. } = SnsArn::parse(&message.scope.region, "TopicArn", &message.topic_arn)?;
        let topic = find_topic(ctx, &scope, topic, deadline).await.map_err(AwsError::unavailable)?;
        let topic = topic.filter(|topic| topic.created_unix_ms == message.topic_created_unix_ms);
        let topic = topic.ok_or_else(no_topic)?;
        ctx.check_backlog(&scope.account)?;
        let authority = Authority::KeyPolicy { principal: &message.service, source_arn: &message.source_arn };
        let key_call = ServiceCall { authority, account: &message.scope.account, deadline };
        let publisher = Publisher::new(ctx, scope, topic, key_call, deadline).await.map_err(AwsError::unavailable)?;
        let refused = |reason: String| AwsError::client("Rejected", reason);
        let publisher = publisher.map_err(|Rejection { reason, is_temporary }| match is_temporary {
            true => AwsError::unavailable(reason),
            false => refused(reason),
        })?;
        let ops = publisher.ops(&message.subject, message.text.clone(), message.unix_ms, None).await;
        Ok(Delivered { count: 1, ops: ops.map_err(refused)? })
    }
}
