//! Removes deleted stacks and their events after the retention period.

use crate::record::{DELETED, Stack, events_prefix};
use breakwater_meta::{Op, prefix_end};
use breakwater_resources::{Expire, Expiring, Versioned};
use breakwater_types::Scope;

const RETENTION_MS: i64 = 90 * 86_400_000;

pub type ExpireDeletedStacks = Expire<Stack>;

impl Expiring for Stack {
    const TASK: &'static str = "cloudformation.expire_deleted_stacks";
    const PREFIX: &'static str = DELETED;

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        self.deleted_unix_ms < now_unix_ms - RETENTION_MS
    }

    fn deletion(stack: &Versioned<Stack>, scope: &Scope) -> Vec<Op> {
        let events = events_prefix(scope, &stack.record.id);
        vec![stack.delete(), Op::DeleteRange { end: prefix_end(&events), start: events }]
    }
}
