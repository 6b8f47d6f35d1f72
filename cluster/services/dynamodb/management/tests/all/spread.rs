//! With one data node in each zone, one of them leads all of a table's partitions, whichever was elected first.

use crate::region::Region;
use serde_json::json;

const PARTITIONS: u32 = 9;

#[tokio::test(flavor = "multi_thread")]
async fn one_node_comes_to_lead_all_partitions_of_a_table() -> anyhow::Result<()> {
    let region = Region::start(PARTITIONS).await?;
    region
        .create(json!({
            "TableName": "spread",
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "BillingMode": "PAY_PER_REQUEST",
        }))
        .await;
    region.until_led(&[0, 0, 9]).await;
    for n in 0..50 {
        region.done("PutItem", json!({"TableName": "spread", "Item": {"pk": {"S": format!("{n}")}}})).await;
    }
    let scan = json!({"TableName": "spread", "Select": "COUNT", "ConsistentRead": true});
    assert_eq!(region.done("Scan", scan).await["Count"], 50);
    region.stop().await;
    Ok(())
}
