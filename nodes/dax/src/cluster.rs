//! A cluster's node on this host: its cache and its way to DynamoDB.

use crate::cache::Answers;
use crate::control::Control;
use crate::dynamodb::{DynamoDb, Failure, Role};
use crate::lookups::Lists;
use crate::written::Followed;
use breakwater_dax_contract::{ClusterRecord, ControlRequest, ControlResponse, NodeRequest};
use breakwater_dax_protocol::PlainGet;
use breakwater_identity::Credentials;
use breakwater_items::{KeyAttribute, KeySchema, KeyType};
use breakwater_meta::records::{NodeRecord, from_stored, node_key, to_stored};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_transport::Kind;
use breakwater_types::{NodeName, SharedClock};
use breakwater_uring::Workers;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::RwLock;
use quick_cache::DefaultHashBuilder;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

/// Clients keep keys of tables for a minute too.
const SCHEMA_KEPT: Duration = Duration::from_secs(60);
/// Credentials are replaced while they are good for so long.
const RENEW_S: i64 = 600;
/// Before a role that couldn't be had is asked for again.
const ROLE_PAUSE: Duration = Duration::from_secs(3);
/// What another node may need to forget something; one that doesn't answer isn't asked for a while.
const FORGET: Duration = Duration::from_millis(200);
const AWAY: Duration = Duration::from_secs(3);

/// What the clusters of a host share.
pub struct Host {
    pub me: NodeName,
    pub address: IpAddr,
    /// Other dax-nodes that didn't answer, and when.
    pub away: parking_lot::Mutex<HashMap<NodeName, Instant>>,
    /// Writes through clusters' nodes here that another dax-node hasn't heard of. It forgets all items when it answers again.
    pub missed: parking_lot::Mutex<BTreeSet<(NodeName, String)>>,
    pub meta: MetaClient,
    /// Of the region's nodes.
    pub nodes: Arc<Mirror>,
    pub control: Control,
    pub dynamodb: DynamoDb,
    /// Of clusters' lists of attributes' names.
    pub lists: Arc<Mirror>,
    pub clock: SharedClock,
    pub certificate: Arc<Credentials>,
    pub cache_bytes: usize,
    pub connections_max: usize,
    /// None without io_uring.
    pub workers: Option<Workers>,
    /// Whether items that are written around DAX are forgotten.
    pub follows_tables: bool,
}

impl Host {
    /// Whether another dax-node hasn't answered lately.
    pub fn is_away(&self, other: &NodeName) -> bool {
        self.away.lock().get(other).is_some_and(|since| since.elapsed() < AWAY)
    }

    pub fn learn_address(&self, other: &NodeName) {
        if let Some(entry) = self.nodes.get(&node_key(other))
            && let Ok(record) = from_stored::<NodeRecord>(&entry.value)
        {
            self.control.transport.set_address(other, record.rpc);
        }
    }

    /// Whether another dax-node answers. That is noted.
    async fn tell(&self, other: &NodeName, question: Bytes) -> bool {
        self.learn_address(other);
        let answer = self.control.transport.call(other, Kind::Engines, 0, question, Instant::now() + FORGET).await;
        let mut away = self.away.lock();
        match &answer {
            Ok(_) => drop(away.remove(other)),
            Err(_) => drop(away.insert(other.clone(), Instant::now())),
        }
        answer.is_ok()
    }

    /// Has another dax-node forget these items of a cluster, or all of them later if it doesn't answer.
    async fn have_forget(&self, other: NodeName, cluster: &str, question: Bytes) {
        if self.is_away(&other) || !self.tell(&other, question).await {
            self.missed.lock().insert((other, cluster.to_owned()));
        }
    }

    /// Looks whether these are there: clients aren't sent to those that aren't. Those that are hear of what they missed.
    pub async fn look_at(&self, others: impl IntoIterator<Item = NodeName>) {
        let Ok(question) = to_stored(&NodeRequest::Running).map(Bytes::from) else { return };
        let look = async |other: NodeName| {
            if !self.tell(&other, question.clone()).await {
                return;
            }
            let missed: Vec<_> = self.missed.lock().iter().filter(|(node, _)| *node == other).cloned().collect();
            for missed in missed {
                let Ok(question) = to_stored(&NodeRequest::Invalidate { cluster: missed.1.clone(), keys: vec![] })
                else {
                    return;
                };
                // A write that it misses from here on is noted again.
                self.missed.lock().remove(&missed);
                if !self.tell(&other, question.into()).await {
                    self.missed.lock().insert(missed);
                    return;
                }
            }
        };
        join_all(others.into_iter().map(look)).await;
    }
}

/// And when a role couldn't be had, and why.
#[derive(Default)]
struct LastRole {
    known: Option<Role>,
    failed: Option<(Instant, String)>,
}

pub struct Node {
    pub host: Arc<Host>,
    pub cluster: watch::Receiver<ClusterRecord>,
    pub items: Answers,
    pub pages: Answers,
    pub lists: Lists,
    pub followed: Followed,
    /// False while its port is taken by another program.
    pub is_listening: AtomicBool,
    role: Mutex<LastRole>,
    schemas: RwLock<HashMap<String, (Instant, Arc<KeySchema>), DefaultHashBuilder>>,
}

impl Node {
    pub fn new(host: Arc<Host>, cluster: watch::Receiver<ClusterRecord>) -> Self {
        // Items are read far more often than pages.
        let bytes = host.cache_bytes;
        let (items, pages) = (Answers::new(bytes / 4 * 3), Answers::new(bytes / 4));
        let lists = Lists::new(cluster.borrow().id.clone(), host.meta.clone(), host.lists.clone());
        let (followed, role, schemas) = (Followed::default(), Mutex::default(), RwLock::default());
        Node { host, cluster, items, pages, lists, followed, is_listening: AtomicBool::new(false), role, schemas }
    }

    /// Items that are written, by their keys. Without keys all are forgotten.
    pub fn forget(&self, keys: &[Vec<u8>]) {
        match keys {
            [] => self.items.clear(),
            keys => keys.iter().for_each(|key| self.items.forget(key)),
        }
    }

    /// Has the cluster's other nodes forget items that were written through this one. One that doesn't answer
    /// forgets all when it does again.
    pub async fn forget_elsewhere(&self, keys: Vec<Vec<u8>>) {
        let (cluster, others) = {
            let cluster = self.cluster.borrow();
            let others: Vec<NodeName> = cluster.nodes.iter().filter(|host| **host != self.host.me).cloned().collect();
            (cluster.id.clone(), others)
        };
        let Ok(question) = to_stored(&NodeRequest::Invalidate { cluster: cluster.clone(), keys }).map(Bytes::from)
        else {
            return;
        };
        join_all(others.into_iter().map(|other| self.host.have_forget(other, &cluster, question.clone()))).await;
    }

    /// Credentials of the cluster's role.
    async fn role(&self) -> Result<Role, Failure> {
        let mut role = self.role.lock().await;
        let now = self.host.clock.unix_s();
        if let Some(known) = role.known.as_ref().filter(|known| known.expires_unix_s - now > RENEW_S) {
            return Ok(known.clone());
        }
        let still_good = role.known.clone().filter(|known| known.expires_unix_s > now);
        if let Some((_, why)) = role.failed.as_ref().filter(|(at, _)| at.elapsed() < ROLE_PAUSE) {
            return still_good.ok_or_else(|| Failure::Away(why.clone()));
        }
        let cluster = self.cluster.borrow().id.clone();
        let why = match self.host.control.ask(&ControlRequest::Role { cluster }).await {
            Ok(ControlResponse::Role { access_key_id, secret, token, expires_unix_s }) => {
                let new = Role { access_key_id, secret, token, expires_unix_s };
                *role = LastRole { known: Some(new.clone()), failed: None };
                return Ok(new);
            }
            Ok(ControlResponse::Refused(why)) => {
                *role = LastRole::default();
                return Err(Failure::Refused(400, json!({"__type": "AccessDeniedException", "message": why})));
            }
            Ok(_) => "an answer to another question".to_owned(),
            Err(why) => why,
        };
        // Without control nodes the ones that it has do as long as they last.
        role.failed = Some((Instant::now(), why.clone()));
        still_good.ok_or(Failure::Away(why))
    }

    pub async fn call(&self, operation: &str, reads: bool, request: &Value) -> Result<Value, Failure> {
        let role = self.role().await?;
        self.host.dynamodb.call(&role, operation, reads, request).await
    }

    /// The answer to a request for an item, if it needs nothing but this node's memory. `key` is room for the item's.
    pub fn remembered(&self, get: &PlainGet<'_>, key: &mut Vec<u8>, now: Instant) -> Option<Bytes> {
        let is_key = {
            let schemas = self.schemas.read();
            let (at, schema) = schemas.get(get.table)?;
            now.duration_since(*at) < SCHEMA_KEPT && get.write_item_key(schema, key)
        };
        if is_key { self.items.hit(key, now) } else { None }
    }

    /// The key of a table. None where there is no such table.
    pub async fn schema(&self, table: &str) -> Result<Option<Arc<KeySchema>>, Failure> {
        if let Some((at, schema)) = self.schemas.read().get(table)
            && at.elapsed() < SCHEMA_KEPT
        {
            return Ok(Some(schema.clone()));
        }
        let answer = match self.call("DescribeTable", true, &json!({"TableName": table})).await {
            Ok(answer) => answer,
            Err(Failure::Refused(_, body))
                if body["__type"].as_str().unwrap_or_default().ends_with("NotFoundException") =>
            {
                self.schemas.write().remove(table);
                return Ok(None);
            }
            Err(failure) => return Err(failure),
        };
        let schema =
            Arc::new(read_schema(&answer["Table"]).ok_or(Failure::Unknown("a table without a key".to_owned()))?);
        if self.host.follows_tables && !table.contains(':') {
            self.followed.add(table, &schema);
        }
        let mut schemas = self.schemas.write();
        schemas.retain(|_, (at, _)| at.elapsed() < SCHEMA_KEPT);
        schemas.insert(table.to_owned(), (Instant::now(), schema.clone()));
        Ok(Some(schema))
    }
}

/// From what DescribeTable answers.
fn read_schema(table: &Value) -> Option<KeySchema> {
    let attribute = |role: &str| -> Option<KeyAttribute> {
        let named =
            table["KeySchema"].as_array()?.iter().find(|key| key["KeyType"] == role)?["AttributeName"].as_str()?;
        let defined = table["AttributeDefinitions"].as_array()?.iter().find(|one| one["AttributeName"] == named)?;
        let key_type = KeyType::parse(defined["AttributeType"].as_str()?)?;
        Some(KeyAttribute { name: named.to_owned(), key_type })
    };
    Some(KeySchema { hash: attribute("HASH")?, range: attribute("RANGE") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tables_key_is_read_whatever_the_order() {
        let table = json!({
            "KeySchema": [{"AttributeName": "b", "KeyType": "RANGE"}, {"AttributeName": "a", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "b", "AttributeType": "N"}, {"AttributeName": "a", "AttributeType": "S"}],
        });
        let schema = read_schema(&table).unwrap();
        assert_eq!((schema.hash.name.as_str(), schema.range.unwrap().name.as_str()), ("a", "b"));
        assert!(read_schema(&json!({})).is_none());
    }
}
