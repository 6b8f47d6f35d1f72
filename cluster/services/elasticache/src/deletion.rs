//! How a cache goes: at once, or after a last snapshot.

use crate::events::source_type;
use crate::prelude::*;
use crate::request::name;
use crate::shapes::not_in_cluster_mode;
use crate::snapshots::{SnapshotRecord, already_exists, snapshot, writes};
use breakwater_cache_contract::servers::number_key;
use breakwater_resources::event;

const SNAPSHOT_CHARS_MAX: usize = 255;

/// A cache as its API has it, and as it is stored.
pub struct Leaving<'a> {
    pub kind: Kind,
    pub set: &'a CacheSet,
    /// One, without cluster mode.
    pub shards: &'a [Versioned<CacheRecord>],
    /// Deletes its record.
    pub delete: Op,
}

impl Context {
    /// What deletes it. With a last snapshot it goes when that is made ([`crate::keeper`]).
    pub async fn leaves(
        &self,
        call: &Call,
        Leaving { kind, set, shards, delete }: Leaving<'_>,
        last: Option<&str>,
    ) -> Result<(Vec<Compare>, Vec<Op>), AwsError> {
        let now = self.clock.unix_ms();
        let Some(last) = last else {
            let gone = (source_type(kind), "Deleted".to_owned());
            let mut ops = vec![delete, event("elasticache", &call.scope, now, &set.name, gone)?];
            for shard in shards {
                ops.extend([shard.delete(), Op::Delete { key: number_key(shard.record.number) }]);
            }
            return Ok((shards.iter().map(Versioned::unchanged).collect(), ops));
        };
        let [servers] = shards else { return Err(not_in_cluster_mode("A last snapshot")) };
        if servers.record.engine != Engine::Redis {
            let message = "Snapshots are not supported for the engine memcached.";
            return Err(AwsError::client("SnapshotFeatureNotSupportedFault", message));
        }
        let last = name("FinalSnapshotIdentifier", last, SNAPSHOT_CHARS_MAX)?;
        if self.resource::<SnapshotRecord>(call, &last).await?.is_some() {
            return Err(already_exists(&last));
        }
        let absent = Compare::Absent(SNAPSHOT.key(&call.scope, &last));
        let member = servers.record.member_name(servers.record.group.primary);
        let (last, copy) = snapshot(&call.scope, last, now, (kind, set, &servers.record), member);
        let mut ops = writes(&call.scope, &last, &copy)?;
        let ending = CacheRecord { final_copy: Some(copy.id), ..servers.record.clone() };
        ops.push(put(servers.key.clone(), &ending)?);
        Ok((vec![servers.unchanged(), absent], ops))
    }
}
