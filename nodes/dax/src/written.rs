//! Follows the tables that a cluster keeps items of: one that is written around DAX is forgotten.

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

/// A data node answers within half a second, also where nothing is written.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// What a cluster's node follows.
#[derive(Default)]
pub struct Followed {
    /// Tables that items were read of, by name.
    tables: RwLock<BTreeMap<String, Arc<KeySchema>>>,
    /// Up to where their partitions' writes are known, by group.
    known: Mutex<BTreeMap<u64, u64>>,
}

impl Followed {
    pub fn add(&self, table: &str, schema: &Arc<KeySchema>) {
        let mut tables = self.tables.write();
        if tables.get(table) != Some(schema) {
            tables.insert(table.to_owned(), schema.clone());
        }
    }

    /// The cache's keys of what was written. None where any of the table's items may have been.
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
    /// Hears of writes from all data nodes, each of which tells of the partitions that it leads.
    pub async fn follow_tables(&self) {
        let from = self.host.dynamodb.nodes();
        join_all(from.map(|node| self.follow_those_of(node))).await;
    }

    async fn follow_those_of(&self, node: NodeName) {
        loop {
            if let Err(why) = self.hear_from(&node).await {
                tracing::debug!(%node, why, "a data node doesn't tell which items are written");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn hear_from(&self, node: &NodeName) -> Result<(), String> {
        let tables: Vec<String> = self.followed.tables.read().keys().cloned().collect();
        if tables.is_empty() {
            tokio::time::sleep(PAUSE).await;
            return Ok(());
        }
        let account = self.cluster.borrow().account.clone();
        let asked = WritesRequest { account, tables, known: self.followed.known.lock().clone() };
        for written in self.host.written(node, &asked).await? {
            match self.followed.keys(&written) {
                Some(keys) => keys.iter().for_each(|key| self.items.forget(key)),
                None => self.items.forget_table(&written.table),
            }
            let mut known = self.followed.known.lock();
            let upto = known.entry(written.group).or_default();
            *upto = written.upto.max(*upto);
        }
        Ok(())
    }
}

impl Host {
    async fn written(&self, node: &NodeName, asked: &WritesRequest) -> Result<Vec<PartitionWrites>, String> {
        self.learn_address(node);
        let question = Bytes::from(to_stored(asked)?);
        let answer = self.control.transport.call(node, Kind::Written, 0, question, Instant::now() + PATIENCE).await;
        from_message(&answer.map_err(|e| e.to_string())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_items::{AttributeValue, KeyAttribute, KeyType, PrimaryKey};
    use serde_json::json;

    #[test]
    fn a_partitions_key_is_the_caches() {
        let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
        let schema = KeySchema { hash: attribute("pk", KeyType::S), range: Some(attribute("sk", KeyType::N)) };
        let number = AttributeValue::N("12.50".parse().unwrap());
        let primary = PrimaryKey { hash: AttributeValue::S("a".to_owned()), range: Some(number) };
        let followed = Followed::default();
        let written = |keys| PartitionWrites { table: "letters".to_owned(), group: 1_000, upto: 1, keys };
        let stored = Bytes::from(key::item_key(7, &primary));
        assert_eq!(followed.keys(&written(Some(vec![stored.clone()]))), None, "the table isn't known");
        followed.add("letters", &Arc::new(schema.clone()));
        let asked = json!({"pk": {"S": "a"}, "sk": {"N": "12.5"}});
        let cached = item_key("letters", &schema, asked.as_object().unwrap()).unwrap();
        assert_eq!(followed.keys(&written(Some(vec![stored]))), Some(vec![cached]));
        assert_eq!(followed.keys(&written(None)), None);
        assert_eq!(followed.keys(&written(Some(vec![Bytes::from_static(b"?")]))), None);
    }
}
