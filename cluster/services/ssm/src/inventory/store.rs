//! The records that belong to a managed node. Each is written only while the node exists, and is deleted with it.

use crate::prelude::*;
use breakwater_commands_contract::nodes::{self, ManagedNode};
use breakwater_commands_contract::{Failure, Response, inventory};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Op, Txn, prefix_end};
use breakwater_resources::Versioned;
use breakwater_types::AccountId;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The records under `ssm/KIND/ACCOUNT/NODE/NAME`. A kind with one record for each node has the empty name.
#[derive(Clone, Copy)]
pub struct NodeRecords(&'static str);

pub const CUSTOM_ITEMS: NodeRecords = NodeRecords("custom-inventory");
pub const CUSTOM_SCHEMAS: NodeRecords = NodeRecords("custom-inventory-schema");
pub const COMPLIANCE_ITEMS: NodeRecords = NodeRecords("compliance");
pub const COMPLIANCE_SUMMARIES: NodeRecords = NodeRecords("compliance-summary");
pub const PATCH_STATES: NodeRecords = NodeRecords("patch-state");
pub const AVAILABLE_PATCHES: NodeRecords = NodeRecords("available-patches");

const ALL: [NodeRecords; 6] =
    [CUSTOM_ITEMS, CUSTOM_SCHEMAS, COMPLIANCE_ITEMS, COMPLIANCE_SUMMARIES, PATCH_STATES, AVAILABLE_PATCHES];

impl NodeRecords {
    pub fn prefix(self, account: &AccountId) -> Vec<u8> {
        format!("ssm/{}/{account}/", self.0).into_bytes()
    }

    pub fn key(self, account: &AccountId, node_id: &str, name: &str) -> Vec<u8> {
        format!("ssm/{}/{account}/{node_id}/{name}", self.0).into_bytes()
    }
}

/// The deletions that belong in the transaction that deletes a node's record.
pub fn removal_ops(account: &AccountId, node_id: &str) -> Vec<Op> {
    let ranges = ALL.map(|records| {
        let start = records.key(account, node_id, "");
        Op::DeleteRange { end: prefix_end(&start), start }
    });
    let reports = [inventory::PREFIX, inventory::ADVISORIES_PREFIX];
    reports.iter().map(|prefix| Op::Delete { key: inventory::key(prefix, account, node_id) }).chain(ranges).collect()
}

pub fn node_exists(account: &AccountId, node_id: &str) -> Compare {
    Compare::Exists(nodes::key(account, node_id))
}

/// Fails with the error `code` if the account has no such node.
pub async fn require_node(ctx: &Context, call: &Call, id: &str, code: &'static str) -> Result<ManagedNode, AwsError> {
    let node = ctx.store().find(call, nodes::key(&call.scope.account, id)).await?;
    node.map(|node| node.record).ok_or_else(|| AwsError::client(code, format!("{id} is not a managed node.")))
}

/// Reads a record outside of an API call. One that doesn't exist has the revision 0.
pub async fn read<T: DeserializeOwned>(ctx: &Context, key: Vec<u8>) -> Result<Versioned<Option<T>>, AwsError> {
    let entry = ctx.meta.get(&key, Instant::now() + STORE_TIMEOUT).await.map_err(AwsError::unavailable)?;
    let record = entry.as_ref().map(|entry| from_stored(&entry.value)).transpose().map_err(AwsError::internal)?;
    Ok(Versioned { key, revision: entry.map_or(0, |entry| entry.mod_revision), record })
}

/// Writes outside of an API call, and returns whether the comparisons held.
pub async fn write(ctx: &Context, compares: Vec<Compare>, ops: Vec<Op>) -> Result<bool, AwsError> {
    ctx.require_current_format()?;
    let outcome = ctx.meta.txn(Txn { compares, success: ops, failure: vec![] }, Instant::now() + STORE_TIMEOUT).await;
    Ok(outcome.map_err(AwsError::unavailable)?.succeeded)
}

/// Stores what a node's agent has reported.
pub async fn write_report(ctx: &Context, node: &ManagedNode, ops: Vec<Op>) -> Result<(), AwsError> {
    match write(ctx, vec![node_exists(&node.account, &node.id)], ops).await? {
        true => Ok(()),
        false => Err(AwsError::unavailable("the node is not registered")),
    }
}

pub fn agent_response<T: Serialize>(result: Result<T, AwsError>) -> Response {
    let value = result.map_err(|e| Failure { is_retryable: e.status >= 500, message: e.message.into_owned() })?;
    postcard::to_stdvec(&value).map(Into::into).map_err(Failure::permanent)
}
