//! The records of a restored region have the original's addresses until each node registers again.

use crate::region::{Region, patience};
use anyhow::{Context, Error, Result};
use breakwater_meta::records::{NodeRecord, node_key, to_stored};
use breakwater_meta::{Op, Txn};
use breakwater_types::NodeKind;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_record_does_not_cut_data_nodes_off_from_the_control_store() -> Result<()> {
    let region = Region::start(1).await?;
    let context = &region.context;
    let mut record = NodeRecord::of_kind(&context.nodes, NodeKind::Control).pop().context("no control node")?;
    record.rpc.set_port(0);
    let success = vec![Op::put(node_key(&record.name), to_stored(&record).map_err(Error::msg)?)];
    let stored = region.control.meta.txn(Txn { success, ..Txn::default() }, patience()).await?;
    assert!(context.nodes.wait_for(stored.revision, patience()).await);

    let table = json!({
        "TableName": "orders",
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    region.create(table).await;
    region.stop().await;
    Ok(())
}
