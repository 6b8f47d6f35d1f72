//! Applies the pending changes of instances in their maintenance windows.

use super::DATABASE_POINT;
use crate::instances::pending::{PendingChanges, is_in_window};
use crate::instances::resize::resize;
use crate::instances::status;
use crate::parameter_groups::ParameterGroupRecord;
use crate::prelude::*;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::key;

/// The interval while the region has maintenance windows. Without them, only earlier changes can be pending.
const WINDOWS_INTERVAL: Duration = Duration::from_secs(5);

pub struct Maintenance(pub Arc<Context>);

impl Maintenance {
    async fn apply(&self, pass: &Pass, scope: &Scope, mut stored: Versioned<InstanceRecord>) -> Result<(), TaskError> {
        let (ctx, before) = (&self.0, stored.record.clone());
        let Some(entry) = ctx.hosts.databases.get(&key(&before.id)) else { return Ok(()) };
        let Some(mut database) = pass.decode::<DatabaseRecord>(&entry) else { return Ok(()) };
        if status(&before, Some(&database.record)) != "available" {
            return Ok(());
        }
        let group = match before.parameter_group.as_str() {
            "" => None,
            name => ctx.read::<ParameterGroupRecord>(&PARAMETER_GROUP.key(scope, name)).await?,
        };
        let instance = &mut stored.record;
        let PendingChanges { class, storage_gb, storage_type, multi_az } = std::mem::take(&mut instance.pending);
        instance.class = class.unwrap_or_else(|| before.class.clone());
        instance.storage_gb = storage_gb.unwrap_or(before.storage_gb);
        instance.storage_type = storage_type.unwrap_or_else(|| before.storage_type.clone());
        if let Some(multi_az) = multi_az {
            let placed = ctx.set_multi_az(&mut database.record, multi_az).await;
            placed.map_err(|error| TaskError::other(error.message))?;
            instance.multi_az = multi_az;
        }
        if instance.is_resized_from(&before) {
            resize(&before, instance, &mut database.record, group.map(|group| group.settings()).unwrap_or_default());
        }
        // A change to the group also writes its instances, so these comparisons cover it.
        if ctx.write(vec![stored.unchanged(), database.unchanged()], vec![stored.put()?, database.put()?]).await? {
            tracing::info!(database = before.id, "applied pending changes in the maintenance window");
        }
        Ok(())
    }
}

impl Task for Maintenance {
    const NAME: &'static str = "rds.maintenance";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        if self.0.has_maintenance_windows {
            pass.run_again_in(WINDOWS_INTERVAL);
        }
        let now = self.0.clock.unix_ms();
        let mut instances = pass.scan::<InstanceRecord>("rds/db/");
        while let Some((scope, stored)) = instances.next().await? {
            if !stored.record.pending.is_empty() && is_in_window(&stored.record.maintenance_window, now) {
                let (key, revision) = (stored.key.clone(), stored.revision);
                pass.process(DATABASE_POINT, (&key, revision), self.apply(pass, &scope, stored)).await;
            }
        }
        Ok(())
    }
}
