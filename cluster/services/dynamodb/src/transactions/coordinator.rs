//! Runs the two-phase commit of a write transaction.

use super::digest::RequestDigest;
use super::ledger::{self, Entry};
use crate::node::Context;
use crate::operations::errors::{capital, duplicate_item, from_partition, from_route};
use crate::router::RouteError;
use crate::rpc::{PartitionError, PartitionRequest, PartitionResponse, TransactAction, TransactPart, WriteDone};
use crate::tables::{PartitionRecord, TableRecord};
use breakwater_aws::AwsError;
use breakwater_items::json::WireItemRef;
use breakwater_items::key::{PrimaryKey, partition_hash};
use breakwater_types::faults;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout is short, because the other partitions stay locked while one is slow to prepare.
const PREPARE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The delay doubles after each attempt.
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub struct Action {
    pub table: Arc<TableRecord>,
    pub key: PrimaryKey,
    pub action: TransactAction,
    /// Whether this is a PartiQL INSERT, whose failed condition has its own error code.
    pub is_insert: bool,
}

/// Identifies a request, so that a retry is recognized.
pub struct Identity {
    /// A hash of the client's token, or a random value.
    pub token: String,
    pub digest: RequestDigest,
}

pub enum Outcome {
    /// The result of each action.
    Done(Vec<WriteDone>),
    /// An earlier request with this token has already committed.
    Repeated,
}

/// The actions on one partition.
struct Part<'a> {
    table: &'a TableRecord,
    partition: &'a PartitionRecord,
    /// Their indexes among the transaction's actions.
    positions: Vec<usize>,
}

fn parts(actions: &[Action]) -> Result<Vec<Part<'_>>, AwsError> {
    let mut parts: BTreeMap<u64, Part<'_>> = BTreeMap::new();
    for (position, Action { table, key, .. }) in actions.iter().enumerate() {
        let partition = table.partition_of(partition_hash(&table.salt, &key.hash));
        let partition = partition.ok_or_else(|| AwsError::internal("no partition covers the hash"))?;
        let part = parts.entry(partition.group.0);
        part.or_insert_with(|| Part { table, partition, positions: Vec::new() }).positions.push(position);
    }
    Ok(parts.into_values().collect())
}

/// AWS's error for a transaction that was cancelled, with a reason for each of its items.
pub fn cancelled(reasons: Vec<Option<PartitionError>>, actions: &[Action]) -> AwsError {
    let reason = |(position, reason): (usize, Option<PartitionError>)| {
        let Some(e) = reason else { return ("None", json!({"Code": "None"})) };
        if matches!(e, PartitionError::ConditionalCheckFailed { .. })
            && actions.get(position).is_some_and(|a| a.is_insert)
        {
            let AwsError { message, .. } = duplicate_item();
            return ("DuplicateItem", json!({"Code": "DuplicateItem", "Message": message}));
        }
        let code = match &e {
            PartitionError::ConditionalCheckFailed { .. } => "ConditionalCheckFailed",
            PartitionError::Locked { .. } => "TransactionConflict",
            PartitionError::ItemCollectionSizeLimitExceeded => "ItemCollectionSizeLimitExceeded",
            PartitionError::Throttled => "ThrottlingError",
            PartitionError::Exceeded(exceeded) => exceeded.cancellation_code(),
            _ => "ValidationError",
        };
        let message = from_partition(e.clone()).message.into_owned();
        let mut description = json!({"Code": code, "Message": message});
        if let PartitionError::ConditionalCheckFailed { item: Some(item) } = &e {
            description["Item"] = serde_json::to_value(WireItemRef(item)).unwrap_or_default();
        }
        (code, description)
    };
    let exceeded = reasons.iter().find_map(|reason| match reason {
        Some(PartitionError::Exceeded(exceeded)) => Some(exceeded.clone()),
        _ => None,
    });
    let (codes, entries): (Vec<&str>, Vec<Value>) = reasons.into_iter().enumerate().map(reason).unzip();
    let message =
        format!("Transaction cancelled, please refer cancellation reasons for specific reasons [{}]", codes.join(", "));
    let error = capital(AwsError::client("TransactionCanceledException", message));
    let error = error.with_extra("CancellationReasons", entries.into());
    match exceeded {
        Some(exceeded) => exceeded.annotate(error),
        None => error,
    }
}

fn mismatch() -> AwsError {
    capital(AwsError::client(
        "IdempotentParameterMismatchException",
        "Specified idempotent token was used with different request parameters within the idempotency window",
    ))
}

fn in_progress() -> AwsError {
    let message = "The transaction with the given request token is already in progress.";
    capital(AwsError::client("TransactionInProgressException", message))
}

/// The result of one attempt.
enum Attempt {
    Finished(Outcome),
    /// Nothing was applied, and a retry may succeed.
    Retry(AwsError),
}

struct Coordinator<'a> {
    ctx: &'a Context,
    ledger: Arc<TableRecord>,
    actions: &'a [Action],
    parts: Vec<Part<'a>>,
    identity: &'a Identity,
    deadline: Instant,
}

/// Applies all actions or none. The future must run to completion, so callers spawn it as a task.
pub async fn write(
    ctx: &Context,
    actions: &[Action],
    identity: &Identity,
    deadline: Instant,
) -> Result<Outcome, AwsError> {
    let ledger = ledger::open(ctx, deadline).await?;
    let coordinator = Coordinator { ctx, ledger, actions, parts: parts(actions)?, identity, deadline };
    let mut delay = RETRY_DELAY;
    loop {
        match coordinator.attempt().await? {
            Attempt::Finished(outcome) => return Ok(outcome),
            Attempt::Retry(error) if Instant::now() + delay >= deadline => return Err(error),
            Attempt::Retry(_) => tokio::time::sleep(delay).await,
        }
        delay *= 2;
    }
}

impl Coordinator<'_> {
    async fn attempt(&self) -> Result<Attempt, AwsError> {
        let id: u128 = rand::random();
        let until = self.deadline.min(Instant::now() + PREPARE_TIMEOUT);
        let prepared = futures::future::join_all(self.parts.iter().map(|part| self.prepare(id, part, until))).await;
        faults::point("transaction.after_prepare").map_err(AwsError::internal)?;
        let (mut done, mut refused) = (vec![WriteDone::default(); self.actions.len()], vec![None; self.actions.len()]);
        let (mut is_refused, mut failed) = (false, None);
        for (part, outcome) in self.parts.iter().zip(prepared) {
            match outcome {
                Ok(Ok(results)) => {
                    part.positions.iter().zip(results).for_each(|(position, result)| done[*position] = result)
                }
                Ok(Err(reasons)) => {
                    is_refused = true;
                    part.positions.iter().zip(reasons).for_each(|(position, reason)| refused[*position] = reason);
                }
                Err(RouteError::Partition(PartitionError::Throttled)) => {
                    is_refused = true;
                    part.positions.iter().for_each(|position| refused[*position] = Some(PartitionError::Throttled));
                }
                Err(e) => failed = Some(from_route(e)),
            }
        }
        if is_refused {
            self.finish(id, false).await;
            return self.refused(refused).await;
        }
        if let Some(error) = failed {
            self.finish(id, false).await;
            return Ok(Attempt::Retry(error));
        }
        faults::point("transaction.before_decide").map_err(AwsError::internal)?;
        let Identity { token, digest } = self.identity;
        let digest = digest.to_store(self.ctx.settings.formats.active());
        match ledger::decide(self.ctx, &self.ledger, (token, id, digest), self.deadline).await {
            Ok(Ok(())) => {
                faults::point("transaction.after_decide").map_err(AwsError::internal)?;
                self.committed(id).await?;
                Ok(Attempt::Finished(Outcome::Done(done)))
            }
            // A partition timed out and aborted this attempt, or a duplicate of the request committed first.
            Ok(Err(entry)) => {
                self.finish(id, false).await;
                match entry.winner.is_some() {
                    true => self.repeated(entry).await,
                    false => Ok(Attempt::Retry(AwsError::unavailable("the transaction was aborted"))),
                }
            }
            Err(e @ (RouteError::Unavailable(_) | RouteError::Partition(_))) => {
                self.finish(id, false).await;
                Ok(Attempt::Retry(from_route(e)))
            }
            // The partitions will resolve the outcome from the ledger.
            Err(e @ RouteError::Unknown(_)) => Err(from_route(e)),
        }
    }

    async fn prepare(
        &self,
        id: u128,
        part: &Part<'_>,
        until: Instant,
    ) -> Result<Result<Vec<WriteDone>, Vec<Option<PartitionError>>>, RouteError> {
        let action = |position: &usize| match self.actions[*position].action.clone() {
            // Each attempt needs a new request id.
            TransactAction::Write(mut write) => {
                write.request_id = rand::random();
                TransactAction::Write(write)
            }
            check => check,
        };
        let actions = part.positions.iter().map(action).collect();
        let request = PartitionRequest::Prepare(TransactPart { id, token: self.identity.token.clone(), actions });
        match self.ctx.router.leader_once(part.table.id, part.partition, request, until).await? {
            PartitionResponse::Prepared(prepared) => Ok(prepared),
            _ => Err(RouteError::Unknown("unexpected response type".to_owned())),
        }
    }

    /// Sends the decision to all partitions, and returns whether all have applied it.
    async fn finish(&self, id: u128, commit: bool) -> bool {
        let send = |part: &Part<'_>| {
            let request = PartitionRequest::Finish { id, commit };
            let (table, partition) = (part.table.id, part.partition.clone());
            async move { self.ctx.router.leader_by_id(table, &partition, request, self.deadline).await.is_ok() }
        };
        futures::future::join_all(self.parts.iter().map(send)).await.into_iter().all(|applied| applied)
    }

    /// Succeeds only once every partition has the new values.
    async fn committed(&self, id: u128) -> Result<(), AwsError> {
        if !self.finish(id, true).await {
            return Err(AwsError::internal("the transaction is committed, and a partition hasn't applied it yet"));
        }
        for part in &self.parts {
            part.positions
                .iter()
                .for_each(|position| self.ctx.router.wrote(part.partition, &self.actions[*position].key));
        }
        let until = Instant::now() + PREPARE_TIMEOUT;
        ledger::close(self.ctx, &self.ledger, &self.identity.token, id, until).await;
        Ok(())
    }

    /// Handles a token that already has a committed transaction, from either this request or a different one.
    async fn repeated(&self, entry: Entry) -> Result<Attempt, AwsError> {
        if !entry.digest.as_deref().is_some_and(|stored| self.identity.digest.matches(stored)) {
            return Err(mismatch());
        }
        if let Some(winner) = entry.winner_id() {
            self.committed(winner).await?;
        }
        Ok(Attempt::Finished(Outcome::Repeated))
    }

    /// A condition may have failed because this same request has already committed.
    async fn refused(&self, reasons: Vec<Option<PartitionError>>) -> Result<Attempt, AwsError> {
        let found = ledger::find(self.ctx, &self.ledger, &self.identity.token, self.deadline).await;
        if let Some(entry) = found.map_err(from_route)?.filter(|entry| entry.winner.is_some()) {
            return self.repeated(entry).await;
        }
        let is_own = |reason: &Option<PartitionError>| matches!(reason, Some(PartitionError::Locked { token }) if *token == self.identity.token);
        match reasons.iter().any(is_own) {
            true => Err(in_progress()),
            false => Err(cancelled(reasons, self.actions)),
        }
    }
}
