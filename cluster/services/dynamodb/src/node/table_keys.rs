//! The data keys of tables that are encrypted with a KMS key. Only control nodes can decrypt them, so data nodes
//! request them from a control node.

use super::context::Context;
use crate::partition::Cipher;
use crate::tables::nodes::removed_key;
use crate::tables::{self, EncryptionRecord, TableRecord};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_kms_contract::message::Secret;
use breakwater_kms_contract::spec::Algorithm;
use breakwater_kms_contract::{EncryptionContext, Keys};
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_transport::Kind;
use breakwater_transport::{CallError, Handler, Inbound, Refusal, Transport};
use breakwater_types::{NodeKind, NodeName, Scope};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the encryption context of a table's data key, which is the same as at AWS.
pub fn context(scope: &Scope, table: &str) -> EncryptionContext {
    let account = scope.account.to_string();
    EncryptionContext::of(&[("aws:dynamodb:subscriberId", &account), ("aws:dynamodb:tableName", table)])
}

/// Returns the table that a data key was generated for. A hidden copy has the data key of its source.
fn key_owner<'t>(scope: &Scope, table: &'t str) -> (Scope, &'t str) {
    let (account, table) = tables::source_of_copy(table).unwrap_or((scope.account.clone(), table));
    (Scope { account, ..scope.clone() }, table)
}

/// A data node's request for a table's data key.
#[derive(Serialize, Deserialize)]
struct DataKeyRequest {
    scope: Scope,
    table: String,
    id: Uuid,
}

async fn open(ctx: &Context, keys: &Keys, request: &DataKeyRequest, deadline: Instant) -> Result<Secret, AwsError> {
    let cached = ctx.known_table(&request.scope, &request.table);
    let table = match cached.filter(|table| table.id == request.id && table.encryption.is_some()) {
        Some(table) => Some(table),
        // Another control node may have just created the table, or given it a key.
        None => {
            ctx.table_now(&request.scope, &request.table).await.map_err(AwsError::unavailable)?.map(|(table, _)| table)
        }
    };
    let encryption = table.as_ref().filter(|table| table.id == request.id).and_then(|table| table.encryption.as_ref());
    let encryption = encryption.ok_or_else(|| AwsError::unavailable("the table has no data key"))?;
    let (scope, name) = key_owner(&request.scope, &request.table);
    let key = keys.find(&scope.account, &encryption.key_arn, deadline).await?;
    key.must_be_enabled()?;
    let context = context(&scope, name);
    keys.decrypt(&key, Algorithm::SymmetricDefault, &context, &encryption.wrapped, deadline).await
}

/// Decrypts data keys for data nodes.
pub struct TableKeysHandler {
    pub context: Arc<Context>,
    pub keys: Arc<Keys>,
}

impl Handler for TableKeysHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: DataKeyRequest = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            // The certificate of a removed node stays valid until it expires.
            let removal = self.context.meta.get(&removed_key(&call.from.name), call.deadline).await;
            if removal.map_err(|e| (Refusal::Failed, e.to_string()))?.is_some() {
                return Err((Refusal::Failed, "the node has been removed".to_owned()));
            }
            let opened = open(&self.context, &self.keys, &request, call.deadline).await;
            let key = opened.map_err(|e| (Refusal::Failed, format!("{}: {}", e.code, e.message)))?;
            to_stored(&key).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// A data node's cache of the data keys of its tables.
pub(super) struct TableKeys {
    transport: Arc<Transport>,
    opened: Mutex<HashMap<Uuid, Arc<Cipher>>>,
}

impl TableKeys {
    pub(super) fn new(transport: Arc<Transport>) -> Self {
        TableKeys { transport, opened: Mutex::default() }
    }

    /// Returns the table's cipher, or `None` if the table has no data key.
    #[boxed]
    pub(super) async fn of(&self, ctx: &Context, table: &TableRecord) -> Result<Option<Arc<Cipher>>, String> {
        if table.encryption.is_none() {
            return Ok(None);
        }
        if let Some(cipher) = self.opened.lock().get(&table.id) {
            return Ok(Some(cipher.clone()));
        }
        let request = DataKeyRequest { scope: table.scope.clone(), table: table.name.clone(), id: table.id };
        let payload = Bytes::from(to_stored(&request)?);
        let mut reason = "no control node is known".to_owned();
        for node in control_nodes(ctx) {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            match self.transport.call(&node, Kind::TableKeys, 0, payload.clone(), deadline).await {
                Ok(response) => {
                    let key: Secret = from_message(&response)?;
                    let cipher = Arc::new(Cipher::new(&key.0).ok_or("not a data key")?);
                    self.opened.lock().insert(table.id, cipher.clone());
                    return Ok(Some(cipher));
                }
                // All control nodes would report the same about the KMS key, so no other is tried.
                Err(CallError::Refused(Refusal::Failed, text)) => {
                    return Err(format!("failed to decrypt the table's data key: {text}"));
                }
                Err(e) => reason = format!("failed to request the table's data key: {node}: {e}"),
            }
        }
        Err(reason)
    }
}

fn control_nodes(ctx: &Context) -> Vec<NodeName> {
    let all = ctx.nodes.scan_prefix(NODES);
    let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
    nodes.filter(|node| node.kind == NodeKind::Control).map(|node| node.name).collect()
}

fn is_usable(keys: &Keys, table: &TableRecord, encryption: &EncryptionRecord) -> bool {
    let (scope, _) = key_owner(&table.scope, &table.name);
    keys.named(&scope.account, &encryption.key_arn).is_ok_and(|key| key.must_be_enabled().is_ok())
}

/// Records in each table whether its KMS key is usable, which front doors check.
pub struct KeyStateTask {
    pub context: Arc<Context>,
    pub keys: Arc<Keys>,
    pub interval: Duration,
}

impl Task for KeyStateTask {
    const NAME: &'static str = "dynamodb.table_keys";
    /// This is only the delay before the first pass. Later passes follow the configured `interval`.
    const INTERVAL: Duration = Duration::from_secs(1);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        pass.run_again_in(self.interval);
        if !self.keys.mirror.is_fresh() {
            return Ok(());
        }
        for (revision, table) in self.context.all_tables() {
            let Some(encryption) = &table.encryption else { continue };
            let is_usable = is_usable(&self.keys, &table, encryption);
            if is_usable != encryption.unusable_unix_ms.is_some() {
                continue;
            }
            let key = tables::key(&table.scope, &table.name);
            let work = async {
                let unusable_unix_ms = (!is_usable).then(|| self.context.settings.clock.unix_ms());
                let mut changed = (*table).clone();
                changed.encryption = Some(EncryptionRecord { unusable_unix_ms, ..encryption.clone() });
                let txn = Txn {
                    compares: vec![Compare::ModRevision(key.clone(), revision)],
                    success: vec![Op::put(key.clone(), changed.to_stored().map_err(TaskError::Other)?)],
                    failure: vec![],
                };
                if self.context.meta.txn(txn, Instant::now() + REQUEST_TIMEOUT).await?.succeeded {
                    tracing::info!(
                        table = table.name,
                        key = encryption.key_arn,
                        is_usable,
                        "state of table's KMS key changed"
                    );
                }
                Ok(())
            };
            pass.process("task.table_key", (&key, revision), work).await;
        }
        Ok(())
    }
}
