//! The operator's action that sets a table's enforcement mode.

use crate::splitting::admin::find_table;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables;
use breakwater_dynamodb::tables::limits::Enforcement;
use breakwater_meta::{Compare, Op, Txn};
use breakwater_node::Pages;
use breakwater_types::formats;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Deserialize)]
struct Request {
    table: String,
    account: Option<String>,
    mode: String,
}

async fn throttle(ctx: Arc<Context>, request: Request) -> Result<Value, String> {
    let Request { table: name, account, mode } = request;
    let enforcement = match &*mode {
        "enforce" => Enforcement::Enforce,
        "no-burst" => Enforcement::NoBurst,
        "off" => Enforcement::Region,
        _ => return Err("the mode must be enforce, no-burst or off".to_owned()),
    };
    if ctx.settings.formats.active() < formats::SPLITS {
        return Err("throughput can't be enforced until every node of the region is upgraded".to_owned());
    }
    let scope = find_table(&ctx, &name, account.as_deref()).await?.scope.clone();
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        let found = ctx.table_now(&scope, &name).await.map_err(|e| e.to_string())?;
        let (table, revision) = found.ok_or_else(|| format!("table {name} doesn't exist"))?;
        let mut table = (*table).clone();
        table.limits.enforcement = enforcement;
        let key = tables::key(&scope, &name);
        let success = vec![Op::put(key.clone(), table.to_stored()?)];
        let txn = Txn { compares: vec![Compare::ModRevision(key, revision)], success, failure: Vec::new() };
        if ctx.meta.txn(txn, deadline).await.map_err(|e| e.to_string())?.succeeded {
            return Ok(json!({"table": name, "mode": mode, "enforced": table.is_enforced(&ctx.settings.scaling)}));
        }
    }
    Err(format!("table {name} was modified concurrently, try again"))
}

/// Serves the operator's action on a control node.
pub fn serve(context: &Arc<Context>, pages: &Pages) {
    crate::splitting::admin::serve(context, pages, "/dynamodb/throttle", throttle);
}
