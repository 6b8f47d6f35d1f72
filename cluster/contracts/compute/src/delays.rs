//! The delays that the rehearsal behaviour `instance-replacement` has drawn for an instance. EC2's leader writes and
//! deletes them. Hosts, status checks and Auto Scaling groups wait for them.

use crate::instances::Instance;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

pub const PREFIX: &str = "faults/rehearsal/instances/";

/// It ends with a slash, so that as a prefix it selects only this instance.
pub fn key(account: &AccountId, id: &str) -> String {
    format!("{PREFIX}{account}/{id}/")
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceDelay {
    pub account: AccountId,
    pub id: String,
    pub generation: u64,
    /// The start of the rehearsal that drew it. In a later rehearsal, it has ended.
    pub rehearsal_unix_ms: i64,
    pub stage: Stage,
    pub ends_unix_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The instance is pending, and its host doesn't boot it yet.
    Boot,
    /// The instance has failed, and its status checks still pass.
    StatusCheck,
    /// Its status checks fail, and its Auto Scaling group waits for it to recover.
    Replacement,
}

impl InstanceDelay {
    pub fn is_of(&self, instance: &Instance) -> bool {
        (&self.id, self.generation) == (&instance.id, instance.generation)
    }

    pub fn has_ended(&self, rehearsal_unix_ms: i64, now_unix_ms: i64) -> bool {
        self.rehearsal_unix_ms != rehearsal_unix_ms || now_unix_ms >= self.ends_unix_ms
    }
}
