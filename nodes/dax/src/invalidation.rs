//! Invalidates cached items when their table is written without going through DAX.

use crate::cluster::{Host, Node};
use breakwater_dax_contract::{PartitionWrites, WritesRequest};
use breakwater_dax_protocol::item_key;
use breakwater_items::{KeySchema, json, key};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::Kind;
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A data node responds within half a second, even if nothing was written.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The tables whose writes a cluster's node follows.
#[derive(Default)]
pub struct FollowedTables {
    /// The key schemas of the tables that clients have used, by name.
    tables: RwLock<BTreeMap<String, Arc<KeySchema>>>,
    /// The sequence number up to which each partition's writes have been seen, by group.
    positions: Mutex<BTreeMap<u64, u64>>,
}

impl FollowedTables {
    pub fn add(&self, table: &str, schema: &Arc<KeySchema>) {
        let mut tables = self.tables.write();
        if tables.get(table) != Some(schema) {
            tables.insert(table.to_owned(), schema.clone());
        }
    }

    /// Returns the cache keys of the written items, or `None` if any item of the table may have changed.
    fn keys(&self, written: &PartitionWrites) -> Option<Vec<Vec<u8>>> {
        let schema = self.tables.read().get(&written.table)?.clone();
        let cached = |stored: &Bytes| {
            let (_, primary) = key::decode_item_key(stored)?;
            let item = json::serialize_item(&primary.to_item(&schema), serde_json::value::Serializer).ok()?;
            item_key(&written.table, &schema, item.as_object()?)
        };
        written.keys.as_ref()?.iter().map(cached).collect()
    }
}

impl Node {
    /// Polls all data nodes for writes. Each reports on the partitions that it leads.
    pub async fn follow_tables(&self) {
        let mut fronts = self.host.dynamodb.fronts();
        loop {
            let nodes: Vec<NodeName> = fronts.borrow_and_update().iter().map(|front| front.name.clone()).collect();
            // A poll that is dropped loses nothing: the next one starts from the same positions.
            tokio::select! {
                _ = join_all(nodes.into_iter().map(|node| self.follow_node(node))) => return,
                _ = fronts.changed() => {}
            }
        }
    }

    async fn follow_node(&self, node: NodeName) {
        loop {
            if let Err(reason) = self.poll_node(&node).await {
                tracing::debug!(%node, reason, "failed to poll data node for writes, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn poll_node(&self, node: &NodeName) -> Result<(), String> {
        let tables: Vec<String> = self.followed.tables.read().keys().cloned().collect();
        if tables.is_empty() {
            tokio::time::sleep(RETRY_DELAY).await;
            return Ok(());
        }
        let account = self.cluster.borrow().account.clone();
        let request = WritesRequest { account, tables, known: self.followed.positions.lock().clone() };
        for written in self.host.poll_writes(node, &request).await? {
            match self.followed.keys(&written) {
                Some(keys) => keys.iter().for_each(|key| self.items.invalidate(key)),
                None => self.items.invalidate_table(&written.table),
            }
            let mut positions = self.followed.positions.lock();
            let upto = positions.entry(written.group).or_default();
            *upto = written.upto.max(*upto);
        }
        Ok(())
    }
}

impl Host {
    async fn poll_writes(&self, node: &NodeName, request: &WritesRequest) -> Result<Vec<PartitionWrites>, String> {
        self.learn_address(node);
        let payload = Bytes::from(to_stored(request)?);
        let response =
            self.control.transport.call(node, Kind::Written, 0, payload, Instant::now() + POLL_TIMEOUT).await;
        from_message(&response.map_err(|e| e.to_string())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_items::{AttributeValue, KeyAttribute, KeyType, PrimaryKey};
    use serde_json::json;

    #[test]
    fn stored_keys_map_to_cache_keys() {
        let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
        let schema = KeySchema { hash: attribute("pk", KeyType::S), range: Some(attribute("sk", KeyType::N)) };
        let number = AttributeValue::N("12.50".parse().unwrap());
        let primary = PrimaryKey { hash: AttributeValue::S("a".to_owned()), range: Some(number) };
        let followed = FollowedTables::default();
        let written = |keys| PartitionWrites { table: "letters".to_owned(), group: 1_000, upto: 1, keys };
        let stored = Bytes::from(key::item_key(7, &primary));
        assert_eq!(followed.keys(&written(Some(vec![stored.clone()]))), None, "the table isn't followed");
        followed.add("letters", &Arc::new(schema.clone()));
        let request = json!({"pk": {"S": "a"}, "sk": {"N": "12.5"}});
        let cached = item_key("letters", &schema, request.as_object().unwrap()).unwrap();
        assert_eq!(followed.keys(&written(Some(vec![stored]))), Some(vec![cached]));
        assert_eq!(followed.keys(&written(None)), None);
        assert_eq!(followed.keys(&written(Some(vec![Bytes::from_static(b"?")]))), None);
    }
}
