//! The data keys of tables that lie under a KMS key: only control nodes can have them opened, and data nodes ask those.

use super::context::Context;
use crate::partition::Cipher;
use crate::tables::{self, EncryptionRecord, TableRecord};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_kms_contract::message::Secret;
use breakwater_kms_contract::spec::Algorithm;
use breakwater_kms_contract::{EncryptionContext, Keys};
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_meta::{Compare, Op, Txn};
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

const PATIENCE: Duration = Duration::from_secs(2);

/// What a table's data key is bound to, as AWS has it.
pub fn context(scope: &Scope, table: &str) -> EncryptionContext {
    let account = scope.account.to_string();
    EncryptionContext::of(&[("aws:dynamodb:subscriberId", &account), ("aws:dynamodb:tableName", table)])
}

/// What a data node asks.
#[derive(Serialize, Deserialize)]
struct Question {
    scope: Scope,
    table: String,
    id: Uuid,
}

async fn open(ctx: &Context, keys: &Keys, asked: &Question, deadline: Instant) -> Result<Secret, AwsError> {
    let known = ctx.known_table(&asked.scope, &asked.table).filter(|table| table.id == asked.id);
    let table = match known {
        Some(table) => Some(table),
        // Another control node has made it just now.
        None => ctx.table_now(&asked.scope, &asked.table).await.map_err(AwsError::unavailable)?.map(|(table, _)| table),
    };
    let encryption = table.as_ref().filter(|table| table.id == asked.id).and_then(|table| table.encryption.as_ref());
    let encryption = encryption.ok_or_else(|| AwsError::unavailable("the table has no data key"))?;
    let key = keys.find(&asked.scope.account, &encryption.key_arn, deadline).await?;
    key.must_be_enabled()?;
    let context = context(&asked.scope, &asked.table);
    keys.decrypt(&key, Algorithm::SymmetricDefault, &context, &encryption.wrapped, deadline).await
}

/// Opens data keys for data nodes.
pub struct TableKeysHandler {
    pub context: Arc<Context>,
    pub keys: Arc<Keys>,
}

impl Handler for TableKeysHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let asked: Question = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let opened = open(&self.context, &self.keys, &asked, call.deadline).await;
            let key = opened.map_err(|e| (Refusal::Failed, format!("{}: {}", e.code, e.message)))?;
            to_stored(&key).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// The data keys of the tables whose replicas a data node has.
pub(super) struct TableKeys {
    transport: Arc<Transport>,
    opened: Mutex<HashMap<Uuid, Arc<Cipher>>>,
}

impl TableKeys {
    pub(super) fn new(transport: Arc<Transport>) -> Self {
        TableKeys { transport, opened: Mutex::default() }
    }

    /// None for a table without one.
    #[boxed]
    pub(super) async fn of(&self, ctx: &Context, table: &TableRecord) -> Result<Option<Arc<Cipher>>, String> {
        if table.encryption.is_none() {
            return Ok(None);
        }
        if let Some(cipher) = self.opened.lock().get(&table.id) {
            return Ok(Some(cipher.clone()));
        }
        let question = Question { scope: table.scope.clone(), table: table.name.clone(), id: table.id };
        let payload = Bytes::from(to_stored(&question)?);
        let mut why = "no control node is known".to_owned();
        for node in control_nodes(ctx) {
            let deadline = Instant::now() + PATIENCE;
            match self.transport.call(&node, Kind::TableKeys, 0, payload.clone(), deadline).await {
                Ok(answer) => {
                    let key: Secret = from_message(&answer)?;
                    let cipher = Arc::new(Cipher::new(&key.0).ok_or("not a data key")?);
                    self.opened.lock().insert(table.id, cipher.clone());
                    return Ok(Some(cipher));
                }
                // What one says of the KMS key all say.
                Err(CallError::Refused(Refusal::Failed, text)) => return Err(format!("its data key: {text}")),
                Err(e) => why = format!("its data key: {node}: {e}"),
            }
        }
        Err(why)
    }
}

fn control_nodes(ctx: &Context) -> Vec<NodeName> {
    let all = ctx.nodes.scan_prefix(NODES);
    let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
    nodes.filter(|node| node.kind == NodeKind::Control).map(|node| node.name).collect()
}

fn is_usable(keys: &Keys, table: &TableRecord, encryption: &EncryptionRecord) -> bool {
    keys.named(&table.scope.account, &encryption.key_arn).is_ok_and(|key| key.must_be_enabled().is_ok())
}

/// Where `leads` says so, notes in tables' records whether their KMS keys can be used: front doors go by that.
pub async fn watch_keys(
    ctx: Arc<Context>,
    keys: Arc<Keys>,
    leads: Box<dyn Fn() -> bool + Send + Sync>,
    every: Duration,
) {
    loop {
        tokio::time::sleep(every).await;
        if !leads() || !keys.mirror.is_fresh() {
            continue;
        }
        for (revision, table) in ctx.all_tables() {
            let Some(encryption) = &table.encryption else { continue };
            let is_usable = is_usable(&keys, &table, encryption);
            if is_usable != encryption.unusable_unix_ms.is_some() {
                continue;
            }
            let mut changed = (*table).clone();
            let now = (!is_usable).then(|| ctx.settings.clock.unix_ms());
            changed.encryption = Some(EncryptionRecord { unusable_unix_ms: now, ..encryption.clone() });
            let at = tables::key(&table.scope, &table.name);
            let Ok(value) = changed.to_stored() else { continue };
            let compares = vec![Compare::ModRevision(at.clone(), revision)];
            let txn = Txn { compares, success: vec![Op::put(at, value)], failure: vec![] };
            match ctx.meta.txn(txn, Instant::now() + PATIENCE).await {
                Ok(_) => tracing::info!(table = table.name, key = encryption.key_arn, is_usable, "a table's KMS key"),
                Err(e) => tracing::warn!(table = table.name, error = %e, "the state of its KMS key can't be noted"),
            }
        }
    }
}
