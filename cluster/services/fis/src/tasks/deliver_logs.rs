//! Moves experiments' log records from the control store to their log groups, in order and at least once.

use crate::Context;
use crate::experiment::{EXPERIMENT, Experiment};
use crate::logging::{OUTBOX, PendingRecords, stream_name};
use breakwater_aws::AwsError;
use breakwater_log_delivery::{LogEvent, LogStream};
use breakwater_resources::{Delivered, Delivery, Envelope, Versioned};
use std::sync::Arc;

pub struct DeliverLogs(pub Arc<Context>);

impl Delivery for DeliverLogs {
    const TASK: &'static str = "fis.deliver_logs";
    const FAULT_POINT: &'static str = "task.experiment";
    const SERVICE: &'static str = "fis";
    const PREFIX: &'static [u8] = OUTBOX.as_bytes();
    type Record = PendingRecords;

    fn envelope(&self, Versioned { record, .. }: &Versioned<PendingRecords>) -> Option<Envelope> {
        let account = record.scope.account.clone();
        Some(Envelope { account, lane: record.experiment_id.clone(), created_unix_ms: record.unix_ms })
    }

    async fn deliver(&self, batch: &[Versioned<PendingRecords>]) -> Result<Delivered, AwsError> {
        put(&self.0, &batch[0].record).await.map(|()| Delivered::first(1))
    }
}

async fn put(ctx: &Context, pending: &PendingRecords) -> Result<(), AwsError> {
    let scope = &pending.scope;
    let Some(stored) = ctx.read::<Experiment>(EXPERIMENT.key(scope, &pending.experiment_id)).await? else {
        return Ok(());
    };
    let experiment = &stored.record;
    let Some(logs) = &experiment.logs else { return Ok(()) };
    let event = |message: &String| LogEvent { timestamp: pending.unix_ms, message: message.clone() };
    let events = pending.messages.iter().map(event).collect();
    let stream = LogStream { group: logs.group_name(scope)?, stream: &stream_name(experiment), creates_group: false };
    stream.put(&ctx.linked_role(scope, experiment).await?, events).await
}
