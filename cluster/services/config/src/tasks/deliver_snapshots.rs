//! Delivers a snapshot at the frequency of each channel, while the account's recorder is running.

use crate::delivery;
use crate::prelude::*;
use crate::record::{CHANNEL_KEY, Channel, Recorder};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use std::time::Duration;

pub struct DeliverSnapshots(pub Arc<Context>);

impl Task for DeliverSnapshots {
    const NAME: &'static str = "config.deliver_snapshots";
    const INTERVAL: Duration = Duration::from_secs(30);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut channels = pass.scan::<Channel>(CHANNEL_KEY);
        while let Some((scope, channel)) = channels.next().await? {
            let definition: Value = serde_json::from_str(&channel.record.definition).unwrap_or_default();
            let is_due = |last: i64| self.0.clock.unix_ms() >= last + delivery::interval_ms(&definition);
            if channel.record.delivered_unix_ms.is_none_or(is_due) {
                pass.process("task.delivery", channel.id(), self.deliver(&scope, &channel)).await;
            }
        }
        Ok(())
    }
}

impl DeliverSnapshots {
    async fn deliver(&self, scope: &Scope, channel: &Versioned<Channel>) -> Result<(), TaskError> {
        let recorder = self.0.read::<Recorder>(Keys(scope).recorder()).await?;
        let Some(recorder) = recorder.filter(|recorder| recorder.record.is_recording) else { return Ok(()) };
        if channel.record.delivered_unix_ms.is_some() {
            return delivery::deliver(&self.0, scope, &recorder.record.role, &delivery::new_id()).await;
        }
        // The first snapshot is due one interval from now.
        let started = Channel { delivered_unix_ms: Some(self.0.clock.unix_ms()), ..channel.record.clone() };
        Ok(self.0.write(vec![channel.unchanged()], vec![put(channel.key.clone(), &started)?]).await?)
    }
}
