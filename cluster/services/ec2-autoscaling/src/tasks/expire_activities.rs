//! Deletes old scaling activities, with the receipts of their launches.

use crate::prelude::*;
use breakwater_meta::Op;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const RETENTION_MS: i64 = 42 * 86_400_000;
const ACTIVITIES_PER_GROUP_MAX: usize = 500;
/// A receipt must outlast every attempt of its launch.
const RETENTION_MS_MIN: i64 = 3_600_000;

pub struct ExpireActivities(pub Arc<Context>);

impl Task for ExpireActivities {
    const NAME: &'static str = "ec2_autoscaling.expire_activities";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let (mut activities, now) = (pass.scan::<Activity>(ACTIVITIES), self.0.now_ms());
        // The activities of a group are adjacent, the newest first.
        let (mut group_id, mut count) = (String::new(), 0);
        while let Some((scope, stored)) = activities.next().await? {
            let activity = &stored.record;
            count = if activity.group_id == group_id { count + 1 } else { 1 };
            group_id.clone_from(&activity.group_id);
            let retention_ms = if count > ACTIVITIES_PER_GROUP_MAX { RETENTION_MS_MIN } else { RETENTION_MS };
            if activity.ended_unix_ms.is_some_and(|ended| ended + retention_ms < now) {
                let ops = vec![stored.delete(), Op::Delete { key: receipt_key(&scope, &activity.id) }];
                pass.write_if_unchanged(&stored, ops).await?;
            }
        }
        Ok(())
    }
}
