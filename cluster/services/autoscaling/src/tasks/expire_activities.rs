//! Deletes scaling activities after six weeks.

use crate::prelude::*;
use crate::record::Activity;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const RETENTION_MS: i64 = 42 * 86_400_000;
const BATCH_MAX: usize = 500;

pub struct ExpireActivities(pub Arc<Context>);

impl Task for ExpireActivities {
    const NAME: &'static str = "autoscaling.expire_activities";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        let oldest = self.0.clock.unix_ms() - RETENTION_MS;
        let mut expired = pass.decode_all::<Activity>(&self.0.records.scan_prefix(b"autoscaling/activity/"));
        expired.retain(|activity| activity.record.unix_ms < oldest);
        for batch in expired.chunks(BATCH_MAX) {
            self.0.write(vec![], batch.iter().map(|activity| activity.delete()).collect()).await?;
        }
        Ok(())
    }
}
