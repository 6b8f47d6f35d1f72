//! Deletes databases whose instance no longer exists, as after the deletion of its account.

use super::{DATABASE_POINT, deadline};
use crate::prelude::*;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::PREFIX;

pub struct Orphans(pub Arc<Context>);

impl Task for Orphans {
    const NAME: &'static str = "rds.orphans";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let databases = pass.decode_all::<DatabaseRecord>(&ctx.hosts.databases.scan_prefix(PREFIX));
        for mut database in databases.into_iter().filter(|database| !database.record.is_deleted) {
            // A recreated account may have another instance of the same name. An unreadable owner counts as present.
            let is_owned = ctx.meta.get(&database.record.owner, deadline()).await?.is_some_and(|entry| {
                pass.decode::<InstanceRecord>(&entry).is_none_or(|owner| owner.record.id == database.record.id)
            });
            if !is_owned {
                database.record.is_deleted = true;
                let delete =
                    async { Ok(ctx.write(vec![database.unchanged()], vec![database.put()?]).await.map(drop)?) };
                pass.process(DATABASE_POINT, database.id(), delete).await;
            }
        }
        Ok(())
    }
}
