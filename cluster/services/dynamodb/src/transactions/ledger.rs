//! The ledger stores the outcome of transactions by token. It is an internal table, which no operation shows,
//! and it is created for the region's first transaction.
//!
//! An item holds the id of the attempt that committed, the digest of its request, and the ids of aborted attempts.
//! Commit and abort are conditional writes, so each attempt has exactly one outcome, whichever node decides it.

use crate::node::Context;
use crate::operations::global_indexes::check_format;
use crate::operations::new_partitions::NewPartitions;
use crate::partition::feed::ExpiryConfig;
use crate::router::RouteError;
use crate::rpc::{GetRead, ItemWrite, PartitionError, PartitionRequest, PartitionResponse, ReturnValues, WriteAction};
use crate::tables::{self, Billing, TableRecord, TableStatus};
use breakwater_aws::AwsError;
use breakwater_items::expression::{ExpressionKind, Substitutions, compile};
use breakwater_items::key::{PrimaryKey, partition_hash};
use breakwater_items::schema::{KeyAttribute, KeySchema, KeyType, TableSchema};
use breakwater_items::{AttributeValue, Item, Number};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::{AccountId, Scope};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use uuid::Uuid;

const ACCOUNT: &str = tables::INTERNAL_ACCOUNT;
const NAME: &str = tables::LEDGER;
const PARTITIONS: u32 = 3;
/// How long a token is retained after its transaction is closed.
const TOKEN_TTL_S: i64 = 600;

fn key(name: &str) -> KeyAttribute {
    KeyAttribute { name: name.to_owned(), key_type: KeyType::S }
}

fn text(value: impl Into<String>) -> AttributeValue {
    AttributeValue::S(value.into())
}

fn id_text(id: u128) -> String {
    format!("{id:032x}")
}

fn scope(ctx: &Context) -> Result<Scope, AwsError> {
    let account = AccountId::new(ACCOUNT).map_err(AwsError::internal)?;
    Ok(Scope { account, ..(*ctx.settings.scope).clone() })
}

pub fn is_ledger(table: &TableRecord) -> bool {
    table.scope.account.as_str() == ACCOUNT && table.name == NAME
}

/// Returns the ledger table if it is active.
fn active_table(ctx: &Context) -> Option<Arc<TableRecord>> {
    ctx.known_table(&scope(ctx).ok()?, NAME).filter(|table| table.status == TableStatus::Active)
}

/// Returns the ledger table, and creates it if necessary.
pub async fn open(ctx: &Context, deadline: Instant) -> Result<Arc<TableRecord>, AwsError> {
    if let Some(table) = active_table(ctx) {
        return Ok(table);
    }
    check_format(ctx, "TransactWriteItems")?;
    let scope = scope(ctx)?;
    let stored = tables::key(&scope, NAME);
    if ctx.known_table(&scope, NAME).is_none() {
        let mut places = NewPartitions::begin(ctx, deadline).await?;
        let token = key("token");
        let table = TableRecord {
            scope,
            name: NAME.to_owned(),
            id: Uuid::new_v4(),
            salt: rand::random(),
            schema: TableSchema { key: KeySchema { hash: token.clone(), range: None }, local_indexes: Vec::new() },
            attributes: vec![token],
            partitions: places.place(PARTITIONS)?,
            status: TableStatus::Creating,
            created_unix_ms: ctx.settings.clock.unix_ms(),
            billing: Billing::OnDemand,
            increased_unix_ms: None,
            decreased_unix_ms: None,
            billing_changed_unix_ms: None,
            deletion_protection: true,
            table_class: None,
            tags: BTreeMap::new(),
            global_indexes: Vec::new(),
            feeds: 1,
            last_number: 1,
            streams: Vec::new(),
            time_to_live: Some(ExpiryConfig { number: 1, attribute: "expires".to_owned() }),
            encryption: None,
            splits: Vec::new(),
            retired: Vec::new(),
            moves: Vec::new(),
            recovery: None,
            limits: Default::default(),
            is_encrypting: false,
            pending: Default::default(),
        };
        let txn = Txn {
            compares: vec![Compare::Absent(stored.clone()), places.compare()],
            success: vec![Op::put(stored, table.to_stored().map_err(AwsError::internal)?), places.take()],
            failure: vec![],
        };
        // The compare fails if another front door has created the table. Either way it will soon be active.
        ctx.meta.txn(txn, deadline).await.map_err(crate::operations::errors::from_meta)?;
    }
    let found = ctx.tables.until(deadline, || active_table(ctx)).await;
    found.ok_or_else(|| AwsError::unavailable("the ledger of transactions isn't ready"))
}

/// The ledger's entry for a token.
#[derive(Debug, Default, PartialEq)]
pub struct Entry {
    pub winner: Option<String>,
    pub digest: Option<String>,
    aborted: BTreeSet<String>,
}

impl Entry {
    fn of(item: &Item) -> Entry {
        let word = |name: &str| match item.get(name) {
            Some(AttributeValue::S(text)) => Some(text.clone()),
            _ => None,
        };
        let aborted = match item.get("aborted") {
            Some(AttributeValue::SS(ids)) => ids.iter().cloned().collect(),
            _ => BTreeSet::new(),
        };
        Entry { winner: word("winner"), digest: word("digest"), aborted }
    }

    pub fn won(&self, id: u128) -> bool {
        self.winner.as_deref() == Some(&*id_text(id))
    }

    /// Returns the id of the attempt that committed.
    pub fn winner_id(&self) -> Option<u128> {
        u128::from_str_radix(self.winner.as_deref()?, 16).ok()
    }
}

/// Updates the entry if the condition holds, and otherwise returns the current entry.
async fn change(
    ctx: &Context,
    table: &TableRecord,
    token: &str,
    (update, condition, values): (&str, &str, Item),
    deadline: Instant,
) -> Result<Result<(), Entry>, RouteError> {
    let broken = |e: breakwater_items::expression::ExpressionError| RouteError::Unavailable(e.to_string());
    let mut substitutions = Substitutions::new(None, Some(values)).map_err(broken)?;
    let update = compile::update(update, &mut substitutions).map_err(broken)?;
    let condition = compile::condition(condition, ExpressionKind::Condition, &mut substitutions).map_err(broken)?;
    let key = PrimaryKey { hash: text(token), range: None };
    let partition = table.partition_of(partition_hash(&table.salt, &key.hash));
    let partition = partition.ok_or_else(|| RouteError::Unavailable("no partition covers the hash".to_owned()))?;
    let write = ItemWrite {
        request_id: rand::random(),
        age_ms: 0,
        delayed_since: None,
        action: WriteAction::Update { key, update },
        condition: Some(condition),
        return_values: ReturnValues::None,
        return_on_condition_failure: true,
        want_collection_metrics: false,
    };
    match ctx.router.leader(table, partition, PartitionRequest::Write(write), deadline).await {
        Ok(_) => Ok(Ok(())),
        Err(RouteError::Partition(PartitionError::ConditionalCheckFailed { item })) => {
            Ok(Err(item.as_ref().map(Entry::of).unwrap_or_default()))
        }
        Err(e) => Err(e),
    }
}

fn expires(ctx: &Context, after_s: i64) -> AttributeValue {
    AttributeValue::N(Number::from(ctx.settings.clock.unix_s() + after_s))
}

/// Commits an attempt, unless it has been aborted or another attempt with its token has committed.
pub async fn decide(
    ctx: &Context,
    table: &TableRecord,
    (token, id, digest): (&str, u128, &str),
    deadline: Instant,
) -> Result<Result<(), Entry>, RouteError> {
    let values = Item::from([(":id".to_owned(), text(id_text(id))), (":digest".to_owned(), text(digest))]);
    let update = "SET winner = :id, digest = :digest REMOVE expires";
    let condition = "attribute_not_exists(winner) AND NOT contains(aborted, :id)";
    change(ctx, table, token, (update, condition, values), deadline).await
}

/// Sets the token to expire after AWS's idempotency window. Call it once all partitions have applied the decision.
pub async fn close(ctx: &Context, table: &TableRecord, token: &str, id: u128, deadline: Instant) {
    let values = Item::from([(":id".to_owned(), text(id_text(id))), (":at".to_owned(), expires(ctx, TOKEN_TTL_S))]);
    let closed = change(ctx, table, token, ("SET expires = :at", "winner = :id", values), deadline).await;
    if let Err(e) = closed {
        tracing::debug!(error = ?e, "failed to set the expiry of a ledger entry, it will be retained");
    }
}

/// Returns whether an attempt committed, for a partition that didn't receive the decision. An undecided attempt is
/// aborted.
pub async fn resolve(ctx: &Context, token: &str, id: u128, deadline: Instant) -> Result<bool, String> {
    let table = active_table(ctx).ok_or("the ledger table is not active on this node")?;
    let ids = AttributeValue::SS([id_text(id)].into());
    let values = Item::from([(":ids".to_owned(), ids), (":at".to_owned(), expires(ctx, TOKEN_TTL_S))]);
    let update = "SET expires = :at ADD aborted :ids";
    match change(ctx, &table, token, (update, "attribute_not_exists(winner)", values), deadline).await {
        Ok(Ok(())) => Ok(false),
        // The entry stays for the other partitions, however long they are unreachable. Only the coordinator knows when
        // all have applied the decision.
        Ok(Err(entry)) => Ok(entry.won(id)),
        Err(e) => Err(format!("{e:?}")),
    }
}

pub async fn find(
    ctx: &Context,
    table: &TableRecord,
    token: &str,
    deadline: Instant,
) -> Result<Option<Entry>, RouteError> {
    let key = PrimaryKey { hash: text(token), range: None };
    let partition = table.partition_of(partition_hash(&table.salt, &key.hash));
    let partition = partition.ok_or_else(|| RouteError::Unavailable("no partition covers the hash".to_owned()))?;
    let read = PartitionRequest::Get(GetRead { keys: vec![key], projection: None, consistent: true });
    match ctx.router.leader(table, partition, read, deadline).await? {
        PartitionResponse::Get(got) => Ok(got.first().and_then(|got| got.item.as_ref()).map(Entry::of)),
        _ => Err(RouteError::Unavailable("unexpected response type".to_owned())),
    }
}
