//! Encrypts the items of a table that got its data key after its creation.
//!
//! Data nodes fetch the key when they see it in the table's record. A partition starts encrypting once all its reachable
//! replicas, and a majority, have the key. A replica that was unreachable may meet encrypted data before it has seen the
//! record; it then stops, and its node restarts it with the key. The progress is in each partition's replicated state.

use super::context::Context;
use super::replica::{Replica, blocking, read_error};
use crate::operations::encryption::is_inaccessible;
use crate::partition::feed::Step;
use crate::partition::storage_error;
use crate::rpc::{PartitionCall, PartitionError, PartitionRequest, PartitionResponse};
use crate::tables::{self, PartitionRecord, TableRecord, TableStatus};
use breakwater_meta::{Compare, Mirror, Op, Txn};
use breakwater_resources::{Leadership, Pass, Task, TaskError};
use futures::future::join_all;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The values and bytes of one step, for which the partition's writes wait.
const STEP_MAX: (usize, usize) = (1_000, 256 << 10);
const KEY_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Replica {
    /// Encrypts the next range of values. Returns true if none was left.
    pub(super) async fn encrypt_next(self: &Arc<Self>) -> Result<bool, PartitionError> {
        let lead = self.group.lead().await.map_err(read_error)?;
        if !self.partition.machine().has_key() {
            return Err(PartitionError::NotApplied("the leader doesn't have the table's data key yet".to_owned()));
        }
        let this = self.clone();
        let next =
            move || this.partition.machine().next_encrypt_step(&this.group.prefix(), STEP_MAX).map_err(storage_error);
        let Some(step) = blocking(next).await? else { return Ok(true) };
        self.propose_step(lead, Step::Encrypt(step)).await.map(|_| false)
    }
}

pub struct EncryptionTask {
    pub context: Arc<Context>,
}

fn is_due(table: &TableRecord) -> bool {
    table.is_encrypting && table.status == TableStatus::Active && !is_inaccessible(table)
}

impl Task for EncryptionTask {
    const NAME: &'static str = "dynamodb.encryption";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.context.tables)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for (revision, table) in self.context.all_tables().into_iter().filter(|(_, table)| is_due(table)) {
            let (ctx, leadership, key) =
                (self.context.clone(), pass.leadership().clone(), tables::key(&table.scope, &table.name));
            let work = async move { encrypt_table(&ctx, &leadership, &table).await };
            pass.spawn_worker("task.table_encryption", (&key, revision), work);
            pass.run_again_in(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// Encrypts one partition after the other. The record is read again for each, because splits and indexes add partitions.
async fn encrypt_table(ctx: &Context, leadership: &Leadership, table: &TableRecord) -> Result<(), TaskError> {
    let mut done = HashSet::new();
    while leadership.is_leader() {
        let current = ctx.table_now(&table.scope, &table.name).await?;
        let Some((table, revision)) = current.filter(|(current, _)| current.id == table.id && is_due(current)) else {
            break;
        };
        let next = table.places().find(|(place, p)| table.has_replicas(*place) && !done.contains(&p.group));
        let Some((place, partition)) = next else {
            finish(ctx, &table, revision).await?;
            continue;
        };
        let id = table.status_of(place).map_or(table.id, |(id, _)| id);
        if !replicas_have_key(ctx, &table, id, partition).await {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        while leadership.is_leader() && !done.contains(&partition.group) {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            let response = ctx.router.leader_by_id(id, partition, PartitionRequest::Encrypt, deadline).await;
            if response.map_err(TaskError::other)? == PartitionResponse::Encrypted(true) {
                done.insert(partition.group);
            }
        }
    }
    Ok(())
}

async fn replicas_have_key(ctx: &Context, table: &TableRecord, table_id: Uuid, partition: &PartitionRecord) -> bool {
    let (call, deadline) =
        (PartitionCall { table_id, request: PartitionRequest::HasKey }, Instant::now() + KEY_CHECK_TIMEOUT);
    let calls = table.holders(partition).map(|replica| ctx.router.ask(&replica.node, partition.group, &call, deadline));
    let responses = join_all(calls).await;
    let count = |has_key| {
        responses.iter().filter(|r| matches!(r, Ok(Ok(PartitionResponse::HasKey(has))) if *has == has_key)).count()
    };
    count(false) == 0 && count(true) * 2 > responses.len()
}

/// Does nothing if the record has changed. Partitions that are added after this write encrypt from their start.
async fn finish(ctx: &Context, table: &TableRecord, revision: u64) -> Result<(), TaskError> {
    let (key, finished) =
        (tables::key(&table.scope, &table.name), TableRecord { is_encrypting: false, ..table.clone() });
    let txn = Txn {
        compares: vec![Compare::ModRevision(key.clone(), revision)],
        success: vec![Op::put(key, finished.to_stored().map_err(TaskError::Other)?)],
        failure: vec![],
    };
    if ctx.meta.txn(txn, Instant::now() + REQUEST_TIMEOUT).await?.succeeded {
        tracing::info!(table = table.name, "encrypted table with its data key");
    }
    Ok(())
}
