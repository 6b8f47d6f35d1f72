//! The parts that the PartiQL operations share: a prepared statement, its permissions, and writes.
//! [`super::partiql_reads`] has the reads.

use super::conditions::{ATTRIBUTES, LEADING_KEYS, UNKNOWN, returns, selects, text, until_known};
use super::errors::{duplicate_item, invalid};
use super::global_reads::readable;
use super::shapes::Meter;
use super::validate::index_arn;
use super::write::{Options, data_table, new_write, send};
use crate::node::Context;
use crate::rpc::WriteAction;
use crate::tables::TableRecord;
use breakwater_aws::{AwsError, Call, Part};
use breakwater_items::Item;
use breakwater_items::json::WireValue;
use breakwater_items::schema::GlobalIndex;
use breakwater_partiql::{Action, Plan, Returning, Statement, Write, WriteAction as Planned};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The action of SELECT. The other three are [`FURTHER_ACTIONS`].
pub const ACTION: &str = "dynamodb:PartiQLSelect";
pub const FURTHER_ACTIONS: &[&str] = &["dynamodb:PartiQLDelete", "dynamodb:PartiQLInsert", "dynamodb:PartiQLUpdate"];

/// A statement and the table that it was planned for. It is authorized for the keys that the plan reads or writes.
pub struct Prepared {
    pub statement: Statement,
    ready: Result<Ready, AwsError>,
    /// This is `None` until the authorizer has decided, and the statement can't run before that.
    allowed: Option<Result<(), AwsError>>,
}

pub struct Ready {
    pub table: Arc<TableRecord>,
    pub plan: Plan,
    /// A digest of the statement, its parameters and its table.
    pub digest: [u8; 16],
}

/// The position at which a SELECT continues.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Position {
    /// The index into the keys that the plan reads.
    pub read: u32,
    /// The last item evaluated under that key, in the format of `LastEvaluatedKey`.
    pub last: Option<Item>,
}

pub struct StatementResult {
    pub items: Vec<Item>,
    pub next: Option<Position>,
    pub meter: Meter,
}

fn digest(
    table: &TableRecord,
    text: &str,
    parameters: &[breakwater_items::AttributeValue],
) -> Result<[u8; 16], AwsError> {
    let parameters = postcard::to_allocvec(parameters).map_err(AwsError::internal)?;
    let mut hash = Sha256::new();
    hash.update(table.id.as_bytes());
    hash.update((text.len() as u64).to_be_bytes());
    hash.update(text);
    hash.update(parameters);
    let mut digest = [0; 16];
    digest.copy_from_slice(&hash.finalize()[..16]);
    Ok(digest)
}

impl Prepared {
    /// Syntax errors are returned at once. Errors that depend on the table are held back until the caller is
    /// authorized.
    pub async fn of(
        ctx: &Context,
        call: &Call,
        text: &str,
        parameters: Option<Vec<WireValue>>,
    ) -> Result<Prepared, AwsError> {
        let parameters = parameters.into_iter().flatten().map(WireValue::into_value).collect::<Result<Vec<_>, _>>();
        let parameters = parameters.map_err(invalid)?;
        let statement = Statement::parse(text, &parameters).map_err(invalid)?;
        until_known(ctx, call, Some(&statement.table)).await?;
        let ready = match data_table(ctx, call, Some(&statement.table)).await {
            Ok(table) => {
                let global: Vec<&GlobalIndex> = readable(&table).map(|index| &index.definition).collect();
                match statement.plan(&table.schema, &global) {
                    Ok(plan) => Ok(Ready { digest: digest(&table, text, &parameters)?, table, plan }),
                    Err(e) => Err(invalid(e)),
                }
            }
            Err(e) => Err(e),
        };
        Ok(Prepared { statement, ready, allowed: None })
    }

    pub fn ready(&self) -> Option<&Ready> {
        self.ready.as_ref().ok()
    }

    /// Each partition key is authorized separately, so that a policy that matches any one value doesn't allow the
    /// others. A scan has no key, and a statement that can't be planned gets a key that no policy allows.
    fn leading_keys(&self) -> Vec<Option<String>> {
        match self.ready.as_ref().map(|ready| ready.plan.partition_keys()) {
            Ok(None) => vec![None],
            Ok(Some(keys)) if !keys.is_empty() => keys.iter().map(|key| Some(text(key))).collect(),
            Ok(Some(_)) | Err(_) => vec![Some(UNKNOWN.to_owned())],
        }
    }

    /// `enclosing` names the operation if it has several statements.
    pub fn parts<'r>(
        &'r self,
        call: &Call,
        enclosing: Option<&'static str>,
        consumed: Option<&'r str>,
    ) -> Vec<Part<'r>> {
        let statement = &self.statement;
        let action = match &statement.action {
            Action::Select { .. } => ACTION,
            Action::Insert { .. } => "dynamodb:PartiQLInsert",
            Action::Update { .. } => "dynamodb:PartiQLUpdate",
            Action::Delete { .. } => "dynamodb:PartiQLDelete",
        };
        let resources = index_arn(call, Some(&statement.table), statement.index.as_deref());
        let scans = self.ready.as_ref().map_or(true, |ready| ready.plan.partition_keys().is_none());
        let part = |(key, resource): (Option<String>, _)| Part {
            action,
            resource,
            policy: None,
            owner: None,
            conditions: Box::new(move |keys| {
                if let Some(key) = &key {
                    keys.set_many(LEADING_KEYS, vec![key.clone()]);
                }
                if keys.wants(ATTRIBUTES) {
                    keys.set_many(ATTRIBUTES, statement.attributes().into_iter().map(str::to_owned).collect());
                }
                match enclosing {
                    Some(operation) => keys.set("dynamodb:EnclosingOperation", operation),
                    None if statement.reads() => {
                        keys.set("dynamodb:FullTableScan", if scans { "true" } else { "false" })
                    }
                    None => {}
                }
                let returned = match &statement.action {
                    Action::Select { columns, .. } => {
                        selects(None, columns.is_some(), statement.index.is_some(), keys);
                        None
                    }
                    Action::Insert { .. } => Some("NONE"),
                    Action::Update { returning, .. } | Action::Delete { returning, .. } => {
                        Some(return_values(*returning).unwrap_or("NONE"))
                    }
                };
                returns(returned, consumed, keys);
            }),
        };
        let keys = self.leading_keys().into_iter();
        keys.flat_map(|key| resources.iter().cloned().map(move |resource| (key.clone(), resource))).map(part).collect()
    }

    /// Consumes the authorization decisions for this statement's parts.
    pub fn decided(&mut self, decisions: &mut impl Iterator<Item = Result<(), AwsError>>) {
        let own: Vec<_> = decisions.take(self.leading_keys().len()).collect();
        self.allowed = match own.is_empty() {
            true => None,
            false => Some(own.into_iter().collect()),
        };
    }

    /// Returns the plan if the statement is authorized. Handlers must get the plan this way.
    pub fn permitted(self) -> Result<Result<Ready, AwsError>, AwsError> {
        self.allowed.unwrap_or_else(|| Err(AwsError::internal("the statement was not authorized")))?;
        Ok(self.ready)
    }
}

pub fn return_values(returning: Option<Returning>) -> Option<&'static str> {
    returning.map(|returning| match returning {
        Returning::AllOld => "ALL_OLD",
        Returning::ModifiedOld => "UPDATED_OLD",
        Returning::AllNew => "ALL_NEW",
        Returning::ModifiedNew => "UPDATED_NEW",
    })
}

/// Performs the write, and returns the attributes that RETURNING specifies.
pub async fn write(
    ctx: &Context,
    call: &Call,
    table: &TableRecord,
    write: Write,
    return_on_failure: Option<&str>,
) -> Result<StatementResult, AwsError> {
    let inserts = matches!(write.action, Planned::Insert(_));
    let action = match write.action {
        Planned::Insert(item) => WriteAction::Put { item },
        Planned::Update(update) => WriteAction::Update { key: write.key.clone(), update },
        Planned::Delete => WriteAction::Delete { key: write.key.clone() },
    };
    super::attribute_names::check_write(&action)?;
    let options = Options { return_values: return_values(write.returning), return_on_failure, ..Options::default() };
    let done = send(ctx, call, table, &write.key, new_write(action, write.condition, &options)).await;
    let done = done.map_err(|e| match &*e.code {
        "ConditionalCheckFailedException" if inserts => duplicate_item(),
        _ => e,
    })?;
    let mut meter = Meter::default();
    meter.write(table, &done);
    Ok(StatementResult { items: done.attributes.into_iter().collect(), next: None, meter })
}
