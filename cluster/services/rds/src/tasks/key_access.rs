//! Stops the databases whose KMS key is inaccessible, and starts them when it is accessible again.
//!
//! It reads only the records of keys and grants, so an outage of the kms-nodes stops no database.

use super::{DATABASE_POINT, deadline};
use crate::prelude::*;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::{KeyState, PREFIX};

pub struct KeyAccess(pub Arc<Context>);

/// Returns the state to store, if the observed one differs from the stored one.
fn next_state(stored: KeyState, observed: KeyState) -> Option<KeyState> {
    match (stored.is_accessible(), observed.is_accessible()) {
        (true, true) => None,
        (false, true) => Some(KeyState::Recovered),
        (_, false) => (stored != observed).then_some(observed),
    }
}

impl KeyAccess {
    fn change(&self, database: &DatabaseRecord) -> Option<KeyState> {
        let encryption = database.encryption.as_ref().filter(|_| !database.is_deleted)?;
        next_state(database.key_state, self.0.key_state(encryption))
    }

    async fn update(&self, mut database: Versioned<DatabaseRecord>) -> Result<(), TaskError> {
        let (ctx, record) = (&self.0, &mut database.record);
        // The mirror of keys may lack a grant that was created just before the database's record was written.
        if !ctx.keys.keys.mirror.wait_for(ctx.meta.revision(deadline()).await?, deadline()).await {
            return Err(TaskError::other("the mirror of KMS keys is outdated"));
        }
        let Some(state) = self.change(record) else { return Ok(()) };
        record.key_state = state;
        // As after a reboot, the instance becomes available only when its server runs, and doesn't fail over meanwhile.
        record.restarts += u32::from(!record.is_halted());
        if ctx.write(vec![database.unchanged()], vec![database.put()?]).await? {
            tracing::info!(database = database.record.id, ?state, "access to a database's KMS key changed");
        }
        Ok(())
    }
}

impl Task for KeyAccess {
    const NAME: &'static str = "rds.key_access";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for database in pass.decode_all::<DatabaseRecord>(&self.0.hosts.databases.scan_prefix(PREFIX)) {
            if self.change(&database.record).is_some() {
                let (key, revision) = (database.key.clone(), database.revision);
                pass.process(DATABASE_POINT, (&key, revision), self.update(database)).await;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use KeyState::{Accessible, Deleted, Inaccessible, Recovered};

    #[test]
    fn an_unchanged_key_causes_no_write_and_every_state_has_a_way_back() {
        let after =
            |observed| [Accessible, Recovered, Inaccessible, Deleted].map(|stored| next_state(stored, observed));
        assert_eq!(after(Accessible), [None, None, Some(Recovered), Some(Recovered)]);
        assert_eq!(after(Inaccessible), [Some(Inaccessible), Some(Inaccessible), None, Some(Inaccessible)]);
        assert_eq!(after(Deleted), [Some(Deleted), Some(Deleted), Some(Deleted), None]);
    }
}
