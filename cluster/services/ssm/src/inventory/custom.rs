//! PutInventory.

use super::store::{CUSTOM_ITEMS, CUSTOM_SCHEMAS, node_exists, require_node};
use super::types::{CUSTOM_PREFIX, Entry, Item, Schema, custom_schemas};
use crate::prelude::*;
use breakwater_meta::Op;
use std::collections::BTreeSet;

const TYPES_MAX: usize = 20;
const ATTRIBUTES_MAX: usize = 50;
const ITEM_BYTES_MAX: usize = 200 << 10;
const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    instance_id: String,
    items: Vec<RequestItem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RequestItem {
    type_name: String,
    schema_version: String,
    capture_time: String,
    content_hash: Option<String>,
    content: Option<Vec<Entry>>,
    #[serde(default)]
    context: Entry,
}

impl RequestItem {
    fn attributes(&self) -> BTreeSet<String> {
        self.content.iter().flatten().flat_map(Entry::keys).cloned().collect()
    }

    /// Counts each entry and attribute too, so that empty ones aren't free.
    fn bytes(&self) -> usize {
        let bytes = |entry: &Entry| entry.iter().map(|(name, value)| name.len() + value.len() + 4).sum::<usize>() + 2;
        self.content.iter().flatten().map(bytes).sum()
    }

    fn validate(&self) -> Result<(), AwsError> {
        let name = self.type_name.strip_prefix(CUSTOM_PREFIX).unwrap_or_default();
        let (code, problem) = if name.is_empty() || name.contains(['.', '/']) {
            ("InvalidTypeNameException", "must be Custom: and a name without periods or slashes".to_owned())
        } else if !self.context.is_empty() {
            ("UnsupportedInventoryItemContextException", "can't have a context".to_owned())
        } else if self.content.is_none() && self.content_hash.is_none() {
            ("InvalidItemContentException", "needs Content or ContentHash".to_owned())
        } else if self.attributes().len() > ATTRIBUTES_MAX {
            ("InvalidItemContentException", format!("can have at most {ATTRIBUTES_MAX} attributes"))
        } else if self.bytes() > ITEM_BYTES_MAX {
            ("ItemSizeLimitExceededException", format!("can have at most {ITEM_BYTES_MAX} bytes"))
        } else {
            return Ok(());
        };
        Err(AwsError::client(code, format!("The type {} {problem}.", self.type_name)))
    }

    /// Without content, the item only confirms what is stored.
    async fn writes(&self, ctx: &Context, call: &Call, node_id: &str) -> Result<Vec<Op>, AwsError> {
        let [item_key, schema_key] =
            [CUSTOM_ITEMS, CUSTOM_SCHEMAS].map(|records| records.key(&call.scope.account, node_id, &self.type_name));
        let Some(entries) = self.content.clone() else {
            let stored = ctx.store().find::<Item>(call, item_key).await?;
            if stored.is_some_and(|stored| stored.record.content_hash == self.content_hash) {
                return Ok(Vec::new());
            }
            let message = format!("The hash of {} doesn't match the stored content.", self.type_name);
            return Err(AwsError::client("ItemContentMismatchException", message));
        };
        if entries.is_empty() {
            return Ok(vec![Op::Delete { key: item_key }, Op::Delete { key: schema_key }]);
        }
        let (version, content_hash) = (self.schema_version.clone(), self.content_hash.clone());
        let item =
            Item { schema_version: version.clone(), capture_time: self.capture_time.clone(), content_hash, entries };
        let schema = Schema { type_name: self.type_name.clone(), version, attributes: self.attributes() };
        Ok(vec![put(item_key, &item)?, put(schema_key, &schema)?])
    }
}

pub struct PutInventory;

impl ResourceOperation for PutInventory {
    operation!(PutInventory, Request, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        request.items.iter().try_for_each(RequestItem::validate)?;
        if request.items.iter().map(RequestItem::bytes).sum::<usize>() > REQUEST_BYTES_MAX {
            let message = format!("A request can have at most {REQUEST_BYTES_MAX} bytes of inventory.");
            return Err(AwsError::client("TotalSizeLimitExceededException", message));
        }
        ctx.commit(call, || async {
            let node = require_node(ctx, call, &request.instance_id, "InvalidInstanceId").await?;
            let mut types: BTreeSet<String> = custom_schemas(ctx, call).await?.into_keys().collect();
            let mut ops = Vec::new();
            for item in &request.items {
                let has_entries = item.content.as_ref().is_some_and(|entries| !entries.is_empty());
                if has_entries && types.insert(item.type_name.clone()) && types.len() > TYPES_MAX {
                    let message = format!("An account can have at most {TYPES_MAX} custom inventory types.");
                    return Err(AwsError::client("CustomSchemaCountLimitExceededException", message));
                }
                ops.extend(item.writes(ctx, call, &node.id).await?);
            }
            Ok(Change { compares: vec![node_exists(&node.account, &node.id)], ops, response: json!({}) })
        })
        .await
    }
}
