//! A cluster's node on this host: its caches and its access to DynamoDB.

use crate::cache::ReplyCache;
use crate::control::Control;
use crate::dynamodb::{DynamoDb, Failure, Role};
use crate::invalidation::FollowedTables;
use crate::lookups::Lists;
use breakwater_dax_contract::{ClusterRecord, ControlRequest, ControlResponse, NodeRequest};
use breakwater_dax_protocol::PlainGet;
use breakwater_identity::Credentials;
use breakwater_items::{KeyAttribute, KeySchema, KeyType};
use breakwater_meta::records::{NodeRecord, from_stored, node_key, to_stored};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_transport::Kind;
use breakwater_types::{BootInstant, NodeName, SharedClock};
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

/// Clients also cache key schemas for a minute.
const SCHEMA_TTL: Duration = Duration::from_secs(60);
/// Credentials are renewed when they have this much validity left.
const RENEWAL_MARGIN_S: i64 = 600;
/// The delay before a failed request for credentials is retried.
const ROLE_RETRY_DELAY: Duration = Duration::from_secs(3);
/// The timeout of a call to another dax-node. A node that doesn't respond is skipped for [`UNREACHABLE_DURATION`].
const PEER_TIMEOUT: Duration = Duration::from_millis(200);
const UNREACHABLE_DURATION: Duration = Duration::from_secs(3);

/// The state that all clusters on a host share.
pub struct Host {
    pub me: NodeName,
    pub address: IpAddr,
    pub published: Option<std::net::SocketAddrV4>,
    /// The time at which each unreachable dax-node last failed to respond.
    pub unreachable: parking_lot::Mutex<HashMap<NodeName, Instant>>,
    /// The dax-nodes that missed an invalidation, each with the cluster. Their item caches are cleared when they
    /// respond again.
    pub missed: parking_lot::Mutex<BTreeSet<(NodeName, String)>>,
    pub meta: MetaClient,
    /// A mirror of the region's node records.
    pub nodes: Arc<Mirror>,
    pub control: Control,
    pub dynamodb: DynamoDb,
    /// A mirror of all clusters' attribute lists.
    pub lists: Arc<Mirror>,
    pub clock: SharedClock,
    pub certificate: Arc<Credentials>,
    pub cache_bytes: usize,
    pub connections_max: usize,
    /// This is `None` without io_uring.
    pub workers: Option<Workers>,
    /// Whether writes that bypass DAX invalidate cached items.
    pub follows_tables: bool,
}

impl Host {
    /// Whether another dax-node has failed to respond recently.
    pub fn is_unreachable(&self, other: &NodeName) -> bool {
        self.unreachable.lock().get(other).is_some_and(|since| since.elapsed() < UNREACHABLE_DURATION)
    }

    pub fn learn_address(&self, other: &NodeName) {
        if let Some(entry) = self.nodes.get(&node_key(other))
            && let Ok(record) = from_stored::<NodeRecord>(&entry.value)
        {
            self.control.transport.set_address(other, record.rpc);
        }
    }

    /// Calls another dax-node, and records and returns whether it responded.
    async fn call_peer(&self, other: &NodeName, payload: Bytes) -> bool {
        self.learn_address(other);
        let response =
            self.control.transport.call(other, Kind::Engines, 0, payload, Instant::now() + PEER_TIMEOUT).await;
        let mut unreachable = self.unreachable.lock();
        match &response {
            Ok(_) => drop(unreachable.remove(other)),
            Err(_) => drop(unreachable.insert(other.clone(), Instant::now())),
        }
        response.is_ok()
    }

    /// Sends an invalidation to another dax-node. If that node is unreachable, its item cache is cleared later.
    async fn send_invalidation(&self, other: NodeName, cluster: &str, payload: Bytes) {
        if self.is_unreachable(&other) || !self.call_peer(&other, payload).await {
            self.missed.lock().insert((other, cluster.to_owned()));
        }
    }

    /// Checks which of these nodes are reachable, so that clients are sent only to those. A reachable node that missed
    /// invalidations gets its item cache cleared.
    pub async fn probe(&self, others: impl IntoIterator<Item = NodeName>) {
        let Ok(payload) = to_stored(&NodeRequest::Running).map(Bytes::from) else { return };
        let probe_one = async |other: NodeName| {
            if !self.call_peer(&other, payload.clone()).await {
                return;
            }
            let missed: Vec<_> = self.missed.lock().iter().filter(|(node, _)| *node == other).cloned().collect();
            for missed in missed {
                let Ok(payload) = to_stored(&NodeRequest::Invalidate { cluster: missed.1.clone(), keys: vec![] })
                else {
                    return;
                };
                // The entry is removed first, so that an invalidation missed from now on is recorded again.
                self.missed.lock().remove(&missed);
                if !self.call_peer(&other, payload.into()).await {
                    self.missed.lock().insert(missed);
                    return;
                }
            }
        };
        join_all(others.into_iter().map(probe_one)).await;
    }
}

/// The cached credentials of a cluster's role, and the time and reason of the last failure to renew them.
#[derive(Default)]
struct RoleCache {
    cached: Option<Role>,
    failed: Option<(Instant, String)>,
}

pub struct Node {
    pub host: Arc<Host>,
    pub cluster: watch::Receiver<ClusterRecord>,
    pub items: ReplyCache,
    pub pages: ReplyCache,
    pub lists: Lists,
    pub followed: FollowedTables,
    /// This is false while another program holds the cluster's port.
    pub is_listening: AtomicBool,
    role: Mutex<RoleCache>,
    schemas: RwLock<HashMap<String, (BootInstant, Arc<KeySchema>), DefaultHashBuilder>>,
}

impl Node {
    pub fn new(host: Arc<Host>, cluster: watch::Receiver<ClusterRecord>) -> Self {
        // Items are read far more often than pages.
        let bytes = host.cache_bytes;
        let (items, pages) = (ReplyCache::new(bytes / 4 * 3), ReplyCache::new(bytes / 4));
        let lists = Lists::new(cluster.borrow().id.clone(), host.meta.clone(), host.lists.clone());
        let (followed, role, schemas) = (FollowedTables::default(), Mutex::default(), RwLock::default());
        Node { host, cluster, items, pages, lists, followed, is_listening: AtomicBool::new(false), role, schemas }
    }

    /// Invalidates items by key. An empty list invalidates all items.
    pub fn invalidate(&self, keys: &[Vec<u8>]) {
        match keys {
            [] => self.items.clear(),
            keys => keys.iter().for_each(|key| self.items.invalidate(key)),
        }
    }

    /// Invalidates items that were written through this node on the cluster's other nodes. An unreachable node clears
    /// its item cache when it responds again.
    pub async fn invalidate_peers(&self, keys: Vec<Vec<u8>>) {
        let (cluster, others) = {
            let cluster = self.cluster.borrow();
            let others: Vec<NodeName> = cluster.nodes.iter().filter(|host| **host != self.host.me).cloned().collect();
            (cluster.id.clone(), others)
        };
        let Ok(payload) = to_stored(&NodeRequest::Invalidate { cluster: cluster.clone(), keys }).map(Bytes::from)
        else {
            return;
        };
        join_all(others.into_iter().map(|other| self.host.send_invalidation(other, &cluster, payload.clone()))).await;
    }

    /// Returns credentials for the cluster's role.
    async fn role(&self) -> Result<Role, Failure> {
        let mut role = self.role.lock().await;
        let now = self.host.clock.unix_s();
        if let Some(cached) = role.cached.as_ref().filter(|cached| cached.expires_unix_s - now > RENEWAL_MARGIN_S) {
            return Ok(cached.clone());
        }
        let unexpired = role.cached.clone().filter(|cached| cached.expires_unix_s > now);
        if let Some((_, reason)) = role.failed.as_ref().filter(|(at, _)| at.elapsed() < ROLE_RETRY_DELAY) {
            return unexpired.ok_or_else(|| Failure::Unavailable(reason.clone()));
        }
        let cluster = self.cluster.borrow().id.clone();
        let reason = match self.host.control.call(&ControlRequest::Role { cluster }).await {
            Ok(ControlResponse::Role { access_key_id, secret, token, expires_unix_s }) => {
                let new = Role { access_key_id, secret, token, expires_unix_s };
                *role = RoleCache { cached: Some(new.clone()), failed: None };
                return Ok(new);
            }
            Ok(ControlResponse::Refused(reason)) => {
                *role = RoleCache::default();
                return Err(Failure::Refused(400, json!({"__type": "AccessDeniedException", "message": reason})));
            }
            Ok(_) => "unexpected response type".to_owned(),
            Err(reason) => reason,
        };
        // While no control node responds, the cached credentials are used until they expire.
        role.failed = Some((Instant::now(), reason.clone()));
        unexpired.ok_or(Failure::Unavailable(reason))
    }

    pub async fn call(&self, operation: &str, reads: bool, request: &Value) -> Result<Value, Failure> {
        let role = self.role().await?;
        self.host.dynamodb.call(&role, operation, reads, request).await
    }

    /// Returns the cached reply to a GetItem, if both it and the key schema are cached. `key` is a reusable buffer.
    pub fn cached_reply(&self, get: &PlainGet<'_>, key: &mut Vec<u8>, now: BootInstant) -> Option<Bytes> {
        let is_key = {
            let schemas = self.schemas.read();
            let (at, schema) = schemas.get(get.table)?;
            now.duration_since(*at) < SCHEMA_TTL && get.write_item_key(schema, key)
        };
        if is_key { self.items.hit(key, now) } else { None }
    }

    /// Returns a table's key schema, or `None` if the table doesn't exist.
    pub async fn schema(&self, table: &str) -> Result<Option<Arc<KeySchema>>, Failure> {
        if let Some((at, schema)) = self.schemas.read().get(table)
            && at.elapsed() < SCHEMA_TTL
        {
            return Ok(Some(schema.clone()));
        }
        let response = match self.call("DescribeTable", true, &json!({"TableName": table})).await {
            Ok(response) => response,
            Err(Failure::Refused(_, body))
                if body["__type"].as_str().unwrap_or_default().ends_with("NotFoundException") =>
            {
                self.schemas.write().remove(table);
                return Ok(None);
            }
            Err(failure) => return Err(failure),
        };
        let schema = Arc::new(
            read_schema(&response["Table"])
                .ok_or(Failure::Unknown("DescribeTable returned no key schema".to_owned()))?,
        );
        if self.host.follows_tables && !table.contains(':') {
            self.followed.add(table, &schema);
        }
        let mut schemas = self.schemas.write();
        schemas.retain(|_, (at, _)| at.elapsed() < SCHEMA_TTL);
        schemas.insert(table.to_owned(), (BootInstant::now(), schema.clone()));
        Ok(Some(schema))
    }
}

/// Extracts the key schema from a DescribeTable response.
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
