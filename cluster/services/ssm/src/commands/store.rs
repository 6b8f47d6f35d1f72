//! Linearizable reads and writes for work that has no API call of its own: agents' requests and tasks.

use super::records::{self, COMMANDS, Command, Invocation, Output, RUNS, Work, is_command_id};
use super::status::Tally;
use crate::prelude::*;
use breakwater_commands_contract::orders::StepResult;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, Op, RangeRequest, Txn};
use breakwater_resources::Versioned;
use breakwater_types::AccountId;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// More than a command has invocations or events, so that one read returns them all at one revision.
const RECORDS_MAX: usize = 2 * super::send::TARGETS_MAX + 10;

pub fn deadline() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

fn decode<T: DeserializeOwned>(entry: Entry) -> Result<Versioned<T>, AwsError> {
    let record = from_stored(&entry.value).map_err(AwsError::internal)?;
    Ok(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
}

pub async fn read<T: DeserializeOwned>(ctx: &Context, key: Vec<u8>) -> Result<Option<Versioned<T>>, AwsError> {
    ctx.meta.get(&key, deadline()).await.map_err(AwsError::unavailable)?.map(decode).transpose()
}

/// Returns the first records of a range. They are fewer than its limit if they are large.
pub async fn range<T: DeserializeOwned>(ctx: &Context, range: RangeRequest) -> Result<Vec<Versioned<T>>, AwsError> {
    ctx.meta.range(range, deadline()).await.map_err(AwsError::unavailable)?.entries.into_iter().map(decode).collect()
}

/// Returns the small records of one command.
pub(super) async fn read_all<T: DeserializeOwned>(ctx: &Context, prefix: &[u8]) -> Result<Vec<T>, AwsError> {
    Ok(range(ctx, RangeRequest::prefix(prefix, RECORDS_MAX)).await?.into_iter().map(|stored| stored.record).collect())
}

/// Returns the revision of the write, or None if a comparison failed.
pub async fn write(ctx: &Context, compares: Vec<Compare>, ops: Vec<Op>) -> Result<Option<u64>, AwsError> {
    let txn = Txn { compares, success: ops, failure: Vec::new() };
    let outcome = ctx.meta.txn(txn, deadline()).await.map_err(AwsError::unavailable)?;
    Ok(outcome.succeeded.then_some(outcome.revision))
}

pub(super) async fn command(ctx: &Context, account: &AccountId, id: &str) -> Result<Option<Command>, AwsError> {
    if !is_command_id(id) {
        return Ok(None);
    }
    Ok(read(ctx, records::key(COMMANDS, account, id)).await?.map(|stored| stored.record))
}

pub(super) async fn invocation(
    ctx: &Context,
    account: &AccountId,
    command_id: &str,
    node_id: &str,
) -> Result<Option<Versioned<Invocation>>, AwsError> {
    if !is_command_id(command_id) {
        return Ok(None);
    }
    read(ctx, records::invocation_key(account, command_id, node_id)).await
}

pub(super) async fn results(ctx: &Context, invocation: &Invocation) -> Result<Vec<StepResult>, AwsError> {
    Ok(read::<Output>(ctx, invocation.output_key()).await?.map(|stored| stored.record.steps).unwrap_or_default())
}

/// Includes the events that the leader hasn't counted yet, so a command's status never lags behind its invocations'.
pub(super) async fn tally(ctx: &Context, command: &Command) -> Result<Tally, AwsError> {
    if let Some(tally) = &command.final_tally {
        return Ok(tally.clone());
    }
    let mut records = read_all::<Work>(ctx, &records::key(RUNS, &command.account, &command.id)).await?.into_iter();
    let Some(Work::Run(mut run)) = records.next() else {
        // It has ended since it was read.
        let ended = self::command(ctx, &command.account, &command.id).await?.and_then(|command| command.final_tally);
        return ended.ok_or_else(|| AwsError::unavailable("the command is being deleted"));
    };
    for record in records {
        match record {
            Work::Cancel => run.tally.is_cancelled = true,
            Work::Event(event) => run.tally.add(event.state),
            Work::Run(_) | Work::Delivery(_) => {}
        }
    }
    Ok(run.tally)
}
